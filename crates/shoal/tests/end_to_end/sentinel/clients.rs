//! Client libraries that ask Sentinels for the primary, before and after a failover.

use crate::support::clients::{go_program, node_program};
use crate::support::{Kind, LATER, Watched, wait_for};
use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};

const REDIS_PY: &str = r#"
import sys, time
from redis.sentinel import Sentinel
sentinel = Sentinel([('127.0.0.1', int(port)) for port in sys.argv[1:]], socket_timeout=1)
client = sentinel.master_for('mymaster', socket_timeout=1)
client.set('before', 1)
first = sentinel.discover_master('mymaster')
assert len(sentinel.discover_slaves('mymaster')) == 2
print('before', first[1], flush=True)
for _ in range(600):
    try:
        if sentinel.discover_master('mymaster') != first and client.set('after', 1):
            print('after', sentinel.discover_master('mymaster')[1], flush=True)
            break
    except Exception:
        pass
    time.sleep(0.1)
"#;

/// Runs a client through a failover. It prints the port of the primary before and after it.
fn follow(mut command: Command) {
    let mut group = Watched::start(Kind::Shoal, &[Kind::Shoal, Kind::Redis, Kind::Shoal]);
    command.args(group.sentinels.iter().map(|sentinel| sentinel.port().to_string()));
    let mut client = command.stdin(Stdio::null()).stdout(Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(client.stdout.take().unwrap()).lines();
    let mut next = || lines.next().and_then(Result::ok).unwrap_or_default();
    assert_eq!(next(), format!("before {}", group.servers[0].port()));
    group.servers[0].kill();
    let new = group.wait_for_failover(0);
    assert_eq!(next(), format!("after {}", group.servers[new].port()));
    wait_for("the client ends", LATER, || client.try_wait().unwrap());
    assert_eq!(group.servers[new].call(&["GET", "after"]), "1");
}

fn limited(words: &[&str]) -> Command {
    let mut command = Command::new("timeout");
    command.arg("100").args(words);
    command
}

#[test]
#[ignore = "needs client libraries"]
fn redis_py_follows_a_failover() {
    follow(limited(&["/usr/bin/python3", "-c", REDIS_PY]));
}

#[test]
#[ignore = "needs client libraries"]
fn ioredis_follows_a_failover() {
    let program = node_program("sentinel/ioredis", "main.mjs");
    follow(limited(&["node", program.to_str().unwrap()]));
}

#[test]
#[ignore = "needs client libraries"]
fn go_redis_follows_a_failover() {
    let program = go_program("sentinel/go_redis");
    follow(limited(&[program.to_str().unwrap()]));
}
