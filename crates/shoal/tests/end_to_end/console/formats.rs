//! The formats of values, their way out of the page, and the notations of the editor.

use super::browser::Browser;
use super::program::{Console, id};
use crate::support::lines::call;
use crate::support::{Kind, LATER, Server, Setup, wait_for};
use serde_json::json;

for_each_server!(a_hyperloglog_is_counted_without_a_write, a_text_is_read_whole_up_to_a_limit,);

const WHOLE_BYTES_MAX: usize = 8 << 20;
const PASTE: &str = "\u{e009}v";

fn a_hyperloglog_is_counted_without_a_write(kind: Kind) {
    let server = Setup::new(kind).start();
    call(&server, "PFADD visitors a b c; SET false HYLL; SET other text");
    let console = Console::ready(&server.address(), &[], 1);
    // The head of the value has the stored count.
    let head = || call(&server, "BITFIELD_RO visitors GET i64 64");
    let before = head();
    for (key, expected) in [("visitors", json!(3)), ("false", json!(null)), ("other", json!(null))] {
        assert_eq!(console.call("value", &json!({"id": id(key)}))["distinct"], expected, "{key}");
    }
    assert_eq!(
        console.call("command", &json!({"line": "PFCOUNT visitors"}))["answers"][0]["text"],
        "(integer) 3"
    );
    assert_eq!(head(), before);
}

fn a_text_is_read_whole_up_to_a_limit(kind: Kind) {
    let server = Setup::new(kind).start();
    let text = "x".repeat(WHOLE_BYTES_MAX);
    server.call(&["SET", "string", &text]);
    server.call(&["HSET", "hash", "fits", &text[..100_000], "large", &format!("{text}x")]);
    let console = Console::ready(&server.address(), &[], 1);
    let string = json!({"id": id("string"), "whole": true});
    let field = |name| json!({"id": id("hash"), "element": {"field": name}, "whole": true});
    assert!(console.call("value", &string)["page"]["text"] == text);
    assert!(console.call("value", &field("fits"))["page"]["text"] == text[..100_000]);
    call(&server, "APPEND string x");
    for request in [string, field("large")] {
        console.assert_refuses("value", &request, 422, "more than 8 MiB");
    }
}

fn start() -> (Server, Console, Browser) {
    let (server, browser) = (Server::shoal(""), Browser::start());
    let console = Console::ready(&server.address(), &["--allow-changes"], 1);
    browser.open(&console.url);
    browser.wait_for("h1", &["All is well"]);
    (server, console, browser)
}

/// Creates a string from an escaped text, and opens it.
fn show(console: &Console, browser: &Browser, name: &str, value: &str) {
    console
        .call("edit", &json!({"action": "create", "name": name, "new": {"type": "string", "value": value}}));
    browser.run(&format!("location.hash = '#keys?db=0&key={name}'"));
    browser.wait_for(".value h2", &[name]);
}

/// Returns the compressed text of an expression of JavaScript, with escapes.
fn compressed(browser: &Browser, text: &str, compression: &str) -> String {
    let stream = format!("new Blob([{text}]).stream().pipeThrough(new CompressionStream('{compression}'))");
    let bytes = browser.run(&format!("return new Response({stream}).bytes().then((bytes) => [...bytes])"));
    bytes.as_array().unwrap().iter().map(|byte| format!(r"\x{:02x}", byte.as_u64().unwrap())).collect()
}

#[test]
#[ignore = "needs Chromium"]
fn the_page_decodes_and_downloads_values() {
    let (server, console, browser) = start();
    let json = r#"'{"id":248480010225057793,"price":1.10}'"#;
    let indented = "{\n  \"id\": 248480010225057793,\n  \"price\": 1.10\n}";
    let packed = r"\x84\xa1a\xcf\xff\xff\xff\xff\xff\xff\xff\xff\xa1b\x92\xd1\xff\x00\xc4\x01\xfe\x01\xc3\xa1t\xd6\xff\x65\x53\xf1\x00";
    for (name, value, parts) in [
        ("gzip", compressed(&browser, json, "gzip"), &[indented][..]),
        ("zlib", compressed(&browser, "'ü'", "deflate"), &["ü"]),
        ("unlike", "x^2".to_owned(), &["x^2"]),
        ("pages", format!("[\"{}\",7]", "x".repeat(70_000)), &["x\",\n  7\n]"]),
        (
            "packed",
            packed.to_owned(),
            &["18446744073709551615", "-256", "<binary fe>", "1: true", "2023-11-14T22:13:20"],
        ),
        ("false", r"\xdd\xff\xff\xff\xff".to_owned(), &[r"\xdd\xff"]),
    ] {
        show(&console, &browser, name, &value);
        browser.wait_for(".value pre", parts);
    }
    browser.press("MessagePack");
    browser.wait_for(".value .notice", &["does not have the format MessagePack"]);
    browser.press("Hex");
    browser.wait_for(".value pre", &["000000  dd ff ff ff ff"]);
    show(&console, &browser, "bomb", &compressed(&browser, "new Uint8Array(9 << 20)", "gzip"));
    browser.wait_for(".value .notice", &["expands to more than 8 MiB"]);
    show(&console, &browser, "long", r"\xff\\\x0d");
    call(&server, "SETRANGE long 70000 end");
    browser.press("Refresh");
    browser.wait_for(".value footer", &["of 70,003"]);
    browser.press("Download");
    let expected = [b"\xff\\\r".as_slice(), &[0; 69_997], b"end"].concat();
    wait_for("the download", LATER, || browser.downloaded("long.bin").is_some_and(|bytes| bytes == expected));
    assert_eq!(browser.errors(), json!([]));
}

