//! Runs the same commands on Shoal and on a real server, and compares the answers.

use super::compare::{UNEQUAL_DATA, Verdict, compare, is_named};
use super::data_versions::{has_other_effect, has_other_events};
use super::generate::{Choice, FUTURE_MS, Operation, Reference, SUBSCRIBER, Vocabulary, WAITER, all_keys};
use super::peer::{Answer, CLIENTS, CONTROL, LIMIT, Peer};
use super::shown::{short, shown};
use super::stream::{Streams, has_own_form};
use super::users;
use super::waiter::Waiter;
use shoal_harness::Outcome;
use shoal_protocol::value::Value;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// The connection that receives events.
pub const LISTENER: usize = 3;
/// The databases that commands select in addition to the first one.
const DATABASES: &[&str] = &["1", "2", "15"];
/// Words that make a server a node of a cluster.
const CLUSTER: &[&str] = &["--cluster-enabled", "yes"];

/// Longer than the shortest time to live, one millisecond, on both servers.
const EXPIRY_PAUSE: Duration = Duration::from_millis(4);
/// Directives that commands may have changed, and what they are set to at the start of every sequence.
const SETTINGS: &[(&str, &str)] = &[
    ("list-max-listpack-size", "-2"),
    ("list-compress-depth", "0"),
    ("hash-max-listpack-entries", "128"),
    ("hash-max-listpack-value", "64"),
    ("zset-max-listpack-entries", "128"),
    ("zset-max-listpack-value", "64"),
    ("set-max-intset-entries", "512"),
    ("stream-node-max-entries", "100"),
    ("stream-node-max-bytes", "4096"),
    ("hll-sparse-max-bytes", "3000"),
    ("maxmemory-policy", "noeviction"),
    ("notify-keyspace-events", "KEA"),
    ("slowlog-max-len", "128"),
    ("hz", "10"),
    ("lazyfree-lazy-user-del", "no"),
    ("lfu-log-factor", "10"),
    ("tcp-keepalive", "300"),
    ("maxmemory-samples", "5"),
    ("proto-max-bulk-len", "512mb"),
    ("lua-time-limit", "5000"),
];

/// The reason why a sequence ended early.
pub enum Problem {
    /// The two servers differ.
    Different(String),
    /// Another error.
    Broken(String),
}

/// The two servers.
pub struct Pair {
    /// Ours and theirs.
    peers: [Peer; 2],
    reference: Reference,
    /// The commands and options of the other server.
    pub vocabulary: Vocabulary,
    /// The keys that the generator uses.
    keys: Vec<Vec<u8>>,
    tag: &'static str,
    /// Whether random commands change users. Then only the connections of the test itself have all rights.
    has_users: bool,
    /// Commands queued on each connection since MULTI.
    queued: [Option<Vec<Vec<Vec<u8>>>>; CLIENTS],
    /// Connections that watch keys.
    watching: [bool; CLIENTS],
    waiter: Waiter,
    /// Replies that were errors, on both sides.
    pub errors: u64,
    /// Whether events are compared. If so, both servers delete expired keys at once. Otherwise each server would find these
    /// keys at another time, and perhaps not report them as expired.
    pub hears_events: bool,
    /// How often each rule was needed.
    accepted: BTreeMap<&'static str, u64>,
    /// Events that were equal.
    events: u64,
    /// Shoal writes the replication stream of Redis 7.2, so only the streams of that peer are compared.
    streams: Option<Streams>,
}

