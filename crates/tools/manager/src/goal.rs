//! The command `--cluster goal`. It shows and changes the goal of a cluster whose nodes have `cluster-join`.
//!
//! The nodes carry out the steps themselves. This command only asks one of them, and asks another after a
//! failure.

use crate::context::{Context, Entry};
use crate::error::{Outcome, fail};
use crate::health::goal_json;
use crate::names::{ADVICE, is_named};
use crate::node::{Node, parse_address, parse_nodes};
use crate::operator::out;
use crate::timeouts::Deadline;
use serde_json::json;
use shoal_client::{Address, Client, ClientError, Timeouts};
use shoal_planner::facts::GoalReport;
use shoal_planner::plans::step::{Action, PlannedStep, Risk};
use shoal_protocol::value::Value;
use shoal_protocol::{ErrorCode, Prospect};
use std::time::Duration;

/// The time between two questions while the command waits.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// The time limit for a reply while the command waits. After it, another node is asked.
const POLL_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Clone, Debug)]
pub struct Goal {
    pub entry: Entry,
    pub change: GoalChange,
    /// Whether the command waits until the goal is reached.
    pub waits: bool,
}

/// A change of the goal. `None` keeps a part as it is.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GoalChange {
    pub shards: Option<i64>,
    pub replicas: Option<i64>,
    pub is_paused: Option<bool>,
    pub leaving: Option<Leaving>,
}

/// The nodes that must become spares. A name is an ID, an address, a host or an announced host name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Leaving {
    Only(Vec<String>),
    /// All other nodes leave. Names that no node has yet are ignored.
    AllBut(Vec<String>),
}

/// The reply to CLUSTER GOAL.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Status {
    goal: GoalReport,
    leaving: Vec<String>,
}

/// Changes the goal, shows it, and with `--cluster-wait` waits until it is reached.
pub fn run(command: &Goal, context: &Context) -> Outcome<i32> {
    let Goal { ref change, waits, .. } = *command;
    if waits && change.is_paused == Some(true) {
        fail!("[ERR] A paused cluster takes no steps. Leave out --cluster-pause or --cluster-wait.");
    }
    let mut contact = Contact::new(command, context);
    let deadline = Deadline::of_wait(context);
    let mut is_changed = false;
    let mut shown = String::new();
    loop {
        let last = match contact.poll(change, &mut is_changed) {
            Ok(status) => {
                context.operator.record("goal", status.to_json());
                let line = status.to_string();
                if line != shown {
                    out!(context.operator, "{line}\n");
                    shown = line;
                }
                if !waits || status.fulfils(change) {
                    return Ok(0);
                }
                status.goal.detail
            }
            Err(Setback::Passing(cause)) if waits => cause,
            Err(Setback::Passing(cause) | Setback::Lasting(cause)) => fail!(Node: "[ERR] {cause}"),
        };
        if deadline.has_passed() {
            return Err(deadline.complain("the desired size is not reached.", &last));
        }
        deadline.tell(|| format!("the desired size. {last}"));
        std::thread::sleep(POLL_INTERVAL);
    }
}

/// The differences between the present goal and the changed one, except for leaving nodes.
pub(crate) fn plan(command: &Goal, context: &Context) -> Outcome<Vec<PlannedStep>> {
    let change = &command.change;
    let goal = match Contact::new(command, context).status() {
        Ok(status) => status.goal,
        Err(Setback::Passing(cause) | Setback::Lasting(cause)) => fail!(Node: "[ERR] {cause}"),
    };
    let step = |text, risk, why| PlannedStep::new(Action::SetGoal, text, risk, why);
    let mut steps = Vec::new();
    if let Some(shards) = change.shards.filter(|shards| *shards != goal.shards) {
        let text = format!("change the number of shards from {} to {shards}", goal.shards);
        steps.push(match shards > goal.shards {
            true => step(text, Risk::Low, "slots move as soon as there are enough spares"),
            false => step(text, Risk::Medium, "the remaining shards need the memory for all keys"),
        });
    }
    if let Some(replicas) = change.replicas.filter(|replicas| *replicas != goal.replicas) {
        let text = format!("change the number of replicas per shard from {} to {replicas}", goal.replicas);
        steps.push(match replicas > goal.replicas {
            true => step(text, Risk::Low, "spares copy the data of the primaries"),
            false => step(text, Risk::Medium, "each key has fewer copies"),
        });
    }
    if let Some(is_paused) = change.is_paused.filter(|is_paused| *is_paused != (goal.state == "paused")) {
        steps.push(match is_paused {
            true => step("pause the automatic steps".into(), Risk::Medium, "no spare replaces a lost node"),
            false => step(
                "resume the automatic steps".into(),
                Risk::Low,
                "the nodes continue towards the desired size",
            ),
        });
    }
    Ok(steps)
}

