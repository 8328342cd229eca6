//! A thread of a pool: its sockets and its event loop.

use shoal_event_loop::{Clock, Listeners, Log, Sockets, WAKER, error_text};
use shoal_process::allocator::used_bytes;
use shoal_process::log_line;
use shoal_process::program::{ProcessLog, Seeds};
use shoal_proxy::config::{Address, Layout, Listen, PoolConfig, ServersConfig};
use shoal_proxy::server::{Action, LinkId, PoolReport, ProcessReport, ProxyServer};
use shoal_server_core::{Committed, CoreHost, Io, LogLevel, ServerIdentity, Turn, run_turn};
use shoal_state_machine::{Monotonic, Now};
use shoal_system::facts::highest_resident_bytes;
use shoal_system::{cpu_times_us, local_time};
use shoal_tls::SharedTls;
use std::io;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, SyncSender, channel, sync_channel};
use std::thread::JoinHandle;

/// The time in which clients get their last replies.
const STOP_LIMIT_MS: u64 = 5000;

/// A request from another thread.
pub enum WorkerRequest {
    /// Use another configuration, with the same address.
    Configure(Box<PoolConfig>),
    /// Send the counters.
    Report(SyncSender<PoolReport>),
    /// Send the counters to another thread of the pool.
    ReportTo(Mailbox),
    /// The counters of another thread.
    Reported(Box<PoolReport>),
    ResetCounters,
    /// End as soon as the clients have their replies.
    Stop,
}

/// Sends requests to a pool, and wakes it.
#[derive(Clone)]
pub struct Mailbox {
    requests: Sender<WorkerRequest>,
    waker: Arc<mio::Waker>,
}

impl Mailbox {
    pub fn send(&self, request: WorkerRequest) {
        // A pool that has ended needs no requests.
        let _ = self.requests.send(request);
        let _ = self.waker.wake();
    }
}

/// A running thread of a pool.
pub struct Worker {
    mailbox: Mailbox,
    /// Takes all threads of the pool. The thread serves clients when it has them.
    /// Requests can arrive earlier, because the first threads already serve clients then.
    begin: SyncSender<Vec<Mailbox>>,
    thread: JoinHandle<()>,
}

impl Worker {
    /// Opens the address of a pool, and serves it in new threads.
    pub fn start_all(
        pool: &PoolConfig,
        identity: &ServerIdentity,
        security: &SharedTls,
    ) -> Result<Vec<Self>, String> {
        let failed = |error: io::Error| format!("Cannot start pool {}: {}", pool.name, error_text(&error));
        let listeners = listen(pool, security)?;
        let others = (1..pool.threads).map(|_| listeners.try_clone().map_err(failed));
        let others = others.collect::<Result<Vec<Listeners>, String>>()?;
        let mut workers = Vec::new();
        for listeners in std::iter::once(listeners).chain(others) {
            match Self::start(pool.clone(), identity.clone(), listeners) {
                Ok(worker) => workers.push(worker),
                Err(reason) => {
                    Self::stop_all(workers);
                    return Err(reason);
                }
            }
        }
        let threads: Vec<Mailbox> = workers.iter().map(Self::mailbox).collect();
        workers.iter().for_each(|worker| worker.begin(threads.clone()));
        log_line!(Notice, "Pool {} listens on {}, {}", pool.name, pool.listen, described(&pool.servers));
        Ok(workers)
    }

    fn start(pool: PoolConfig, identity: ServerIdentity, listeners: Listeners) -> Result<Self, String> {
        let name = pool.name.clone();
        let failed = |error: io::Error| format!("Cannot start pool {name}: {}", error_text(&error));
        let seed = Seeds::draw().map_err(failed)?.number(0);
        let (requests, received) = channel();
        let (started, start) = sync_channel(1);
        let (begin, begun) = sync_channel(1);
        // The name of a thread has at most 15 bytes.
        let thread = std::thread::Builder::new()
            .name(format!("pool-{name}").chars().take(15).collect())
            .spawn(move || match build(pool, identity, listeners, seed, received) {
                Ok((server, mut io)) => {
                    let _ = started.send(Ok(Arc::clone(io.sockets.waker())));
                    // Without them, another thread of the pool cannot start.
                    if let Ok(threads) = begun.recv() {
                        io.threads = threads;
                        serve(server, io);
                    }
                }
                Err(error) => drop(started.send(Err(error))),
            })
            .map_err(failed)?;
        let waker = start.recv().unwrap_or_else(|_| Err("its thread has ended".to_owned()));
        let waker = waker.map_err(|error| format!("Cannot start pool {name}: {error}"))?;
        Ok(Self { mailbox: Mailbox { requests, waker }, begin, thread })
    }

    fn begin(&self, threads: Vec<Mailbox>) {
        // A thread that has crashed needs none.
        let _ = self.begin.try_send(threads);
    }