impl Pair {
    /// Starts both servers. In cluster mode, each one is a cluster with one node.
    pub fn start(binary: &str, choice: &Choice) -> Outcome<Self> {
        let cluster = if choice.is_cluster { CLUSTER } else { &[] };
        let ours = [&[binary, "server"], choice.peer.options_of_shoal()].concat();
        let io_threads = choice.io_threads.unwrap_or(1).to_string();
        let threads = ["--io-threads", &io_threads, "--io-threads-beyond-cores", "yes"];
        let slices = ["--reply-slice-size", &choice.slice_size()];
        let ours = Peer::start("shoal", &[&ours[..], &threads, &slices, &choice.forms(), cluster].concat())?;
        let program = choice.peer_program()?;
        let mut theirs = Peer::start("peer", &[&[&*program.to_string_lossy()][..], cluster].concat())?;
        let vocabulary = theirs.vocabulary(choice.peer)?;
        let mut pair = Self {
            peers: [ours, theirs],
            reference: choice.peer,
            keys: all_keys(choice.tag(), &vocabulary),
            vocabulary,
            tag: choice.tag(),
            has_users: choice.has_users,
            queued: Default::default(),
            watching: Default::default(),
            waiter: Waiter::new(choice.peer),
            errors: 0,
            hears_events: true,
            accepted: BTreeMap::new(),
            events: 0,
            streams: None,
        };
        if choice.is_cluster {
            pair.form_clusters()?;
        }
        if choice.peer == Reference::Redis72 && !choice.has_users {
            pair.streams = Some(Streams::begin(&mut pair.peers).map_err(|problem| problem.to_string())?);
        }
        pair.reset().map_err(|problem| problem.to_string())?;
        Ok(pair)
    }

    /// Empties both servers and opens new connections.
    pub fn reset(&mut self) -> Result<(), Problem> {
        self.connect()?;
        if self.has_users {
            self.peers.iter_mut().try_for_each(users::restore)?;
            // New connections have the rights of the restored user.
            self.connect()?;
        }
        let mut commands = vec![vec!["FLUSHALL"], vec!["DEBUG", "SET-ACTIVE-EXPIRE", "0"]];
        commands.extend(SETTINGS.iter().map(|&(name, value)| vec!["CONFIG", "SET", name, value]));
        for command in commands {
            for peer in &mut self.peers {
                let answer = peer.call(CONTROL, &words(&command));
                if answer != Answer::Value(Value::Simple(b"OK".to_vec())) {
                    return Err(Problem::Broken(format!("{}: {answer:?}", command.join(" "))));
                }
            }
        }
        self.skip_streams()?;
        self.hear_events();
        Ok(())
    }

    /// Runs a command on both. Gives the payloads if it was a DUMP.
    pub fn run(&mut self, operation: &Operation) -> Result<Vec<Vec<u8>>, Problem> {
        let Operation { client, words } = operation;
        let creates_consumers = self.reference == Reference::Redis70
            && ["xreadgroup", "xclaim", "xautoclaim"].iter().any(|name| is_named(words, name));
        if creates_consumers {
            self.create_consumers(*client, words);
        }
        let runs_later = *client == WAITER || self.queued.get(*client).is_some_and(Option::is_some);
        if runs_later && has_own_form(words) && self.streams.is_some() {
            return Ok(Vec::new());
        }
        if *client == WAITER && !self.has_users {
            self.waiter.begin(&mut self.peers, operation)?;
            return Ok(Vec::new());
        }
        if self.is_left_out(*client, words, creates_consumers) || !self.leave_the_clock(*client, words) {
            return Ok(Vec::new());
        }
        if is_named(words, "randomkey") && !self.delete_expired(*client) {
            return Ok(Vec::new());
        }
        if *client == CONTROL && words.get(2).is_some_and(|name| name == b"requirepass") {
            // Redis ignores an unchanged password, even if rules have opened the server since.
            self.answers(CONTROL, &self::words(&["CONFIG", "SET", "requirepass", "other"]));
        }
        if has_own_form(words) {
            self.compare_streams()?;
        }
        let [ours, theirs] = self.answers(*client, words);
        let queued = match self.queued.get_mut(*client) {
            Some(queued) => follow(queued, words, &theirs),
            None => Vec::new(),
        };
        if let Some(watching) = self.watching.get_mut(*client) {
            let ends = ["exec", "discard", "unwatch", "reset"].iter().any(|name| is_named(words, name));
            *watching = is_named(words, "watch") || *watching && !ends;
        }
        match self.verdict(operation, &queued, &ours, &theirs) {
            Verdict::Equal => {}
            Verdict::Accepted(rule) => self.accept(rule, operation, &queued, [&ours, &theirs])?,
            Verdict::Different => {
                let text =
                    format!("{}\n  shoal: {}\n  redis: {}", shown(operation), short(&ours), short(&theirs));
                return Err(Problem::Different(text));
            }
        }
        if has_own_form(words) {
            self.skip_streams()?;
        }
        let is_closed = theirs == Answer::Closed || is_named(words, "quit");
        if is_closed && self.has_users {
            self.reconnect(*client)?;
        } else if is_closed {
            self.compare_events()?;
            self.connect()?;
            self.hear_events();
        }
        self.waiter.after_command(&mut self.peers)?;
        if let_shortest_expiry_pass(words) && self.hears_events {
            self.delete_what_ended();
        }
        self.errors += u64::from(matches!(&theirs, Answer::Value(value) if value.is_error()));
        let payload = |answer| match answer {
            Answer::Value(Value::Bulk(payload)) if is_named(words, "dump") => Some(payload),
            _ => None,
        };
        Ok([payload(ours), payload(theirs)].into_iter().flatten().collect())
    }