/// The reason why a question got no answer.
#[derive(Debug, PartialEq, Eq)]
enum Setback {
    /// A later attempt, or another node, can succeed.
    Passing(String),
    Lasting(String),
}

/// A connection to any node of the cluster.
struct Contact<'a> {
    entry: Address,
    /// The other nodes, from the last answer.
    others: Vec<Address>,
    /// The number of failed attempts. It chooses the next address.
    failures: usize,
    connection: Option<(Client, Address)>,
    waits: bool,
    context: &'a Context,
}

impl<'a> Contact<'a> {
    fn new(command: &Goal, context: &'a Context) -> Self {
        let Goal { ref entry, waits, .. } = *command;
        Self { entry: entry.address(), others: Vec::new(), failures: 0, connection: None, waits, context }
    }

    /// Sends the change unless it `is_changed` already. Returns the state of the goal.
    fn poll(&mut self, change: &GoalChange, is_changed: &mut bool) -> Result<Status, Setback> {
        let mut status = self.status()?;
        let nodes = self.nodes()?;
        if !*is_changed {
            for words in change.commands(&nodes)? {
                self.call(&words)?;
            }
            *is_changed = true;
            status = self.status()?;
        } else if let Some(Leaving::AllBut(kept)) = &change.leaving {
            // The host name of a node becomes known a moment after the node itself.
            let is_kept = |id: &String| nodes.iter().any(|node| node.id == *id && has_one_of(node, kept));
            if status.leaving.iter().any(is_kept) {
                status.leaving.retain(|id| !is_kept(id));
                self.call(&[owned(&["CLUSTER", "GOAL", "SET"]), leaving_words(status.leaving)].concat())?;
                status = self.status()?;
            }
        }
        Ok(status)
    }

    fn status(&mut self) -> Result<Status, Setback> {
        let reply = self.call(&["CLUSTER", "GOAL"])?;
        Status::read(&reply).ok_or_else(|| Setback::Lasting("The reply to CLUSTER GOAL is invalid.".into()))
    }

    fn nodes(&mut self) -> Result<Vec<Node>, Setback> {
        let reply = self.call(&["CLUSTER", "NODES"])?;
        let nodes = reply.as_text().and_then(|text| parse_nodes(&text));
        let mut nodes =
            nodes.ok_or_else(|| Setback::Lasting("The reply to CLUSTER NODES is invalid.".into()))?;
        nodes.retain(|node| !node.has_flag("handshake"));
        if let Some((_, Address::Tcp { host, .. })) = &self.connection {
            // A node that has met no other does not know its address.
            let nameless = nodes.iter_mut().filter(|node| node.has_flag("myself") && node.host.is_empty());
            nameless.for_each(|node| node.host.clone_from(host));
        }
        let working = nodes.iter().filter(|node| node.port != 0 && !node.has_flag("fail"));
        self.others = working.map(|node| Address::Tcp { host: node.host.clone(), port: node.port }).collect();
        Ok(nodes)
    }

    fn call(&mut self, words: &[impl AsRef<[u8]>]) -> Result<Value, Setback> {
        let (mut client, address) = match self.connection.take() {
            Some(connection) => connection,
            None => {
                let address = self.next_address();
                (self.connect(&address).map_err(|error| self.setback(&address, &error))?, address)
            }
        };
        let reply = client.run(words).map_err(|error| self.setback(&address, &error))?;
        self.connection = Some((client, address));
        Ok(reply)
    }

    /// Every second attempt goes to the address that the user gave, because all others can change.
    fn next_address(&self) -> Address {
        let other =
            if self.failures % 2 == 1 { self.others.iter().cycle().nth(self.failures / 2) } else { None };
        other.unwrap_or(&self.entry).clone()
    }