#[test]
#[ignore = "needs Chromium"]
fn the_editor_changes_only_what_is_typed() {
    const TYPED: &str = r#"{"say":"\"hi\"","path":"C:\\temp","byte":"\xff"}"#;
    let (_server, console, browser) = start();
    let edit = |name: &str, before: &str, buttons: &[&str], keys: &str, after: &str| {
        show(&console, &browser, name, before);
        browser.press("Edit");
        browser.type_into("//textarea", keys);
        for text in buttons.iter().chain(&["Save"]) {
            browser.type_into(&format!("//dialog//button[.='{text}']"), " ");
        }
        wait_for(after, LATER, || console.call("value", &json!({"id": id(name)}))["page"]["text"] == after);
        wait_for("the end of the dialog", LATER, || browser.texts("dialog").is_empty());
    };
    edit("json", "", &[], TYPED, &TYPED.replace('\\', r"\\"));
    browser.wait_for(".value pre", &[TYPED]);
    edit("crlf", "a\\x0d\nb", &[], "\nc", "a\\x0d\nb\\x0d\nc");
    edit("both", "a\\x0d\n\\\\", &["Escaped", "Plain text"], "c", "a\\x0d\n\\\\c");
    browser.wait_for(".value pre", &["\\c"]);
    browser.press("Copy");
    browser.wait_for(".value", &["Copied."]);
    edit("pasted", "", &[], PASTE, "a\\x0d\n\\\\c");
    edit("joined", "\\\\\n", &[], PASTE, "\\\\\na\\x0d\n\\\\c");
    edit("mixed", "a\\x0d\nb\n", &["Plain text"], "c", "a\\x0d\nb\nc");
    edit("binary", r"\xef\xbb\xbf\xc3", &["Plain text"], r"\x00", r"\xef\xbb\xbf\xc3\x00");
    assert_eq!(browser.errors(), json!([]));
}

#[test]
#[ignore = "needs Chromium"]
fn copied_rows_have_no_formulas_and_no_open_quotes() {
    let (server, _console, browser) = start();
    let cells = [
        ("=1+1", "'=1+1"),
        ("+1", "'+1"),
        ("-1+2", "'-1+2"),
        ("@SUM(A1)", "'@SUM(A1)"),
        (" =1+1", "' =1+1"),
        ("'a", "''a"),
        ("\"open", r#""""open""#),
        ("=\"a\"", r#""'=""a""""#),
        ("a;=1+1", r#""a;=1+1""#),
        ("a\t=1\r\n=2", r"a\x09=1\x0d\x0a=2"),
        ("-5", "-5"),
        ("1.5e+21", "1.5e+21"),
        ("007", "'007"),
        ("248480010225057793", "'248480010225057793"),
    ];
    for (element, _) in cells {
        server.call(&["RPUSH", "list", element]);
    }
    call(&server, "XADD stream 5-1 a 1 =b 2");
    browser.run("navigator.clipboard.writeText = async (text) => { window.copied = text; }");
    let lines: Vec<String> =
        cells.iter().enumerate().map(|(index, (_, copied))| format!("{index}\t{copied}")).collect();
    for (name, expected) in [("list", lines.join("\n")), ("stream", "5-1\ta: 1\t'=b: 2".to_owned())] {
        browser.run(&format!("window.copied = null; location.hash = '#keys?db=0&key={name}'"));
        browser.wait_for(&format!("table.elements[data-type={name}]"), &[]);
        browser.press("Copy rows");
        let copied =
            wait_for("the rows", LATER, || browser.run("return window.copied").as_str().map(String::from));
        assert_eq!(copied, expected);
    }
}
