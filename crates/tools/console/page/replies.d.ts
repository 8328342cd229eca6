// The replies of the console, by the name of their request. The Rust code in `src` writes them.

interface Replies {
  overview: Overview;
  slots: { figures: (number | null)[]; missing: Missing[] };
  slow: { rows: SlowCommand[]; missing: Missing[] };
  clients: { rows: Connection[]; count: number; links: Connection[]; link_count: number; missing: Missing[] };
  hot: { rows: HotKey[]; commands: number; missing: Missing[] };
  large: { rows: Key[]; scanned: number; cursors: Cursors | null; missing: Missing[] };
  keys: { keys: Key[]; cursors: Cursors | null; missing: Missing[] };
  prefixes: {
    folders: Folder[];
    /** The keys of the prefixes that the result does not name. */
    others: Sum;
    /** The keys without a further delimiter. `keys` describes the first ones. */
    leaves: Sum;
    keys: Key[];
    types: Record<string, Sum>;
    scanned: number;
    cursors: Cursors | null;
    missing: Missing[];
  };
  value: Value;
  groups: { groups: Group[]; count: number; chosen: GroupDetails | null };
  branch: {
    node: JsonNode;
    children: { step: JsonStep; label: string; node: JsonNode }[];
    next: number | null;
  };
  series: {
    points: Point[];
    /** The time that each point sums up. Null if each is one sample. */
    bucket_ms: number | null;
    retention_ms: number;
    labels: string[];
    destinations: string[];
    source: string | null;
  };
  indexes: { rows: SearchIndex[]; count: number; missing: Missing[] };
  search: {
    total: number;
    /** `kind` is the type in the schema. Null for a field that is not indexed. */
    columns: { name: string; kind: string | null }[];
    /** The number of further fields, which have no column. */
    omitted: number;
    rows: SearchMatch[];
    next: number | null;
  };
  vectors: {
    dimensions: number;
    quantization: string;
    with_attributes: number;
    rows: VectorElement[];
    next: string | null;
    /** Whether the rows are a random choice. */
    is_sample: boolean;
    /** The first numbers of the vector to which the rows are similar. */
    vector: number[];
  };
  users: Comparison<User>;
  settings: Comparison<Setting>;
  channels: { rows: Channel[]; is_cut: boolean; missing: Missing[] };
  subscribe: { number: number };
  messages: { reports: SubscriptionReport[] };
  unsubscribe: {};
  publish: {};
  edit: KeyName;
  purge: { deleted: number; refused: number; cursors: Cursors | null; missing: Missing[] };
  command: {
    answers: Answer[];
    missing: Missing[];
    has_secret: boolean;
    is_forwarded: boolean;
    forwarding_problem: string | null;
  };
  commands: { commands: Hint[] };
  plan: Plan;
  run: {};
  cancel: {};
}

/** A node whose part of a result is missing. */
interface Missing {
  address: string;
  problem: string;
}

/** The cursor of each primary that has further keys. */
type Cursors = Record<string, string>;

interface Overview {
  address: string;
  name: string | null;
  form: 'cluster' | 'sentinel' | 'server' | null;
  state: 'ok' | 'starting' | 'warning' | 'critical';
  headline: string;
  findings: Finding[];
  domains: Domain[];
  losses: string[];
  goal: Goal | null;
  totals: { keys: number; clients: number; applications: number };
  nodes: Member[];
  history: Sample[];
  events: Happening[];
  actions: { allowed: boolean; job: Job | null };
}

interface Finding {
  level: string;
  text: string;
  advice: string;
}

/** A machine or a zone. */
interface Domain {
  kind: string;
  name: string;
  nodes: string[];
  lost: boolean;
  reason: string | null;
}

interface Goal {
  shards: number;
  replicas: number;
  state: 'reached' | 'working' | 'waiting' | 'paused';
  detail: string;
}

interface Happening {
  at_ms: number;
  level: string;
  text: string;
  cause: string;
}

type Measure =
  'requests_per_s' | 'spans_per_s' | 'latency_p99_us' | 'latency_mean_us' | 'memory_bytes' | 'hit_percent';
type Figures = Partial<Record<Measure, number | null>>;

interface Sample extends Figures {
  at_ms: number;
  /** The page adds the figures of each node, by its id. */
  nodes?: Map<string, Figures>;
}

/** A node. The optional fields are absent while it does not answer. */
interface Member extends Figures {
  id: string;
  address: string;
  role: 'primary' | 'replica' | 'sentinel';
  shard: string;
  slots: [number, number][];
  group: string | null;
  state: string;
  problem: string | null;
  lag_bytes: number | null;
  software?: string;
  uptime_s?: number;
  clients?: number;
  /** The connections without the links of other nodes. Only Shoal reports them. */
  applications?: number | null;
  keys?: number;
  /** The number of each database, and the number of its keys. */
  databases?: [number, number][];
  memory_max_bytes?: number;
  compression_saved_bytes?: number;
  disk_tier?: DiskTier | null;
  append_only?: boolean;
  durability?: string;
  durability_holds?: boolean | null;
}

type Risk = 'low' | 'medium' | 'high';

interface DiskTier {
  values: number;
  used_bytes: number;
  free_bytes: number;
  reads: number;
  waiting_clients: number;
}

interface Cost {
  slots: number;
  keys: number;
  bytes: number;
}

