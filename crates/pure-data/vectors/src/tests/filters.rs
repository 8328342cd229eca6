//! The language of filters, and the agreement between texts and columns.

use crate::filter::Filter;
use fastrand::Rng;

#[test]
fn expressions_have_their_meaning() {
    let attributes =
        br#" {"o":{"x":"}"}, "n" : 5, "s":"hello", "d":"12", "u":null, "l":[1,"a",[2]], "a-b":true,
        "e":"\u00e9\ud83d\ude00\"", "n":6, "bad":x, "late":1}"#;
    let passing = r#".n -1 == 4; .a-b == true; .d > 11; .s == 0; .u == null; !.u; "1" in .l; 'ell' in .s; .n in [1, 5,];
        2**3**2 == 512; -2**2 == 4; 7.5 % 2 * 2 == 3; 1 or 0 and 0; !0 + 1 == 2; 1e-2 < 1; .e == "é😀\"""#;
    let failing = r#".o; !.o; 1 or .none; .late; .d == "12.0"; "b" > "a"; .u == 0; 1 in .d; not 1 == 2; 3 > 2 > 1; .n-1"#;
    for (texts, expected) in [(passing, true), (failing, false)] {
        for text in texts.split(';') {
            assert_eq!(Filter::parse(text.as_bytes()).unwrap().accepts(attributes), expected, "{text}");
        }
    }
}

#[test]
fn errors_show_the_place_or_the_limit() {
    let error = |text: &str| Filter::parse(text.as_bytes()).unwrap_err().to_string();
    for (text, near) in [
        ("", ""),
        ("(1", "(1"),
        ("1 1", "1 1"),
        ("1 @ 2", "@ 2"),
        ("[1 2]", "2]"),
        ("1 AND 2", " 2"),
        ("1 + 'a\\", "1 + 'a\\"),
    ] {
        assert_eq!(error(text), format!("ERR syntax error in FILTER expression near: {near}"));
    }
    for (piece, count, limit) in
        [("(", 40, "nesting"), ("!", 40, "nesting"), ("2**", 40, "nesting"), ("1+", 3000, "too large")]
    {
        assert!(error(&(piece.repeat(count) + "1")).contains(limit));
    }
    assert!(Filter::parse(("0 or ".repeat(2000) + "1").as_bytes()).unwrap().accepts(b"{}"));
}

const VALUES: &str = r#"0 -0 1 2.5 1e999 "a" "1" "" "nan" ["a"] ["b","1"] [1,"a"] [] null true"#;

fn pick<'a>(words: &'a str, rng: &mut Rng) -> &'a str {
    rng.choice(Vec::from_iter(words.split(' '))).unwrap()
}

fn expression(depth: u32, rng: &mut Rng) -> String {
    if depth == 0 {
        return pick(if rng.bool() { ".a .b" } else { VALUES }, rng).to_owned();
    }
    let operator = pick(if depth > 1 { "and or ==" } else { "and == != < <= > >= in in - /" }, rng);
    format!("{}({} {operator} {})", pick(" !", rng), expression(depth - 1, rng), expression(depth - 1, rng))
}

#[test]
fn columns_never_contradict_the_text() {
    let rng = &mut Rng::with_seed(1);
    let crowd: String = (0..23).map(|number| format!(r#""f{number}":1,"#)).collect();
    for round in 0..1500 {
        let mut input = expression(1 + round % 2, rng);
        for row in 0..10 {
            let others = if row == 0 && round % 9 == 0 { &crowd[..] } else { "" };
            input += &format!(
                "\n{{{others}\"a\":{},\"{}\":{}}}",
                pick(VALUES, rng),
                pick("a b b b", rng),
                pick(VALUES, rng)
            );
        }
        let mut input = input.into_bytes();
        let at = rng.usize(..input.len());
        input[at] = rng.choice(*b"\\\"[]{},-e\n\xff").unwrap();
        crate::fuzz_vector_filter(&input);
    }
}
