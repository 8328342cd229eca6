//! A real `redis-server` to talk to, and the two clients side by side.

use shoal_client::{Address, Client, Timeouts};
use shoal_harness::{Setup, outside, process};
use std::io::{Read, Write};
use std::path::PathBuf;
use std::process::{Command, Output, Stdio};
use std::time::{Duration, Instant};

/// The time limit for a server's first reply.
const REPLY_TIMEOUT: Duration = Duration::from_secs(20);
/// The time limit for a client. The real one moves thousands of slots, one at a time.
const CLIENT_TIMEOUT: Duration = Duration::from_secs(900);

/// A `redis-server` that also listens on a Unix socket.
pub struct Server {
    pub port: u16,
    server: shoal_harness::Server,
}

impl Server {
    pub fn start(arguments: &[&str]) -> Self {
        let server = Setup::redis().conf("unixsocket socket").arguments(arguments).start();
        Self { port: server.port(), server }
    }

    /// Sends commands and waits for their replies, whatever they are.
    pub fn send(&self, commands: &[&[&str]]) {
        let mut client = self.client().unwrap();
        // Without a password, the server replies with an error, which does no harm.
        client.queue(&["AUTH", "secret"]);
        commands.iter().for_each(|command| client.queue(command));
        for _ in 0..=commands.len() {
            client.receive().unwrap();
        }
    }

    fn client(&self) -> Option<Client> {
        Client::connect(&Address::local(self.port), Timeouts::all(REPLY_TIMEOUT)).ok()
    }

    /// The path of a file in the server's directory.
    pub fn path(&self, name: &str) -> PathBuf {
        self.server.path(name)
    }

    pub fn socket(&self) -> String {
        self.path("socket").display().to_string()
    }

    pub fn real(&self, words: &[&str]) -> String {
        let output = run(real_client(), &[&["-p", &self.port.to_string()], words].concat(), b"", &[]);
        String::from_utf8_lossy(&output.stdout).into_owned()
    }
}

/// Starts empty nodes in cluster mode.
pub fn start_nodes(count: usize) -> Vec<Server> {
    let start = |_| Server::start(&["--cluster-enabled", "yes", "--cluster-node-timeout", "5000"]);
    (0..count).map(start).collect()
}

pub fn addresses(servers: &[Server]) -> Vec<String> {
    servers.iter().map(|server| format!("127.0.0.1:{}", server.port)).collect()
}

/// The arguments that make a cluster of these nodes.
pub fn creation<'a>(addresses: &'a [String], options: &[&'a str]) -> Vec<&'a str> {
    let nodes = Vec::from_iter(addresses.iter().map(String::as_str));
    [&["--cluster", "create"], nodes.as_slice(), options].concat()
}

pub fn real_client() -> Command {
    Command::new(outside("redis-cli"))
}

pub fn our_client() -> Command {
    Command::new(shoal_harness::workspace::own_program("shoal-cli"))
}

/// Runs a client to its end.
pub fn run(mut command: Command, arguments: &[&str], input: &[u8], environment: &[(&str, &str)]) -> Output {
    command.args(arguments).env_remove("REDISCLI_AUTH").env("TERM", "dumb").env("HOME", "/nonexistent");
    command.envs(environment.iter().copied());
    let mut child = command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("client starts");
    let mut stdin = child.stdin.take().unwrap();
    let input = input.to_vec();
    let writer = std::thread::spawn(move || {
        // A client that does not read its input may close it. This is not a test failure.
        let _ = stdin.write_all(&input);
    });
    let (done, ended) = std::sync::mpsc::channel();
    let id = child.id();
    let watchdog = std::thread::spawn(move || {
        if ended.recv_timeout(CLIENT_TIMEOUT).is_err() {
            let _ = process::signal(id, "KILL");
        }
    });
    let output = child.wait_with_output().unwrap();
    let _ = done.send(());
    writer.join().unwrap();
    watchdog.join().unwrap();
    output
}

/// Runs an interactive client. Sends each answer when the output ends with its question. Returns the output.
pub fn converse(mut command: Command, arguments: &[&str], answers: &[(&str, &str)]) -> (String, Option<i32>) {
    let mut child = command
        .args(arguments)
        .env_remove("REDISCLI_AUTH")
        .env("TERM", "dumb")
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .spawn()
        .expect("client starts");
    let mut stdin = child.stdin.take().unwrap();
    let mut stdout = child.stdout.take().unwrap();
    let (send, pieces) = std::sync::mpsc::channel();
    let reader = std::thread::spawn(move || {
        let mut buffer = [0; 4096];
        while let Ok(count) = stdout.read(&mut buffer) {
            if count == 0 || send.send(buffer[..count].to_vec()).is_err() {
                break;
            }
        }
    });
    let mut output = String::new();
    let deadline = Instant::now() + REPLY_TIMEOUT;
    let mut questions = answers.iter();
    let mut next = questions.next();
    loop {
        let left = deadline.saturating_duration_since(Instant::now());
        match pieces.recv_timeout(left) {
            Ok(piece) => output.push_str(&String::from_utf8_lossy(&piece)),
            Err(std::sync::mpsc::RecvTimeoutError::Disconnected) => break,
            Err(_) => {
                let _ = child.kill();
                panic!("no {next:?} in {output}");
            }
        }
        if let Some((_, answer)) = next.filter(|(question, _)| output.ends_with(question)) {
            stdin.write_all(format!("{answer}\n").as_bytes()).unwrap();
            output.push('\n');
            next = questions.next();
        }
    }
    reader.join().unwrap();
    assert_eq!(next, None, "in {output}");
    (output, child.wait().unwrap().code())
}

/// Standard error without the hints, because the real client does not print them.
pub fn error_without_hints(output: &Output) -> String {
    let error = String::from_utf8_lossy(&output.stderr);
    error.split_inclusive('\n').filter(|line| !line.starts_with("Hint: ")).collect()
}
