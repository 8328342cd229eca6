//! The command `cargo xtask hostile`. Many clients try to use up the memory of a server, which has little of it. The server must
//! live, keep its keys and answer another client quickly. The installed `redis-server` gets the same treatment for comparison.

use crate::loader::load;
use crate::report::Row;
use crate::server::{Core, Server, TlsPort};
use crate::{Size, median};
use shoal_client::{Address, Client, ClientError, Timeouts};
use shoal_harness::{Daemon, Kind, Outcome, workspace};
use std::io::Write;
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// The memory that the data may use.
const MAXMEMORY: &str = "100mb";
/// The memory that the process may use, in bytes.
const PROCESS_BYTES_MAX: u64 = 300 * 1024 * 1024;
/// 99 of 100 requests of the other client must be answered within this time.
const P99_MAX: Duration = Duration::from_millis(10);
/// The usual duration of an attack.
const SECONDS: u64 = 10;
/// The number of attacks on each server for the published figures.
const RUNS: usize = 3;
const KEYS: u64 = 10_000;
/// The size of the value that slow readers ask for.
const LARGE_BYTES: usize = 100 * 1000;
/// The pace of the clients. It sets the load, and waits for nothing.
const PAUSE: Duration = Duration::from_millis(1);
/// The hostile clients that act between two pauses of their own. They leave half of their core idle. Otherwise, some virtual machines are
/// stopped for up to 30 ms, and the other client seems to wait for its server.
const ACTING_TOGETHER: usize = 50;
const HOSTILE_PAUSE: Duration = Duration::from_millis(5);

#[derive(clap::Args)]
pub struct Options {
    /// Duration of the attack on each server
    #[arg(long, value_name = "N", default_value_t = SECONDS)]
    seconds: u64,
    /// The program to test instead of a new build
    #[arg(long, value_name = "PATH")]
    binary: Option<PathBuf>,
    /// Be the hostile clients of the server with these ports
    #[arg(long, hide = true, value_delimiter = ',')]
    attack: Vec<u16>,
}

/// Clients of one kind, all doing the same.
struct Attackers {
    name: &'static str,
    count: usize,
    uses_tls_port: bool,
    /// What a client sends after it has connected. It never reads.
    bytes: fn() -> Vec<u8>,
    /// The number of bytes that are sent at once.
    piece: usize,
}

const WHOLE: usize = usize::MAX;

const ATTACKERS: &[Attackers] = &[
    Attackers {
        name: "slow readers",
        count: 1000,
        uses_tls_port: false,
        bytes: || b"GET large\r\n".repeat(100),
        piece: WHOLE,
    },
    Attackers {
        name: "half-open TLS handshakes",
        count: 1000,
        uses_tls_port: true,
        bytes: || vec![22, 3, 1, 2, 0, 1],
        piece: WHOLE,
    },
    Attackers {
        name: "headers that promise 2^31 elements",
        count: 50,
        uses_tls_port: false,
        bytes: || [b"*2147483647\r\n".to_vec(), b"$1\r\na\r\n".repeat(300_000)].concat(),
        piece: WHOLE,
    },
    Attackers {
        name: "arguments that never end",
        count: 50,
        uses_tls_port: false,
        bytes: || [b"*3\r\n$3\r\nSET\r\n$1\r\nx\r\n$536870912\r\n".to_vec(), vec![b'x'; 8_000_000]].concat(),
        piece: WHOLE,
    },
    Attackers {
        name: "nested RESP3",
        count: 50,
        uses_tls_port: false,
        bytes: || [b"HELLO 3\r\n".to_vec(), b"*1\r\n%1\r\n~1\r\n".repeat(50_000)].concat(),
        piece: WHOLE,
    },
    Attackers {
        name: "requests byte by byte",
        count: 50,
        uses_tls_port: false,
        bytes: || {
            [b"*3\r\n$3\r\nSET\r\n$1\r\nx\r\n$1000\r\n".to_vec(), vec![b'x'; 1000], b"\r\n".to_vec()].concat()
        },
        piece: 1,
    },
];

/// What a server has shown under the attack.
#[derive(Debug)]
struct Findings {
    /// Why the server did not survive, if it did not.
    end: Option<String>,
    lost_keys: u64,
    peak_bytes: u64,
    p99: Duration,
    longest: Duration,
    requests: usize,
}

