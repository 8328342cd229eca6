//! Tests of the subcommands, with their replies.

use super::*;
use crate::{GroupSettings, GroupState, Input, Output, Settings, State};
use shoal_protocol::OutputBuffer;
use shoal_protocol::quoting::split_arguments;
use shoal_protocol::value::{Decoder, Value};
use shoal_state_machine::{Machine, Monotonic, Now};

fn sentinel() -> Sentinel {
    let peer = ("c".repeat(40), Address::new("10.0.0.9", 26_379));
    let group = GroupState {
        settings: GroupSettings { quorum: 2, ..GroupSettings::default() },
        master: Address::new("10.0.0.1", 6379),
        replicas: vec![Address::new("10.0.0.2", 6379)],
        sentinels: [peer].into(),
        ..GroupState::default()
    };
    let settings = Settings { id: "a".repeat(40), deny_scripts_reconfig: false, ..Settings::default() };
    Sentinel::new(Now::default(), State { settings, epoch: 3, groups: [("m".to_owned(), group)].into() }, 1)
}

/// Sends a line, and returns the reply. The disk works.
fn ask(sentinel: &mut Sentinel, line: &str) -> Value {
    let words = split_arguments(format!("SENTINEL {line}").as_bytes()).expect("quotes are balanced");
    let words: Vec<&[u8]> = words.iter().map(Vec::as_slice).collect();
    let mut output = OutputBuffer::new();
    let mut reply = Reply::new(&mut output, false);
    match run(sentinel, &|path| path == "/bin/true", &words, &mut reply) {
        Ok(Handled::Replied) => {}
        Ok(Handled::Wait(request)) => write_answer(&mut reply, &carry_out(sentinel, request)),
        Err(error) => reply.error(&error),
    }
    let mut decoder = Decoder::default();
    decoder.feed(&output.to_vec());
    decoder.next_value().expect("the reply follows the protocol").expect("there is a reply")
}

fn carry_out(sentinel: &mut Sentinel, request: Request) -> Result<Answer> {
    let mut inputs = vec![Input::Request { ticket: 1, request }];
    let mut result = None;
    while let Some(input) = inputs.pop() {
        let mut outputs = Vec::new();
        sentinel.handle(Now::new(Monotonic::from_ms(5), 5000), input, &mut outputs);
        for output in outputs {
            match output {
                Output::Answer { answer, .. } => result = Some(answer),
                Output::Save { version, .. } => inputs.push(Input::Saved { version }),
                _ => {}
            }
        }
    }
    result.expect("the request is answered")
}

fn check(sentinel: &mut Sentinel, line: &str, expected: &str) {
    let value = ask(sentinel, line);
    let text = match &value {
        Value::Integer(number) => number.to_string(),
        Value::Null(_) => "null".to_owned(),
        Value::Array(values) => {
            values.iter().map(|value| value.as_text().unwrap_or_default()).collect::<Vec<_>>().join(" ")
        }
        other => other.as_text().unwrap_or_default().into_owned(),
    };
    assert_eq!(text, expected, "{line}");
}

#[test]
fn replies_of_redis() {
    let mut sentinel = sentinel();
    for (line, expected) in [
        ("get-master-addr-by-name m", "10.0.0.1 6379"),
        ("GET-MASTER-ADDR-BY-NAME other", "null"),
        ("MYID", &"a".repeat(40)),
        ("MASTER other", "ERR No such master with that name"),
        ("CKQUORUM m", "OK 2 usable Sentinels. Quorum and failover authorization can be reached"),
        ("NONSENSE", "ERR unknown subcommand 'NONSENSE'. Try SENTINEL HELP."),
        ("MASTER", "ERR wrong number of arguments for 'sentinel|master' command"),
        ("IS-MASTER-DOWN-BY-ADDR 10.0.0.1 x 1 *", "ERR value is not an integer or out of range"),
        ("MONITOR n 10.0.0.1 1 0", "ERR Quorum must be 1 or greater."),
        ("MONITOR n 10.0.0.1 70000 1", "ERR Invalid port number."),
        ("MONITOR n localhost 1 1", "ERR Invalid IP address or hostname specified"),
        ("MONITOR m 10.0.0.1 1 1", "ERR Duplicate master name."),
        ("MONITOR n 10.0.0.1 1 1", "OK"),
        ("REMOVE n", "OK"),
        ("RESET *", "1"),
        ("FLUSHCONFIG", "OK"),
        ("SIMULATE-FAILURE help", "crash-after-election crash-after-promotion"),
        ("SIMULATE-FAILURE x", "ERR Unknown failure simulation specified"),
        ("PENDING-SCRIPTS", ""),
    ] {
        check(&mut sentinel, line, expected);
    }
}

