//! Keeps the texts of nodes from controlling a terminal or a page.

use std::fmt::Write as _;

/// Whether a character is a control character, is invisible, or reorders the text around it.
pub fn is_hidden(character: char) -> bool {
    character.is_control()
        || matches!(character, '\u{61c}' | '\u{200b}' | '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2060}'..='\u{2069}' | '\u{feff}')
}

/// Writes each byte of a [hidden](is_hidden) character as `\xNN`. A second call changes nothing.
pub fn printable(text: &str) -> String {
    let mut shown = String::with_capacity(text.len());
    for character in text.chars() {
        if is_hidden(character) {
            for byte in character.encode_utf8(&mut [0; 4]).bytes() {
                let _ = write!(shown, "\\x{byte:02x}");
            }
        } else {
            shown.push(character);
        }
    }
    shown
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_hidden_characters_are_escaped() {
        let shown = printable("zürich \\ a\u{202e}b\r\n\x1b");
        assert_eq!(shown, r"zürich \ a\xe2\x80\xaeb\x0d\x0a\x1b");
        assert_eq!(printable(&shown), shown);
    }
}