/// Attacks both servers. An error names what Shoal did not stand.
pub fn run(options: Options) -> Outcome<()> {
    if let [port, tls_port] = options.attack[..] {
        bother_for(port, tls_port, Duration::from_secs(options.seconds));
        return Ok(());
    }
    workspace::restart_optimised()?;
    let binary = match options.binary {
        Some(path) => path,
        None => workspace::program_of("release")?,
    };
    let binary = binary.to_string_lossy().into_owned();
    // The other client shares its core with the hostile ones, and comes first there.
    Core::Load.enter();
    println!(
        "{}",
        ATTACKERS.iter().map(|kind| format!("{} {}", kind.count, kind.name)).collect::<Vec<_>>().join(", ")
    );
    let mut ours = None;
    for kind in [Kind::Shoal, Kind::Redis] {
        let findings = attack(kind, &binary, Duration::from_secs(options.seconds))?;
        let state = findings.end.as_deref().unwrap_or("lives");
        println!(
            "{kind:?}: {state}; lost keys: {}; peak: {} MiB; {} requests of another client, p99 {:.1} ms, longest {:.1} ms",
            findings.lost_keys,
            findings.peak_bytes >> 20,
            findings.requests,
            findings.p99.as_secs_f64() * 1000.0,
            findings.longest.as_secs_f64() * 1000.0,
        );
        ours = ours.or(Some(findings));
    }
    match ours {
        Some(Findings { end: Some(reason), .. }) => Err(format!("Shoal did not survive: {reason}")),
        Some(findings) if findings.lost_keys > 0 => Err("keys are lost".to_owned()),
        Some(findings) if findings.peak_bytes > PROCESS_BYTES_MAX => {
            Err("the process uses too much memory".to_owned())
        }
        Some(findings) if findings.p99 > P99_MAX => Err("another client waits too long".to_owned()),
        _ => Ok(()),
    }
}

/// The part `hostile` of the benchmarks. The other client's p99 and the peak are medians, the other figures are sums.
pub(crate) fn measure(binary: &str, _: Size) -> Outcome<Vec<Row>> {
    let mut runs = [Vec::new(), Vec::new()];
    for _ in 0..RUNS {
        for (kind, runs) in [Kind::Shoal, Kind::Redis].into_iter().zip(&mut runs) {
            runs.push(attack(kind, binary, Duration::from_secs(SECONDS))?);
        }
    }
    let row = |name: &str, unit, limit, combine: fn(Vec<f64>) -> f64, figure: fn(&Findings) -> f64| {
        let [ours, theirs] = runs.each_ref().map(|runs| combine(runs.iter().map(figure).collect()));
        Row::below(name.to_owned(), unit, ours, theirs, limit)
    };
    let sum = |figures: Vec<f64>| figures.iter().sum();
    let (p99_max_ms, peak_max_mib) = (P99_MAX.as_secs_f64() * 1000.0, (PROCESS_BYTES_MAX >> 20) as f64);
    Ok(vec![
        row("p99 of the other client", "ms", p99_max_ms, median, |run| run.p99.as_secs_f64() * 1000.0),
        row("peak of memory", "MiB", peak_max_mib, median, |run| run.peak_bytes as f64 / f64::from(1 << 20)),
        row("loss of data", "keys", 0.0, sum, |run| run.lost_keys as f64),
        row("early end", "runs", 0.0, sum, |run| f64::from(run.end.is_some())),
    ])
}

fn attack(kind: Kind, binary: &str, duration: Duration) -> Outcome<Findings> {
    let tls = TlsPort::new()?;
    let arguments = [&["--maxmemory", MAXMEMORY][..], &tls.server_options()].concat();
    let server = Server::start_with(kind, binary, Core::Server, &arguments)?;
    fill(server.port)?;
    let hostile = start_hostile_clients(&server, tls.port.number(), duration)?;
    let (times, end) = measure_client(&server, duration);
    drop(hostile);
    let mut sorted = times;
    sorted.sort_unstable();
    let lost_keys = count_lost(server.port);
    Ok(Findings {
        end,
        lost_keys,
        peak_bytes: server.peak_bytes(),
        p99: sorted.get(sorted.len() * 99 / 100).copied().unwrap_or_default(),
        longest: sorted.last().copied().unwrap_or_default(),
        requests: sorted.len(),
    })
}

