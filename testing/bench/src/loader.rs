//! Fills a server over one connection with pipelines.

use super::server::Server;
use shoal_client::{Address, Client, ClientError, Timeouts};
use shoal_harness::{Outcome, process};
use shoal_protocol::value::Value;
use shoal_state_machine::Rng;
use std::ops::Range;
use std::process::Command;

/// The number of requests in flight.
const PIPELINE: u64 = 64;
/// The bytes of the values in flight in [`fill`]. More would enlarge the buffers of the server.
const FILL_BYTES: u64 = 32 << 10;

/// A value of 64 bytes.
pub const VALUE: &str = "a value of exactly sixty-four bytes, as many as the texts say...";
pub const VALUE_BYTES: u64 = 64;
const _: () = assert!(VALUE.len() as u64 == VALUE_BYTES);

/// The request that sets a key. The load generators name the same keys `key:__rand_int__`.
pub fn set(number: u64) -> Vec<String> {
    vec!["SET".to_owned(), format!("key:{number:012}"), VALUE.to_owned()]
}

/// Draws a rank below `ranks` by Zipf's law. It inverts the continuous form of the distribution.
pub fn zipf_rank(random: &mut Rng, ranks: u64, exponent: f64) -> u64 {
    let uniform = random.next_u64() as f64 / u64::MAX as f64;
    let power = 1.0 - exponent;
    let rank = (((ranks as f64).powf(power) - 1.0) * uniform + 1.0).powf(1.0 / power);
    rank as u64 - 1
}

/// Connects to a server of this machine. A busy server may take any time for a reply.
pub fn connect(port: u16) -> Result<Client, ClientError> {
    Ok(Client::connect(&Address::local(port), Timeouts::NONE)?)
}

/// `shoal benchmark` for a server. Its random numbers are below `keys`, and `__data__` has `value_bytes` random letters.
pub fn generator(binary: &str, server: &Server, keys: u64, value_bytes: u64) -> Command {
    let mut command = Command::new(binary);
    command.args(["benchmark", "--csv", "-p", &server.port.to_string()]);
    command.args(["-r", &keys.to_string(), "-d", &value_bytes.to_string()]);
    command
}

/// Sets the keys with the numbers below `keys`, in their order. This is faster than [`load`].
pub fn fill(binary: &str, server: &Server, keys: u64, value_bytes: u64) -> Outcome<()> {
    let pipeline = (FILL_BYTES / value_bytes).clamp(1, PIPELINE);
    let mut command = generator(binary, server, keys, value_bytes);
    command.args(["--sequential", "-c", "1", "-P", &pipeline.to_string(), "-n", &keys.to_string()]);
    server.named(process::output(command.args(["SET", "key:__rand_int__", "__data__"])).map(drop))
}

/// Sends one request for each number. Stops at the first error reply.
pub fn load<W: AsRef<[u8]>>(
    port: u16,
    numbers: Range<u64>,
    request: impl Fn(u64) -> Vec<W>,
) -> Result<(), ClientError> {
    load_all(&[port], numbers, request)
}

/// Like [`load`], for several servers. Each request is created only once.
pub fn load_all<W: AsRef<[u8]>>(
    ports: &[u16],
    numbers: Range<u64>,
    request: impl Fn(u64) -> Vec<W>,
) -> Result<(), ClientError> {
    let mut clients = ports.iter().copied().map(connect).collect::<Result<Vec<_>, _>>()?;
    let mut next = numbers.start;
    while next < numbers.end {
        let end = (next + PIPELINE).min(numbers.end);
        for words in (next..end).map(&request) {
            clients.iter_mut().for_each(|client| client.queue(&words));
        }
        clients.iter_mut().try_for_each(Client::flush)?;
        for client in &mut clients {
            for _ in next..end {
                if let Value::Error(text) = client.receive()? {
                    return Err(ClientError::Refused(String::from_utf8_lossy(&text).into_owned()));
                }
            }
        }
        next = end;
    }
    Ok(())
}
