//! A real server and the store, which run the same commands.

use crate::server::Server;
use shoal_protocol::number::{DoubleText, parse_f64};
use shoal_protocol::value::{Decoder, Value};
use shoal_store::data_digest::keyspace_digest;
use shoal_store::testing::{Fixture, show};

/// A server and a store that receive the same commands.
pub struct Pair {
    pub server: Server,
    pub fixture: Fixture,
}

impl Pair {
    pub fn new() -> Self {
        Self::with_options(&[])
    }

    /// Starts a server with these options, in addition to the options of all tests.
    pub fn with_options(options: &[&str]) -> Self {
        Self { server: Server::start(options, |_| {}), fixture: Fixture::default() }
    }

    /// Runs a command on both and compares. Returns the reply.
    #[track_caller]
    pub fn check<W: AsRef<[u8]>>(&mut self, words: &[W]) -> Value {
        self.check_as(words, show)
    }

    /// Same as [`Pair::check`], but compares the results of `comparable` instead of the replies.
    #[track_caller]
    pub fn check_as<W: AsRef<[u8]>>(&mut self, words: &[W], comparable: fn(&Value) -> String) -> Value {
        let mut decoder = Decoder::new();
        decoder.feed(&self.fixture.run_words(words));
        let ours = decoder.next_value().unwrap().unwrap();
        let theirs = self.server.call(words);
        let shown: Vec<_> = words.iter().map(|word| String::from_utf8_lossy(word.as_ref())).collect();
        assert_eq!(comparable(&ours), comparable(&theirs), "{}", shown.join(" "));
        ours
    }

    /// Compares all data.
    #[track_caller]
    pub fn check_digests(&mut self) {
        let theirs = self.server.text(&["DEBUG", "DIGEST"]);
        assert_eq!(keyspace_digest(&self.fixture.keyspace).to_string(), theirs);
    }
}

/// Compares the members and scores of sorted sets. Their digests differ, because Redis 7.0 includes more digits of the scores.
#[track_caller]
pub fn check_sorted_sets(fixture: &mut Fixture, server: &mut Server, keys: &[&str]) {
    for key in keys {
        let words = ["ZRANGE", key, "0", "-1", "WITHSCORES"];
        let mut decoder = Decoder::new();
        decoder.feed(&fixture.run_words(&words));
        let ours = decoder.next_value().unwrap().unwrap();
        assert_eq!(show(&with_17_digits(&ours)), show(&with_17_digits(&server.call(&words))), "{key}");
    }
}

/// Formats doubles with 17 digits, as Redis 7.0 does.
pub fn with_17_digits(value: &Value) -> Value {
    let text = |text: &[u8]| match parse_f64(text) {
        Some(number) => String::from_utf8_lossy(DoubleText::with_17_digits(number).as_bytes()).into_owned(),
        None => String::from_utf8_lossy(text).into_owned(),
    };
    match value {
        Value::Bulk(bytes) => Value::Bulk(text(bytes).into_bytes()),
        Value::Double(double) => Value::Double(text(double.as_bytes())),
        Value::Array(values) => Value::Array(values.iter().map(with_17_digits).collect()),
        other => other.clone(),
    }
}

/// Formats a reply whose elements have no fixed order.
pub fn unordered(reply: &Value) -> String {
    match reply {
        Value::Array(elements) => {
            let mut shown: Vec<String> = elements.iter().map(unordered).collect();
            shown.sort();
            format!("[{}]", shown.join(" "))
        }
        other => show(other),
    }
}

/// Formats a reply whose pairs have no fixed order.
pub fn unordered_pairs(reply: &Value) -> String {
    match reply {
        Value::Array(elements) => {
            let mut shown: Vec<String> =
                elements.chunks(2).map(|pair| pair.iter().map(show).collect::<Vec<_>>().join(" ")).collect();
            shown.sort();
            format!("[{}]", shown.join(" "))
        }
        other => show(other),
    }
}
