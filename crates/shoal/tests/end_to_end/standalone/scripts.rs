//! The client in scripts: its exit codes, its database and its login.

use crate::support::{SHOAL, Server, Setup};
use std::io::Write;
use std::process::{Command, Stdio};

/// Runs the client with these arguments and this input. Returns its exit code and what it has printed.
fn client(server: &Server, arguments: &[&str], input: &str) -> (Option<i32>, String) {
    let port = server.port().to_string();
    let mut child = Command::new("timeout")
        .args(["20", SHOAL, "cli", "-p", &port])
        .args(arguments)
        .env_remove("REDISCLI_AUTH")
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    child.stdin.take().unwrap().write_all(input.as_bytes()).unwrap();
    let output = child.wait_with_output().unwrap();
    let printed = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    (output.status.code(), printed)
}

#[test]
fn failures_in_a_pipe_are_reported() {
    let server = Server::shoal("");
    for (input, code, expected) in [
        ("\u{feff}set a 1\r\n", 0, ""),
        ("multi\nlpush a 1\nexec\n", 1, "Line 3 has failed: exec\n"),
        ("multi\nset a 2\n", 1, "the commands after MULTI have not run.\n"),
        ("set a 1\nnosuch\nset b 2\n", 1, "Line 2 has failed: nosuch\n"),
        ("set a 1\nset b \"x\nset c 3\n", 1, "Line 2 has failed: set b \"x\n"),
    ] {
        let (found, printed) = client(&server, &["-e"], input);
        assert_eq!(found, Some(code), "{input}: {printed}");
        assert!(printed.ends_with(expected), "{input}: {printed}");
        assert_eq!(client(&server, &[], input).0, Some(0), "without -e");
    }
    assert_eq!(client(&server, &[], "multi\ninfo\nclient list\ndiscard\n").1, "OK\nQUEUED\nQUEUED\nOK\n");
}

#[test]
fn scripts_write_only_into_their_database() {
    let server = Server::shoal("");
    let kill = "client kill type normal skipme no\n";
    client(&server, &[], &format!("select 5\nset first 1\nselect 99\n{kill}ping\nset second 2\n"));
    client(&server, &["-n", "99"], "set third 3\n");
    assert_eq!(client(&server, &["-n", "99", "set", "third", "3"], "").0, Some(1));
    assert_eq!(server.call(&["DBSIZE"]), "0");
    assert_eq!(client(&server, &["-n", "5", "dbsize"], "").1, "2\n");
}

#[test]
fn empty_names_and_passwords_mean_none() {
    let server = Setup::shoal().password("secret").start();
    let url = format!("redis://:secret@127.0.0.1:{}", server.port());
    assert_eq!(
        client(&server, &["--no-auth-warning", "-u", &url, "ping"], ""),
        (Some(0), "PONG\n".to_owned())
    );
    let arguments = ["--no-auth-warning", "--user", "", "-a", "secret", "ping"];
    assert_eq!(client(&server, &arguments, ""), (Some(0), "PONG\n".to_owned()));
    let open = Server::shoal("");
    assert_eq!(client(&open, &["--no-auth-warning", "-a", "", "ping"], ""), (Some(0), "PONG\n".to_owned()));
}

#[test]
fn a_script_stops_if_its_state_is_lost() {
    let server = Server::shoal("");
    let kill = "client kill type normal skipme no";
    for (beginning, line) in [
        (format!("{kill}\nselect 5"), 2),
        (format!("{kill}\nmulti"), 2),
        (format!("watch k\n{kill}\nping"), 3),
        (format!("acl setuser joe on >a ~* +@all\nauth joe a\nacl setuser joe off\n{kill}\nping\nping"), 6),
    ] {
        let (code, printed) = client(&server, &[], &format!("{beginning}\nset k 1\n"));
        assert!(
            code == Some(1) && printed.ends_with(&format!("stops at line {line}.\n")),
            "{beginning}: {printed}"
        );
    }
    assert_eq!(client(&server, &["-a", "wrong", "-n", "5", "set", "k", "1"], "").0, Some(1));
    assert_eq!(client(&server, &["-n", "99", "xgroup", "create", "k", "g", "$", "mkstream"], "").0, Some(1));
    assert_eq!(server.call(&["DBSIZE"]), "0");
    client(&server, &[], &format!("multi\nselect 3\nselect 99\nexec\n{kill}\nping\nset k 3\n"));
    assert_eq!(client(&server, &["-n", "3", "get", "k"], "").1, "3\n");
}

#[test]
fn the_database_follows_a_late_login() {
    let server = Setup::shoal().password("secret").start();
    let (_, printed) =
        client(&server, &["-n", "2"], "ping\nhello 2 setname auth auth default secret\nclient info\n");
    assert!(printed.contains(" db=2 ") && printed.contains("Give the password with -a"), "{printed}");
}

#[test]
fn programs_can_read_the_output() {
    let server = Server::shoal("");
    let input = "info\nnosuch\nzadd z inf \"\\xff\\\"\"\nzrange z 0 -1 withscores\nclient list\n";
    for format in ["--json", "--quoted-json"] {
        let printed = client(&server, &[format], input).1 + &client(&server, &[format, "--scan"], "").1;
        let values: Result<Vec<serde_json::Value>, _> = printed.lines().map(serde_json::from_str).collect();
        assert_eq!(values.map(|values| values.len()).ok(), Some(6), "{printed}");
    }
    for words in [&["help", "get"][..], &["--no-raw", "--latency", "-i", "0.05"]] {
        let (code, printed) = client(&server, words, "");
        assert!(code == Some(0) && !printed.contains('\x1b'), "{printed}");
    }
    assert_eq!(client(&server, &["keys", "none"], "").1, "\n");
    assert_eq!(client(&server, &[], "keys none\nping\n").1, "\nPONG\n");
    assert_eq!(client(&server, &["-p", "1"], "ping\n").0, Some(1), "nothing was done");
}
