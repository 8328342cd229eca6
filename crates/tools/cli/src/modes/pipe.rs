//! The mode `--pipe`. It copies raw protocol from standard input to the server as fast as possible.
//!
//! One thread copies the input, and the main thread counts the replies.
//! An ECHO of random bytes at the end marks the last reply.

mod cluster;

use crate::encoding::piped_commands;
use crate::session::Session;
use crate::text::lossy;
use shoal_protocol::value::{Value, encode_request};
use shoal_terminal::exit::{Exit, OrFail, Outcome, fail};
use shoal_terminal::output::{self, err, out};
use std::io::{Read, Write};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

/// The number of bytes copied at a time.
const CHUNK_LENGTH: usize = 64 * 1024;
/// Length of the random ECHO.
const MAGIC_LENGTH: usize = 20;
/// How long the client listens for the reason after the server has stopped reading.
const LAST_WORDS_LIMIT: Duration = Duration::from_secs(2);
/// The interval at which the time limit is checked.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// Copies the input and counts the replies. If any reply is an error, the exit code is 1.
pub(super) fn run(session: &mut Session) -> Outcome {
    if session.options.cluster_mode {
        return cluster::run(session);
    }
    let limit_s = session.options.pipe_timeout_s.max(0).unsigned_abs();
    let limit = (limit_s > 0).then(|| Duration::from_secs(limit_s));
    let connection = session.connection.as_mut().ok_or(Exit(1))?;
    let magic: Vec<u8> = std::iter::repeat_with(|| fastrand::u8(..)).take(MAGIC_LENGTH).collect();
    let finished = Arc::new(AtomicBool::new(false));
    let writer = connection.clone_stream().or_fail("Error")?;
    connection.set_reply_timeout(Some(CHECK_INTERVAL)).or_fail("Error")?;
    let copier = {
        let magic = magic.clone();
        let finished = finished.clone();
        std::thread::spawn(move || copy_input(writer, &magic, &finished))
    };
    let mut errors = 0u64;
    let mut replies = 0u64;
    let mut last_reply = Instant::now();
    let mut broken_since = None;
    loop {
        if copier.is_finished() && !finished.load(Ordering::SeqCst) {
            // The server may have said why before it stopped reading.
            let since: &mut Instant = broken_since.get_or_insert_with(Instant::now);
            if since.elapsed() > LAST_WORDS_LIMIT {
                return Err(Exit(1));
            }
        }
        match connection.receive() {
            Ok(Value::Bulk(text)) if text == magic && finished.load(Ordering::SeqCst) => {
                out!("Last reply received from server.\n");
                break;
            }
            Ok(value) => {
                last_reply = Instant::now();
                replies += 1;
                session.hints.note(&value);
                if let Value::Error(text) = value {
                    err!("{}", lossy(&text));
                    errors += 1;
                }
            }
            Err(error) if error.is_timeout() => {}
            Err(_) => fail!("Error reading replies from server"),
        }
        if finished.load(Ordering::SeqCst) && limit.is_some_and(|limit| last_reply.elapsed() > limit) {
            err!("No replies for {limit_s} seconds: exiting.");
            errors += 1;
            break;
        }
    }
    out!("errors: {errors}, replies: {replies}\n");
    if errors > 0 { Err(Exit(1)) } else { Ok(()) }
}

/// Copies standard input and then sends the ECHO. Sets `finished` when all input has been sent.
/// If that fails, the error has been printed.
fn copy_input(mut writer: impl Write, magic: &[u8], finished: &AtomicBool) -> Outcome {
    let mut chunk = vec![0; CHUNK_LENGTH];
    let mut input = piped_commands(std::io::stdin().lock())?;
    loop {
        let count = input.read(&mut chunk).or_fail("Error reading from stdin")?;
        if count == 0 {
            break;
        }
        writer.write_all(&chunk[..count]).or_fail("Error writing to the server")?;
    }
    out!("All data transferred. Waiting for the last reply...\n");
    output::flush();
    // The line end completes an unfinished line of the input.
    let mut request = b"\r\n".to_vec();
    encode_request(&[b"ECHO".as_slice(), magic], &mut request);
    finished.store(true, Ordering::SeqCst);
    let written = writer.write_all(&request).inspect_err(|_| finished.store(false, Ordering::SeqCst));
    written.or_fail("Error writing to the server")
}
