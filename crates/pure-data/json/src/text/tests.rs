//! Reading and writing of JSON texts.

use super::Parser;
use crate::precision::{Digits, Precision, Rounding};
use crate::value::Limits;
use proptest::prelude::*;

fn rewritten(text: &str, precision: Option<Precision>) -> String {
    let rounding = precision.map(|precision| Rounding { precision, digits: Digits::Shown });
    match Parser::new(text.as_bytes(), Limits::STORED, rounding).parse() {
        Ok(parsed) => String::from_utf8(parsed.value.node().to_text()).unwrap(),
        Err(error) => error.to_string(),
    }
}

#[test]
fn texts_become_compact() {
    for (text, expected) in [
        (" [ 1 , 1.0 , 1.50 , -0 , 1E2 , 1e16 , 0.000001 ]\n", "[1,1.0,1.5,-0.0,100.0,1e16,1e-6]"),
        ("[-9223372036854775808,-9223372036854775809]", "[-9223372036854775808,-9223372036854775809]"),
        (r#""\u00e9\ud83d\ude00\/\u0001\n\"""#, r#""é😀/\u0001\n\"""#),
        (r#"{"b":1,"a":2,"b":{"":3}}"#, r#"{"b":{"":3},"a":2}"#),
    ] {
        assert_eq!(rewritten(text, None), expected);
    }
}

#[test]
fn errors_have_the_positions_of_serde() {
    let texts = [
        "",
        "x",
        "[1",
        "[1,",
        "[1,]",
        "[1 2]",
        "{",
        "{1",
        "{\"a\"",
        "{\"a\" 1",
        "{\"a\":1,}",
        "{\"a\":1]",
        "nul",
        "nux",
        "1 2",
        "01",
        "-",
        "-x",
        "1.",
        "1.x",
        "1e",
        "1e400",
        "\"a",
        "\"\\x\"",
        "\"\t\"",
        "[\n\n ?",
    ];
    for text in texts {
        assert_eq!(
            rewritten(text, None),
            serde_json::from_str::<serde_json::Value>(text).unwrap_err().to_string()
        );
    }
    assert!(rewritten(&"9".repeat(309), None).starts_with("number out of range"));
    assert!(Parser::new(b"\"\xff\"", Limits::STORED, None).parse().is_err());
}

#[test]
fn precisions_round_to_their_nearest_number() {
    let text = "[0.1,65519,8192,-3]";
    assert_eq!(rewritten(text, Some(Precision::Half)), "[0.1,65504.0,8192.0,-3.0]");
    assert_eq!(rewritten(text, Some(Precision::Brain)), "[0.1,65536.0,8192.0,-3.0]");
    assert_eq!(rewritten(text, Some(Precision::Single)), "[0.1,65519.0,8192.0,-3.0]");
    assert_eq!(rewritten("[1e-8]", Some(Precision::Half)), "[0.0]");
    assert!(rewritten("[65520]", Some(Precision::Half)).starts_with("value out of range for F16"));
}

#[test]
fn the_seeds_of_the_fuzzers_pass() {
    crate::fuzz_json_text(include_bytes!("../../../../../fuzz/corpus/json_text/mixed"));
    crate::fuzz_json_text(include_bytes!("../../../../../fuzz/corpus/json_text/cbor"));
    crate::fuzz_json_path(include_bytes!("../../../../../fuzz/corpus/json_path/filter"));
}

proptest! {
    #[test]
    fn floats_get_their_shortest_text(text in r"-?(0|[1-9][0-9]{0,17})\.0{0,7}[0-9]{1,9}(e-?[0-9]{1,2})?") {
        let shortest = ryu::Buffer::new().format(text.parse::<f64>().unwrap()).to_owned();
        prop_assert_eq!(rewritten(&text, None), shortest);
    }

    #[test]
    fn integers_and_strings_stay_the_same(integer: i128, shift in 0..128, string in "(?s).{0,200}") {
        let text = format!("[{},{}]", integer >> shift, serde_json::to_string(&string).unwrap());
        prop_assert_eq!(rewritten(&text, None), text);
    }

    #[test]
    fn the_same_texts_are_valid_as_in_serde(
        text in r#"([\[\]{},: ]|"a"|"a":|"\\u.{4}"|true|-?[0-9.e]){0,8}"#,
    ) {
        let is_valid = Parser::new(text.as_bytes(), Limits::STORED, None).parse().is_ok();
        prop_assert_eq!(is_valid, serde_json::from_str::<serde_json::Value>(&text).is_ok());
        crate::fuzz_json_text(text.as_bytes());
    }

    #[test]
    fn no_path_fails_the_fuzzer(
        path in r#"\$?(\.{1,2}[abc*]?|\[|\]|\[[0-2*]\]|\["a"\]|[-1:,'"\\?()@$]|=~|<|&&){0,8}"#,
    ) {
        crate::fuzz_json_path(path.as_bytes());
    }

    #[test]
    fn plain_paths_read_names_like_other_paths(name in r"[a-z]{0,12}[ -~é]{0,2}[a-z]{0,12}") {
        let document = serde_json::json!({&name: 1}).to_string();
        crate::fuzz_json_path(format!("$.{name}\n{document}").as_bytes());
    }

    #[test]
    fn no_bytes_fail_the_fuzzer(bytes in prop::collection::vec(any::<u8>(), 0..12)) {
        crate::fuzz_json_text(&bytes);
    }
}
