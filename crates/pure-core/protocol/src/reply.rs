//! A writer for replies.

mod buffer;
mod guard;

pub use buffer::{KEPT_BYTES, OutputBuffer, OutputPosition, SHARE_FROM_BYTES};
pub use guard::{GuardedReply, ReplyRoom};

use crate::number::{self, DoubleText};
use crate::request::SharedBytes;
use std::borrow::Cow;
use std::fmt;

/// The result of a command handler. `Ok` means that the reply was written. The caller writes an error.
pub type Outcome = Result<(), ErrorReply>;

/// The text of an error reply. It begins with the error code and has no leading `-`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ErrorReply(Cow<'static, [u8]>);

impl ErrorReply {
    pub const fn new(text: &'static str) -> Self {
        Self(Cow::Borrowed(text.as_bytes()))
    }

    /// Creates an error that repeats words of a client. Each `{}` in the template is replaced by a word.
    /// The words may have any bytes.
    pub fn with_words(template: &str, words: &[&[u8]]) -> Self {
        let mut text =
            Vec::with_capacity(template.len() + words.iter().map(|word| word.len()).sum::<usize>());
        let mut words = words.iter();
        for (index, part) in template.split("{}").enumerate() {
            if index > 0 {
                text.extend_from_slice(words.next().copied().unwrap_or_default());
            }
            text.extend_from_slice(part.as_bytes());
        }
        Self(Cow::Owned(text))
    }

    /// The text, code first.
    pub fn as_bytes(&self) -> &[u8] {
        &self.0
    }

    /// The text without the general code `ERR`, for use in a longer text.
    pub fn reason(&self) -> &[u8] {
        self.0.strip_prefix(b"ERR ").unwrap_or(&self.0)
    }

    /// The error code, which is the first word.
    pub fn code(&self) -> Cow<'_, str> {
        error_code(&self.0)
    }
}

/// The error code, which is the first word of the text.
pub fn error_code(text: &[u8]) -> Cow<'_, str> {
    String::from_utf8_lossy(text.split(|byte| *byte == b' ').next().unwrap_or_default())
}

impl fmt::Display for ErrorReply {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&String::from_utf8_lossy(&self.0))
    }
}

impl std::error::Error for ErrorReply {}

impl From<&'static str> for ErrorReply {
    fn from(text: &'static str) -> Self {
        Self::new(text)
    }
}

impl From<String> for ErrorReply {
    fn from(text: String) -> Self {
        Self(Cow::Owned(text.into_bytes()))
    }
}

impl From<Vec<u8>> for ErrorReply {
    fn from(text: Vec<u8>) -> Self {
        Self(Cow::Owned(text))
    }
}

impl From<Cow<'static, str>> for ErrorReply {
    fn from(text: Cow<'static, str>) -> Self {
        match text {
            Cow::Borrowed(text) => Self::new(text),
            Cow::Owned(text) => text.into(),
        }
    }
}

/// An array, map or set whose length is unknown until all elements are written.
#[derive(Debug)]
#[must_use = "the length has to be put in with `finish_…`"]
pub struct Deferred(OutputPosition);

/// Writes one client's replies in its version of the protocol.
#[derive(Debug)]
pub struct Reply<'a> {
    output: &'a mut OutputBuffer,
    resp3: bool,
    error_count: u32,
    last_error_code: Option<Box<str>>,
}

impl<'a> Reply<'a> {
    /// Creates a writer. `resp3` selects RESP3 instead of RESP2.
    pub fn new(output: &'a mut OutputBuffer, resp3: bool) -> Self {
        Self { output, resp3, error_count: 0, last_error_code: None }
    }

    /// Whether the client speaks RESP3.
    pub fn is_resp3(&self) -> bool {
        self.resp3
    }

    /// How many errors have been written, and the code of the last one.
    pub fn errors(&self) -> (u32, Option<&str>) {
        (self.error_count, self.last_error_code.as_deref())
    }

    /// The buffer behind the writer.
    pub fn output(&mut self) -> &mut OutputBuffer {
        self.output
    }

    /// The number of pending bytes for the client.
    pub fn waiting_bytes(&self) -> usize {
        self.output.len()
    }

    /// See [`OutputBuffer::is_cut`].
    #[inline]
    pub fn is_cut(&self) -> bool {
        self.output.is_cut()
    }

