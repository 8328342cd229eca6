//! Tests of single decisions. The simulator runs whole groups.

use crate::*;
use shoal_protocol::value::Value;
use shoal_state_machine::{Machine, Monotonic, Now};
use std::collections::BTreeMap;

const MASTER: u16 = 6379;
const GROUP: &str = "mymaster";

fn id(letter: char) -> String {
    letter.to_string().repeat(40)
}

/// A Sentinel whose connections and disk always work.
struct Fixture {
    sentinel: Sentinel,
    now_ms: u64,
    /// The open connections, with the port of the peer.
    connections: Vec<(ConnectionId, u16)>,
    /// Servers on these ports refuse connections.
    refusing: Vec<u16>,
    /// Connections to these ports neither open nor fail.
    unreachable: Vec<u16>,
    /// The replica on this port reports the role of a master.
    promoted: Option<u16>,
    /// Further lines of INFO, by the port of the server.
    datasets: BTreeMap<u16, String>,
    outputs: Vec<Output>,
    saves_fail: bool,
}

impl Fixture {
    /// A Sentinel with the ID `m…`, one master and one replica, and these other Sentinels.
    fn new(quorum: u32, peers: &[char]) -> Self {
        let settings = GroupSettings {
            quorum,
            down_after_ms: 1000,
            down_on_refusal: RefusalPolicy::Auto,
            ..GroupSettings::default()
        };
        let address =
            |(index, letter): (usize, &char)| (id(*letter), Address::new("10.0.0.9", 26_000 + index as u16));
        let group = GroupState {
            settings,
            master: Address::new("10.0.0.1", MASTER),
            replicas: vec![Address::new("10.0.0.2", 6380), Address::new("10.0.0.3", 6381)],
            sentinels: peers.iter().enumerate().map(address).collect(),
            ..GroupState::default()
        };
        let settings = Settings { id: id('m'), port: 26_379, ..Settings::default() };
        let state = State { settings, epoch: 4, groups: [(GROUP.to_owned(), group)].into() };
        let now = Now::new(Monotonic::from_ms(1), 0);
        let mut fixture = Self {
            sentinel: Sentinel::new(now, state, 1),
            now_ms: 1,
            connections: Vec::new(),
            refusing: Vec::new(),
            unreachable: Vec::new(),
            promoted: None,
            datasets: BTreeMap::new(),
            outputs: Vec::new(),
            saves_fail: false,
        };
        fixture.pass_ms(1);
        fixture
    }

    fn input(&mut self, input: Input) {
        let now = Now::new(Monotonic::from_ms(self.now_ms), self.now_ms * 1000);
        let mut outputs = Vec::new();
        self.sentinel.handle(now, input, &mut outputs);
        self.carry_out(outputs);
    }

    fn carry_out(&mut self, outputs: Vec<Output>) {
        for output in outputs {
            self.outputs.push(output.clone());
            match output {
                Output::Connect { connection, address } if self.refusing.contains(&address.port) => {
                    let failure = shoal_server_core::LinkFailure::of_network("Connection refused", true);
                    self.input(Input::Unreachable { connection, failure });
                }
                Output::Connect { address, .. } if self.unreachable.contains(&address.port) => {}
                Output::Connect { connection, address } => {
                    self.connections.push((connection, address.port));
                    let local_ip = "10.0.0.8".to_owned();
                    self.input(Input::Opened { connection, peer_ip: address.host, local_ip });
                }
                Output::Save { version, .. } if self.saves_fail => {
                    self.input(Input::SaveFailed { version, reason: "disk full".to_owned() });
                }
                Output::Save { version, .. } => self.input(Input::Saved { version }),
                Output::Send { connection, requests } => self.reply(connection, &requests),
                _ => {}
            }
        }
    }

    /// Answers as a healthy server or Sentinel.
    fn reply(&mut self, connection: ConnectionId, requests: &[Vec<String>]) {
        let Some(&(_, port)) = self.connections.iter().find(|(id, _)| *id == connection) else { return };
        for words in requests {
            let info = match port {
                MASTER => format!("run_id:{}\r\nrole:master\r\n", id('f')),
                _ if self.promoted == Some(port) => "role:master\r\n".to_owned(),
                _ => format!(
                    "role:slave\r\nmaster_host:10.0.0.1\r\nmaster_port:{MASTER}\r\nmaster_link_status:up\r\n\
                     slave_repl_offset:{port}\r\nslave_priority:100\r\n"
                ),
            };
            let info = info + self.datasets.get(&port).map_or("", String::as_str);
            let value = match words[0].as_str() {
                "PING" => Value::Simple(b"PONG".to_vec()),
                "INFO" if port < 26_000 => Value::Bulk(info.into_bytes()),
                "INFO" => Value::Bulk(b"shoal_version:1\r\n".to_vec()),
                "PUBLISH" => Value::Integer(1),
                "SENTINEL" if words[1] != "MYID" => continue,
                "AUTH" => {
                    Value::Error(b"ERR AUTH <password> called without any password configured".to_vec())
                }
                _ => Value::Simple(b"OK".to_vec()),
            };
            self.input(Input::Received { connection, value });
        }
    }

