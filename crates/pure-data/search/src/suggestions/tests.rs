//! Tests of the commands, the stored form and the search.

use super::TEXT_BYTES_MAX;
use super::dictionary::{Dictionary, Suggestion};
use super::ranking::Query;
use shoal_protocol::value::Decoder;
use shoal_store::family::Family;
use shoal_store::testing::Fixture;

/// Returns a fixture after FT.SUGADD on the key `k` with each of these arguments.
fn filled(additions: &[&str]) -> Fixture {
    static FAMILIES: [&Family; 1] = [&crate::FAMILY];
    let mut fixture = Fixture::with_families(&FAMILIES);
    for (index, arguments) in additions.iter().enumerate() {
        fixture.check(&format!("FT.SUGADD k {arguments}"), &format!(":{}", index + 1));
    }
    fixture
}

/// Returns the reply to FT.SUGGET as words, with `-` for null.
fn suggest(fixture: &mut Fixture, arguments: &str) -> String {
    let words: Vec<&str> = ["FT.SUGGET", "k"].into_iter().chain(arguments.split(' ')).collect();
    let mut decoder = Decoder::new();
    decoder.feed(&fixture.run_words(&words));
    let reply = decoder.next_value().unwrap().unwrap();
    let texts = reply.as_elements().unwrap().iter().map(|value| value.as_text().unwrap_or("-".into()));
    texts.collect::<Vec<_>>().join(" ")
}

#[test]
fn scores_equal_those_of_redis() {
    let mut fixture = filled(&["hello 1", "Hello 2 PAYLOAD p", "help 3", "he 2", "ahel 1"]);
    for (arguments, expected) in [
        ("HE WITHSCORES WITHPAYLOADS", "he 2147483648 - help 1.7320507764816284 - Hello 1 p hello 0.5 -"),
        ("hel FUZZY", "help Hello hello he ahel"),
        ("hal FUZZY WITHSCORES MAX 1", "help 0.2870894968509674"),
        ("he TRIM", "he"),
        ("hal", ""),
    ] {
        assert_eq!(suggest(&mut fixture, arguments), expected);
    }
}

#[test]
fn case_is_folded_in_all_scripts() {
    let mut fixture = filled(&["Straße 1", "οδοσημο 1"]);
    assert_eq!(suggest(&mut fixture, "STRASS"), "Straße");
    assert_eq!(suggest(&mut fixture, "Οδος"), "οδοσημο");
}

#[test]
fn short_completions_come_first_in_all_scripts() {
    assert_eq!(suggest(&mut filled(&["Москва-Сити 1", "Москва 1"]), "Москва"), "Москва Москва-Сити");
}

#[test]
fn letters_are_folded_as_in_the_index() {
    let mut fixture = filled(&["cafés 2", "cafe\u{301}s 1", "İzmir 1", "ılık 1"]);
    // Spellings that fold alike stay separate entries in the stored form.
    let dump = fixture.run_words(&["DUMP", "k"]);
    let payload = &dump[dump.iter().position(|byte| *byte == b'\n').unwrap() + 1..dump.len() - 2];
    assert_eq!(fixture.run_words(&[b"RESTORE".as_slice(), b"k", b"0", payload, b"REPLACE"]), b"+OK\r\n");
    fixture.check("FT.SUGLEN k", ":4");
    for prefix in ["CAFÉ", "cafe\u{301}"] {
        assert_eq!(suggest(&mut fixture, prefix), "cafés cafe\u{301}s");
    }
    assert_eq!(suggest(&mut fixture, "iz"), "İzmir");
    assert_eq!(suggest(&mut fixture, "ı"), "ılık");
}

#[test]
fn suggestions_are_changed_and_deleted() {
    let mut fixture = filled(&["Ab 1 PAYLOAD p", "c 1"]);
    fixture.check("FT.SUGADD k Ab 2 INCR", ":2");
    assert_eq!(suggest(&mut fixture, "ab WITHSCORES WITHPAYLOADS"), "Ab 3 p");
    fixture.check("FT.SUGADD k Ab 2", ":2");
    assert_eq!(suggest(&mut fixture, "ab WITHSCORES WITHPAYLOADS"), "Ab 2 -");
    fixture.check_all(&[
        ("FT.SUGDEL k ab", ":0"),
        ("FT.SUGDEL k Ab", ":1"),
        ("FT.SUGLEN k", ":1"),
        ("FT.SUGDEL k c", ":1"),
        ("FT.SUGADD k a 0", ":0"),
        ("EXISTS k", ":0"),
        ("FT.SUGLEN k", ":0"),
        ("FT.SUGGET k a", "[]"),
    ]);
}

