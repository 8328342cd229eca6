//! The lines below `servers:`, such as `127.0.0.1:6379:1 server1` or `/run/redis.sock:1`.

use super::document::Text;
use crate::config::address::without_brackets;
use crate::config::{Address, ConfigError, RingServer};

/// Servers with this port are named after their host only. It is the port of memcached.
const UNNAMED_PORT: u16 = 11211;

pub fn read_all(pool: &str, lines: &[Text]) -> Result<Vec<RingServer>, ConfigError> {
    let mut servers: Vec<RingServer> = Vec::new();
    for Text { text, line } in lines {
        let server = read(text).map_err(|reason| {
            ConfigError::at(*line, format!("directive \"servers\" has {reason} in '{text}'"))
        })?;
        if servers.iter().any(|other| other.name == server.name) {
            let reason = format!("pool '{pool}' has servers with same name '{}'", server.name);
            return Err(ConfigError::at(*line, reason));
        }
        servers.push(server);
    }
    Ok(servers)
}

/// Reads a line from the right, because a host can have colons.
fn read(text: &str) -> Result<RingServer, &'static str> {
    const FORMAT: &str =
        "an invalid \"hostname:port:weight [name]\" or \"/path/unix_socket:weight [name]\" string";
    let (place, name) = text.rsplit_once(' ').map_or((text, None), |(place, name)| (place, Some(name)));
    let (place, weight) = place.rsplit_once(':').ok_or(FORMAT)?;
    let weight = match weight.parse::<u32>() {
        Ok(0) => return Err("a zero weight"),
        Ok(weight) if weight_is_plain(place, text) => weight,
        _ => return Err("an invalid weight"),
    };
    let (address, default_name) = if place.starts_with('/') {
        (Address::Unix(place.to_owned()), format!("{place}:"))
    } else {
        let (host, port) = place.rsplit_once(':').ok_or(FORMAT)?;
        let port = port.parse().ok().filter(|&port| port > 0).ok_or("an invalid port")?;
        let address = Address::Tcp { host: without_brackets(host).to_owned(), port };
        (address, if port == UNNAMED_PORT { host.to_owned() } else { place.to_owned() })
    };
    Ok(RingServer { address, name: name.map_or(default_name, str::to_owned), weight })
}

/// Whether the weight has digits only. The parser for numbers also accepts a sign.
fn weight_is_plain(place: &str, text: &str) -> bool {
    text.as_bytes().get(place.len() + 1).is_some_and(u8::is_ascii_digit)
}