    fn pass_ms(&mut self, duration_ms: u64) {
        let end_ms = self.now_ms + duration_ms;
        while self.now_ms < end_ms {
            self.now_ms = (self.now_ms + 10).min(end_ms);
            let now = Now::new(Monotonic::from_ms(self.now_ms), self.now_ms * 1000);
            for _ in 0..100 {
                if self.sentinel.next_deadline().is_none_or(|at| at > now.monotonic) {
                    break;
                }
                let mut outputs = Vec::new();
                self.sentinel.handle_timers(now, &mut outputs);
                self.carry_out(outputs);
            }
        }
    }

    /// Ends the process on a port. Its host refuses connections from now on.
    fn kill(&mut self, port: u16) {
        self.refusing.push(port);
        self.end_connections(port);
    }

    fn end_connections(&mut self, port: u16) {
        for (connection, _) in
            self.connections.extract_if(.., |(_, other)| *other == port).collect::<Vec<_>>()
        {
            self.input(Input::Closed { connection });
        }
    }

    /// The names of the events since the last call.
    fn events(&mut self) -> Vec<&'static str> {
        let name = |output: Output| match output {
            Output::Event(event) if event.level > Level::Debug => Some(event.name),
            _ => None,
        };
        std::mem::take(&mut self.outputs).into_iter().filter_map(name).collect()
    }

    fn ask(&mut self, epoch: u64, candidate: Option<char>) -> Answer {
        let address = Address::new("10.0.0.1", MASTER);
        let request = Request::IsMasterDown { address, epoch, candidate: candidate.map(id) };
        self.request(request).expect("the question has an answer")
    }

    fn request(&mut self, request: Request) -> Result<Answer, shoal_protocol::ErrorReply> {
        self.outputs.clear();
        self.input(Input::Request { ticket: 7, request });
        let answer = |output: &Output| match output {
            Output::Answer { ticket: 7, answer } => Some(answer.clone()),
            _ => None,
        };
        self.outputs.iter().find_map(answer).expect("the request is answered")
    }
}

fn vote(leader: Option<char>, epoch: u64) -> Answer {
    Answer::Vote { is_down: false, leader: leader.map(id), epoch }
}

#[test]
fn one_vote_per_epoch() {
    let mut fixture = Fixture::new(2, &['a', 'b']);
    assert_eq!(fixture.ask(100, None), vote(None, 0));
    assert_eq!(fixture.ask(100, Some('a')), vote(Some('a'), 100));
    assert_eq!(fixture.events(), ["+new-epoch", "+vote-for-leader"]);
    assert_eq!(fixture.ask(100, Some('b')), vote(Some('a'), 100));
    assert_eq!(fixture.ask(99, Some('b')), vote(Some('a'), 100));
    assert_eq!(fixture.ask(101, Some('b')), vote(Some('b'), 101));
    assert_eq!(fixture.sentinel.state().groups[GROUP].vote_epoch, 101);
}

#[test]
fn a_vote_is_saved_before_it_is_given() {
    let mut fixture = Fixture::new(2, &['a', 'b']);
    fixture.saves_fail = true;
    assert_eq!(fixture.ask(5, Some('a')), vote(None, 0));
    let name = GROUP.to_owned();
    let refused = fixture.request(Request::Remove { group: name }).unwrap_err().to_string();
    assert_eq!(refused, "ERR Failed to save config file. Check server logs.");
}

#[test]
fn a_single_sentinel_replaces_a_dead_process_at_once() {
    let mut fixture = Fixture::new(1, &[]);
    fixture.pass_ms(500);
    fixture.events();
    fixture.kill(MASTER);
    fixture.pass_ms(200);
    let events = fixture.events();
    let expected = [
        "+sdown",
        "+odown",
        "+new-epoch",
        "+try-failover",
        "+vote-for-leader",
        "+elected-leader",
        "+failover-state-select-slave",
        "+selected-slave",
        "+failover-state-send-slaveof-noone",
        "+failover-state-wait-promotion",
    ];
    assert_eq!(events, expected);
    assert_eq!(fixture.sentinel.failover(GROUP), Some((Phase::WaitPromotion, 5)));
}

