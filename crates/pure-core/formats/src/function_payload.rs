//! The payload of FUNCTION DUMP and FUNCTION RESTORE. It holds the code of each library in the RDB format.
//! Version and checksum follow, as in the payload of DUMP.

use crate::crc64::crc64;
use crate::dump_payload::seal;
use crate::rdb::string::write_string;
use crate::rdb::{Cursor, RdbString, StringLocation, opcode};
use std::fmt;

/// The version of the payload. All servers since Redis 7.0 can read it.
const VERSION: u16 = 10;
const TRAILER_BYTES: usize = 10;

/// The reason why a payload is rejected. The texts are those of Redis.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WrongFunctions {
    /// The payload is too short, or its checksum is wrong.
    Payload,
    /// The payload comes from a release candidate of Redis 7.0.
    Preview,
    /// The payload holds something other than functions.
    Type,
    /// A string is malformed.
    Text,
}

impl fmt::Display for WrongFunctions {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            Self::Payload => "DUMP payload version or checksum are wrong",
            Self::Preview => "Pre-GA function format not supported",
            Self::Type => "given type is not a function",
            Self::Text => "failed loading the given functions payload",
        })
    }
}

impl std::error::Error for WrongFunctions {}

/// The payload of these libraries.
pub fn write(codes: &[Vec<u8>]) -> Vec<u8> {
    let mut payload = Vec::new();
    for code in codes {
        payload.push(opcode::FUNCTION2);
        write_string(RdbString::Bytes(code), None, &mut payload);
    }
    seal(payload, VERSION)
}

/// Returns the code of the libraries in a payload. The format is the same in all versions since Redis 7.0.
///
/// # Errors
/// The payload is damaged, or holds something other than functions.
pub fn read(payload: &[u8]) -> Result<Vec<Vec<u8>>, WrongFunctions> {
    let end = payload.len().checked_sub(TRAILER_BYTES).ok_or(WrongFunctions::Payload)?;
    let (summed, checksum) = payload.split_last_chunk::<8>().ok_or(WrongFunctions::Payload)?;
    if crc64(summed) != u64::from_le_bytes(*checksum) {
        return Err(WrongFunctions::Payload);
    }
    let body = &payload[..end];
    let mut cursor = Cursor::new(body, 0);
    let mut scratch = Default::default();
    let mut codes = Vec::new();
    while cursor.position() < body.len() {
        match cursor.byte() {
            Ok(opcode::FUNCTION2) => {}
            Ok(opcode::FUNCTION_PREVIEW) => return Err(WrongFunctions::Preview),
            _ => return Err(WrongFunctions::Type),
        }
        let place =
            StringLocation::of_text(&mut cursor, &mut scratch, 0).map_err(|_| WrongFunctions::Text)?;
        codes.push(place.bytes(body, &scratch).to_vec());
    }
    Ok(codes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn libraries_come_back() {
        let codes = vec![b"#!lua name=a\nx".to_vec(), b"7".to_vec(), Vec::new()];
        let payload = write(&codes);
        assert_eq!(read(&payload), Ok(codes));
        assert_eq!(read(&write(&[])), Ok(Vec::new()));
        for index in 0..payload.len() {
            let mut broken = payload.clone();
            broken[index] ^= 1;
            assert_eq!(read(&broken), Err(WrongFunctions::Payload), "byte {index}");
            assert!(read(&payload[..index]).is_err());
        }
    }

    #[test]
    fn other_payloads_are_refused() {
        let sealed = |body: &[u8]| seal(body.to_vec(), 10);
        assert_eq!(read(&sealed(&[0, 1, b'x'])), Err(WrongFunctions::Type));
        assert_eq!(read(&sealed(&[opcode::FUNCTION_PREVIEW])), Err(WrongFunctions::Preview));
        assert_eq!(read(&sealed(&[opcode::FUNCTION2, 9, b'x'])), Err(WrongFunctions::Text));
    }
}
