//! A small HTTP server for `/metrics`, `/health`, `/live` and `/ready`.

use super::port::{self, Input};
use mio::net::TcpListener;
use shoal_event_loop::error_text;
use std::net::IpAddr;

const HEADERS_MAX: usize = 100;

/// The answer to a request: its status and its text.
pub type Answer = (&'static str, String);

pub const OK: &str = "200 OK";
pub const UNAVAILABLE: &str = "503 Service Unavailable";
pub const FORBIDDEN: &str = "403 Forbidden";

/// The content of the pages for a client with this address.
pub trait Pages: Send + 'static {
    fn metrics(&mut self, client: IpAddr) -> Answer;
    fn health(&mut self, client: IpAddr) -> Answer;

    /// Fails only if a restart would help.
    fn live(&mut self) -> Answer {
        (OK, "The program answers.\n".to_owned())
    }

    /// Succeeds when a rolling restart may stop the next program.
    fn ready(&mut self, _client: IpAddr) -> Answer {
        self.live()
    }
}

/// Answers on these sockets in a new thread.
///
/// # Errors
/// Returns the text to show if there can be no further thread.
pub fn serve(listeners: Vec<TcpListener>, mut pages: impl Pages) -> Result<(), String> {
    port::serve("metrics", listeners, move |input| answer(input, &mut pages))
        .map_err(|error| format!("Cannot serve metrics: {}", error_text(&error)))
}

/// `None` while the request is incomplete.
fn answer(input: &Input<'_>, pages: &mut impl Pages) -> Option<Vec<u8>> {
    let mut headers = [httparse::EMPTY_HEADER; HEADERS_MAX];
    let mut request = httparse::Request::new(&mut headers);
    if request.parse(input.bytes).is_ok_and(|status| status.is_partial()) && !input.is_complete {
        return None;
    }
    // Checks in shell scripts often send no version.
    let path = request.path.or_else(|| str::from_utf8(input.bytes).ok()?.split_whitespace().nth(1));
    let (status, text) = match path.and_then(|path| path.split('?').next()) {
        Some("/metrics") => pages.metrics(input.client),
        Some("/health") => pages.health(input.client),
        Some("/live") => pages.live(),
        Some("/ready") => pages.ready(input.client),
        _ => ("404 Not Found", "Only /metrics, /health, /live and /ready are here.\n".to_owned()),
    };
    let answer = format!(
        "HTTP/1.1 {status}\r\nContent-Type: text/plain; version=0.0.4; charset=utf-8\r\nContent-Length: {}\r\nConnection: \
         close\r\n\r\n{}",
        text.len(),
        if request.method == Some("HEAD") { "" } else { &text }
    );
    Some(answer.into_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    impl Pages for () {
        fn metrics(&mut self, _: IpAddr) -> Answer {
            (OK, "metrics".to_owned())
        }

        fn health(&mut self, _: IpAddr) -> Answer {
            (OK, "health".to_owned())
        }
    }

    #[test]
    fn requests_of_programs_and_scripts() {
        for (request, is_complete, expected) in [
            ("GET /metrics?a HTTP/1.1\r\nHost: a\r\n\r\n", false, Some("metrics")),
            ("GET /health HTTP/1.0\n\n", false, Some("health")),
            ("GET /health\r\n\r\n", false, Some("health")),
            ("GET /health", true, Some("health")),
            ("HEAD /health HTTP/1.0\r\n\r\n", false, Some("")),
            ("GET /health HTTP/1.1\r\n", false, None),
            ("", false, None),
        ] {
            let input = Input { bytes: request.as_bytes(), is_complete, client: [127, 0, 0, 1].into() };
            let answer = answer(&input, &mut ()).map(|bytes| String::from_utf8(bytes).unwrap());
            assert_eq!(
                answer.as_ref().map(|text| text.split_once("\r\n\r\n").unwrap().1),
                expected,
                "{request}"
            );
        }
    }
}