/// Other Sentinels can promote the old master again, while this one still waits for a replica.
#[test]
fn a_master_does_not_follow_its_dead_successor() {
    for is_successor_dead in [false, true] {
        let mut fixture = Fixture::new(1, &[]);
        fixture.pass_ms(500);
        fixture.kill(MASTER);
        fixture.pass_ms(200);
        fixture.promoted = Some(6381);
        fixture.pass_ms(1100);
        assert_eq!(fixture.sentinel.failover(GROUP), Some((Phase::ReconfigureReplicas, 5)));
        fixture.refusing.clear();
        if is_successor_dead {
            // The address does not refuse connections, so the server is not down at once.
            fixture.unreachable.push(6381);
            fixture.end_connections(6381);
        }
        fixture.outputs.clear();
        fixture.pass_ms(600);
        let is_master = |id: &ConnectionId| fixture.connections.contains(&(*id, MASTER));
        let is_demoted = fixture.outputs.iter().any(|output| {
            matches!(output, Output::Send { connection, requests }
                if is_master(connection) && requests.iter().any(|words| words[0] == "SLAVEOF"))
        });
        assert_eq!(is_demoted, !is_successor_dead);
    }
}

#[test]
fn silence_takes_longer() {
    let mut fixture = Fixture::new(1, &[]);
    fixture.pass_ms(500);
    // The process exists, but answers no more.
    fixture.connections.retain(|(_, port)| *port != MASTER);
    fixture.events();
    fixture.pass_ms(900);
    assert!(!fixture.events().contains(&"+sdown"));
    fixture.pass_ms(1200);
    assert!(fixture.events().contains(&"+sdown"));
}

/// CLIENT KILL and changes of the password end connections of a healthy server, maybe several times within a
/// second.
#[test]
fn a_master_that_ends_connections_is_not_down() {
    let mut fixture = Fixture::new(1, &[]);
    fixture.pass_ms(3000);
    fixture.events();
    for _ in 0..5 {
        fixture.end_connections(MASTER);
        fixture.pass_ms(20);
        fixture.end_connections(MASTER);
        fixture.pass_ms(110);
        assert!(fixture.connections.iter().any(|(_, port)| *port == MASTER));
    }
    fixture.pass_ms(1500);
    assert_eq!(fixture.events(), Vec::<&str>::new());
}

/// The master can start a moment later than its Sentinel.
#[test]
fn refused_connections_count_only_after_an_answer() {
    let mut fixture = Fixture::new(1, &[]);
    fixture.sentinel = Sentinel::new(Now::new(Monotonic::from_ms(1), 0), fixture.sentinel.state(), 1);
    fixture.connections.clear();
    fixture.refusing.push(MASTER);
    fixture.pass_ms(500);
    assert!(!fixture.events().contains(&"+sdown"));
    fixture.refusing.clear();
    fixture.pass_ms(500);
    fixture.kill(MASTER);
    fixture.pass_ms(100);
    assert!(fixture.events().contains(&"+sdown"));
}

/// Other Sentinels of the group could be Redis's own, which do not agree so early.
#[test]
fn refused_connections_count_only_among_equals() {
    let mut fixture = Fixture::new(2, &['a']);
    fixture.pass_ms(500);
    let settings = fixture.sentinel.state().groups[GROUP].settings.clone();
    let settings = GroupSettings { down_on_refusal: RefusalPolicy::No, ..settings };
    let request =
        Request::Configure { group: GROUP.to_owned(), settings: Box::new(settings), events: Vec::new() };
    fixture.request(request).unwrap();
    fixture.kill(MASTER);
    fixture.pass_ms(500);
    assert!(!fixture.events().contains(&"+sdown"));
}

/// The quorum is reached after the restart, but before the next attempt to connect.
#[test]
fn a_restarted_master_is_not_replaced() {
    let mut fixture = Fixture::new(2, &[]);
    fixture.pass_ms(500);
    fixture.kill(MASTER);
    fixture.pass_ms(330);
    assert!(fixture.events().contains(&"+sdown"));
    fixture.refusing.clear();
    let settings = fixture.sentinel.state().groups[GROUP].settings.clone();
    let settings = Box::new(GroupSettings { quorum: 1, ..settings });
    fixture.request(Request::Configure { group: GROUP.to_owned(), settings, events: Vec::new() }).unwrap();
    fixture.pass_ms(500);
    let events = fixture.events();
    assert!(events.contains(&"-sdown") && !events.contains(&"+odown"), "{events:?}");
}

