//! The versions of the nodes in `shoal status`.

use super::{LATER, Place, REAL, signal, succeed, wait_for};

const HEADLINE: &str = "The nodes run different versions:";
const SHOAL: &str = concat!("Shoal ", env!("CARGO_PKG_VERSION"));

#[test]
fn servers_and_sentinels_have_one_version() {
    let place = Place::new("--sentinel --detach --no-console");
    assert!(!succeed(&mut place.up("")).contains(HEADLINE));
    let status = place.status();
    let [version] = &status["versions"].as_array().unwrap()[..] else { panic!("{status}") };
    assert_eq!(version["software"], SHOAL);
    assert_eq!(version["commit"].as_str().unwrap_or("unknown"), env!("SHOAL_COMMIT"));
    assert_eq!(version["nodes"].as_array().unwrap().len(), 6);
}

#[test]
#[ignore = "needs Redis"]
fn mixed_versions_are_shown_and_are_not_a_fault() {
    let place = Place::new("--nodes 3 --replicas 0 --detach --no-console");
    succeed(&mut place.up(REAL));
    signal(place.pid(2), "TERM");
    wait_for("the end of the node", LATER, || place.status()["nodes"][2]["pid"].is_null());
    succeed(&mut place.up(""));

    let [first, second, third] = [0, 1, 2].map(|index| format!("127.0.0.1:{}", place.port + index));
    let text = place.succeed("status");
    let lines: Vec<&str> = text.lines().skip_while(|line| *line != HEADLINE).collect();
    assert!(
        lines[1].starts_with("  Redis 7.") && lines[1].ends_with(&format!("{first}, {second}")),
        "{text}"
    );
    assert!(lines[2].contains(SHOAL) && lines[2].ends_with(&third), "{text}");
    let status = place.status();
    assert_eq!(status["state"], "ok");
    assert!(status["versions"][0]["commit"].is_null(), "{status}");
    assert_eq!(status["versions"][1]["nodes"][0], third);
}