#[test]
fn bad_requests_are_refused() {
    let longest = format!("{} 1", "a".repeat(TEXT_BYTES_MAX));
    let mut fixture = filled(&[longest.as_str()]);
    fixture.check("SET s 1", "+OK");
    let too_long = format!("ADD k a{longest}");
    for rest in [too_long.as_str(), "ADD k a nan", "ADD k a 1 PAYLOAD", "GET k a MAX 0", "GET k a B", "LEN s"]
    {
        assert!(fixture.run(&format!("FT.SUG{rest}")).starts_with('-'), "{rest}");
    }
    fixture.check("FT.SUGLEN k", ":1");
}

#[test]
fn a_payload_of_redis_is_read_and_written() {
    let payload: &[u8] = b"\x07\x81\xb6\xb8\x9e\xb7\x2a\x5e\xd0\x01\x02\x02\x05\x02\x61\x00\x04\x00\x00\x00\
        \x00\x00\x00\xf0\x3f\x05\x03\x70\x70\x00\x05\x02\x62\x00\x04\x00\x00\x00\xa0\x99\
        \x99\xb9\x3f\x05\x01\x00\x00\x0a\x00\xc6\x97\xb1\x90\x92\x24\x35\xd2";
    let mut fixture = filled(&[]);
    assert_eq!(fixture.run_words(&[b"RESTORE".as_slice(), b"k", b"0", payload]), b"+OK\r\n");
    assert_eq!(suggest(&mut fixture, "a FUZZY WITHPAYLOADS"), "a pp b -");
    let value = payload.split_last_chunk::<10>().unwrap().0;
    assert!(fixture.run_words(&["DUMP", "k"]).windows(value.len()).any(|window| window == value));
}

/// Gives each number its own word. Two of the letters share their first byte.
fn word(number: usize) -> Vec<char> {
    let Some(rest) = number.checked_sub(1) else { return Vec::new() };
    [vec![['a', 'b', 'é', 'è'][rest % 4]], word(rest / 4)].concat()
}

fn begins_with(text: &[char], prefix: &[char], edits: usize) -> bool {
    let Some((wanted, rest)) = prefix.split_first() else { return true };
    let tail = text.get(1..).unwrap_or_default();
    let edited = [(text, rest), (tail, rest), (tail, prefix)];
    text.first() == Some(wanted) && begins_with(tail, rest, edits)
        || edits > 0 && edited.into_iter().any(|(text, prefix)| begins_with(text, prefix, edits - 1))
}

#[test]
fn searches_equal_a_scan() {
    let bytes = |word: &[char]| word.iter().collect::<String>().into_bytes();
    let mut words: Vec<Vec<char>> = (1..3000).step_by(3).map(word).collect();
    let mut dictionary = Dictionary::default();
    words.iter().for_each(|word| dictionary.add(Suggestion::new(&bytes(word), 1.0, b""), false));
    let frozen = dictionary.clone();
    for word in words.iter().filter(|word| word[0] == 'b') {
        dictionary.remove(dictionary.find(&bytes(word)).unwrap());
    }
    words.retain(|word| word[0] != 'b');
    assert_eq!((frozen.iter().count(), dictionary.count()), (1000, words.len()));
    for (number, is_fuzzy) in (0..700).step_by(7).flat_map(|number| [(number, false), (number, true)]) {
        let letters = word(number);
        let prefix = bytes(&letters);
        let query = Query { prefix: &prefix, results_max: usize::MAX, is_fuzzy, ..Query::default() };
        let best = query.best(&dictionary, usize::MAX).unwrap();
        let mut found: Vec<_> = best.iter().map(|(_, suggestion)| suggestion.text().to_vec()).collect();
        let matches = words.iter().filter(|word| begins_with(word, &letters, usize::from(is_fuzzy)));
        let mut expected: Vec<_> = matches.map(|word| bytes(word)).collect();
        found.sort();
        expected.sort();
        assert_eq!(found, expected, "{query:?}");
    }
    assert!(Query { results_max: 1, ..Query::default() }.best(&dictionary, 100).is_none());
}