    pub fn mailbox(&self) -> Mailbox {
        self.mailbox.clone()
    }

    /// Lets the clients of these threads get their replies, and waits for the end.
    pub fn stop_all(workers: Vec<Self>) {
        let stop = |worker: Self| {
            worker.mailbox.send(WorkerRequest::Stop);
            worker.thread
        };
        // All get the request before the first wait.
        let threads: Vec<JoinHandle<()>> = workers.into_iter().map(stop).collect();
        for thread in threads {
            // The hook for panics has already reported a crash.
            let _ = thread.join();
        }
    }
}

/// Sets up a pool in its own thread.
fn build(
    pool: PoolConfig,
    identity: ServerIdentity,
    listeners: Listeners,
    seed: u64,
    requests: Receiver<WorkerRequest>,
) -> Result<(ProxyServer, PoolIo), String> {
    let clock = Clock::new();
    let unix_path = match &pool.listen {
        Listen::Unix { path, .. } => path.clone(),
        Listen::Tcp { .. } => String::new(),
    };
    let server = ProxyServer::new(clock.now(), pool, identity, seed)?;
    let sockets = Sockets::new(clock, listeners, unix_path).map_err(|error| error_text(&error))?;
    let io = PoolIo {
        sockets,
        host: PoolHost { clock },
        requests,
        threads: Vec::new(),
        gathering: None,
        started_unix_s: clock.now().unix_s(),
        stops_at: None,
    };
    Ok((server, io))
}

/// The servers of a pool, for the log.
fn described(servers: &ServersConfig) -> String {
    let count = |count: usize, name: &str| format!("{count} {name}{}", if count == 1 { "" } else { "s" });
    match servers {
        ServersConfig::Ring(ring) => format!("with {}", count(ring.servers.len(), "server")),
        ServersConfig::Shards(shards) => match &shards.layout {
            Layout::Groups { groups, .. } => format!("with {}", count(groups.len(), "group")),
            Layout::Cluster { .. } => "in front of a cluster".to_owned(),
        },
    }
}

fn listen(pool: &PoolConfig, security: &SharedTls) -> Result<Listeners, String> {
    let mut listeners = Listeners::default();
    listeners.security = security.clone();
    let opened = match &pool.listen {
        Listen::Tcp { host, port } if pool.tls.clients => {
            listeners.bind_tls(std::slice::from_ref(host), *port, pool.backlog)
        }
        Listen::Tcp { host, port } => listeners.bind_tcp(std::slice::from_ref(host), *port, pool.backlog),
        Listen::Unix { path, mode } => listeners.bind_unix(path, mode.unwrap_or(0), None),
    };
    opened.map_err(|error| {
        format!("Pool {} cannot listen on {}: {}", pool.name, error.address, error_text(&error.reason))
    })?;
    Ok(listeners)
}

fn serve(mut server: ProxyServer, mut io: PoolIo) {
    let mut next = (Turn { wake_at: None, has_more: true }, Monotonic(0));
    while !io.has_ended(&server) {
        if let Err(error) = io.sockets.wait(next.0, next.1) {
            log_line!(Warning, "Waiting for events failed: {error}");
            break;
        }
        let Turn { wake_at, has_more } = run_turn(&mut server, &mut io);
        let wake_at = wake_at.into_iter().chain(io.stops_at).min();
        next = (Turn { wake_at, has_more }, io.host.clock.monotonic());
    }
    io.sockets.listeners().close();
}

struct PoolHost {
    clock: Clock,
}

impl CoreHost for PoolHost {
    fn stopwatch_us(&mut self) -> u64 {
        self.clock.monotonic().0
    }

    fn now(&mut self) -> Now {
        self.clock.now()
    }

    fn log(&mut self, level: LogLevel, text: &str) {
        ProcessLog.write(level, text);
    }
}

/// The outside world of a pool.
struct PoolIo {
    sockets: Sockets<LinkId>,
    host: PoolHost,
    requests: Receiver<WorkerRequest>,
    /// All threads of the pool.
    threads: Vec<Mailbox>,
    /// The sum of the counters that have arrived, and the number of threads whose counters are missing.
    gathering: Option<(PoolReport, usize)>,
    started_unix_s: u64,
    /// The latest time for the end, after a request to stop.
    stops_at: Option<Monotonic>,
}

impl PoolIo {
    fn has_ended(&self, server: &ProxyServer) -> bool {
        self.stops_at.is_some_and(|end| !server.has_clients() || end <= self.host.clock.monotonic())
    }