/// The test suite of Redis and some clients read fields by their position.
#[test]
fn fields_have_their_places() {
    let mut sentinel = sentinel();
    let fields = ask(&mut sentinel, "MASTER m");
    let elements = fields.as_elements().unwrap();
    assert_eq!(elements[32].as_text().unwrap(), "num-other-sentinels");
    assert_eq!(elements[33].as_text().unwrap(), "1");
    assert_eq!(fields.field("flags").unwrap().as_text().unwrap(), "master,disconnected");
    for (line, name) in [("REPLICAS m", "10.0.0.2:6379"), ("SENTINELS m", &"c".repeat(40))] {
        let list = ask(&mut sentinel, line);
        assert_eq!(list.as_elements().unwrap()[0].field("name").unwrap().as_text().unwrap(), name);
    }
}

#[test]
fn options_change_together_or_not_at_all() {
    let mut sentinel = sentinel();
    let unknown = |option| format!("ERR Unknown option or number of arguments for SENTINEL SET '{option}'");
    for (line, expected) in [
        (
            "SET m quorum 5 down-after-milliseconds 0",
            "ERR Invalid argument '0' for SENTINEL SET 'down-after-milliseconds'",
        ),
        ("SET m quorum 5 fakeoption x", &unknown("fakeoption")),
        ("SET m quorum 5 auth-pass", &unknown("auth-pass")),
        ("SET m notification-script /none", "ERR Notification script seems non existing or non executable"),
    ] {
        check(&mut sentinel, line, expected);
    }
    assert_eq!(sentinel.state().groups["m"].settings.quorum, 2);
    check(&mut sentinel, "SET m quorum 5 auth-pass secret rename-command config hidden", "OK");
    let settings = sentinel.state().groups["m"].settings.clone();
    assert_eq!((settings.quorum, &*settings.renamed_commands["CONFIG"]), (5, "hidden"));
    let events = format!("{:?}", ask(&mut sentinel, "EVENTS COUNT 3"));
    assert!(!events.contains("secret"), "{events}");
    check(&mut sentinel, "SET m rename-command config config", "OK");
    assert!(sentinel.state().groups["m"].settings.renamed_commands.is_empty());
    let lacking = "NOQUORUM 2 usable Sentinels. Not enough available Sentinels to reach the specified quorum for this master";
    check(&mut sentinel, "CKQUORUM m", lacking);
}

#[test]
fn options_of_the_whole_sentinel() {
    let mut sentinel = sentinel();
    let usage = CONFIG_USAGE_START;
    assert!(ask(&mut sentinel, "CONFIG SET loglevel").as_text().unwrap().starts_with(usage));
    for (line, expected) in [
        ("CONFIG GET announce-*", "announce-hostnames no announce-ip  announce-port 0"),
        ("CONFIG GET log* resolve-hostnames loglevel", "loglevel notice resolve-hostnames no"),
        (
            "CONFIG SET announce-ip 1.2.3.4 announce-port 70000",
            "ERR Invalid value '70000' to SENTINEL CONFIG SET 'announce-port'",
        ),
        ("CONFIG GET announce-ip", "announce-ip "),
        (
            "CONFIG SET loglevel debug loglevel notice",
            "ERR Duplicate argument 'loglevel' to SENTINEL CONFIG SET",
        ),
        ("CONFIG SET loglevel debug announce-ip", "ERR Missing argument 'announce-ip' value"),
        ("CONFIG SET what ever", "ERR Invalid argument 'what' to SENTINEL CONFIG SET"),
        ("CONFIG SET announce-ip 1.2.3.4 loglevel DEBUG", "OK"),
        ("CONFIG GET *ip log*", "announce-ip 1.2.3.4 loglevel debug"),
        ("DEBUG ping-period 0", "ERR Invalid argument '0' for SENTINEL DEBUG 'ping-period'"),
        ("DEBUG what 1", "ERR Unknown option or number of arguments for SENTINEL DEBUG 'what'"),
        ("DEBUG ping-period 500 ask-period 70", "OK"),
    ] {
        check(&mut sentinel, line, expected);
    }
    let intervals = ask(&mut sentinel, "DEBUG");
    assert_eq!(intervals.as_elements().unwrap()[0].as_text().unwrap(), "INFO-PERIOD");
    assert_eq!(intervals.field("ASK-PERIOD").unwrap().as_integer(), Some(70));
}

const CONFIG_USAGE_START: &str = "ERR Only SENTINEL CONFIG GET";

#[test]
fn the_name_of_a_group_adds_no_item_to_info() {
    let group = GroupState { master: Address::new("10.0.0.1", 6379), ..GroupState::default() };
    let groups = [("n,status=odown".to_owned(), group)].into();
    let sentinel =
        Sentinel::new(Now::default(), State { settings: Settings::default(), epoch: 0, groups }, 1);
    assert!(sentinel.info().contains("master0:name=n_status=odown,status=ok,"), "{}", sentinel.info());
}

#[test]
fn info_lists_the_masters() {
    let info = sentinel().info();
    assert!(
        info.contains("sentinel_masters:1\r\nsentinel_tilt:0\r\nsentinel_tilt_since_seconds:-1\r\n"),
        "{info}"
    );
    let line = "master0:name=m,status=ok,address=10.0.0.1:6379,slaves=1,sentinels=2\r\n";
    assert!(info.ends_with(line), "{info}");
}
