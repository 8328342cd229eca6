//! A small HTTP server for `/metrics` and `/health`.

use shoal_event_loop::error_text;
use std::io::{self, Read, Write};
use std::net::{IpAddr, TcpListener, TcpStream};
use std::time::{Duration, Instant};

/// The time limit for a request, and for a client that does not read.
const LIMIT: Duration = Duration::from_secs(1);
const REQUEST_MAX_BYTES: usize = 8 * 1024;

/// The answer to a request: its status and its text.
pub type Answer = (&'static str, String);

pub const OK: &str = "200 OK";
pub const UNAVAILABLE: &str = "503 Service Unavailable";
pub const FORBIDDEN: &str = "403 Forbidden";

/// What the two pages show to a client with this address.
pub trait Pages: Send + 'static {
    fn metrics(&mut self, client: IpAddr) -> Answer;
    fn health(&mut self, client: IpAddr) -> Answer;
}

/// Answers on this socket in a new thread, one client after the other.
///
/// # Errors
/// Returns the text to show if there can be no further thread.
pub fn serve(listener: TcpListener, mut pages: impl Pages) -> Result<(), String> {
    let answer_all = move || {
        for mut stream in listener.incoming().flatten() {
            // A client that has left needs no answer.
            let _ = answer(&mut stream, &mut pages);
        }
    };
    let thread = std::thread::Builder::new().name("metrics".to_owned()).spawn(answer_all);
    thread.map(drop).map_err(|error| format!("Cannot serve metrics: {}", error_text(&error)))
}

fn answer(stream: &mut TcpStream, pages: &mut impl Pages) -> io::Result<()> {
    let began = Instant::now();
    stream.set_write_timeout(Some(LIMIT))?;
    let mut request = Vec::new();
    let mut part = [0; 1024];
    while !request.windows(4).any(|end| end == b"\r\n\r\n") && request.len() < REQUEST_MAX_BYTES {
        // After the limit, the socket refuses the timeout of zero.
        stream.set_read_timeout(Some(LIMIT.saturating_sub(began.elapsed())))?;
        match stream.read(&mut part)? {
            0 => break,
            count => request.extend_from_slice(&part[..count]),
        }
    }
    let line = request.split(|&byte| byte == b'\r').next().unwrap_or_default();
    let path = line.split(|&byte| byte == b' ').nth(1).unwrap_or_default();
    let path = path.split(|&byte| byte == b'?').next().unwrap_or_default();
    let client = stream.peer_addr()?.ip();
    let (status, text) = match path {
        b"/metrics" => pages.metrics(client),
        b"/health" => pages.health(client),
        _ => ("404 Not Found", "Only /metrics and /health are here.\n".to_owned()),
    };
    let head = format!(
        "HTTP/1.1 {status}\r\nContent-Type: text/plain; version=0.0.4; charset=utf-8\r\nContent-Length: {}\r\nConnection: \
         close\r\n\r\n",
        text.len()
    );
    stream.write_all(head.as_bytes())?;
    stream.write_all(text.as_bytes())
}
