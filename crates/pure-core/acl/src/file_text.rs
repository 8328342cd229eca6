//! The lines of ACL files and configuration files, as editors save them.

use shoal_protocol::quoting::split_arguments;

/// The mark at the start of a UTF-8 text that was saved "with BOM".
const UTF8_MARK: &[u8] = b"\xEF\xBB\xBF";
const UTF16_MARKS: &[&[u8]] = &[b"\xFF\xFE", b"\xFE\xFF"];

/// Returns the lines without byte-order marks, which joined files also have in their middle.
/// LF, CR LF and CR end a line.
pub fn lines(text: &[u8]) -> impl Iterator<Item = &[u8]> {
    let has_only_cr = !text.trim_ascii().contains(&b'\n');
    let mut lines = Vec::new();
    for part in text.split(|&byte| byte == b'\n') {
        let mut start = 0;
        for at in (0..part.trim_ascii_end().len()).filter(|&at| part[at] == b'\r') {
            if has_only_cr || !is_stray_cr(without_mark(&part[start..at]), part[at + 1]) {
                lines.push(&part[start..at]);
                start = at + 1;
            }
        }
        lines.push(&part[start..]);
    }
    lines.into_iter().map(without_mark)
}

fn without_mark(line: &[u8]) -> &[u8] {
    line.strip_prefix(UTF8_MARK).unwrap_or(line)
}

/// A template can leave a CR behind a value: in quotes, or before the next argument.
/// A comment never continues behind a CR.
fn is_stray_cr(before: &[u8], next: u8) -> bool {
    let has_comment = before.split(u8::is_ascii_whitespace).any(|word| word.starts_with(b"#"));
    !has_comment && (matches!(next, b' ' | b'\t') || split_arguments(before).is_err())
}

/// Whether the file begins with a byte-order mark of UTF-16.
pub fn is_utf16(text: &[u8]) -> bool {
    UTF16_MARKS.iter().any(|mark| text.starts_with(mark))
}
