//! Tests the load generator with a real server. They check the requests it sends and the output that scripts
//! read.

use crate::support::{Server, addresses, creation, our_client, run};
use std::process::Command;

struct Result {
    out: String,
    error: String,
    code: Option<i32>,
}

fn benchmark(server: &Server, words: &[&str], input: &[u8]) -> Result {
    let port = server.port.to_string();
    let line = [&["benchmark", "-p", &port], words].concat();
    let output = run(our_client(), &line, input, &[]);
    Result {
        out: String::from_utf8_lossy(&output.stdout).into_owned(),
        error: String::from_utf8_lossy(&output.stderr).into_owned(),
        code: output.status.code(),
    }
}

/// How often the server has carried a command out.
fn calls(server: &Server, command: &str) -> u64 {
    let stats = server.real(&["INFO", "commandstats"]);
    let line = stats.lines().find_map(|line| line.strip_prefix(&format!("cmdstat_{command}:calls=")));
    line.map_or(0, |line| line.split(',').next().unwrap().parse().unwrap())
}

/// The lines of a report with every number replaced, so that only its form is left.
fn form(text: &str) -> Vec<String> {
    let mut lines: Vec<String> = Vec::new();
    for line in text.split(['\n', '\r']) {
        let mut line: String =
            line.chars().map(|letter| if letter.is_ascii_digit() { '0' } else { letter }).collect();
        while line.contains("00") {
            line = line.replace("00", "0");
        }
        let line = line.split_whitespace().collect::<Vec<_>>().join(" ");
        // The number of lines in a distribution is random. A progress line may also be missing.
        if !line.is_empty() && !line.contains("rps=") && lines.last() != Some(&line) {
            lines.push(line);
        }
    }
    lines
}

#[test]
#[ignore = "needs Redis"]
fn reports_have_the_form_of_redis_benchmark() {
    let server = Server::start(&[]);
    for words in [
        &["-n", "2000", "-t", "set,get"][..],
        &["-n", "2000", "-t", "set,get", "-q", "-P", "8"],
        &["-n", "2000", "-t", "ping,incr", "--csv"],
        &["-n", "1000", "-c", "5", "-q", "lpush", "list", "__rand_int__"],
        &["-n", "1000", "--threads", "2", "-t", "mset", "-r", "50"],
    ] {
        let mut real = Command::new("redis-benchmark");
        real.arg("-p").arg(server.port.to_string());
        let real = run(real, words, b"", &[]);
        let ours = benchmark(&server, words, b"");
        assert_eq!(ours.code, Some(0), "{}", ours.error);
        assert_eq!(form(&ours.out), form(&String::from_utf8_lossy(&real.stdout)), "{words:?}");
    }
}

#[test]
#[ignore = "needs Redis"]
fn as_many_requests_are_sent_as_were_asked_for() {
    let server = Server::start(&[]);
    for (words, command, expected) in [
        (&["-n", "1000", "-t", "set", "-q"][..], "set", 1000),
        (&["-n", "1000", "-P", "10", "-t", "get", "-q"], "get", 1000),
        (&["-n", "300", "-k", "0", "-t", "incr", "-q"], "incr", 300),
        (&["-n", "500", "--threads", "3", "-t", "lpush", "-q"], "lpush", 500),
        (&["-n", "200", "-t", "sadd", "-r", "100", "-3", "--dbnum", "3", "-q"], "sadd", 200),
    ] {
        let result = benchmark(&server, words, b"");
        assert_eq!(result.code, Some(0), "{}", result.error);
        assert_eq!(calls(&server, command), expected, "{words:?}");
    }
    assert!(server.real(&["-n", "3", "SCARD", "myset"]).trim().parse::<u64>().unwrap() > 50);
}

#[test]
#[ignore = "needs Redis"]
fn a_command_of_ones_own_may_take_standard_input() {
    let server = Server::start(&[]);
    let result = benchmark(&server, &["-n", "10", "-x", "--json", "set", "key"], b"from input");
    assert_eq!(server.real(&["GET", "key"]), "from input\n");
    let report: serde_json::Value = serde_json::from_str(&result.out).unwrap();
    assert_eq!((&report["test"], &report["requests"]), (&"set key".into(), &10.into()));
}

#[test]
#[ignore = "needs Redis"]
fn errors_end_the_run() {
    let server = Server::start(&["--requirepass", "secret"]);
    let result = benchmark(&server, &["-n", "10", "-t", "set", "-q"], b"");
    assert_eq!(result.code, Some(1));
    assert!(result.error.contains("replied with error:\nNOAUTH"), "{}", result.error);
    let result = benchmark(&server, &["-n", "10", "-a", "secret", "-q", "nosuch"], b"");
    assert_eq!(result.code, Some(1));
    assert!(result.error.starts_with("Error from server: ERR unknown command"), "{}", result.error);
    let socket = server.socket();
    let result = benchmark(&server, &["-n", "10", "-s", &socket, "-a", "secret", "-t", "set", "-q"], b"");
    assert_eq!(result.code, Some(0), "{}", result.error);
    let output = run(our_client(), &["benchmark", "-p", "1", "-n", "1"], b"", &[]);
    assert_eq!(output.status.code(), Some(1));
}

