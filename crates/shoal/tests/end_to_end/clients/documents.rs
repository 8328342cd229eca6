//! Older client libraries, in the versions that the documents use, on clusters from the manager.

use std::path::Path;
use std::process::Command;

use crate::support::clients::{go_program, python_packages, source};
use crate::support::driver::{Driver, run, text};
use crate::support::{Cluster, Kind, Server};

scenarios! {
    /// The document's program with redis-py-cluster, and today's redis-py.
    #[ignore = "needs client libraries"]
    client_redis_py_cluster,
    /// The document's program with go-redis v8.
    #[ignore = "needs client libraries"]
    client_go_redis_v8,
}

/// The program from the document, with further features of its client library. It prints the output that the document shows.
const REDIS_PY_CLUSTER: &str = r#"
import sys
from rediscluster import StrictRedisCluster
redis_nodes = [{'host': '127.0.0.1', 'port': int(port)} for port in sys.argv[1:]]
redisconn = StrictRedisCluster(startup_nodes=redis_nodes, decode_responses=True)
for number in range(200):
    assert redisconn.set('key:%d' % number, number)
assert [redisconn.get('key:%d' % number) for number in range(200)] == [str(number) for number in range(200)]
pipe = redisconn.pipeline()
for number in range(50):
    pipe.get('key:%d' % number)
assert pipe.execute() == [str(number) for number in range(50)]
assert redisconn.mset({'a': 1, 'b': 2, 'c': 3}) and redisconn.mget('a', 'b', 'c') == ['1', '2', '3']
assert sum(redisconn.dbsize().values()) >= 203
print(redisconn.get('hello'))
"#;

/// The same program with the cluster client of redis-py.
const REDIS_PY: &str = r#"
import sys
from redis.cluster import RedisCluster, ClusterNode
nodes = [ClusterNode('127.0.0.1', int(port)) for port in sys.argv[1:]]
client = RedisCluster(startup_nodes=nodes, decode_responses=True)
assert [client.get('key:%d' % number) for number in range(200)] == [str(number) for number in range(200)]
print(client.get('hello'))
"#;

fn client_redis_py_cluster(driver: &Driver) {
    // The last version with `StrictRedisCluster`.
    let old_client = python_packages("redis-py-cluster", &source("clients/redis_py_cluster.txt"));
    let cluster = created(driver);
    let owner = cluster.owner("hello");
    assert_eq!(cluster.nodes[owner].call(&["SET", "hello", "ahri"]), "OK");
    let ports: Vec<String> = cluster.nodes.iter().map(|node| node.port().to_string()).collect();
    for (program, path) in [(REDIS_PY_CLUSTER, Some(old_client)), (REDIS_PY, None)] {
        let mut command = Command::new("timeout");
        command.args(["100", "/usr/bin/python3", "-W", "ignore", "-c", program]).args(&ports);
        if let Some(path) = path {
            command.env("PYTHONPATH", path);
        }
        let output = command.output().unwrap();
        assert_eq!(text(&output), "ahri\n");
    }
}

fn client_go_redis_v8(driver: &Driver) {
    let program = go_program("clients/go_redis_v8");
    let cluster = created(driver);
    let mut line = vec![program.to_str().unwrap()];
    let addresses: Vec<String> =
        cluster.nodes.iter().map(|node| format!("localhost:{}", node.port())).collect();
    line.extend(addresses.iter().map(String::as_str));
    let output = run(Path::new("."), &line, "");
    match driver.kind {
        Kind::Shoal => assert!(output.status.success() && text(&output) == "bar\n", "{}", text(&output)),
        // Redis adds a fourth element to each node, which this client does not accept. Shoal omits the element.
        _ => {
            let refusal = "got 4 elements in cluster info address, expected 2 or 3";
            assert!(text(&output).contains(refusal), "{}", text(&output));
        }
    }
}

/// Six nodes that form a cluster, created by the manager.
fn created(driver: &Driver) -> Cluster {
    let cluster = driver.nodes(6);
    let addresses: Vec<String> = cluster.nodes.iter().map(Server::address).collect();
    let mut words: Vec<&str> = addresses.iter().map(String::as_str).collect();
    words.extend(["--cluster-replicas", "1", "--cluster-yes"]);
    driver.manage("create", &words);
    cluster.wait_until_settled();
    cluster
}
