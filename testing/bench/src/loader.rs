//! Fills a server over one connection with pipelines.

use shoal_client::{Address, Client, ClientError, Timeouts};
use shoal_protocol::value::Value;
use std::ops::Range;

/// The number of requests in flight.
const PIPELINE: u64 = 64;

/// A value of 64 bytes.
pub const VALUE: &str = "a value of exactly sixty-four bytes, as many as the texts say...";
const _: () = assert!(VALUE.len() == 64);

/// The request that sets a key. The load generators name the same keys `key:__rand_int__`.
pub fn set(number: u64) -> Vec<String> {
    vec!["SET".to_owned(), format!("key:{number:012}"), VALUE.to_owned()]
}

/// Connects to a server of this machine. A busy server may take any time for a reply.
pub fn connect(port: u16) -> Result<Client, ClientError> {
    Ok(Client::connect(&Address::local(port), Timeouts::NONE)?)
}

/// Sends one request for each number. Stops at the first error reply.
pub fn load<W: AsRef<[u8]>>(
    port: u16,
    numbers: Range<u64>,
    request: impl Fn(u64) -> Vec<W>,
) -> Result<(), ClientError> {
    let mut client = connect(port)?;
    let mut next = numbers.start;
    while next < numbers.end {
        let end = (next + PIPELINE).min(numbers.end);
        (next..end).for_each(|number| client.queue(&request(number)));
        for _ in next..end {
            if let Value::Error(text) = client.receive()? {
                return Err(ClientError::Refused(String::from_utf8_lossy(&text).into_owned()));
            }
        }
        next = end;
    }
    Ok(())
}
