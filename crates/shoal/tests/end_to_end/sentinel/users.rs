//! Sentinels with users, and servers that give Sentinels only the permissions that they need.

use crate::support::sentinels::NAME;
use crate::support::{Kind, LATER, Server, Setup, Watched, wait_for};
use std::fs;

for_each_kind! {
    users_survive_a_restart,
}

/// The permissions that Redis documents for the user of Sentinels on a server.
const ON_SERVERS: &str = "allchannels +multi +slaveof +ping +exec +subscribe +config|rewrite +role +publish +info \
                          +client|setname +client|kill +script|kill";
/// The permissions that Sentinels need among themselves.
const ON_SENTINELS: &str = "allchannels +ping +publish +client|setname +sentinel|is-master-down-by-addr";

fn list(server: &Server) -> Vec<String> {
    let reply = server.connect().call(&["ACL", "LIST"]);
    reply.as_elements().unwrap().iter().map(|line| line.as_text().unwrap().into_owned()).collect()
}

fn set_user(server: &Server, name: &str, rules: &str) {
    let words: Vec<&str> = ["ACL", "SETUSER", name].into_iter().chain(rules.split(' ')).collect();
    assert_eq!(server.call(&words), "OK");
}

/// Redis saves the users of a Sentinel with the next change of its state. Shoal does it at once.
fn users_survive_a_restart(successor: Kind) {
    let mut sentinel = Setup::sentinel(Kind::Shoal, "sentinel monitor m 127.0.0.1 1 1").start();
    set_user(&sentinel, "anna", "on >secret %R~a* &news* +@all -shutdown (+info ~*)");
    let is_saved = |sentinel: &Server| {
        let text = fs::read_to_string(sentinel.path("server.conf")).unwrap();
        text.contains("\nuser anna on ") && text.contains("sentinel monitor m 127.0.0.1 1 1\n")
    };
    wait_for("the user is saved", LATER, || is_saved(&sentinel));
    let before = list(&sentinel);
    assert!(before[0].starts_with("user anna on "), "{before:?}");
    sentinel.kill();
    sentinel.start();
    assert_eq!(list(&sentinel), before);
    let mut client = sentinel.connect();
    assert_eq!(client.text(&["AUTH", "anna", "secret"]), "OK");
    assert_eq!(
        client.text(&["SHUTDOWN"]),
        "NOPERM User anna has no permissions to run the 'shutdown' command"
    );
    assert_eq!(sentinel.call(&["ACL", "DELUSER", "anna"]), "1");
    wait_for("the user is removed from the file", LATER, || !is_saved(&sentinel));
    // Both programs read the same file.
    set_user(&sentinel, "anna", "on >secret +ping");
    wait_for("the user is saved again", LATER, || is_saved(&sentinel));
    sentinel.kill();
    sentinel.hand_over(successor);
    sentinel.start();
    assert_eq!(sentinel.connect().text(&["AUTH", "anna", "secret"]), "OK");
}

/// A failover succeeds, and no server and no Sentinel refuses a command.
#[track_caller]
fn check_failover(servers: Kind) {
    let mut group = Watched::start(servers, &[Kind::Shoal; 3]);
    for server in &group.servers {
        set_user(server, "watcher", &format!("on >one {ON_SERVERS}"));
    }
    for sentinel in &group.sentinels {
        set_user(sentinel, "colleague", &format!("on >two {ON_SENTINELS}"));
    }
    for sentinel in &group.sentinels {
        for words in [
            ["SENTINEL", "SET", NAME, "auth-user", "watcher"],
            ["SENTINEL", "SET", NAME, "auth-pass", "one"],
            ["SENTINEL", "CONFIG", "SET", "sentinel-user", "colleague"],
            ["SENTINEL", "CONFIG", "SET", "sentinel-pass", "two"],
        ] {
            assert_eq!(sentinel.call(&words), "OK", "{words:?}");
        }
    }
    let links = |server: &Server, user: &str| {
        let clients = server.call(&["CLIENT", "LIST"]);
        let links: Vec<&str> = clients.lines().filter(|line| line.contains("name=sentinel-")).collect();
        !links.is_empty() && links.iter().all(|line| line.contains(&format!("user={user}")))
    };
    wait_for("the Sentinels use their users", LATER, || {
        group.servers.iter().all(|server| links(server, "watcher"))
            && group.sentinels.iter().all(|sentinel| links(sentinel, "colleague"))
    });
    group.wait_until_known();
    for server in group.servers.iter().chain(&group.sentinels) {
        assert_eq!(server.call(&["ACL", "LOG", "RESET"]), "OK");
    }
    group.servers[0].kill();
    group.wait_for_failover(0);
    for server in group.servers[1..].iter().chain(&group.sentinels) {
        let refused = server.connect().call(&["ACL", "LOG"]);
        assert!(refused.as_elements().is_some_and(<[_]>::is_empty), "{refused:?}");
    }
}

#[test]
fn few_permissions_are_enough_on_shoal() {
    check_failover(Kind::Shoal);
}

#[test]
#[ignore = "needs Redis"]
fn few_permissions_are_enough_on_redis() {
    check_failover(Kind::Redis);
}