    fn obey(&mut self, server: &mut ProxyServer, request: WorkerRequest) {
        match request {
            WorkerRequest::Stop => {
                self.stops_at = Some(self.host.clock.monotonic().plus_ms(STOP_LIMIT_MS));
                self.sockets.listeners().close();
                server.end_clients();
            }
            WorkerRequest::Configure(config) => server.reconfigure(self.host.now(), *config),
            // The thread that has asked may have given up.
            WorkerRequest::Report(answer) => drop(answer.try_send(server.report())),
            WorkerRequest::ReportTo(thread) => {
                thread.send(WorkerRequest::Reported(Box::new(server.report())));
            }
            WorkerRequest::ResetCounters => server.reset_counters(),
            WorkerRequest::Reported(report) => {
                if let Some((sum, missing)) = &mut self.gathering {
                    sum.add(*report);
                    *missing -= 1;
                }
                self.finish_gathering(server);
            }
        }
    }

    /// Asks the other threads for their counters.
    fn gather(&mut self, server: &mut ProxyServer) {
        if self.gathering.is_some() {
            return;
        }
        let mut missing = 0;
        if let Some(own) = self.threads.iter().find(|thread| Arc::ptr_eq(&thread.waker, self.sockets.waker()))
        {
            for thread in self.threads.iter().filter(|thread| !Arc::ptr_eq(&thread.waker, &own.waker)) {
                thread.send(WorkerRequest::ReportTo(own.clone()));
                missing += 1;
            }
        }
        self.gathering = Some((server.report(), missing));
        self.finish_gathering(server);
    }

    fn finish_gathering(&mut self, server: &mut ProxyServer) {
        if let Some((report, _)) = self.gathering.take_if(|(_, missing)| *missing == 0) {
            server.gathered(self.host.now(), &report, &process_report(self.started_unix_s));
        }
    }

    fn tell_all(&self, request: impl Fn() -> WorkerRequest) {
        self.threads.iter().for_each(|thread| thread.send(request()));
    }
}

fn process_report(started_unix_s: u64) -> ProcessReport {
    let time = local_time(started_unix_s);
    let [[system_us, ..], [user_us, ..]] = cpu_times_us();
    ProcessReport {
        started_unix_s,
        started: format!(
            "{}-{:02}-{:02} {:02}:{:02}:{:02}",
            time.year,
            time.month + 1,
            time.day,
            time.hour,
            time.minute,
            time.second
        ),
        used_memory: used_bytes(),
        resident_bytes: highest_resident_bytes(),
        system_us,
        user_us,
    }
}

impl Io<ProxyServer> for PoolIo {
    fn host(&mut self) -> &mut (dyn CoreHost + 'static) {
        &mut self.host
    }

    fn receive(&mut self, server: &mut ProxyServer) {
        server.set_memory(used_bytes());
        let tokens = self.sockets.receive(server, &mut self.host);
        if !tokens.contains(WAKER) {
            return;
        }
        while let Ok(request) = self.requests.try_recv() {
            self.obey(server, request);
        }
    }

    fn perform(&mut self, server: &mut ProxyServer, action: Action) {
        match action {
            Action::Resume(handle) => self.sockets.queue(handle),
            Action::Connect { link, address: Address::Tcp { host, port } } => {
                self.sockets.open(server, &mut self.host, link, &host, port);
            }
            Action::Connect { link, address: Address::Unix(path) } => {
                self.sockets.open_unix(server, &mut self.host, link, &path);
            }
            Action::Disconnect(link) => self.sockets.drop_links(|other| other == link),
            Action::Gather => self.gather(server),
            Action::ResetCounters => self.tell_all(|| WorkerRequest::ResetCounters),
            Action::Configure(config) => self.tell_all(|| WorkerRequest::Configure(config.clone())),
        }
    }

    fn transfer(&mut self, _: &mut ProxyServer) {}

    fn send(&mut self, server: &mut ProxyServer, committed: &Committed) {
        self.sockets.send(server, &mut self.host, committed);
    }

    fn has_more(&self, _: &ProxyServer) -> bool {
        self.sockets.has_more()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::path::Path;
    use std::time::Duration;

    /// The first thread of a pool can send requests to the second one before that has begun.
    #[test]
    fn early_requests_are_obeyed() {
        let text = "[pools.alpha]\nlisten = \"127.0.0.1:1\"\nservers = [\"127.0.0.1:2\"]\n";
        let read = |path: &Path| Err(format!("{} is not included", path.display()));
        let mut config = shoal_proxy::config::parse(Path::new("proxy.toml"), text, &[], &read).unwrap();
        let worker =
            Worker::start(config.pools.remove(0), ServerIdentity::default(), Listeners::default()).unwrap();
        let (answer, report) = sync_channel(1);
        worker.mailbox.send(WorkerRequest::Report(answer));
        worker.begin(vec![worker.mailbox()]);
        assert_eq!(report.recv_timeout(Duration::from_secs(10)).unwrap().name, "alpha");
        Worker::stop_all(vec![worker]);
    }
}
