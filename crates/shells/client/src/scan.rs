//! Lists the keys of one server with `SCAN`.

use crate::client::Client;
use crate::error::ClientError;
use shoal_protocol::value::Value;

/// The cursor at the beginning and after the end.
const START: &[u8] = b"0";

/// The position and the options of a scan. A cursor is valid only at the process that has made it.
#[derive(Clone, Debug)]
pub struct Scan {
    /// `None` after the end.
    cursor: Option<Vec<u8>>,
    pub pattern: Option<Vec<u8>>,
    /// The amount of work for one `SCAN`, in keys.
    pub count: Option<i64>,
    /// The name of a type.
    pub kind: Option<String>,
}

impl Default for Scan {
    fn default() -> Self {
        Self { cursor: Some(START.to_vec()), pattern: None, count: None, kind: None }
    }
}

impl Scan {
    pub fn with_count(count: i64) -> Self {
        Self { count: Some(count), ..Self::default() }
    }

    /// Continues at the cursor of an earlier scan.
    #[must_use]
    pub fn at(self, cursor: impl Into<Vec<u8>>) -> Self {
        Self { cursor: Some(cursor.into()), ..self }
    }

    /// The cursor at which the scan would continue. `None` after the end.
    pub fn cursor(&self) -> Option<String> {
        self.cursor.as_ref().map(|cursor| String::from_utf8_lossy(cursor).into_owned())
    }

    pub fn has_ended(&self) -> bool {
        self.cursor.is_none()
    }

    /// Returns the next keys, possibly none. Returns `None` after the end.
    ///
    /// # Errors
    /// The connection has failed, or the reply is an error or invalid.
    pub fn next_keys(&mut self, client: &mut Client) -> Result<Option<Vec<Vec<u8>>>, ClientError> {
        self.next_keys_by(|words| client.run(words), || ClientError::UnexpectedReply)
    }

    /// Like [`Scan::next_keys`], for a tool with its own way to send a command.
    ///
    /// # Errors
    /// The error of `run`, or that of `invalid` for a reply of another form.
    pub fn next_keys_by<E>(
        &mut self,
        run: impl FnOnce(&[&[u8]]) -> Result<Value, E>,
        invalid: impl FnOnce() -> E,
    ) -> Result<Option<Vec<Vec<u8>>>, E> {
        let Some(cursor) = &self.cursor else { return Ok(None) };
        let count = self.count.map(|count| count.to_string());
        let mut words: Vec<&[u8]> = vec![b"SCAN", cursor];
        words.extend(self.pattern.iter().flat_map(|pattern| [b"MATCH".as_slice(), pattern]));
        words.extend(count.iter().flat_map(|count| [b"COUNT".as_slice(), count.as_bytes()]));
        words.extend(self.kind.iter().flat_map(|kind| [b"TYPE".as_slice(), kind.as_bytes()]));
        let reply = run(&words)?;
        let (cursor, keys) = read_scan_reply(&reply).ok_or_else(invalid)?;
        self.cursor = cursor.map(<[u8]>::to_vec);
        Ok(Some(keys.iter().filter_map(Value::as_bytes).map(<[u8]>::to_vec).collect()))
    }
}

/// Splits a reply to `SCAN`, `HSCAN` or `SSCAN` into the next cursor, which the last reply lacks, and the
/// elements. Returns `None` for a reply of another form.
pub fn read_scan_reply(reply: &Value) -> Option<(Option<&[u8]>, &[Value])> {
    let [cursor, elements] = reply.as_elements()? else { return None };
    let cursor = cursor.as_bytes()?;
    let has_ended = cursor == START || cursor.is_empty();
    Some(((!has_ended).then_some(cursor), elements.as_elements()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reply(cursor: &str, key: &str) -> Value {
        Value::Array(vec![Value::Bulk(cursor.into()), Value::Array(vec![Value::Bulk(key.into())])])
    }

    #[test]
    fn a_scan_passes_its_cursor_on_and_stays_at_an_invalid_reply() {
        let mut scan = Scan { pattern: Some("a*".into()), ..Scan::with_count(5) };
        let mut requests = Vec::new();
        let results =
            [reply("7", "a1"), Value::Integer(0), reply("0", "a2"), reply("0", "a3")].map(|reply| {
                let run = |words: &[&[u8]]| {
                    requests.push(String::from_utf8(words.join(&b' ')).unwrap());
                    Ok(reply)
                };
                scan.next_keys_by(run, || "invalid")
            });
        let keys = |key: &str| Ok(Some(vec![key.into()]));
        assert_eq!(results, [keys("a1"), Err("invalid"), keys("a2"), Ok(None)]);
        assert_eq!(requests, [0, 7, 7].map(|cursor| format!("SCAN {cursor} MATCH a* COUNT 5")));
    }
}