/// Starts the hostile clients in a process of their own. It has the lowest priority and another core than the server, so that the
/// other client does not wait for a processor.
fn start_hostile_clients(server: &Server, tls_port: u16, duration: Duration) -> Outcome<Daemon> {
    let own = std::env::current_exe().map_err(|error| error.to_string())?;
    let mut command = Core::Load.command("nice");
    command.args(["-n", "19"]).arg(own).args(["hostile", "--attack", &format!("{},{tls_port}", server.port)]);
    command.args(["--seconds", &(duration.as_secs() + 5).to_string()]);
    Daemon::spawn(&mut command, Path::new("/dev/null"))
}

/// Keeps all hostile clients at work.
fn bother_for(port: u16, tls_port: u16, duration: Duration) {
    let until = Instant::now() + duration;
    std::thread::scope(|scope| {
        for attackers in ATTACKERS {
            let port = if attackers.uses_tls_port { tls_port } else { port };
            scope.spawn(move || bother(attackers, port, until));
        }
    });
}

fn key(number: u64) -> String {
    format!("key:{number}")
}

fn connect(port: u16) -> Result<Client, ClientError> {
    Ok(Client::connect(&Address::local(port), Timeouts::all(Duration::from_secs(5)))?)
}

fn fill(port: u16) -> Result<(), ClientError> {
    connect(port)?.run(&["SET", "large", &"x".repeat(LARGE_BYTES)])?;
    load(port, 0..KEYS, |number| vec!["SET".to_owned(), key(number), number.to_string()])
}

fn count_lost(port: u16) -> u64 {
    let Ok(mut client) = connect(port) else { return KEYS };
    let is_lost = |number: &u64| client.text(&["GET", &key(*number)]).ok() != Some(number.to_string());
    (0..KEYS).filter(is_lost).count() as u64
}

/// Sends requests of an ordinary client, and measures how long they take. Returns early if the server ends or uses too much memory.
fn measure_client(server: &Server, duration: Duration) -> (Vec<Duration>, Option<String>) {
    let began = Instant::now();
    let mut times = Vec::new();
    let mut client = None;
    while began.elapsed() < duration {
        let asked = Instant::now();
        let mut connection = match client.take().map_or_else(|| connect(server.port), Ok) {
            Ok(connection) => connection,
            Err(error) => return (times, Some(format!("it accepts no connection: {error}"))),
        };
        let number = times.len() as u64 % KEYS;
        let reply = connection.run(&["SET", &key(number), &number.to_string()]);
        times.push(asked.elapsed());
        match reply {
            Ok(_) => client = Some(connection),
            Err(ClientError::Refused(error)) => return (times, Some(format!("it refuses writes: {error}"))),
            Err(_) => {}
        }
        if server.resident_bytes() > PROCESS_BYTES_MAX {
            return (times, Some(format!("over {} MiB", PROCESS_BYTES_MAX >> 20)));
        }
        std::thread::sleep(PAUSE);
    }
    (times, None)
}

/// Keeps clients of one kind connected, and lets them send.
fn bother(attackers: &Attackers, port: u16, until: Instant) {
    let bytes = (attackers.bytes)();
    let mut clients: Vec<Option<(TcpStream, usize)>> = (0..attackers.count).map(|_| None).collect();
    while Instant::now() < until {
        for clients in clients.chunks_mut(ACTING_TOGETHER) {
            for client in clients {
                go_on(client, port, &bytes, attackers.piece);
            }
            std::thread::sleep(HOSTILE_PAUSE);
        }
    }
}

fn go_on(client: &mut Option<(TcpStream, usize)>, port: u16, bytes: &[u8], piece: usize) {
    let Some((stream, sent)) = client else {
        let Ok(stream) = TcpStream::connect(("127.0.0.1", port)) else { return };
        if stream.set_nonblocking(true).is_ok() {
            *client = Some((stream, 0));
        }
        return;
    };
    if *sent == bytes.len() {
        // A closed connection is replaced. The replies stay where they are.
        let is_closed =
            matches!(stream.peek(&mut [0]), Ok(0)) || stream.take_error().is_ok_and(|error| error.is_some());
        if is_closed {
            *client = None;
        }
        return;
    }
    let end = sent.saturating_add(piece).min(bytes.len());
    match stream.write(&bytes[*sent..end]) {
        Ok(count) => *sent += count,
        Err(error) if error.kind() == std::io::ErrorKind::WouldBlock => {}
        Err(_) => *client = None,
    }
}
