//! Tests through the commands.

mod commands;
mod filters;
mod model;

use shoal_protocol::OwnedRequest;
use shoal_protocol::value::{Decoder, Value};
use shoal_store::family::Family;
use shoal_store::testing::Fixture;

fn fixture() -> Fixture {
    static FAMILIES: [&Family; 1] = [&crate::FAMILY];
    Fixture::with_families(&FAMILIES)
}

/// Runs a line without quotes, and without the slow checks of the fixture.
fn call(fixture: &mut Fixture, line: &str) -> Value {
    let mut decoder = Decoder::new();
    decoder.feed(&fixture.run_unchecked(&OwnedRequest::new(line.split_whitespace())));
    decoder.next_value().unwrap().unwrap()
}

fn texts(reply: &Value) -> Vec<String> {
    reply.as_elements().unwrap().iter().map(|item| item.as_text().unwrap().into_owned()).collect()
}