    fn connect(&self, address: &Address) -> Result<Client, ClientError> {
        let context = self.context;
        let limit = context.access.limits.reply;
        let timeouts = Timeouts {
            connect: Some(context.access.limits.connect),
            reply: Some(if self.waits { limit.min(POLL_TIMEOUT) } else { limit }),
        };
        context.access.connect(address, timeouts)
    }

    fn setback(&mut self, address: &Address, error: &ClientError) -> Setback {
        self.failures += 1;
        let ClientError::Refused(text) = error else {
            return Setback::Passing(format!("Node {address} does not answer: {error}"));
        };
        let cause = format!("Node {address} replied with error: {text}");
        let code = ErrorCode::of(text);
        // These two last until another node is repaired, and the user can name a different node at once.
        let is_exception = matches!(code, ErrorCode::MasterDown | ErrorCode::NoReplicas);
        let is_temporary = code.prospect() == Prospect::Later && !is_exception;
        // Another address can belong to a different program by now.
        let can_pass = *address != self.entry || is_temporary;
        if can_pass { Setback::Passing(cause) } else { Setback::Lasting(cause) }
    }
}

impl GoalChange {
    /// The commands that make this change in a cluster of these nodes.
    fn commands(&self, nodes: &[Node]) -> Result<Vec<Vec<String>>, Setback> {
        let mut settings = Vec::new();
        for (name, number) in [("SHARDS", self.shards), ("REPLICAS", self.replicas)] {
            settings.extend(number.into_iter().flat_map(|number| [name.to_owned(), number.to_string()]));
        }
        if let Some(leaving) = &self.leaving {
            settings.extend(leaving_words(leaving.ids(nodes).map_err(Setback::Lasting)?));
        }
        let set = (!settings.is_empty()).then(|| [owned(&["CLUSTER", "GOAL", "SET"]), settings].concat());
        let pause = (self.is_paused == Some(true)).then(|| owned(&["CLUSTER", "GOAL", "PAUSE"]));
        let resume = (self.is_paused == Some(false)).then(|| owned(&["CLUSTER", "GOAL", "RESUME"]));
        // In this order, no step is taken towards a goal that the user does not want now.
        Ok([pause, set, resume].into_iter().flatten().collect())
    }
}

impl Leaving {
    /// The IDs of the nodes that leave.
    fn ids(&self, nodes: &[Node]) -> Result<Vec<String>, String> {
        let (Self::Only(names) | Self::AllBut(names)) = self;
        let (named, others): (Vec<&Node>, Vec<&Node>) =
            nodes.iter().partition(|node| has_one_of(node, names));
        let leaving = match self {
            Self::Only(_) => match names.iter().find(|name| !named.iter().any(|node| has_name(node, name))) {
                Some(name) => return Err(format!("No node has the name '{name}'. {ADVICE}")),
                None => named,
            },
            Self::AllBut(_) if named.is_empty() => {
                return Err(format!("--cluster-keep names no node of the cluster. {ADVICE}"));
            }
            Self::AllBut(_) => others,
        };
        Ok(leaving.into_iter().map(|node| node.id.clone()).collect())
    }
}

impl Status {
    fn read(reply: &Value) -> Option<Self> {
        let text = |value: &Value| value.as_text().map(String::from);
        let goal = GoalReport {
            shards: reply.field("shards")?.as_integer()?,
            replicas: reply.field("replicas")?.as_integer()?,
            state: text(reply.field("state")?)?,
            detail: text(reply.field("detail")?)?,
        };
        Some(Self { goal, leaving: reply.field("leaving")?.as_elements()?.iter().filter_map(text).collect() })
    }

    /// A node that has not received the change yet reports that the earlier goal is reached.
    fn fulfils(&self, change: &GoalChange) -> bool {
        self.goal.state == "reached"
            && change.shards.is_none_or(|shards| shards == self.goal.shards)
            && change.replicas.is_none_or(|replicas| replicas == self.goal.replicas)
    }

    fn to_json(&self) -> serde_json::Value {
        let mut goal = goal_json(&self.goal);
        goal["leaving"] = json!(self.leaving);
        goal
    }
}