/// Starts nodes, and makes a cluster of them.
fn cluster(count: usize, options: &[&str]) -> Vec<Server> {
    let servers: Vec<_> = (0..count).map(|_| Server::start(&["--cluster-enabled", "yes"])).collect();
    let addresses = addresses(&servers);
    let line = creation(&addresses, &[&["--cluster-yes"], options].concat());
    assert_eq!(run(our_client(), &line, b"", &[]).status.code(), Some(0));
    servers
}

#[test]
#[ignore = "needs Redis"]
fn a_cluster_is_loaded_evenly() {
    let servers = cluster(3, &[]);
    let result = benchmark(&servers[0], &["--cluster", "-n", "3000", "-r", "1000", "-t", "set", "-q"], b"");
    assert_eq!(result.code, Some(0), "{}", result.error);
    assert!(result.out.starts_with("Cluster has 3 master nodes:\n\nMaster 0: "), "{}", result.out);
    let counts: Vec<_> = servers.iter().map(|server| calls(server, "set")).collect();
    assert_eq!(counts.iter().sum::<u64>(), 3000, "{counts:?}");
    assert!(counts.iter().all(|count| *count > 100), "{counts:?}");
}

#[test]
#[ignore = "needs Redis"]
fn replicas_are_read_and_functions_called() {
    let servers = cluster(6, &["--cluster-replicas", "1"]);
    let run =
        |words: &[&str]| benchmark(&servers[0], &[&["--cluster", "-n", "600", "-q"], words].concat(), b"");
    let counts = || servers.iter().map(|server| calls(server, "get")).collect::<Vec<_>>();
    let knows_replicas = || servers[0].real(&["CLUSTER", "NODES"]).matches(" slave ").count() == 3;
    shoal_client::wait_for(
        "the first node knows all replicas",
        std::time::Duration::from_secs(60),
        knows_replicas,
    )
    .unwrap();
    // One thread begins with a request on each connection, so a slow replica gets its part too.
    let read = run(&["--rfr", "yes", "-t", "get", "--threads", "1", "-c", "90"]);
    assert_eq!(read.code, Some(0), "{}", read.error);
    let primaries = counts()[..3].to_vec();
    let replicas = counts()[3..].to_vec();
    assert_eq!(primaries, [0; 3]);
    assert_eq!(replicas.iter().sum::<u64>(), 600, "{replicas:?}");
    assert!(replicas.iter().all(|count| *count > 20), "{replicas:?}");
    let refused = run(&["--rfr", "all", "-t", "get,set"]);
    assert!(refused.code == Some(1) && refused.error.contains("tests that only read"), "{}", refused.error);
    let called = run(&["-t", "fcall,function_load", "--num-functions", "3", "--num-keys-in-fcall", "2"]);
    assert_eq!(called.code, Some(0), "{}", called.error);
    assert_eq!(servers[..3].iter().map(|server| calls(server, "fcall")).sum::<u64>(), 600);
    assert_eq!(servers[0].real(&["FUNCTION", "LIST"]).matches("function1").count(), 1);
}

#[test]
#[ignore = "needs Redis"]
fn options_of_valkey_limit_time_and_pace() {
    let server = Server::start(&[]);
    let words = [
        "--duration",
        "1",
        "--warmup",
        "0.2",
        "--rps",
        "500",
        "-r",
        "40",
        "--sequential",
        "-t",
        "set",
        "--csv",
    ];
    let result = benchmark(&server, &words, b"");
    assert_eq!(result.code, Some(0), "{}", result.error);
    let rate: f64 = result.out.lines().last().unwrap().split('"').nth(3).unwrap().parse().unwrap();
    assert!(rate <= 510.0, "{rate}");
    assert_eq!(server.real(&["DBSIZE"]).trim(), "40", "each number has its turn");
    let refused = benchmark(&server, &["--duration", "1", "-n", "5"], b"");
    assert!(refused.code == Some(1) && refused.error.contains("cannot be used with -n"), "{}", refused.error);
    let doubled =
        benchmark(&server, &["-t", "get", "-t", "set", "-n", "1", "-c", "1", "-c", "2", "--csv"], b"");
    assert!(
        doubled.error.contains("-c is given twice") && !doubled.error.contains("-t is"),
        "{}",
        doubled.error
    );
    assert!(doubled.out.contains("\"GET\"") && doubled.out.contains("\"SET\""), "{}", doubled.out);
}

#[test]
#[ignore = "needs Redis"]
fn a_sequence_of_commands_shares_its_numbers() {
    let server = Server::start(&[]);
    let line = "-q -c 1 -n 60 -P 2 -d 4 -r 100 --sequential -- set k__rand_1st__ <__data__> ; 2 append k__rand_1st__ x";
    let result = benchmark(&server, &line.split(' ').collect::<Vec<_>>(), b"");
    assert_eq!(result.code, Some(0), "{}", result.error);
    assert_eq!((calls(&server, "set"), calls(&server, "append")), (20, 40));
    assert_eq!(server.real(&["STRLEN", "k000000000019"]).trim(), "8");
    assert_eq!(benchmark(&server, &["-q", "-n", "50", "-t", "xadd,mget"], b"").code, Some(0));
    assert_eq!((calls(&server, "xadd"), calls(&server, "mget")), (50, 50));
}