    /// Counts a documented difference, and makes the servers equal again.
    fn accept(
        &mut self,
        rule: &'static str,
        operation: &Operation,
        queued: &[Vec<Vec<u8>>],
        [ours, theirs]: [&Answer; 2],
    ) -> Result<(), Problem> {
        let Operation { client, words } = operation;
        *self.accepted.entry(rule).or_default() += 1;
        if is_named(words, "spop") {
            self.make_equal(*client, words, ours, theirs);
        }
        if rule == users::LATE_HELLO {
            self.reconnect(*client)?;
        }
        if UNEQUAL_DATA.contains(&rule) {
            self.delete_unequal(*client, words, queued);
            self.skip_streams()?;
        }
        Ok(())
    }

    /// Runs a command on both servers at the same time.
    fn answers(&mut self, client: usize, words: &[Vec<u8>]) -> [Answer; 2] {
        if self.has_users && client == SUBSCRIBER {
            return self.peers.each_mut().map(|peer| peer.call_subscriber(client, words));
        }
        let sent = self.peers.each_mut().map(|peer| peer.send(client, words));
        let [ours, theirs] = &mut self.peers;
        let answer = |peer: &mut Peer, sent| if sent { peer.answer(client, LIMIT) } else { Answer::Closed };
        [answer(ours, sent[0]), answer(theirs, sent[1])]
    }

    fn verdict(
        &mut self,
        Operation { client, words }: &Operation,
        queued: &[Vec<Vec<u8>>],
        ours: &Answer,
        theirs: &Answer,
    ) -> Verdict {
        let [shoal, redis] = &mut self.peers;
        match compare(self.reference, words, queued, ours, theirs) {
            Verdict::Different if users::ended_itself(shoal, *client, queued, [ours, theirs]) => {
                Verdict::Accepted(users::OWN_END)
            }
            Verdict::Different if users::same_users(redis, words, ours, theirs) => {
                Verdict::Accepted(users::RULES_OF_USERS)
            }
            verdict => verdict,
        }
    }

    /// The connection that corrects the data after a command. The user of the command may have no right to do this.
    fn corrector(&self, client: usize) -> usize {
        if self.has_users { CONTROL } else { client }
    }

    /// Whether a command would cause a known difference that cannot be corrected.
    fn is_left_out(&self, client: usize, words: &[Vec<u8>], creates_consumers: bool) -> bool {
        let is_queued = self.queued.get(client).is_some_and(Option::is_some);
        // The different effects of a queued command cannot be corrected afterwards.
        if (is_named(words, "spop") || creates_consumers) && is_queued {
            return true;
        }
        // From 7.2 on, a wrong password in a transaction gets no reply.
        if is_queued
            && self.reference != Reference::Redis70
            && words.iter().any(|word| word.eq_ignore_ascii_case(b"auth"))
        {
            return true;
        }
        // The servers describe users in different ways, which is only known for a reply of its own.
        if is_queued && users::describes_rules(words) {
            return true;
        }
        // 7.0 does not find the key of this command, and so does not check the rights.
        let is_merge = words.iter().position(|word| word.eq_ignore_ascii_case(b"pfmerge"));
        if self.has_users && is_merge.is_some_and(|at| at + 2 == words.len()) {
            return true;
        }
        // ROLE shows the offset, which includes what the comparison of the streams skips.
        if self.streams.is_some() && is_named(words, "role") {
            return true;
        }
        // Valkey fails the transaction for these, and Redis only refuses them.
        if is_queued
            && self.reference == Reference::Valkey
            && (is_named(words, "multi") || is_named(words, "watch"))
        {
            return true;
        }
        if self.hears_events && (grows_in_silence(words) || has_other_events(self.reference, words))
            || has_other_effect(self.reference, words)
        {
            return true;
        }
        // XGROUP DESTROY and XNACK notify the clients that watch the key in Shoal, but not in Redis.
        let is_destroy = is_named(words, "xnack")
            || words.get(1).is_some_and(|word| word.eq_ignore_ascii_case(b"destroy"));
        is_destroy && (is_queued || self.watching.contains(&true))
    }