/// Such a server still allows the subscription.
#[test]
fn a_server_without_password_can_get_one() {
    let mut fixture = Fixture::new(1, &[]);
    let settings = fixture.sentinel.state().groups[GROUP].settings.clone();
    let settings = Box::new(GroupSettings { password: "early".to_owned(), ..settings });
    fixture.request(Request::Configure { group: GROUP.to_owned(), settings, events: Vec::new() }).unwrap();
    fixture.outputs.clear();
    fixture.pass_ms(500);
    assert!(!fixture.outputs.iter().any(|output| matches!(output, Output::Close { .. })));
}

#[test]
fn a_newer_configuration_is_adopted() {
    let mut fixture = Fixture::new(2, &[]);
    let hello = |epoch, port| {
        let text = format!("10.0.0.7,26379,{},{epoch},{GROUP},10.0.0.2,{port},{epoch}", id('a'));
        Input::Hello { text: text.into_bytes() }
    };
    fixture.events();
    fixture.input(hello(0, 6380));
    assert_eq!(fixture.events(), ["+sentinel"]);
    fixture.input(hello(9, 6380));
    let expected = ["+new-epoch", "+config-update-from", "+switch-master", "+slave", "+slave"];
    assert_eq!(fixture.events(), expected);
    assert_eq!(fixture.sentinel.master_address(GROUP), Some(Address::new("10.0.0.2", 6380)));
    // An older one changes nothing.
    fixture.input(hello(8, 6381));
    assert_eq!(fixture.events(), [""; 0]);
    assert_eq!(
        fixture.sentinel.groups[GROUP].missing_for_failover(&fixture.sentinel.common),
        (2, Vec::new())
    );
}

#[test]
fn commands_change_the_groups() {
    let mut fixture = Fixture::new(1, &[]);
    let address = Address::new("10.0.0.5", 1);
    let monitor = || Request::Monitor { group: "other".to_owned(), address: address.clone(), quorum: 1 };
    assert_eq!(fixture.request(monitor()), Ok(Answer::Ok));
    assert_eq!(fixture.request(monitor()).unwrap_err().to_string(), "ERR Duplicate master name.");
    assert_eq!(fixture.request(Request::Reset { pattern: b"my*".to_vec() }), Ok(Answer::Count(1)));
    assert_eq!(fixture.sentinel.state().groups[GROUP].replicas, []);
    assert_eq!(fixture.request(Request::Remove { group: "other".to_owned() }), Ok(Answer::Ok));
    let failover = fixture.request(Request::Failover { group: GROUP.to_owned() });
    assert_eq!(failover.unwrap_err().to_string(), "NOGOODSLAVE No suitable replica to promote");
}

#[test]
fn a_sentinel_that_refuses_connections_cannot_vote() {
    let mut fixture = Fixture::new(2, &['a']);
    fixture.pass_ms(200);
    assert!(fixture.sentinel.measurements().contains("ok_slaves=2,ok_sentinels=2,ckquorum=OK 2"));
    fixture.kill(26_000);
    fixture.pass_ms(100);
    assert!(fixture.sentinel.measurements().contains("ckquorum=NOQUORUM 1"));
}

#[test]
fn the_master_under_another_address_does_not_follow_itself() {
    let mut fixture = Fixture::new(1, &[]);
    let mut state = fixture.sentinel.state();
    state.groups.get_mut(GROUP).unwrap().replicas = vec![Address::new("10.0.1.1", MASTER)];
    fixture.sentinel = Sentinel::new(Now::new(Monotonic::from_ms(1), 0), state, 1);
    fixture.connections.clear();
    fixture.pass_ms(25_000);
    assert!(!fixture.events().contains(&"+convert-to-slave"));
}

/// The Sentinel has met the unrelated node `b` at the master's address, before the master `a` had a backlog.
#[test]
fn a_replica_of_a_known_unrelated_node_is_not_promoted() {
    let mut fixture = Fixture::new(1, &[]);
    let mut state = fixture.sentinel.state();
    state.groups.get_mut(GROUP).unwrap().history = vec![id('a'), id('b')];
    fixture.sentinel = Sentinel::new(Now::new(Monotonic::from_ms(1), 0), state, 1);
    fixture.connections.clear();
    for (port, letter) in [(MASTER, 'a'), (6380, 'a'), (6381, 'b')] {
        let lines = format!("master_replid:{} repl_backlog_active:1 started_empty:0 db0:keys=5 ", id(letter));
        fixture.datasets.insert(port, lines.replace(' ', "\r\n"));
    }
    fixture.pass_ms(11_000);
    fixture.kill(MASTER);
    fixture.pass_ms(200);
    assert_eq!(fixture.sentinel.groups[GROUP].failover.chosen, Some(Address::new("10.0.0.2", 6380)));
}
