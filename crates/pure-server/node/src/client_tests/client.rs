//! CLIENT.

use crate::testing::Fixture;

#[test]
fn names_and_details() {
    let mut fixture = Fixture::new();
    fixture.check_all(&[
        ("CLIENT ID", ":1"),
        ("CLIENT GETNAME", "nil"),
        ("CLIENT SETNAME worker", "+OK"),
        ("CLIENT GETNAME", "\"worker\""),
        (
            "CLIENT SETNAME \"a b\"",
            "-ERR Client names cannot contain spaces, newlines or special characters.",
        ),
        ("CLIENT SETINFO lib-name redis-py", "+OK"),
        ("CLIENT SETINFO LIB-VER 5.0", "+OK"),
        (
            "CLIENT SETINFO lib-ver \"5 0\"",
            "-ERR lib-ver cannot contain spaces, newlines or special characters.",
        ),
        ("CLIENT SETINFO os linux", "-ERR Unrecognized option 'os'"),
        ("CLIENT NOSUCH", "-ERR unknown subcommand 'NOSUCH'. Try CLIENT HELP."),
        ("CLIENT", "-ERR wrong number of arguments for 'client' command"),
        ("CLIENT NO-EVICT on", "+OK"),
        ("CLIENT NO-TOUCH ON", "+OK"),
        ("CLIENT NO-TOUCH maybe", "-ERR syntax error"),
    ]);
    fixture.advance_ms(5000);
    let line = fixture.text("CLIENT INFO");
    assert!(
        line.starts_with(
            "id=1 addr=127.0.0.1:50000 laddr=127.0.0.1:6379 fd=8 name=worker age=5 idle=0 flags=eT db=0 sub=0 \
             psub=0 ssub=0 multi=-1 qbuf="
        ),
        "{line}"
    );
    assert!(
        line.contains(
            " events=r cmd=client|info user=default redir=-1 resp=2 lib-name=redis-py lib-ver=5.0 watch=0 capa= \
             omem-shared=0 omem-unshared=0 io-thread=0 tot-net-in=800 tot-net-out=0 tot-cmds=12 read-events=15 "
        ),
        "{line}"
    );
}

#[test]
fn lists_are_filtered() {
    let mut fixture = Fixture::new();
    fixture.connect();
    let ids = |text: &str| -> Vec<String> {
        text.lines().filter_map(|line| line.split(' ').next()).map(str::to_owned).collect()
    };
    assert_eq!(ids(&fixture.text("CLIENT LIST")), ["id=1", "id=2"]);
    assert_eq!(ids(&fixture.text("CLIENT LIST ID 2 9")), ["id=2"]);
    assert_eq!(ids(&fixture.text("CLIENT LIST TYPE normal")), ["id=1", "id=2"]);
    assert_eq!(ids(&fixture.text("CLIENT LIST TYPE PUBSUB")), [""; 0]);
    fixture.run("CLIENT SETNAME worker");
    fixture.run("CLIENT SETINFO lib-name lib");
    fixture.run("CLIENT NO-TOUCH on");
    fixture.run("SELECT 3");
    fixture.advance_ms(5000);
    fixture.run("PING");
    let both = ["id=1", "id=2"].as_slice();
    for (options, expected) in [
        ("name worker", &both[..1]),
        ("NOT-NAME worker", &both[1..]),
        ("LIB-NAME lib LIB-VER \"\"", &both[..1]),
        ("DB 3", &both[..1]),
        ("NOT-DB 3", &both[1..]),
        ("FLAGS T", &both[..1]),
        ("NOT-FLAGS T", &both[1..]),
        ("IDLE 5", &both[1..]),
        ("MAXAGE 5", both),
        ("MAXAGE 6", &[]),
        ("IP 127.0.0.1 LADDR 127.0.0.1:6379", both),
        ("NOT-ADDR 127.0.0.1:50000", &both[1..]),
        ("SKIPME yes", &both[1..]),
        ("USER default NOT-ID 2 9", &both[..1]),
        ("ID 1 2 NOT-TYPE normal", &[]),
        ("TYPE primary", &[]),
    ] {
        assert_eq!(ids(&fixture.text(&format!("CLIENT LIST {options}"))), expected, "{options}");
    }
    fixture.check_all(&[
        ("CLIENT LIST TYPE odd", "-ERR Unknown client type 'odd'"),
        ("CLIENT LIST ID x", "-ERR Invalid client ID"),
        ("CLIENT LIST ID 1 x", "-ERR Invalid client ID"),
        ("CLIENT LIST TYPE normal ID 1 x", "-ERR syntax error"),
        ("CLIENT LIST ID 1 2 1.5 2", "-ERR Invalid client ID"),
        ("CLIENT LIST what", "-ERR syntax error"),
        ("CLIENT LIST what now", "-ERR syntax error"),
        ("CLIENT LIST NOT-IDLE 1", "-ERR syntax error"),
        ("CLIENT LIST IDLE 0", "-ERR idle should be greater than 0"),
        ("CLIENT LIST MAXAGE x", "-ERR maxage is not an integer or out of range"),
        ("CLIENT LIST FLAGS Nz", "-ERR Unknown flags found in the provided filter: Nz"),
        ("CLIENT LIST DB 16", "-ERR DB number should be between 0 and 15"),
        ("CLIENT LIST NOT-USER stranger", "-ERR No such user 'stranger'"),
    ]);
}