    /// Compares all data, the encodings of all keys, and the events since the last comparison. With `with_reload`, both servers
    /// first reload their data.
    pub fn compare_all(&mut self, with_reload: bool) -> Result<(), Problem> {
        self.waiter.call_back(&mut self.peers)?;
        self.compare_events()?;
        self.compare_streams()?;
        if with_reload {
            self.own_command(&["DEBUG", "RELOAD"])?;
        }
        // A key may have expired during RESTORE. Then one server does not have the key, and the other one has not checked it
        // yet.
        self.delete_what_ended();
        if self.own_command(&["DEBUG", "DIGEST"]).is_err() {
            self.compare_keys()?;
        }
        for key in self.keys.clone() {
            self.own_words(&[b"OBJECT".to_vec(), b"ENCODING".to_vec(), key])?;
        }
        // Ignore the effects of the reload and of these checks.
        self.skip_streams()?;
        self.skip_events();
        Ok(())
    }

    /// How often rules were needed, as text.
    pub fn accepted(&self) -> String {
        let counts: Vec<String> =
            self.accepted.iter().map(|(rule, count)| format!("{rule} {count}")).collect();
        let streams =
            self.streams.as_ref().map(|streams| format!("{} equal commands in the streams; ", streams.equal));
        streams.unwrap_or_default()
            + &format!("{} equal events; accepted differences: {}", self.events, counts.join(", "))
    }

    /// The log of Shoal if it crashed, otherwise an empty text.
    pub fn log_of_a_crash(&mut self) -> String {
        let [ours, _] = &mut self.peers;
        if ours.is_dead() { format!("\n\nshoal died:\n{}", ours.log()) } else { String::new() }
    }

    /// Deletes all expired keys before RANDOMKEY. Otherwise RANDOMKEY would delete different ones on each server. Returns false
    /// in a transaction, where this is impossible. The caller then leaves RANDOMKEY out.
    fn delete_expired(&mut self, client: usize) -> bool {
        let can = self.queued.get(client).is_some_and(Option::is_none);
        if can {
            let words: Vec<Vec<u8>> = std::iter::once(b"EXISTS".to_vec()).chain(self.keys.clone()).collect();
            let client = self.corrector(client);
            for peer in &mut self.peers {
                peer.call(client, &words);
            }
        }
        can
    }

    /// Adds an entry of the future, so that `*` gives the same identifier on both servers. Returns false in a transaction,
    /// or if the stream refuses the entry. Redis would then count the producer of a refused message.
    fn leave_the_clock(&mut self, client: usize, words: &[Vec<u8>]) -> bool {
        if !is_named(words, "xadd") || words.iter().all(|word| word != b"*") {
            return true;
        }
        let (Some(None), Some(key)) = (self.queued.get(client), words.get(1)) else { return false };
        let entry = self::words(&[&format!("{FUTURE_MS}-*"), "f", "v"]);
        let [_, theirs] =
            self.answers(self.corrector(client), &[vec![b"XADD".to_vec(), key.clone()], entry].concat());
        !matches!(theirs, Answer::Value(Value::Error(text)) if text.starts_with(b"ERR"))
    }

    /// Accesses all keys in all databases, so that the servers delete the expired ones.
    fn delete_what_ended(&mut self) {
        let words: Vec<Vec<u8>> = std::iter::once(b"EXISTS".to_vec()).chain(self.keys.clone()).collect();
        let databases = if self.tag.is_empty() { DATABASES } else { &[] };
        for peer in &mut self.peers {
            for database in databases {
                peer.call(CONTROL, &[b"SELECT".to_vec(), database.as_bytes().to_vec()]);
                peer.call(CONTROL, &words);
            }
            peer.call(CONTROL, &[b"SELECT".to_vec(), b"0".to_vec()]);
            peer.call(CONTROL, &words);
        }
    }