interface Step {
  text: string;
  cost: Cost;
  risk: Risk;
  why: string;
}

interface Plan {
  number: number;
  title: string;
  steps: Step[];
  cost: Cost;
  risk: Risk;
}

interface Job {
  title: string;
  state: 'running' | 'cancelling' | 'cancelled' | 'done' | 'failed';
  error: string | null;
  steps: Step[];
  slots: number;
  slots_done: number;
}

interface SlowCommand {
  node: string;
  at_ms: number;
  duration_us: number;
  command: string;
  client: string | null;
  name: string | null;
}

interface Connection {
  node: string;
  address: string;
  name: string;
  user: string;
  library: string;
  kind: string;
  command: string;
  age_s: number | null;
  idle_s: number | null;
  bytes: number | null;
}

interface KeyName {
  name: string;
  /** The bytes of the name in hexadecimal digits. Null if the name is too long for requests. */
  id: string | null;
  node: string;
}

interface HotKey extends KeyName {
  database: number;
  requests_per_s: number;
  writes_per_s: number;
}

interface Key extends KeyName {
  type: string;
  ttl_ms: number | null;
  bytes: number | null;
}

interface Sum {
  keys: number;
  bytes: number;
  expiring: number;
  unmeasured: number;
}

interface Folder extends Sum {
  /** The part of the name that belongs to this level, with its delimiter. */
  name: string;
  /** The whole prefix. */
  id: string;
}

interface Value extends Key {
  length: number | null;
  slot: number | null;
  /** The count of a HyperLogLog. */
  distinct: number | null;
  /** Null for a JSON document and a vector set, which have their own requests, and for an unknown type. */
  page: TextPage | RowsPage | null;
}

interface TextPage {
  text: string;
  /** The offset of the first byte, and of the byte after the last one. */
  range: [number, number];
  total_bytes: number;
  next: string | null;
}

interface RowsPage {
  columns: string[];
  rows: string[][];
  /** The row and the column of each cell that shows only the start of its element. */
  cut: [number, number][];
  next: string | null;
  searched: Searched | null;
  /** For each row of a hash, the time until its field expires. Negative without an expiry, and null if unknown. */
  ttls_ms: (number | null)[];
}

/** The part of a value that a filter has seen. */
interface Searched {
  elements: number;
  is_exact: boolean;
  /** The number of long elements whose start does not match. */
  partly: number;
}

/** The name of a field, or the index of an element. */
type JsonStep = string | number;

interface JsonNode {
  kind: string;
  /** The number of fields, elements or bytes. */
  length: number | null;
  /** Null for an object, an array and a long string. */
  text: string | null;
}

interface Point {
  at_ms: number;
  low: number;
  mean: number;
  high: number;
}

interface Group {
  name: string;
  id: string | null;
  consumers: number;
  pending: number;
  lag: number | null;
  last_delivered_id: string;
}

interface GroupDetails {
  name: string;
  id: string | null;
  consumers: { name: string; pending: number; idle_ms: number }[];
  pending: { id: string; consumer: string; idle_ms: number; deliveries: number }[];
  next: string | null;
}

interface Hint {
  name: string;
  syntax: string;
  summary: string;
  /** The positions of the keys. `first` is 0 without keys, and a negative `last` counts from the end. */
  keys: [first: number, last: number, step: number];
}

/** The reply of one node to a command. */
interface Answer {
  node: string;
  text: string;
  is_error: boolean;
  is_cut: boolean;
}

interface SearchIndex extends KeyName {
  key_type: string;
  prefixes: string[];
  fields: [name: string, source: string, type: string, options: string][];
  documents: number;
  bytes: number;
  /** The finished share of the initial indexing, from 0 to 1. Null after it. */
  progress: number | null;
  failures: number;
  last_error: string;
  last_failed: KeyName | null;
}

interface SearchMatch extends KeyName {
  score: number | null;
  /** The pieces of text in each column. Every second piece is highlighted. */
  cells: (string[] | null)[];
}

interface VectorElement {
  name: string;
  id: string | null;
  attributes: string | null;
  score: number | null;
}

interface Comparison<Row> {
  rows: Row[];
  /** The number of nodes that have answered. */
  nodes: number;
  missing: Missing[];
}

/** One form of a user or a setting. `value` is null if the nodes lack it. */
interface Variant<Content> {
  value: Content | null;
  nodes: string[];
}

interface User {
  name: string;
  variants: Variant<Account>[];
}

interface Account {
  is_enabled: boolean;
  takes_any_password: boolean;
  passwords: number;
  /** The main permissions, and then those of each selector. */
  permissions: { commands: string; keys: string; channels: string }[];
}

interface Setting {
  name: string;
  is_per_node: boolean;
  /** The text of a secret is null. */
  variants: Variant<{ text: string | null }>[];
}

type TopicKind = 'channel' | 'pattern' | 'shard';

interface Topic {
  kind: TopicKind;
  name: string;
}

interface Channel extends Topic {
  subscribers: number;
}

interface Message {
  at_ms: number;
  channel: string;
  text: string;
}

interface SubscriptionReport {
  number: number;
  is_listening: boolean;
  was_interrupted: boolean;
  missing: Missing[];
  messages: Message[];
  /** The number of messages before these that the console has dropped. */
  dropped: number;
}
