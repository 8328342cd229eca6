//! The mode `--hotkeys`. It lists the keys with the highest access counters.

use super::connection;
use super::scan::survey;
use crate::session::Session;
use crate::text::lossy;
use shoal_protocol::quoting::quote;
use shoal_protocol::value::Value;
use shoal_terminal::exit::{Outcome, fail};
use shoal_terminal::output::{err, out};

/// The hottest keys so far, the coldest of them first.
struct Hottest {
    keys: Vec<(i64, String)>,
    /// The greatest length of the list.
    limit: usize,
}

impl Hottest {
    /// Adds a key if the list is not full or the key is hotter than the coldest one.
    /// Returns whether it was added.
    fn offer(&mut self, counter: i64, key: &[u8]) -> bool {
        if counter <= 0 {
            return false;
        }
        // A key with an equal counter ranks below the earlier ones.
        let position = self.keys.iter().take_while(|(other, _)| counter > *other).count();
        let is_full = self.keys.len() >= self.limit;
        if is_full && position == 0 {
            return false;
        }
        self.keys.insert(position, (counter, quote(key)));
        self.keys.drain(..usize::from(is_full));
        true
    }
}

/// Scans all keys and prints the hottest ones.
pub(super) fn run(session: &mut Session) -> Outcome {
    let mut hottest = Hottest { keys: Vec::new(), limit: session.options.hot_keys };
    survey(session, "hot", |session, keys, progress| {
        for (key, counter) in keys.iter().zip(counters_of(session, keys)?) {
            progress.count();
            if hottest.offer(counter, key) {
                let percent = progress.percent;
                out!("[{percent:05.2}%] Hot key '{}' found so far with counter {counter}\n", quote(key));
            }
        }
        Ok(())
    })?;
    for (counter, key) in hottest.keys.iter().rev() {
        out!("hot key found with counter: {counter}\tkeyname: {key}\n");
    }
    Ok(())
}

fn counters_of(session: &mut Session, keys: &[Vec<u8>]) -> Outcome<Vec<i64>> {
    let connection = connection(session)?;
    keys.iter().for_each(|key| connection.queue(&[b"OBJECT".as_slice(), b"FREQ".as_slice(), key]));
    let mut counters = Vec::with_capacity(keys.len());
    for key in keys {
        counters.push(match connection.receive() {
            Ok(Value::Integer(counter)) => counter,
            Ok(Value::Error(error)) => fail!("Error: {}", lossy(&error)),
            Ok(_) => {
                err!("Warning: OBJECT freq on '{}' failed (may have been deleted)", quote(key));
                0
            }
            Err(error) => fail!("Error getting freq for key '{}' ({error})", quote(key)),
        });
    }
    Ok(counters)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_hottest_are_kept() {
        let mut hottest = Hottest { keys: Vec::new(), limit: 16 };
        assert!(!hottest.offer(0, b"cold"));
        for counter in 1..=20 {
            assert!(hottest.offer(counter, b"k"));
        }
        assert!(!hottest.offer(5, b"late"));
        assert_eq!(hottest.keys.len(), 16);
        assert_eq!(hottest.keys.first().map(|(counter, _)| *counter), Some(5));
        assert_eq!(hottest.keys.last().map(|(counter, _)| *counter), Some(20));
    }
}
