//! LMOVEM and BLMOVEM.

use crate::testing::Fixture;

const LISTS: [&str; 3] = ["RPUSH a 1 2 3", "RPUSH b 9", "PEXPIRE a 5000"];

fn state(fixture: &mut Fixture) -> [String; 3] {
    ["LRANGE a 0 -1", "LRANGE b 0 -1", "PTTL a"].map(|line| fixture.run(line))
}

#[test]
fn the_reply_has_the_order_of_the_destination() {
    for (words, reply, destination) in [
        ("LEFT LEFT", "[1]", "[1 9]"),
        ("LEFT LEFT COUNT 2 OBO", "[2 1]", "[2 1 9]"),
        ("LEFT LEFT COUNT 2 BULK", "[1 2]", "[1 2 9]"),
        ("LEFT RIGHT COUNT 2 OBO", "[1 2]", "[9 1 2]"),
        ("RIGHT LEFT EXACTLY 2 OBO", "[2 3]", "[2 3 9]"),
        ("RIGHT RIGHT EXACTLY 2 OBO", "[3 2]", "[9 3 2]"),
        ("RIGHT RIGHT COUNT 9223372036854775807 BULK", "[1 2 3]", "[9 1 2 3]"),
        ("LEFT LEFT EXACTLY 4 BULK", "nil", "[9]"),
    ] {
        let mut fixture = Fixture::after(&LISTS);
        let found = [&format!("LMOVEM a b {words}"), "LRANGE b 0 -1"].map(|line| fixture.run(line));
        assert_eq!(found.map(|text| text.replace('"', "")), [reply, destination], "{words}");
    }
}

#[test]
fn a_list_that_is_its_own_destination_keeps_its_expiry() {
    for (words, list) in [
        ("LEFT LEFT EXACTLY 2 OBO", r#"["2" "1" "3"]"#),
        ("LEFT RIGHT COUNT 2 BULK", r#"["3" "1" "2"]"#),
        ("RIGHT RIGHT COUNT 5 OBO", r#"["3" "2" "1"]"#),
        ("LEFT LEFT COUNT 3 BULK", r#"["1" "2" "3"]"#),
    ] {
        let mut fixture = Fixture::after(&LISTS);
        fixture.run(&format!("LMOVEM a a {words}"));
        fixture.check_all(&[("LRANGE a 0 -1", list), ("PTTL a", ":5000")]);
    }
}

#[test]
fn replicas_reach_the_same_state_with_old_commands() {
    for keys in ["a a", "a b"] {
        for ends in ["LEFT LEFT", "LEFT RIGHT", "RIGHT LEFT", "RIGHT RIGHT"] {
            for amount in ["COUNT 2 OBO", "COUNT 2 BULK", "COUNT 4 OBO", "EXACTLY 3 BULK"] {
                let line = format!("BLMOVEM {keys} {ends} 0 {amount}");
                let [mut primary, mut replica] = [(); 2].map(|()| Fixture::after(&LISTS));
                primary.run(&line);
                for effect in primary.propagated(&line) {
                    assert!(!effect.contains("MOVEM"));
                    replica.run(&effect);
                }
                assert_eq!(state(&mut replica), state(&mut primary), "{line}");
            }
        }
    }
}

#[test]
fn a_refused_move_changes_nothing() {
    let mut fixture = Fixture::after(&["RPUSH a 1 2", "SET text x"]);
    fixture.check_all(&[
        ("LMOVEM a text LEFT LEFT", "-WRONGTYPE Operation against a key holding the wrong kind of value"),
        ("LMOVEM none text LEFT LEFT", "nil"),
        ("LMOVEM a b LEFT LEFT COUNT 0 OBO", "-ERR count should be greater than 0"),
        ("LMOVEM a b LEFT LEFT COUNT 1", "-ERR syntax error"),
        ("LMOVEM a b LEFT LEFT COUNT 1 ANY", "-ERR syntax error"),
        ("BLMOVEM a b LEFT LEFT -1", "-ERR timeout is negative"),
        ("LLEN a", ":2"),
    ]);
    let events = ["new 0 b", "rpush 0 b", "lpop 0 a", "del 0 a"];
    fixture.check_change("LMOVEM a b LEFT RIGHT COUNT 2 OBO", r#"["1" "2"]"#, 2, &events);
}
