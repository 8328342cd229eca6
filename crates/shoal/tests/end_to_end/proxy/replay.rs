//! Plays recorded sessions with another proxy again. The documents beside this file have the requests and the replies.

use shoal_protocol::quoting::split_arguments;
use shoal_protocol::value::encode_request;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::Duration;

/// The time limit for a reply, and the time in which no reply must come.
const LIMIT: Duration = Duration::from_secs(20);
const SILENCE: Duration = Duration::from_millis(100);

/// The rows of a session: the request or event, and the reply.
fn rows<'a>(sessions: &'a str, title: &str) -> Vec<(&'a str, &'a str)> {
    let start = format!("### {title}\n");
    let text = sessions.split_once(&start).unwrap_or_else(|| panic!("no session {title}")).1;
    let text = text.split("\n### ").next().unwrap_or_default();
    let rows = text.lines().filter_map(|line| line.strip_prefix("| ")?.strip_suffix('|')?.split_once(" | "));
    rows.skip(1).map(|(request, reply)| (request, reply.trim_end())).collect()
}

/// The text in backticks, with its escapes replaced.
fn quoted(cell: &str) -> Option<Vec<u8>> {
    let text = cell.split('`').nth(1)?;
    Some(text.replace("\\r", "\r").replace("\\n", "\n").replace("\\|", "|").into_bytes())
}

/// The bytes to send for a row, or `None` for an event.
fn request(cell: &str) -> Option<Vec<u8>> {
    if let Some(length) = cell.strip_prefix("`GET with a key of ") {
        let length: usize = length.split(' ').next()?.parse().ok()?;
        return Some(encode(&[b"GET".to_vec(), vec![b'k'; length]]));
    }
    let text = quoted(cell).filter(|_| cell.starts_with('`') || cell.starts_with("bytes `"))?;
    if cell.starts_with("bytes") { Some(text) } else { Some(encode(&split_arguments(&text).ok()?)) }
}

fn encode(words: &[Vec<u8>]) -> Vec<u8> {
    let mut bytes = Vec::new();
    encode_request(words, &mut bytes);
    bytes
}

/// What a row of a session must show.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Check {
    /// Exactly the recorded reply.
    Reply,
    /// A reply of the same length, because its order is random.
    Length,
    /// Nothing: the request is not sent.
    Skip,
}

impl From<bool> for Check {
    fn from(is_skipped: bool) -> Self {
        if is_skipped { Self::Skip } else { Self::Reply }
    }
}

/// Plays the session with this title, as one client of a port. `on_event` carries out the events between the requests. `check` gets
/// the cells of each row.
pub fn play<C: Into<Check>>(
    port: u16,
    (sessions, title): (&str, &str),
    check: impl Fn(&str, &str) -> C,
    mut on_event: impl FnMut(&str),
) {
    let connect = || TcpStream::connect(("127.0.0.1", port)).unwrap();
    let mut client = connect();
    let rows = rows(sessions, title);
    assert!(!rows.is_empty());
    for (row, reply) in rows {
        let check = check(row, reply).into();
        if check == Check::Skip {
            continue;
        }
        match request(row) {
            Some(request) => client.write_all(&request).unwrap(),
            None => {
                on_event(row);
                // Some events cause a message to the client.
                if reply.is_empty() {
                    continue;
                }
            }
        }
        match quoted(reply) {
            Some(expected) => {
                let mut found = vec![0; expected.len()];
                client.set_read_timeout(Some(LIMIT)).unwrap();
                let result = client.read_exact(&mut found);
                let (found, expected) = (String::from_utf8_lossy(&found), String::from_utf8_lossy(&expected));
                assert!(
                    result.is_ok() && (found == expected || check == Check::Length),
                    "{title}, {row}: {found:?} instead of {expected:?}"
                );
                if reply.ends_with("then connection closed") {
                    let is_error = expected.starts_with('-');
                    assert!(
                        is_error || client.read(&mut [0]).is_ok_and(|count| count == 0),
                        "{title}, {row}"
                    );
                    client = connect();
                }
            }
            None if reply == "nothing" => {
                client.set_read_timeout(Some(SILENCE)).unwrap();
                assert!(client.read(&mut [0]).is_err(), "{title}, {row}: no reply is expected");
            }
            None => {
                let mut kind = [0];
                if row == "`QUIT`" {
                    assert!(client.read(&mut kind).is_ok_and(|count| count == 0), "{title}, {row}");
                    client = connect();
                    continue;
                }
                client.set_read_timeout(Some(LIMIT)).unwrap();
                client.read_exact(&mut kind).unwrap_or_else(|error| panic!("{title}, {row}: {error}"));
                assert_eq!(kind, *b"-", "{title}, {row}");
                client = connect();
            }
        }
    }
}

/// For sessions without events.
pub fn nothing_happens(event: &str) {
    panic!("unexpected event: {event}");
}
