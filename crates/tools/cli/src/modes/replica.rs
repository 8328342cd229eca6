//! The mode `--replica`, and SYNC as a command. It prints the commands that a primary sends to its replicas.

use super::{call, connection};
use crate::format::OutputFormat;
use crate::session::Session;
use shoal_manager::operator::Manner;
use shoal_manager::snapshot::{Framing, Snapshot};
use shoal_terminal::exit::Outcome;
use shoal_terminal::frontend::attend;
use shoal_terminal::output::err;
use std::time::Duration;

/// The delay before the first acknowledgement. The primary checks only at intervals whether its child process
/// has ended.
const ONLINE_DELAY: Duration = Duration::from_secs(1);

/// Follows a primary until the connection breaks.
pub(super) fn run(session: &mut Session) -> Outcome {
    configure(session, "capa", "eof")?;
    configure(session, "rdb-filter-only", "")?;
    follow(session)
}

/// Sends an option of this replica with REPLCONF. Returns false if the server refuses it, as old servers may
/// do.
pub(super) fn configure(session: &mut Session, name: &str, value: &str) -> Outcome<bool> {
    err!("sending REPLCONF {name} {value}");
    let reply = call(session, &[b"REPLCONF", name.as_bytes(), value.as_bytes()])?;
    if let Some(error) = reply.as_error() {
        err!("REPLCONF {name} error: {error}");
    }
    Ok(!reply.is_error())
}

/// Starts replication on the session's connection and prints the commands that come.
pub(crate) fn follow(session: &mut Session) -> Outcome {
    let connection = connection(session)?;
    let mut snapshot = attend(Manner::default(), |_| Snapshot::sync(connection))?;
    match snapshot.framing() {
        Framing::Length(length) => err!("SYNC with master, discarding {length} bytes of bulk transfer..."),
        Framing::Mark(_) => err!("SYNC with master, discarding bytes of bulk transfer until EOF marker..."),
    }
    attend(Manner::default(), |_| {
        while snapshot.next_piece()?.is_some() {}
        Ok(())
    })?;
    match snapshot.framing() {
        Framing::Length(_) => err!("SYNC done. Logging commands from master."),
        Framing::Mark(mark) => {
            let count = snapshot.received_bytes() + mark.len() as u64;
            err!("SYNC done after {count} bytes. Logging commands from master.");
            std::thread::sleep(ONLINE_DELAY);
            err!("sending REPLCONF ACK 0");
            // The primary does not reply to this command.
            connection.queue(&["REPLCONF", "ACK", "0"]);
        }
    }
    let format = std::mem::replace(&mut session.options.format, OutputFormat::Csv);
    let result = session.print_until_lost();
    session.options.format = format;
    result
}
