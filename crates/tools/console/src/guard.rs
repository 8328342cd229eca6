//! Decides which HTTP requests the console answers.
//!
//! - The token keeps out other users of the machine.
//!   The page gets it in the fragment of its address, which browsers do not send.
//! - The check of `Host` defeats DNS rebinding, where a foreign name leads to 127.0.0.1.
//! - The check of `Origin` refuses requests that other pages make.

use crate::text::hex;
use hyper::header::{AUTHORIZATION, HOST, HeaderMap, ORIGIN};
use std::fs::File;
use std::io::{self, Read};

const TOKEN_BYTES: usize = 16;
const HOST_NAMES: [&str; 2] = ["127.0.0.1", "localhost"];
/// Browsers leave this port out of `Host` and `Origin`.
const HTTP_PORT: u16 = 80;

pub(crate) struct Guard {
    port: u16,
    token: String,
}

impl Guard {
    /// Creates a guard with a new random token.
    pub fn new(port: u16) -> io::Result<Self> {
        let mut bytes = [0; TOKEN_BYTES];
        File::open("/dev/urandom")?.read_exact(&mut bytes)?;
        Ok(Self { port, token: hex(&bytes) })
    }

    /// The address of the page, with the token.
    pub fn url(&self) -> String {
        format!("http://127.0.0.1:{}/#token={}", self.port, self.token)
    }

    /// Whether a request names this console as its host, and comes from no other page.
    pub fn is_own_site(&self, headers: &HeaderMap) -> bool {
        let hosts: Vec<_> = headers.get_all(HOST).iter().map(|host| host.to_str()).collect();
        let [Ok(host)] = hosts[..] else { return false };
        let is_named = |name: &&str| {
            host == format!("{name}:{}", self.port) || (host == *name && self.port == HTTP_PORT)
        };
        HOST_NAMES.iter().any(is_named)
            && headers.get_all(ORIGIN).iter().all(|origin| *origin == format!("http://{host}"))
    }

    /// Whether a request has the token. The time of the comparison does not depend on the right digits.
    pub fn has_token(&self, headers: &HeaderMap) -> bool {
        let given = headers
            .get(AUTHORIZATION)
            .and_then(|value| value.as_bytes().strip_prefix(b"Bearer "))
            .unwrap_or_default();
        let difference = given
            .iter()
            .zip(self.token.as_bytes())
            .fold(0, |sum, (one, other)| std::hint::black_box(sum | (one ^ other)));
        given.len() == self.token.len() && difference == 0
    }
}