    #[inline]
    pub fn ok(&mut self) {
        self.output.extend(b"+OK\r\n");
    }

    /// Writes a simple string. Line ends in the text become spaces.
    pub fn simple(&mut self, text: &str) {
        self.byte_line(b'+', text.trim_end_matches(['\r', '\n']).as_bytes());
    }

    /// Writes an error. Line ends in the text become spaces.
    pub fn error(&mut self, error: &ErrorReply) {
        self.error_bytes(&error.0);
    }

    /// Writes a simple string of any bytes. Line ends in the text become spaces.
    pub fn simple_bytes(&mut self, text: &[u8]) {
        self.byte_line(b'+', text);
    }

    /// Writes an error with this text. Line ends in the text become spaces.
    pub fn error_bytes(&mut self, text: &[u8]) {
        self.error_count += 1;
        self.last_error_code = Some(error_code(text).into());
        let end = text.iter().rposition(|byte| !matches!(byte, b'\r' | b'\n')).map_or(0, |last| last + 1);
        self.byte_line(b'-', &text[..end]);
    }

    /// Writes an integer of any size in decimal digits. In RESP2 it is a bulk string.
    pub fn big_number(&mut self, digits: &[u8]) {
        if self.resp3 { self.byte_line(b'(', digits) } else { self.bulk(digits) }
    }

    fn byte_line(&mut self, kind: u8, text: &[u8]) {
        let tail = &mut self.output.tail;
        tail.push(kind);
        tail.extend(text.iter().map(|&byte| if matches!(byte, b'\r' | b'\n') { b' ' } else { byte }));
        self.output.extend(b"\r\n");
    }

    pub fn integer(&mut self, value: i64) {
        self.header(b':', value);
        self.output.seal_if_full();
    }

    /// Writes a bulk string.
    pub fn bulk(&mut self, bytes: &[u8]) {
        self.header(b'$', bytes.len() as i64);
        if bytes.len() < buffer::BLOCK_BYTES {
            self.output.tail.reserve(bytes.len() + 2);
            crate::copying::append(&mut self.output.tail, bytes);
        } else {
            self.output.extend_long(bytes);
        }
        self.output.extend(b"\r\n");
    }

    /// Writes a bulk string. A large one is shared with its owner.
    pub fn bulk_shared(&mut self, bytes: &SharedBytes) {
        self.header(b'$', bytes.len() as i64);
        self.output.extend_shared(bytes);
        self.output.extend(b"\r\n");
    }

    /// Writes a bulk string. A large one is not copied.
    pub fn bulk_owned(&mut self, bytes: Vec<u8>) {
        self.header(b'$', bytes.len() as i64);
        self.output.extend_owned(bytes);
        self.output.extend(b"\r\n");
    }

    /// Begins a bulk string. Its bytes and a line end must follow.
    pub fn begin_bulk(&mut self, length: usize) {
        self.header(b'$', length as i64);
    }

    /// Writes an integer as a bulk string.
    pub fn bulk_integer(&mut self, value: i64) {
        let mut buffer = itoa::Buffer::new();
        self.bulk(buffer.format(value).as_bytes());
    }

    /// Writes a null bulk string.
    pub fn null(&mut self) {
        self.output.extend(if self.resp3 { b"_\r\n" } else { b"$-1\r\n" });
    }

    pub fn null_array(&mut self) {
        self.output.extend(if self.resp3 { b"_\r\n" } else { b"*-1\r\n" });
    }

    /// Writes `#t` or `#f`. In RESP2 it is the integer 1 or 0.
    pub fn boolean(&mut self, value: bool) {
        match (self.resp3, value) {
            (true, true) => self.output.extend(b"#t\r\n"),
            (true, false) => self.output.extend(b"#f\r\n"),
            (false, value) => self.integer(i64::from(value)),
        }
    }

    /// Writes a floating point number in its shortest form. In RESP2 it is a bulk string.
    pub fn double(&mut self, value: f64) {
        match number::whole(value) {
            // A zero can have a sign.
            None | Some(0) => self.double_text(DoubleText::shortest(value).as_bytes()),
            Some(integer) if self.resp3 => {
                self.header(b',', integer);
                self.output.seal_if_full();
            }
            Some(integer) => self.bulk_integer(integer),
        }
    }

