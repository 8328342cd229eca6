//! The entry points for fuzzers.

use crate::limits::Budget;
use crate::path::{Path, PlainKeys, Selection, are_equal};
use crate::precision::{Digits, Precision, Rounding};
use crate::stored::read_cbor;
use crate::targets::Targets;
use crate::text::{Parser, Style, Writer};
use crate::value::{Limits, Node, Trash, Value};

/// The fuzzer must not spend its time in one search.
const STEPS_MAX: usize = 100_000;
const DOCUMENT: &[u8] = br#"{"a":[1,2.5,{"a":"text","b":null},[true]],"b":{"a":{"c":-7},"":"^t"},"c":"x"}"#;

/// Reads the data as a JSON text and as CBOR. Each value must survive its own text.
pub fn fuzz_json_text(data: &[u8]) {
    let precision = Precision::KEYWORDS[data.len() % Precision::KEYWORDS.len()].1;
    let rounding = Rounding { precision, digits: Digits::Shown };
    let rounded = Parser::new(data, Limits::STORED, Some(rounding)).parse().ok().map(|parsed| parsed.value);
    for value in [parse(data), rounded, read_cbor(data).ok()].into_iter().flatten() {
        check_text(value.node());
    }
}

/// Reads the first line as a path, and the rest as a document. Then reads, replaces and deletes the matches.
pub fn fuzz_json_path(data: &[u8]) {
    let (text, rest) = data.split_at(data.iter().position(|byte| *byte == b'\n').unwrap_or(data.len()));
    let Some(document) = parse(rest).or_else(|| parse(DOCUMENT)) else { return };
    if let Ok(selection) = Selection::parse(text)
        && let Ok(values) = selection.select(document.node(), &mut Budget::BASIC.with_slice(STEPS_MAX), false)
    {
        values.shown().iter().take(1).for_each(|node| drop(node.to_text()));
    }
    let plain = PlainKeys::new(text).follow(document.node()).map(Node::to_text);
    let Ok(path) = Path::parse(text) else { return assert_eq!(plain, None) };
    let mut targets = Targets::default();
    let mut first = None;
    let result = path.walk(document.node(), &mut Budget::BASIC.with_slice(STEPS_MAX), &mut |route, node| {
        first = first.or(Some(node));
        targets.add(route, 0);
        Ok(())
    });
    if result.is_err() || path.is_root() {
        return;
    }
    assert!(plain.is_none() || plain == first.map(Node::to_text) && targets.len() == 1);
    targets.sort();
    for new in [Value::of_string(&[b'x'; 300]), Value::default()] {
        let mut copy = document.clone();
        let mut trash = Trash::default();
        targets.apply(&mut copy, &mut |_, old| trash.replace(old, new.clone()));
        check_text(copy.node());
    }
}

fn parse(text: &[u8]) -> Option<Value> {
    Parser::new(text, Limits::STORED, None).parse_bytes().ok().map(|parsed| parsed.value)
}

fn check_text(node: Node<'_>) {
    let mut spaced = Vec::new();
    let style = Style { indent: b"", newline: b"\n", space: b" " };
    assert_eq!(Writer::new(&mut spaced, style, usize::MAX).node(node), Ok(()));
    let again = parse(&spaced).expect("a written text is valid");
    assert_eq!(again.node().to_text(), node.to_text());
    assert_eq!(are_equal(node, again.node(), true, &mut { Budget::UNLIMITED }), Ok(true));
}