    /// Corrects the data of Shoal after SPOP removed different members. Adds the members that only Shoal removed, and removes
    /// those that only Redis removed. This creates no events.
    fn make_equal(&mut self, client: usize, words: &[Vec<u8>], ours: &Answer, theirs: &Answer) {
        let Some(key) = words.get(1) else { return };
        let client = self.corrector(client);
        let (ours, theirs) = (members(ours), members(theirs));
        let only = |one: &[Vec<u8>], other: &[Vec<u8>]| {
            one.iter().filter(|member| !other.contains(member)).cloned().collect::<Vec<_>>()
        };
        let [peer, _] = &mut self.peers;
        let events = match peer.call(CONTROL, &self::words(&["CONFIG", "GET", "notify-keyspace-events"])) {
            Answer::Value(Value::Array(pair)) => {
                pair.last().and_then(Value::as_bytes).unwrap_or_default().to_vec()
            }
            _ => Vec::new(),
        };
        let notify =
            |events: &[u8]| [&b"CONFIG"[..], b"SET", b"notify-keyspace-events", events].map(<[u8]>::to_vec);
        peer.call(CONTROL, &notify(b""));
        for (name, members) in [("SADD", only(&ours, &theirs)), ("SREM", only(&theirs, &ours))] {
            if !members.is_empty() {
                let words: Vec<Vec<u8>> =
                    [name.as_bytes().to_vec(), key.clone()].into_iter().chain(members).collect();
                peer.call(client, &words);
            }
        }
        peer.call(CONTROL, &notify(&events));
    }

    /// Creates the consumers of a command in advance. 7.2 always creates the consumer that a command names. 7.0 creates it only
    /// if there are entries for it.
    fn create_consumers(&mut self, client: usize, words: &[Vec<u8>]) {
        if self.queued.get(client).is_some_and(Option::is_some) {
            return;
        }
        // The connection for blocking commands uses the first database, like the control connection.
        let client = if client == WAITER { CONTROL } else { self.corrector(client) };
        let (keys, group, consumer) = match words {
            [_, key, group, consumer, ..] if !is_named(words, "xreadgroup") => {
                (std::slice::from_ref(key), group, consumer)
            }
            [_, _, group, consumer, ..] => {
                let streams = words.iter().position(|word| word.eq_ignore_ascii_case(b"streams"));
                let first = streams.map_or(words.len(), |at| at + 1);
                (words.get(first..).unwrap_or_default(), group, consumer)
            }
            _ => return,
        };
        for key in keys {
            let words = [
                b"XGROUP".to_vec(),
                b"CREATECONSUMER".to_vec(),
                key.clone(),
                group.clone(),
                consumer.clone(),
            ];
            for peer in &mut self.peers {
                peer.call(client, &words);
            }
        }
    }

    /// Deletes the keys of a command that only one server accepted. Also drops the events so far.
    fn delete_unequal(&mut self, client: usize, words: &[Vec<u8>], queued: &[Vec<Vec<u8>>]) {
        let client = self.corrector(client);
        for words in queued.iter().map(Vec::as_slice).chain([words]) {
            let is_concerned = words.first().is_some_and(|name| {
                let name = name.to_ascii_lowercase();
                name.starts_with(b"pf") || name == b"xsetid" || name == b"sort"
            });
            // Delete one key at a time. In cluster mode, words that are not keys belong to other slots.
            for word in words.iter().skip(1).filter(|_| is_concerned) {
                for peer in &mut self.peers {
                    peer.call(client, &[b"DEL".to_vec(), word.clone()]);
                }
            }
        }
        self.skip_events();
    }

    /// Runs a command of the test itself on both servers. The answers must be equal.
    fn own_command(&mut self, command: &[&str]) -> Result<(), Problem> {
        self.own_words(&words(command))
    }

    fn own_words(&mut self, words: &[Vec<u8>]) -> Result<(), Problem> {
        let [ours, theirs] = self.peers.each_mut().map(|peer| peer.call(CONTROL, words));
        match compare(self.reference, words, &[], &ours, &theirs) {
            Verdict::Different => {
                let operation = Operation { client: CONTROL, words: words.to_vec() };
                let text =
                    format!("{}\n  shoal: {}\n  redis: {}", shown(&operation), short(&ours), short(&theirs));
                Err(Problem::Different(text))
            }
            _ => Ok(()),
        }
    }