    /// Writes a floating point number that is already formatted. In RESP2 it is a bulk string.
    pub fn double_text(&mut self, text: &[u8]) {
        if self.resp3 {
            let tail = &mut self.output.tail;
            tail.push(b',');
            tail.extend_from_slice(text);
            self.output.extend(b"\r\n");
        } else {
            self.bulk(text);
        }
    }

    /// Writes a string with a format name of three bytes. In RESP2 it is a bulk string.
    pub fn verbatim(&mut self, format: impl AsRef<[u8]>, text: &[u8]) {
        let format = format.as_ref();
        if !self.resp3 {
            self.bulk(text);
            return;
        }
        self.header(b'=', (format.len() + 1 + text.len()) as i64);
        self.output.extend(format);
        self.output.extend(b":");
        self.output.extend(text);
        self.output.extend(b"\r\n");
    }

    /// Begins an array of `length` elements.
    pub fn array(&mut self, length: usize) {
        self.header(b'*', length as i64);
    }

    /// Begins a map of `length` pairs. In RESP2 it is an array of twice the length.
    pub fn map(&mut self, length: usize) {
        if self.resp3 { self.header(b'%', length as i64) } else { self.array(length * 2) }
    }

    /// Writes the name of a field in a map. Its value must follow.
    pub fn field(&mut self, name: &str) -> &mut Self {
        self.bulk(name.as_bytes());
        self
    }

    /// Writes an array of bulk strings.
    pub fn bulks(&mut self, texts: impl IntoIterator<Item: AsRef<[u8]>, IntoIter: ExactSizeIterator>) {
        let texts = texts.into_iter();
        self.array(texts.len());
        texts.for_each(|text| self.bulk(text.as_ref()));
    }

    /// Writes the value with `write`, or a null bulk string if there is none.
    #[inline]
    pub fn or_null<T>(&mut self, value: Option<T>, write: impl FnOnce(&mut Self, T)) {
        match value {
            Some(value) => write(self, value),
            None => self.null(),
        }
    }

    /// Writes the help text of a command: a heading, the given lines, and the lines about HELP itself.
    pub fn help(&mut self, command: &str, lines: &[&str]) {
        self.array(lines.len() + 3);
        self.simple(&format!("{command} <subcommand> [<arg> [value] [opt] ...]. Subcommands are:"));
        lines.iter().chain(&["HELP", "    Print this help."]).for_each(|line| self.simple(line));
    }

    /// Begins a set. In RESP2 it is an array.
    pub fn set(&mut self, length: usize) {
        self.header(if self.resp3 { b'~' } else { b'*' }, length as i64);
    }

    /// Begins a push message. In RESP2 it is an array.
    pub fn push(&mut self, length: usize) {
        self.header(if self.resp3 { b'>' } else { b'*' }, length as i64);
    }

    /// Marks the position of a length that is not known yet.
    pub fn deferred(&mut self) -> Deferred {
        Deferred(self.output.mark())
    }

    pub fn finish_array(&mut self, deferred: Deferred, length: usize) {
        self.finish(&deferred, b'*', length);
    }

    /// Inserts the length of a map, as the number of pairs.
    pub fn finish_map(&mut self, deferred: Deferred, length: usize) {
        let (kind, length) = if self.resp3 { (b'%', length) } else { (b'*', length * 2) };
        self.finish(&deferred, kind, length);
    }

    pub fn finish_set(&mut self, deferred: Deferred, length: usize) {
        self.finish(&deferred, if self.resp3 { b'~' } else { b'*' }, length);
    }

    fn finish(&mut self, deferred: &Deferred, kind: u8, length: usize) {
        let mut header = [kind; 24];
        let mut number = itoa::Buffer::new();
        let digits = number.format(length).as_bytes();
        header[1..][..digits.len()].copy_from_slice(digits);
        header[1 + digits.len()..][..2].copy_from_slice(b"\r\n");
        self.output.insert(deferred.0, &header[..digits.len() + 3]);
    }

