//! The tests of this crate, and what they share.

mod batches;
mod commands;
mod join;
mod links;
mod meanings;
mod models;
mod redis;
mod stored;
mod tables;

use crate::FAMILY;
use shoal_protocol::OwnedRequest;
use shoal_store::Layout;
use shoal_store::family::Family;
use shoal_store::testing::Fixture;

static FAMILIES: [&Family; 1] = [&FAMILY];

/// A fixture after these lines, none of which may fail.
#[track_caller]
fn after(lines: &[&str]) -> Fixture {
    let mut fixture = Fixture::with_families(&FAMILIES);
    run_all(&mut fixture, lines);
    fixture
}

fn cluster() -> Fixture {
    let mut fixture = Fixture { options: after(&[]).options, ..Fixture::new(Layout::PerSlot) };
    fixture.options.is_cluster = true;
    fixture
}

#[track_caller]
fn run_all(fixture: &mut Fixture, lines: &[&str]) {
    for line in lines {
        let reply = fixture.run(line);
        assert!(!reply.contains("-ERR"), "{line}: {reply}");
    }
}

/// Runs a line without quotes, and without the slow checks of the fixture.
fn quickly(fixture: &mut Fixture, line: &str) -> Vec<u8> {
    fixture.run_unchecked(&OwnedRequest::new(line.split_whitespace()))
}

/// The text of a field of TS.INFO.
fn info(fixture: &mut Fixture, key: &str, name: &str) -> String {
    let reply = decode(&quickly(fixture, &format!("TS.INFO {key}")));
    shoal_store::testing::show(reply.field(name).expect("TS.INFO has the field"))
}

fn decode(reply: &[u8]) -> shoal_protocol::value::Value {
    let mut decoder = shoal_protocol::value::Decoder::new();
    decoder.feed(reply);
    decoder.next_value().unwrap().unwrap()
}

fn dump(fixture: &Fixture, key: &str) -> Vec<u8> {
    let database = fixture.keyspace.database(0);
    let entry = database.entry(database.find(key.as_bytes()).unwrap());
    shoal_store::snapshot::dump(key.as_bytes(), entry.value(), &fixture.options)
}

fn restore(fixture: &mut Fixture, key: &str, payload: &[u8]) -> Vec<u8> {
    fixture.run_unchecked(&OwnedRequest::new([b"RESTORE", key.as_bytes(), b"0", payload, b"REPLACE"]))
}

fn cases(count: u32) -> proptest::test_runner::Config {
    proptest::test_runner::Config {
        failure_persistence: None,
        ..proptest::test_runner::Config::with_cases(count)
    }
}