    /// Compares the values of all keys, database by database. Sorted sets may have different digests, because Redis 7.0 includes
    /// more digits of the scores. Their scores are compared instead.
    fn compare_keys(&mut self) -> Result<(), Problem> {
        let databases = if self.tag.is_empty() { DATABASES } else { &[] };
        for database in databases.iter().chain(&["0"]) {
            self.own_command(&["SELECT", database])?;
            self.own_command(&["DBSIZE"])?;
            let keys = self.peers[1].call(CONTROL, &words(&["KEYS", "*"]));
            for key in members(&keys) {
                let about = |command: &str| vec![command.as_bytes().to_vec(), key.clone()];
                self.own_words(&about("TYPE"))?;
                let kind = self.peers[1].call(CONTROL, &about("TYPE"));
                let is =
                    |name: &[u8]| matches!(&kind, Answer::Value(value) if value.as_bytes() == Some(name));
                if is(b"hash") && self.reference == Reference::Valkey {
                    // The digests of Valkey ignore the expiries of fields.
                    self.own_words(&about("HGETALL"))?;
                    let fields = members(&self.peers[1].call(CONTROL, &about("HKEYS")));
                    self.own_words(
                        &[about("HPEXPIRETIME"), words(&["FIELDS", &fields.len().to_string()]), fields]
                            .concat(),
                    )?;
                } else if is(b"vectorset") {
                    let range = [about("VRANGE"), words(&["-", "+"])].concat();
                    self.own_words(&range)?;
                    for name in members(&self.peers[1].call(CONTROL, &range)) {
                        self.own_words(&[about("VEMB"), vec![name.clone(), b"RAW".to_vec()]].concat())?;
                        self.own_words(&[about("VGETATTR"), vec![name]].concat())?;
                    }
                } else if is(b"zset") {
                    self.own_words(&[about("ZRANGE"), words(&["0", "-1", "WITHSCORES"])].concat())?;
                } else {
                    self.own_words(&[words(&["DEBUG", "DIGEST-VALUE"]), vec![key.clone()]].concat())?;
                }
                self.own_words(&about("PTTL"))?;
            }
        }
        Ok(())
    }

    /// Subscribes to all channels.
    fn hear_events(&mut self) {
        for peer in &mut self.peers {
            peer.call(LISTENER, &words(&["PSUBSCRIBE", "*"]));
        }
    }

    /// Compares what was published since the last time.
    fn compare_events(&mut self) -> Result<(), Problem> {
        let [ours, theirs] = self.peers.each_mut().map(|peer| with_sorted_expiries(peer.messages(LISTENER)));
        if !self.hears_events {
            return Ok(());
        }
        let equal = ours.iter().zip(&theirs).take_while(|(ours, theirs)| ours == theirs).count();
        self.events += equal as u64;
        if ours.len() == equal && theirs.len() == equal {
            return Ok(());
        }
        let shown = |messages: &[Value]| match messages.get(equal) {
            Some(message) => short(&Answer::Value(message.clone())),
            None => "(none)".to_owned(),
        };
        let text = format!(
            "events differ after {equal} equal ones\n  shoal: {}\n  redis: {}",
            shown(&ours),
            shown(&theirs)
        );
        Err(Problem::Different(text))
    }

    /// Without `hears_events`, other commands can find the expired keys.
    fn compare_streams(&mut self) -> Result<(), Problem> {
        match &mut self.streams {
            Some(streams) if self.hears_events => streams.compare(&mut self.peers),
            _ => self.skip_streams(),
        }
    }

    fn skip_streams(&mut self) -> Result<(), Problem> {
        self.streams.iter_mut().try_for_each(|streams| streams.skip(&mut self.peers))
    }

    fn skip_events(&mut self) {
        for peer in &mut self.peers {
            peer.messages(LISTENER);
        }
    }

    /// Gives all slots to each node, and waits until it serves them.
    fn form_clusters(&mut self) -> Outcome<()> {
        for peer in &mut self.peers {
            peer.call(CONTROL, &words(&["CLUSTER", "ADDSLOTSRANGE", "0", "16383"]));
            let began = Instant::now();
            loop {
                let answer = peer.call(CONTROL, &words(&["CLUSTER", "INFO"]));
                if let Answer::Value(Value::Bulk(text)) | Answer::Value(Value::Verbatim { text, .. }) =
                    &answer
                    && String::from_utf8_lossy(text).contains("cluster_state:ok")
                {
                    break;
                }
                if began.elapsed() > LIMIT {
                    return Err(format!("a cluster of one node does not form: {}", short(&answer)));
                }
                std::thread::sleep(Duration::from_millis(20));
            }
        }
        Ok(())
    }

