//! Receives a snapshot with SYNC, for backups and for the client's `--rdb` and `--replica`.

use crate::error::{OrFail, Outcome, fail};
use crate::operator::Operator;
use shoal_client::Client;
use shoal_protocol::number::leading_integer;
use std::fs::File;
use std::io::Write;
use std::path::Path;

/// Length of the mark that ends a payload of unknown length.
const MARK_LENGTH: usize = 40;
/// Longest line in reply to SYNC.
const LINE_LENGTH_MAX: usize = 4096;
/// The maximum number of bytes per read.
const CHUNK_LENGTH: usize = 64 * 1024;

/// How the end of a payload is known.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Payload {
    /// The payload has this many bytes.
    Length(u64),
    /// These bytes mark the end of the payload.
    Mark([u8; MARK_LENGTH]),
}

/// Fetches a snapshot from a server and writes it to a file. The path `-` means no file. The connection
/// cannot be used afterwards. `watch` receives each piece, and the total length if the server reports one.
pub fn fetch(
    connection: &mut Client,
    path: &Path,
    operator: &Operator,
    mut watch: impl FnMut(&[u8], Option<u64>),
) -> Outcome {
    let payload = start(connection)?;
    let name = path.display();
    match payload {
        Payload::Length(length) => {
            operator.warn(&format!("SYNC sent to master, writing {length} bytes to '{name}'"));
        }
        Payload::Mark(_) => {
            operator.warn(&format!(
                "SYNC sent to master, writing bytes of bulk transfer until EOF marker to '{name}'"
            ));
        }
    }
    let file = (path != Path::new("-")).then(|| File::create(path));
    let mut file = file.transpose().or_fail(format_args!("Error opening '{name}'"))?;
    let length = if let Payload::Length(length) = payload { Some(length) } else { None };
    let count = transfer(connection, payload, |bytes| {
        watch(bytes, length);
        file.as_mut().map_or(Ok(()), |file| file.write_all(bytes)).or_fail("Error writing data to file")
    })?;
    match payload {
        Payload::Length(_) => operator.warn("Transfer finished with success."),
        Payload::Mark(_) => operator.warn(&format!("Transfer finished with success after {count} bytes")),
    }
    file.map_or(Ok(()), |file| file.sync_all()).or_fail(format_args!("Fail to fsync '{name}'"))
}

/// Asks for the payload and reads the line that announces it.
pub fn start(connection: &mut Client) -> Outcome<Payload> {
    connection.forget_queued();
    if connection.send_raw(b"SYNC\r\n").is_err() {
        fail!(Node: "Error writing to master");
    }
    announcement(connection)
}

/// Reads the line that announces the payload.
pub fn announcement(connection: &mut Client) -> Outcome<Payload> {
    let line = read_line(connection)?;
    if line.starts_with(b"-") {
        fail!(Node: "SYNC with master failed: {}", String::from_utf8_lossy(&line));
    }
    Ok(parse_announcement(&line))
}

/// Reads the next line that is not empty, and no byte after it.
pub fn read_line(connection: &mut Client) -> Outcome<Vec<u8>> {
    let mut line = Vec::new();
    loop {
        let mut byte = [0];
        match connection.receive_raw(&mut byte) {
            Ok(1) if line.len() < LINE_LENGTH_MAX => {}
            _ => fail!(Node: "Error reading bulk length while SYNCing"),
        }
        match byte[0] {
            // Empty lines keep the connection alive until the payload is ready.
            b'\n' if line.is_empty() => {}
            b'\n' => break,
            byte => line.push(byte),
        }
    }
    line.pop_if(|last| *last == b'\r');
    Ok(line)
}

fn parse_announcement(line: &[u8]) -> Payload {
    let rest = line.strip_prefix(b"$").unwrap_or(line);
    match rest.strip_prefix(b"EOF:").and_then(|mark| mark.first_chunk::<MARK_LENGTH>()) {
        Some(mark) => Payload::Mark(*mark),
        None => Payload::Length(leading_integer(rest).max(0).unsigned_abs()),
    }
}

/// Reads the payload and hands it to `sink`, without the mark. Returns how many bytes it has.
pub fn transfer(
    connection: &mut Client,
    payload: Payload,
    mut sink: impl FnMut(&[u8]) -> Outcome,
) -> Outcome<u64> {
    let mut chunk = vec![0; CHUNK_LENGTH];
    let mut held = Vec::new();
    let mut count = 0u64;
    loop {
        let wanted = match payload {
            Payload::Length(length) if count == length => return Ok(count),
            Payload::Length(length) => (length - count).min(CHUNK_LENGTH as u64) as usize,
            Payload::Mark(_) => CHUNK_LENGTH,
        };
        let Ok(read @ 1..) = connection.receive_raw(&mut chunk[..wanted]) else {
            fail!(Node: "Error reading RDB payload while SYNCing");
        };
        match payload {
            Payload::Length(_) => {
                sink(&chunk[..read])?;
                count += read as u64;
            }
            Payload::Mark(mark) => {
                // Hold back the last bytes, because they may be the beginning of the mark.
                held.extend_from_slice(&chunk[..read]);
                let ready = held.len().saturating_sub(MARK_LENGTH);
                sink(&held[..ready])?;
                count += ready as u64;
                held.drain(..ready);
                if held == mark {
                    return Ok(count);
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn announcements_are_read() {
        assert_eq!(parse_announcement(b"$123"), Payload::Length(123));
        let mark = [b'm'; MARK_LENGTH];
        assert_eq!(parse_announcement(&[b"$EOF:", mark.as_slice()].concat()), Payload::Mark(mark));
        assert_eq!(parse_announcement(b"$EOF:short"), Payload::Length(0));
    }
}
