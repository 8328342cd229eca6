//! The stored forms of all versions.

use crate::commands::tests::{empty, run};
use shoal_formats::dump_payload::PayloadWriter;
use shoal_formats::rdb::ModuleField::{self, Double, End, Signed, Text, Unsigned};
use shoal_formats::rdb::{Element, ModuleId, ValueLayout};

/// The text of the document that these fields give, or `None` if they are refused.
fn restored(version: u16, stored: &[ModuleField<&[u8]>]) -> Option<String> {
    let mut writer = PayloadWriter::new(11, false);
    writer.open(ValueLayout::Module, ModuleId::new("ReJSON-RL", version).0);
    stored.iter().chain([&End]).for_each(|field| writer.element(&Element::Module(*field)));
    let mut fixture = empty();
    let reply = fixture.run_words(&[&b"RESTORE"[..], b"k", b"0", &writer.finish()]);
    (reply == b"+OK\r\n").then(|| run(&mut fixture, &["JSON.GET", "k"]))
}

fn of_cbor(hex: &str) -> Option<String> {
    let digits = hex.replace(' ', "");
    let byte = |at: usize| u8::from_str_radix(&digits[at..at + 2], 16).unwrap();
    restored(4, &[Text(&(0..digits.len()).step_by(2).map(byte).collect::<Vec<_>>())])
}

#[test]
fn a_tree_of_version_0_loads() {
    let field = [Unsigned(32), Unsigned(1), Unsigned(128), Text(&b"a"[..]), Unsigned(64), Unsigned(5)];
    let scalars =
        [Unsigned(1), Unsigned(2), Text(&b"x\n"[..]), Unsigned(4), Double(2.0), Unsigned(8), Signed(-3)];
    let stored = [&field[..], &scalars, &[Unsigned(16), Text(&b"1"[..])]].concat();
    assert_eq!(restored(0, &stored).unwrap(), r#"{"a":[null,"x\n",2.0,-3,true]}"#);
    assert_eq!(restored(0, &[Unsigned(64), Unsigned(u64::MAX)]), None);
    assert_eq!(restored(0, &[Unsigned(4), Double(f64::NAN)]), None);
    assert_eq!(restored(0, &[Unsigned(64), Unsigned(1)].repeat(5000)), None);
}

#[test]
fn texts_load_beyond_the_limits_of_commands() {
    let deep = "[".repeat(200) + &"]".repeat(200);
    assert_eq!(restored(3, &[Text(deep.as_bytes())]), Some(deep));
    assert_eq!(restored(3, &[Text(b"\"\xff\"")]).unwrap(), "\"\u{fffd}\"");
    assert_eq!(restored(2, &[Text(b"[1]"), Unsigned(0)]).unwrap(), "[1]");
    assert_eq!(restored(2, &[Text(b"[1]"), Unsigned(1), Text(b"key"), Text(b"index")]).unwrap(), "[1]");
    assert_eq!(restored(3, &[Text(&[b'['; 5000])]), None);
}

/// The first cases are from appendix A of RFC 8949.
#[test]
fn cbor_loads() {
    for (hex, text) in [
        ("a2 6161 01 6162 82 02 03", r#"{"a":1,"b":[2,3]}"#),
        ("bf 63 46756e f5 63 416d74 21 ff", r#"{"Fun":true,"Amt":-2}"#),
        ("7f 65 7374726561 64 6d696e67 ff", r#""streaming""#),
        (
            "9f f4 f6 1b ffffffffffffffff 3b ffffffffffffffff ff",
            "[false,null,18446744073709551615,-18446744073709551616]",
        ),
        ("c3 49 010000000000000000", "-18446744073709551617"),
        ("84 f9 3e00 f9 0001 fa 47c35000 fb 3ff199999999999a", "[1.5,5.960464477539063e-8,100000.0,1.1]"),
        ("82 d840 42 01ff d848 42 01ff", "[[1,255],[1,-1]]"),
        ("82 d841 42 0102 d84d 44 0201 feff", "[[258],[258,-2]]"),
        ("d847 48 ffffffffffffffff", "[18446744073709551615]"),
    ] {
        assert_eq!(of_cbor(hex).as_deref(), Some(text));
    }
    for hex in
        ["", "01 01", "9b ffffffffffffffff", "7b ffffffffffffffff", "f9 7c00", "d855 43 000000", "a1 01 01"]
    {
        assert_eq!(of_cbor(hex), None, "{hex}");
    }
    assert_eq!(of_cbor(&"81".repeat(5000)), None);
}

#[test]
fn typed_arrays_of_floats_equal_the_commands_that_wrote_them() {
    for (hex, text, precision, rounded) in [
        ("d854 46 0070 b15c 662e", "[8192.0,300.25,0.0999755859375]", "FP16", "[8192,300.2,0.1]"),
        ("da 00010000 46 8049 cd3d 80bf", "[1048576.0,0.10009765625,-1.0]", "BF16", "[1050000,0.1,-1]"),
        ("d855 48 cdcccc3d 0000004f", "[0.10000000149011612,2147483648.0]", "FP32", "[0.1,2147483647]"),
        ("d856 48 9a9999999999b93f", "[0.1]", "FP64", "[0.1]"),
    ] {
        assert_eq!(of_cbor(hex).as_deref(), Some(text));
        for arguments in [&[text][..], &[rounded, "FPHA", precision]] {
            let mut fixture = empty();
            fixture.access.from_primary = true;
            fixture.access.from_redis = true;
            run(&mut fixture, &[&["JSON.SET", "k", "$"], arguments].concat());
            assert_eq!(run(&mut fixture, &["JSON.GET", "k"]), text);
        }
    }
    assert_eq!(of_cbor("d854 42 007c"), None);
}

#[test]
fn a_long_text_survives_its_pieces() {
    let long = "é\\n".repeat(70_000);
    let text = format!(r#"{{"{long}":[1.0,5e-324,123456789012345678901234567890],"b":"{long}"}}"#);
    let mut fixture = empty();
    assert_eq!(run(&mut fixture, &["JSON.SET", "k", "$", &text]), "+OK");
    let reply = fixture.run_words(&["DUMP", "k"]);
    let payload = &reply[reply.iter().position(|byte| *byte == b'\n').unwrap() + 1..reply.len() - 2];
    assert_eq!(fixture.run_words(&[b"RESTORE", &b"copy"[..], b"0", payload]), b"+OK\r\n");
    assert!(run(&mut fixture, &["JSON.GET", "copy"]) == text);
}
