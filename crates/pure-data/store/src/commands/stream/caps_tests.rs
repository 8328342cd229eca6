//! MAXCOUNT and MAXSIZE.

use crate::testing::Fixture;

/// Each entry has 31 bytes in a reply.
fn streams() -> Fixture {
    let mut fixture = Fixture::after(&["XGROUP CREATE a g 0 MKSTREAM", "XGROUP CREATE b g 0 MKSTREAM"]);
    for (key, id) in [("a", 1), ("a", 2), ("a", 3), ("b", 4), ("b", 5), ("b", 6)] {
        fixture.run(&format!("XADD {key} {id}-0 f v"));
    }
    fixture
}

/// The first digits of the ids in the reply.
fn ids(fixture: &mut Fixture, line: &str) -> String {
    let reply = fixture.run(line);
    assert!(!reply.starts_with('-'), "{line}: {reply}");
    reply.split('"').filter_map(|word| word.strip_suffix("-0")).collect()
}

#[test]
fn the_limits_hold_for_all_streams_together() {
    for (options, expected) in [
        ("MAXCOUNT 2", "12"),
        ("MAXCOUNT 4", "1234"),
        ("COUNT 2 MAXCOUNT 3", "124"),
        ("MAXSIZE 1", "1"),
        ("MAXSIZE 124", "1234"),
        ("MAXSIZE 125", "12345"),
        ("MAXSIZE 125 MAXCOUNT 3", "123"),
        ("MAXSIZE 9223372036854775807", "123456"),
    ] {
        let mut fixture = streams();
        assert_eq!(ids(&mut fixture, &format!("XREAD {options} STREAMS a b 0 0")), expected, "{options}");
        let in_group = format!("XREADGROUP GROUP g c {options} STREAMS a b");
        assert_eq!(ids(&mut fixture, &format!("{in_group} > >")), expected, "{options}");
        // The entries behind the limit are still new.
        let rest = ids(&mut fixture, "XREADGROUP GROUP g c STREAMS a b > >");
        assert_eq!(rest.len() + expected.len(), 6, "{options}");
        assert_eq!(ids(&mut fixture, &format!("{in_group} 0 0")), expected, "{options}");
        let mut fixture = streams();
        fixture.run("XREADGROUP GROUP g c COUNT 1 STREAMS a b > >");
        let claim = format!("XREADGROUP GROUP g other CLAIM 0 {options} STREAMS a b > >");
        assert_eq!(ids(&mut fixture, &claim), expected, "{options}");
    }
}

#[test]
fn wrong_limits_are_refused() {
    streams().check_all(&[
        ("XREAD MAXCOUNT 0 STREAMS a 0", "-ERR MAXCOUNT must be a positive integer"),
        ("XREAD MAXSIZE x STREAMS a 0", "-ERR MAXSIZE must be a positive integer"),
        ("XREAD MAXCOUNT 1 COUNT 2 STREAMS a 0", "-ERR MAXCOUNT must be greater than or equal to COUNT"),
    ]);
}