    fn connect(&mut self) -> Result<(), Problem> {
        self.queued = Default::default();
        self.watching = Default::default();
        self.waiter.forget();
        self.peers.iter_mut().try_for_each(Peer::connect).map_err(Problem::Broken)?;
        if self.has_users { self.peers.iter_mut().try_for_each(users::log_in) } else { Ok(()) }
    }

    /// Replaces one connection. The others stay logged in.
    fn reconnect(&mut self, client: usize) -> Result<(), Problem> {
        for peer in &mut self.peers {
            peer.reconnect(client).map_err(Problem::Broken)?;
        }
        if let (Some(queued), Some(watching)) = (self.queued.get_mut(client), self.watching.get_mut(client)) {
            (*queued, *watching) = (None, false);
        }
        Ok(())
    }
}

/// Sorts neighbouring events about expired keys. Keys that expire at the same time are found in the order of a hash table.
fn with_sorted_expiries(mut messages: Vec<Value>) -> Vec<Value> {
    let is_expiry = |message: &Value| {
        let parts = message.as_elements().unwrap_or_default();
        parts.iter().any(|part| part.as_bytes().is_some_and(|text| text.ends_with(b"expired")))
    };
    for run in messages.chunk_by_mut(|one, next| is_expiry(one) && is_expiry(next)) {
        run.sort_by_cached_key(|message| format!("{message:?}"));
    }
    messages
}

/// Whether BITFIELD may extend its string and then write nothing, because no value fits. Shoal reports this change, but
/// Redis does not.
fn grows_in_silence(words: &[Vec<u8>]) -> bool {
    is_named(words, "bitfield") && words.iter().any(|word| word.eq_ignore_ascii_case(b"fail"))
}

fn words(command: &[&str]) -> Vec<Vec<u8>> {
    command.iter().map(|word| word.as_bytes().to_vec()).collect()
}

pub fn members(answer: &Answer) -> Vec<Vec<u8>> {
    match answer {
        Answer::Value(Value::Array(all) | Value::Set(all)) => {
            all.iter().filter_map(|value| value.as_bytes().map(<[u8]>::to_vec)).collect()
        }
        Answer::Value(Value::Bulk(member) | Value::Simple(member)) => vec![member.clone()],
        _ => Vec::new(),
    }
}

impl From<String> for Problem {
    fn from(text: String) -> Self {
        Self::Broken(text)
    }
}

impl std::fmt::Display for Problem {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Different(text) | Self::Broken(text) => formatter.write_str(text),
        }
    }
}

/// Updates the queued commands of a connection. Returns the queue if this command has ended the transaction.
pub fn follow(
    queued: &mut Option<Vec<Vec<Vec<u8>>>>,
    words: &[Vec<u8>],
    answer: &Answer,
) -> Vec<Vec<Vec<u8>>> {
    let is_status = |text: &[u8]| matches!(answer, Answer::Value(Value::Simple(status)) if status == text);
    if is_status(b"QUEUED") {
        queued.get_or_insert_default().push(words.to_vec());
    } else if is_named(words, "multi") && is_status(b"OK") {
        *queued = Some(Vec::new());
    } else if ["exec", "discard", "reset"].iter().any(|name| is_named(words, name)) && words.len() == 1 {
        return queued.take().unwrap_or_default();
    }
    Vec::new()
}

/// Waits after a command that may set the shortest time to live, which is one millisecond. This time must pass on both servers
/// before the next command. Returns false for other commands.
pub fn let_shortest_expiry_pass(words: &[Vec<u8>]) -> bool {
    let sets_expiry = ["psetex", "pexpire", "set", "getex", "msetex", "increx", "restore", "exec"]
        .iter()
        .any(|name| is_named(words, name));
    let is_shortest = sets_expiry && (is_named(words, "exec") || words.iter().any(|word| word == b"1"));
    if is_shortest {
        std::thread::sleep(EXPIRY_PAUSE);
    }
    is_shortest
}