#[test]
fn kill_filters_select_clients() {
    let mut fixture = Fixture::new();
    fixture.check_all(&[
        ("CLIENT KILL 1.2.3.4:5", "-ERR No such client"),
        ("CLIENT KILL ID 0", "-ERR client-id should be greater than 0"),
        ("CLIENT KILL ID x", "-ERR client-id should be greater than 0"),
        ("CLIENT KILL TYPE odd", "-ERR Unknown client type 'odd'"),
        ("CLIENT KILL USER stranger", "-ERR No such user 'stranger'"),
        ("CLIENT KILL SKIPME maybe", "-ERR syntax error"),
        ("CLIENT KILL ID 1 ADDR", "-ERR syntax error"),
        ("CLIENT KILL ID 1", ":0"),
    ]);
    let other = fixture.connect();
    fixture.check("CLIENT KILL 127.0.0.1:50001", "+OK");
    assert!(!fixture.is_connected(other));
    let second = fixture.connect();
    let third = fixture.connect();
    fixture.check("CLIENT KILL TYPE normal LADDR 127.0.0.1:6379", ":2");
    assert!(!fixture.is_connected(second) && !fixture.is_connected(third));
    fixture.send_as(fixture.first(), &["CLIENT", "KILL", "ID", "1", "SKIPME", "no"]);
    assert!(!fixture.is_connected(fixture.first()));
}

#[test]
fn replies_are_switched_off() {
    let mut fixture = Fixture::new();
    fixture.check_all(&[
        ("CLIENT REPLY SKIP", ""),
        ("PING", ""),
        ("PING", "+PONG"),
        ("CLIENT REPLY OFF", ""),
        ("PING", ""),
        ("CLIENT REPLY SKIP", ""),
        ("PING", ""),
        ("CLIENT REPLY what", ""),
        ("CLIENT REPLY ON", "+OK"),
        ("PING", "+PONG"),
    ]);
}

#[test]
fn waiting_is_ended() {
    let mut fixture = Fixture::new();
    let waiting = fixture.connect();
    fixture.check_all(&[
        ("CLIENT UNBLOCK x", "-ERR value is not an integer or out of range"),
        ("CLIENT UNBLOCK 2 what", "-ERR CLIENT UNBLOCK reason should be TIMEOUT or ERROR"),
        ("CLIENT UNBLOCK 2", ":0"),
        ("CLIENT UNBLOCK 99", ":0"),
    ]);
    fixture.check_as(waiting, "WAIT 1 0", "");
    assert!(fixture.text("CLIENT LIST ID 2").contains(" flags=b "));
    fixture.check("CLIENT UNBLOCK 2", ":1");
    assert_eq!(fixture.received(waiting), [":0"]);
    fixture.check_as(waiting, "WAIT 1 0", "");
    fixture.check("CLIENT UNBLOCK 2 error", ":1");
    assert_eq!(fixture.received(waiting), ["-UNBLOCKED client unblocked via CLIENT UNBLOCK"]);
}

#[test]
fn pauses_defer_commands() {
    let mut fixture = Fixture::new();
    fixture.check_all(&[
        ("CLIENT PAUSE x", "-ERR timeout is not an integer or out of range"),
        ("CLIENT PAUSE -1", "-ERR timeout is negative"),
        ("CLIENT PAUSE 1 SOME", "-ERR CLIENT PAUSE mode must be WRITE or ALL"),
        ("CLIENT PAUSE 100 WRITE", "+OK"),
        ("GET k", "nil"),
        ("PUBLISH c m", ""),
    ]);
    fixture.advance_ms(50);
    assert_eq!(fixture.received(fixture.first()), [""; 0]);
    fixture.advance_ms(50);
    assert_eq!(fixture.received(fixture.first()), [":0"]);
    let other = fixture.connect();
    fixture.check("CLIENT PAUSE 100", "+OK");
    fixture.check_as(other, "GET k", "");
    fixture.advance_ms(100);
    assert_eq!(fixture.received(other), ["nil"]);
    fixture.check("CLIENT PAUSE 100000 WRITE", "+OK");
    fixture.check_as(other, "PUBLISH c m", "");
    fixture.check("CLIENT UNPAUSE", "+OK");
    assert_eq!(fixture.received(other), [":0"]);
}

#[test]
fn names_of_zones_and_replicas_add_no_lines_to_info() {
    let mut fixture = Fixture::new();
    fixture.check(r#"CONFIG SET availability-zone "eu west\r\nrole:slave""#, "+OK");
    let replica = fixture.connect();
    fixture.check_as(replica, r#"REPLCONF ip-address "a\nrole:slave""#, "+OK");
    fixture.send_as(replica, &["PSYNC", "?", "-1"]);
    let info = fixture.text("INFO");
    assert!(info.contains("\r\navailability_zone:eu west__role:slave\r\n"), "{info}");
    assert!(info.contains("ip=a_role:slave,") && !info.contains("\nrole:slave"), "{info}");
}