impl std::fmt::Display for Status {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.goal.fmt(formatter)?;
        self.leaving.iter().try_for_each(|id| write!(formatter, "\n  leaving: {id}"))
    }
}

fn owned(words: &[&str]) -> Vec<String> {
    words.iter().map(|word| (*word).to_owned()).collect()
}

fn leaving_words(ids: Vec<String>) -> Vec<String> {
    [vec!["LEAVING".to_owned(), ids.len().to_string()], ids].concat()
}

fn has_one_of(node: &Node, names: &[String]) -> bool {
    names.iter().any(|name| has_name(node, name))
}

/// A host names all nodes on it. The first label of an announced host name is enough.
fn has_name(node: &Node, name: &str) -> bool {
    let first_label = node.hostname.split('.').next().unwrap_or_default();
    let is_host = |host: &str| {
        let mut own = [node.host.as_str(), &node.hostname, first_label].into_iter();
        !host.is_empty() && own.any(|own| own.eq_ignore_ascii_case(host))
    };
    let is_address = parse_address(name).is_some_and(|(host, port, _)| port == node.port && is_host(&host));
    is_named(node, name) || is_host(name) || is_address
}

#[cfg(test)]
mod tests {
    use super::*;

    const NODES: &str = "\
aaaaaaaa 10.0.0.1:7@17,shoal-1.nodes myself,master - 0 0 1 connected 0-16383
bbbbbbbb 10.0.0.2:7@17,shoal-10.nodes master - 0 0 2 connected
cccccccc 10.0.0.2:8@18 master - 0 0 3 connected
";

    fn commands(change: &GoalChange) -> Result<Vec<String>, Setback> {
        Ok(change.commands(&parse_nodes(NODES).unwrap())?.iter().map(|words| words[2..].join(" ")).collect())
    }

    fn leaving(leaving: Leaving) -> Result<String, Setback> {
        commands(&GoalChange { leaving: Some(leaving), ..GoalChange::default() }).map(|lines| lines.concat())
    }

    #[test]
    fn a_pause_precedes_a_change_and_a_resumption_follows_it() {
        assert_eq!(commands(&GoalChange::default()).unwrap(), [""; 0]);
        let change = GoalChange { shards: Some(4), replicas: Some(0), is_paused: Some(true), leaving: None };
        assert_eq!(commands(&change).unwrap(), ["PAUSE", "SET SHARDS 4 REPLICAS 0"]);
        let change = GoalChange { replicas: None, is_paused: Some(false), ..change };
        assert_eq!(commands(&change).unwrap(), ["SET SHARDS 4", "RESUME"]);
    }

    #[test]
    fn leaving_nodes_have_several_kinds_of_names() {
        for name in ["bbbbbb", "10.0.0.2:7", "shoal-10.nodes", "SHOAL-10", "shoal-10.nodes:7"] {
            assert_eq!(leaving(Leaving::Only(owned(&[name]))).unwrap(), "SET LEAVING 1 bbbbbbbb", "{name}");
        }
        assert_eq!(leaving(Leaving::Only(owned(&["10.0.0.2"]))).unwrap(), "SET LEAVING 2 bbbbbbbb cccccccc");
        assert_eq!(leaving(Leaving::Only(Vec::new())).unwrap(), "SET LEAVING 0");
        assert!(leaving(Leaving::Only(owned(&["shoal-1", "shoal-2"]))).is_err());
    }

    #[test]
    fn all_nodes_leave_that_are_not_kept() {
        let keep = |names| leaving(Leaving::AllBut(owned(names)));
        assert_eq!(keep(&["shoal-1", "shoal-2"]).unwrap(), "SET LEAVING 2 bbbbbbbb cccccccc");
        assert!(keep(&["shoal-2"]).is_err() && keep(&[]).is_err());
    }

    #[test]
    fn an_earlier_goal_does_not_end_the_wait() {
        let status = Status {
            goal: GoalReport { shards: 3, state: "reached".into(), ..GoalReport::default() },
            leaving: Vec::new(),
        };
        let fulfils = |shards| status.fulfils(&GoalChange { shards, ..GoalChange::default() });
        assert!(fulfils(None) && fulfils(Some(3)) && !fulfils(Some(4)));
    }
}