    fn header(&mut self, kind: u8, value: i64) {
        self.output.begin();
        let tail = &mut self.output.tail;
        if let digit @ 0..=9 = value {
            // Most integers in replies have one digit, for example counts.
            tail.extend_from_slice(&[kind, b'0' + digit as u8, b'\r', b'\n']);
            return;
        }
        if let Ok(small @ 10..=99) = u8::try_from(value) {
            // Most lengths of strings have two digits.
            tail.extend_from_slice(&[kind, b'0' + small / 10, b'0' + small % 10, b'\r', b'\n']);
            return;
        }
        let mut buffer = itoa::Buffer::new();
        let digits = buffer.format(value).as_bytes();
        tail.push(kind);
        tail.extend_from_slice(digits);
        tail.extend_from_slice(b"\r\n");
    }
}

#[cfg(test)]
mod tests {
    use super::buffer::BLOCK_BYTES;
    use super::*;
    use std::sync::Arc;

    fn written(resp3: bool, write: impl FnOnce(&mut Reply)) -> String {
        let mut output = OutputBuffer::new();
        write(&mut Reply::new(&mut output, resp3));
        String::from_utf8(output.to_vec()).unwrap()
    }

    #[test]
    fn a_gap_keeps_its_place_and_is_held_like_its_neighbours() {
        let fill = |output: &mut OutputBuffer, bytes: &[u8], is_last| {
            let mut slice = OutputBuffer::new();
            slice.extend(bytes);
            output.fill_gap(&mut slice, is_last);
        };
        let mut output = OutputBuffer::new();
        output.extend(b"a");
        output.leave_gap();
        let first = output.hold_new();
        output.extend(b"z");
        let second = output.hold_new();
        assert!(!output.is_gap_within(100));
        output.release(first);
        assert!(output.is_gap_within(2) && !output.is_gap_within(1));
        fill(&mut output, b"bc", false);
        assert_eq!(output.to_vec(), b"abc");
        output.consume(2);
        fill(&mut output, b"d", true);
        assert_eq!((output.to_vec(), output.has_gap()), (b"cd".to_vec(), false));
        output.release(second);
        assert_eq!((output.to_vec(), output.len(), output.is_approved()), (b"cdz".to_vec(), 3, true));
    }

    #[test]
    fn short_replies_between_shared_ones_keep_no_spare_room() {
        let mut output = OutputBuffer::new();
        output.expected = BLOCK_BYTES;
        Reply::new(&mut output, false).integer(1);
        output.share(&Arc::new(vec![0; 2000]));
        assert_eq!(output.requested_bytes(), output.len());
    }

    #[test]
    fn a_reply_of_the_usual_size_does_not_move() {
        let mut output = OutputBuffer::new();
        for size in [10, 7000, 6000, 10, 100_000] {
            let before = output.expected;
            Reply::new(&mut output, false).bulk(&vec![b'x'; size]);
            assert!(output.capacity_bytes() >= before);
            output.consume(output.len());
            assert!(
                output.is_empty() && output.capacity_bytes() <= KEPT_BYTES,
                "idle clients need little memory"
            );
        }
        output = OutputBuffer::new();
        for expected in [0, 7007] {
            Reply::new(&mut output, false).integer(100);
            assert_eq!(output.expected, expected);
            assert!(output.capacity_bytes() >= expected);
            Reply::new(&mut output, false).bulk(&[b'x'; 6992]);
            output.recycle();
        }
        assert_eq!((output.expected, output.capacity_bytes()), (7007, 0));
    }

    #[test]
    fn both_protocols() {
        type Case = (fn(&mut Reply), &'static str, &'static str);
        let cases: &[Case] = &[
            (|reply| reply.ok(), "+OK\r\n", "+OK\r\n"),
            (|reply| reply.integer(-7), ":-7\r\n", ":-7\r\n"),
            (|reply| reply.bulk(b"ab"), "$2\r\nab\r\n", "$2\r\nab\r\n"),
            (|reply| reply.null(), "$-1\r\n", "_\r\n"),
            (|reply| reply.null_array(), "*-1\r\n", "_\r\n"),
            (|reply| reply.boolean(true), ":1\r\n", "#t\r\n"),
            (|reply| reply.double(1.5), "$3\r\n1.5\r\n", ",1.5\r\n"),
            (|reply| reply.double(f64::NEG_INFINITY), "$4\r\n-inf\r\n", ",-inf\r\n"),
            (|reply| reply.map(2), "*4\r\n", "%2\r\n"),
            (|reply| reply.set(2), "*2\r\n", "~2\r\n"),
            (|reply| reply.push(2), "*2\r\n", ">2\r\n"),
            (|reply| reply.verbatim("txt", b"hi"), "$2\r\nhi\r\n", "=6\r\ntxt:hi\r\n"),
            (|reply| reply.error(&"ERR a\r\nb".into()), "-ERR a  b\r\n", "-ERR a  b\r\n"),
            (|reply| reply.error_bytes(b"ERR a\nb\n"), "-ERR a b\r\n", "-ERR a b\r\n"),
            (|reply| reply.simple_bytes(b"a\r\nb"), "+a  b\r\n", "+a  b\r\n"),
            (|reply| reply.big_number(b"123"), "$3\r\n123\r\n", "(123\r\n"),
        ];
        for (write, resp2, resp3) in cases {
            assert_eq!(written(false, write), *resp2);
            assert_eq!(written(true, write), *resp3);
        }
    }

