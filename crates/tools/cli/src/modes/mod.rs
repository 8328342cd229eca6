//! The modes of the client, one per file. A mode replaces the normal execution of commands.

mod hot_keys;
mod intrinsic_latency;
mod key_statistics;
mod keys;
mod latency;
mod latency_distribution;
mod lru_test;
mod pipe;
mod primaries;
mod rdb;
pub(crate) mod replica;
mod scan;
pub(crate) mod statistics;

use crate::options::{Mode, Options};
use crate::session::{Complaints, Session};
use shoal_client::{Client, ClientError};
use shoal_protocol::value::Value;
use shoal_terminal::exit::{Exit, Outcome, fail};
use shoal_terminal::output::{self, err, out};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

/// Time between two attempts to connect again.
const RECONNECT_INTERVAL: Duration = Duration::from_secs(1);

pub(crate) fn run(mode: Mode, options: Options) -> Outcome {
    if mode == Mode::IntrinsicLatency {
        return intrinsic_latency::run(&options);
    }
    let mut session = Session::new(options);
    session.connect(Complaints::Print).or(Err(Exit(1)))?;
    let result = run_connected(mode, &mut session);
    session.hints.print();
    result
}

fn run_connected(mode: Mode, session: &mut Session) -> Outcome {
    if session.options.cluster_mode {
        session.options.cluster_mode = primaries::is_cluster(session)?;
    }
    match mode {
        Mode::Latency => latency::run(session),
        Mode::LatencyDistribution => latency_distribution::run(session),
        Mode::Replica => replica::run(session),
        Mode::Rdb => rdb::run(session),
        Mode::Pipe => pipe::run(session),
        Mode::BigKeys => keys::run(session, keys::Measure::Elements),
        Mode::MemoryKeys => {
            let samples = session.options.memory_samples;
            keys::run(session, keys::Measure::Memory { samples })
        }
        Mode::KeyStatistics => key_statistics::run(session),
        Mode::HotKeys => hot_keys::run(session),
        Mode::Statistics => statistics::run(session),
        Mode::Scan => scan::run(session),
        Mode::LruTest => lru_test::run(session),
        Mode::IntrinsicLatency => Ok(()),
    }
}

/// A flag that Ctrl-C sets, instead of ending the program.
fn interrupt_flag() -> Arc<AtomicBool> {
    let flag = Arc::new(AtomicBool::new(false));
    // If no handler can be installed, Ctrl-C ends the program without a summary.
    let _ = signal_hook::flag::register(signal_hook::consts::SIGINT, flag.clone());
    flag
}

/// The session's connection, for modes that need one all the time.
fn connection(session: &mut Session) -> Outcome<&mut Client> {
    session.connection.as_mut().ok_or(Exit(1))
}

/// Sends a command and returns its reply. A broken connection ends the program.
fn call(session: &mut Session, words: &[&[u8]]) -> Outcome<Value> {
    let value = connection(session)?
        .call(words)
        .or_else(|error| fail!("{}", shoal_terminal::exit::broken(&error)))?;
    session.hints.note(&value);
    Ok(value)
}

/// Sends a command and returns its reply. Reconnects until this succeeds.
fn call_reconnecting(session: &mut Session, words: &[&str]) -> Outcome<Value> {
    let mut attempts = 0;
    loop {
        let result = match session.connection.as_mut() {
            Some(connection) => connection.call(words),
            None => Err(ClientError::Closed),
        };
        match result {
            Ok(value) => {
                if attempts > 0 && output::is_output_terminal() {
                    out!("\r\x1b[0K");
                }
                session.hints.note(&value);
                return Ok(value);
            }
            Err(error @ ClientError::Protocol(_)) => fail!("Error: {error}"),
            Err(_) => {
                attempts += 1;
                if output::is_output_terminal() {
                    out!("\r\x1b[0KReconnecting... {attempts}\r");
                } else {
                    err!("Reconnecting... {attempts}");
                }
                output::flush();
                // A failure shows in the next attempt.
                let _ = session.connect(Complaints::Keep);
                std::thread::sleep(RECONNECT_INTERVAL);
            }
        }
    }
}
