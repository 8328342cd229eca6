//! Writes values as JSON text.

use crate::limits::Stop;
use crate::value::{Form, Kind, Node, packed};

/// A long string is written in pieces of this size.
const PIECE_BYTES: usize = 4096;

/// The white space of a text.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Style<'a> {
    pub indent: &'a [u8],
    pub newline: &'a [u8],
    pub space: &'a [u8],
}

/// A function that takes the pieces of a text.
type Drain<'a> = &'a mut dyn FnMut(&[u8]);

pub struct Writer<'a> {
    out: &'a mut Vec<u8>,
    /// `None` for a compact text.
    style: Option<Style<'a>>,
    level: usize,
    /// When the buffer has more bytes, they go to `drain`. Without it, the writer fails.
    full_bytes: usize,
    drain: Option<Drain<'a>>,
}

impl<'a> Writer<'a> {
    /// Creates a writer that fails soon after the buffer has more than `max_bytes`.
    pub fn new(out: &'a mut Vec<u8>, style: Style<'a>, max_bytes: usize) -> Self {
        let style = Some(style).filter(|style| *style != Style::default());
        Self { out, style, level: 0, full_bytes: max_bytes, drain: None }
    }

    /// Passes the compact text to `drain`. A text of at most `piece_bytes` is one piece.
    pub fn write_pieces(node: Node<'_>, piece_bytes: usize, drain: Drain<'_>) {
        let mut out = Vec::with_capacity(piece_bytes.min(2 * node.size_bytes()));
        let mut writer = Writer {
            out: &mut out,
            style: None,
            level: 0,
            full_bytes: piece_bytes,
            drain: Some(&mut *drain),
        };
        // A writer with a drain cannot fail.
        let _ = writer.node(node);
        if !out.is_empty() {
            drain(&out);
        }
    }

    pub fn node(&mut self, node: Node<'_>) -> Result<(), Stop> {
        match (node.0, node.kind()) {
            (Form::Packed(bytes), kind) if self.style.is_none() || !kind.is_container() => {
                write_packed(self.out, bytes);
                self.check()
            }
            (_, Kind::Array) => self.array(node.children().map(|child| child.node)),
            (_, Kind::Object) => {
                self.object(node.children().map(|child| (child.name, child.node)), Self::node)
            }
            _ => self.string(node.string().unwrap_or_default()),
        }
    }

    pub fn array<'n>(&mut self, nodes: impl Iterator<Item = Node<'n>>) -> Result<(), Stop> {
        self.container(*b"[]", nodes, Self::node)
    }

    /// Writes an object. `write` writes the value of a field.
    pub fn object<'n, T>(
        &mut self,
        fields: impl Iterator<Item = (&'n [u8], T)>,
        mut write: impl FnMut(&mut Self, T) -> Result<(), Stop>,
    ) -> Result<(), Stop> {
        self.container(*b"{}", fields, |writer, (name, value)| {
            writer.string(name)?;
            writer.out.push(b':');
            writer.out.extend_from_slice(writer.style.map_or(&[], |style| style.space));
            write(writer, value)
        })
    }

    fn container<T>(
        &mut self,
        [open, close]: [u8; 2],
        entries: impl Iterator<Item = T>,
        mut write: impl FnMut(&mut Self, T) -> Result<(), Stop>,
    ) -> Result<(), Stop> {
        let mut is_empty = true;
        self.out.push(open);
        self.level += 1;
        for entry in entries {
            if !std::mem::take(&mut is_empty) {
                self.out.push(b',');
            }
            self.begin_line()?;
            write(self, entry)?;
        }
        self.level -= 1;
        if !is_empty {
            self.begin_line()?;
        }
        self.out.push(close);
        self.check()
    }

    #[inline]
    fn begin_line(&mut self) -> Result<(), Stop> {
        let Some(style) = self.style else { return Ok(()) };
        self.out.extend_from_slice(style.newline);
        for _ in 0..if style.indent.is_empty() { 0 } else { self.level } {
            self.out.extend_from_slice(style.indent);
            self.check()?;
        }
        self.check()
    }

    fn string(&mut self, text: &[u8]) -> Result<(), Stop> {
        self.out.push(b'"');
        for piece in text.chunks(PIECE_BYTES) {
            write_escaped(self.out, piece);
            self.check()?;
        }
        self.out.push(b'"');
        Ok(())
    }

    #[inline]
    fn check(&mut self) -> Result<(), Stop> {
        if self.out.len() > self.full_bytes {
            self.drain.as_mut().ok_or(Stop::LongReply)?(self.out);
            self.out.clear();
        }
        Ok(())
    }
}

/// Appends the compact text of a packed value.
#[inline(always)]
pub fn write_packed(out: &mut Vec<u8>, bytes: &[u8]) {
    match bytes[0] {
        ..packed::NULL => {
            out.push(b'"');
            out.extend_from_slice(&bytes[1..]);
            out.push(b'"');
        }
        packed::INTEGER..packed::FALSE => {
            out.extend_from_slice(itoa::Buffer::new().format(packed::read_integer(bytes)).as_bytes());
        }
        _ => write_other(out, bytes),
    }
}

fn write_other(out: &mut Vec<u8>, bytes: &[u8]) {
    match bytes[0] {
        packed::NULL => out.extend_from_slice(b"null"),
        ..packed::FALSE => out.extend_from_slice(&packed::float_text(bytes)),
        packed::FALSE..packed::TRUE => out.extend_from_slice(b"false"),
        packed::TRUE..packed::STRING => out.extend_from_slice(b"true"),
        packed::STRING..packed::BIG => write_string(out, &bytes[2..]),
        packed::BIG..packed::ARRAY => out.extend_from_slice(&bytes[2..]),
        tag => {
            let [open, mut separator, mut next, close] =
                if tag < packed::OBJECT { *b"[,,]" } else { *b"{:,}" };
            let mut rest = &bytes[packed::HEADER_BYTES..];
            out.push(open);
            while !rest.is_empty() {
                let (value, later) = rest.split_at(packed::size(rest));
                write_packed(out, value);
                rest = later;
                if !rest.is_empty() {
                    out.push(separator);
                    std::mem::swap(&mut separator, &mut next);
                }
            }
            out.push(close);
        }
    }
}

fn write_string(out: &mut Vec<u8>, text: &[u8]) {
    out.push(b'"');
    write_escaped(out, text);
    out.push(b'"');
}

fn write_escaped(out: &mut Vec<u8>, mut text: &[u8]) {
    while let Some(at) = text.iter().position(|byte| packed::needs_escape(*byte)) {
        out.extend_from_slice(&text[..at]);
        let hex = |digit: u8| b"0123456789abcdef"[usize::from(digit)];
        match text[at] {
            byte @ (b'"' | b'\\') => out.extend([b'\\', byte]),
            0x08 => out.extend(b"\\b"),
            0x0c => out.extend(b"\\f"),
            b'\n' => out.extend(b"\\n"),
            b'\r' => out.extend(b"\\r"),
            b'\t' => out.extend(b"\\t"),
            byte => out.extend([b'\\', b'u', b'0', b'0', hex(byte >> 4), hex(byte & 15)]),
        }
        text = &text[at + 1..];
    }
    out.extend_from_slice(text);
}