    #[test]
    fn a_long_string_can_be_the_first_element_of_an_unknown_number_and_needs_no_room() {
        let text = "x".repeat(buffer::BLOCK_BYTES);
        let mut output = OutputBuffer::new();
        output.extend(b"+earlier\r\n");
        let guarded = output.begin_guard(ReplyRoom { bytes: 1, is_copied: false });
        let mut reply = Reply::new(&mut output, false);
        let length = reply.deferred();
        reply.bulk(text.as_bytes());
        reply.finish_array(length, 1);
        assert!(output.end_guard(guarded));
        let expected = format!("+earlier\r\n*1\r\n${}\r\n{text}\r\n", text.len());
        assert_eq!(output.len(), expected.len());
        assert!(output.to_vec() == expected.as_bytes());
    }

    #[test]
    fn large_replies_use_little_more_memory_than_their_length() {
        let mut output = OutputBuffer::new();
        let mut reply = Reply::new(&mut output, false);
        (0..1000).for_each(|_| reply.bulk(&[b'x'; 1000]));
        let requested = output.requested_bytes();
        assert!(requested < output.len() * 11 / 10, "{requested} for {}", output.len());
    }

    #[test]
    fn deferred_lengths_and_marks_across_blocks() {
        let large: SharedBytes = Arc::new(vec![b'x'; SHARE_FROM_BYTES]);
        let mut output = OutputBuffer::new();
        let mut reply = Reply::new(&mut output, false);
        let outer = reply.deferred();
        reply.bulk_shared(&large);
        let inner = reply.deferred();
        reply.bulk(&vec![b'y'; BLOCK_BYTES]);
        reply.finish_array(inner, 1);
        let mark = reply.output().mark();
        reply.bulk(b"taken back");
        reply.bulk_shared(&large);
        reply.output().truncate(mark);
        reply.finish_array(outer, 2);
        let bytes = output.to_vec();
        assert_eq!(bytes.len(), output.len());
        assert!(bytes.starts_with(b"*2\r\n$32768\r\nxxx"));
        let middle = 4 + 8 + SHARE_FROM_BYTES + 2;
        assert!(bytes[middle..].starts_with(b"*1\r\n$65536\r\nyyy"));
        assert!(bytes.ends_with(b"yy\r\n"));
    }

    #[test]
    fn a_deferred_length_in_front_of_a_shared_value() {
        let large: SharedBytes = Arc::new(vec![b'x'; SHARE_FROM_BYTES]);
        let mut output = OutputBuffer::new();
        let mut reply = Reply::new(&mut output, false);
        let deferred = reply.deferred();
        reply.output().extend_shared(&large);
        reply.finish_array(deferred, 1);
        assert!(output.to_vec().starts_with(b"*1\r\nxx"));
        assert_eq!(output.len(), SHARE_FROM_BYTES + 4);
    }

    #[test]
    fn consuming_in_any_steps_gives_the_same_bytes() {
        let large: SharedBytes = Arc::new((0..100_000u32).map(|index| index as u8).collect());
        for step in [1usize, 7, 4096, 1_000_000] {
            let mut output = OutputBuffer::new();
            output.extend(b"head");
            output.extend_shared(&large);
            output.extend(b"tail");
            let expected = output.to_vec();
            let mut taken = Vec::new();
            while !output.is_empty() {
                let first: Vec<u8> =
                    output.slices(2).iter().flat_map(|slice| slice.to_vec()).take(step).collect();
                output.consume(first.len());
                taken.extend(first);
            }
            assert_eq!(taken, expected);
        }
    }
}
