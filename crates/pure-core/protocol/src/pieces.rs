//! Encoded commands in which large values are references, on their way to replicas and files.
//!
//! ```text
//! own     *3 $3 SET $1 a $100000 ▼ *3 $3 SET $1 b $100000 ▼
//! shared                     [value of a]             [value of b]
//! ```

use crate::{Request, SharedBytes, block_bytes};

/// A sequence of bytes, of which some parts have other owners too.
#[derive(Debug, Default)]
pub struct Pieces {
    own: Vec<u8>,
    /// Each value, with the position in `own` at which it stands.
    shared: Vec<(usize, SharedBytes)>,
    shared_bytes: usize,
    /// The memory of the shared values.
    shared_memory_bytes: usize,
}

/// A contiguous part of [`Pieces`].
#[derive(Clone, Copy, Debug)]
pub enum Piece<'a> {
    Own(&'a [u8]),
    Shared(&'a SharedBytes),
}

impl<'a> Piece<'a> {
    pub fn bytes(self) -> &'a [u8] {
        match self {
            Self::Own(bytes) => bytes,
            Self::Shared(bytes) => bytes,
        }
    }
}

impl From<&[u8]> for Pieces {
    fn from(bytes: &[u8]) -> Self {
        Self { own: bytes.to_vec(), ..Self::default() }
    }
}

impl Pieces {
    #[inline]
    pub fn len(&self) -> usize {
        self.own.len() + self.shared_bytes
    }

    #[inline]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The part of the length that is in shared values.
    #[inline]
    pub fn shared_bytes(&self) -> usize {
        self.shared_bytes
    }

    /// The memory that stays after [`Pieces::clear`].
    #[inline]
    pub fn capacity_bytes(&self) -> usize {
        self.own.capacity() + self.shared.capacity() * size_of::<(usize, SharedBytes)>()
    }

    /// The allocated memory. A shared value counts fully, because its other owners can drop it at any time.
    pub fn memory_bytes(&self) -> usize {
        let list_bytes = self.shared.capacity() * size_of::<(usize, SharedBytes)>();
        block_bytes(self.own.capacity()) + block_bytes(list_bytes) + self.shared_memory_bytes
    }

    /// The bytes as one slice, if none of them are shared.
    #[inline]
    pub fn as_slice(&self) -> Option<&[u8]> {
        self.shared.is_empty().then_some(&self.own)
    }

    /// The parts in their order. Own parts can be empty.
    pub fn iter(&self) -> impl Iterator<Item = Piece<'_>> {
        let last_start = self.shared.last().map_or(0, |(at, _)| *at);
        let mut start = 0;
        let pairs = self.shared.iter().flat_map(move |(at, value)| {
            let before = &self.own[std::mem::replace(&mut start, *at)..*at];
            [Piece::Own(before), Piece::Shared(value)]
        });
        pairs.chain([Piece::Own(&self.own[last_start..])])
    }

    /// The bytes after the first `skipped` ones, as slices that are not empty.
    pub fn slices_after(&self, mut skipped: usize) -> impl Iterator<Item = &[u8]> {
        let rests = self.iter().map(Piece::bytes).map(move |bytes| {
            let count = skipped.min(bytes.len());
            skipped -= count;
            &bytes[count..]
        });
        rests.filter(|rest| !rest.is_empty())
    }

    pub fn to_vec(&self) -> Vec<u8> {
        Vec::from_iter(self.slices_after(0)).concat()
    }

    #[inline]
    pub fn extend(&mut self, bytes: &[u8]) {
        crate::copying::append(&mut self.own, bytes);
    }

    /// Appends a reference to a value.
    pub fn share(&mut self, value: &SharedBytes) {
        self.shared_bytes += value.len();
        self.shared_memory_bytes += block_bytes(value.capacity());
        self.shared.push((self.own.len(), value.clone()));
    }

    /// Appends other pieces. A value is copied if this object would share more than `shared_max_bytes`.
    #[inline]
    pub fn append(&mut self, other: &Self, shared_max_bytes: usize) {
        if let Some(bytes) = other.as_slice() {
            return self.extend(bytes);
        }
        for piece in other.iter() {
            match piece {
                Piece::Shared(value) if self.shared_bytes + value.len() <= shared_max_bytes => {
                    self.share(value);
                }
                piece => self.extend(piece.bytes()),
            }
        }
    }

    /// Appends a request as an array of bulk strings, whatever form the client has used.
    pub fn encode(&mut self, request: &Request<'_>) {
        self.number_line(b'*', request.len());
        for (index, word) in request.iter().enumerate() {
            self.number_line(b'$', word.len());
            match request.shared(index) {
                Some(value) => self.share(value),
                None => self.extend(word),
            }
            self.extend(b"\r\n");
        }
    }

    /// Inserts bytes before the byte at `index`. Shared values before that place are copied.
    pub fn insert(&mut self, index: usize, bytes: &[u8]) {
        if self.shared.first().is_some_and(|(at, _)| *at < index) {
            self.copy_shared();
        }
        let index = index.min(self.own.len());
        self.own.splice(index..index, bytes.iter().copied());
        self.shared.iter_mut().for_each(|(at, _)| *at += bytes.len());
    }

    /// Removes and returns the last `count` bytes. If they include a shared value, all values are copied.
    pub fn split_end(&mut self, count: usize) -> Self {
        if self.shared.last().is_some_and(|(at, _)| at + count > self.own.len()) {
            self.copy_shared();
        }
        Self { own: self.own.split_off(self.own.len().saturating_sub(count)), ..Self::default() }
    }

    /// Removes all bytes, and keeps the own memory.
    #[inline]
    pub fn clear(&mut self) {
        self.own.clear();
        if !self.shared.is_empty() {
            self.shared.clear();
            self.shared_bytes = 0;
            self.shared_memory_bytes = 0;
        }
    }

    #[inline]
    fn number_line(&mut self, kind: u8, number: usize) {
        self.own.push(kind);
        self.extend(itoa::Buffer::new().format(number).as_bytes());
        self.extend(b"\r\n");
    }

    #[cold]
    fn copy_shared(&mut self) {
        *self = Self { own: self.to_vec(), ..Self::default() };
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::OwnedRequest;
    use proptest::prelude::*;
    use std::sync::Arc;

    #[test]
    fn a_large_word_is_shared_up_to_the_limit() {
        let value: SharedBytes = Arc::new(b"value".to_vec());
        let mut request = OwnedRequest::new(["SET", "k"]);
        request.push_shared(&value);
        let mut command = Pieces::default();
        command.encode(&request.as_request());
        let expected = b"*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$5\r\nvalue\r\n";
        assert_eq!(command.to_vec(), expected);

        let mut log = Pieces::default();
        (0..3).for_each(|_| log.append(&command, 10));
        assert_eq!(log.to_vec(), expected.repeat(3));
        assert_eq!(log.shared_bytes(), 10);
        drop((request, command));
        assert_eq!(Arc::strong_count(&value), 3);
        log.clear();
        assert_eq!(Arc::strong_count(&value), 1);
        assert!(log.is_empty());
    }

    proptest! {
        #[test]
        fn pieces_behave_like_one_vector(
            steps in prop::collection::vec((0..4, 0..30_usize, prop::collection::vec(any::<u8>(), 0..9)), 0..30),
        ) {
            let mut pieces = Pieces::default();
            let mut model = Vec::new();
            for (kind, number, bytes) in steps {
                let number = number.min(model.len());
                match kind {
                    0 => {
                        pieces.extend(&bytes);
                        model.extend(bytes);
                    }
                    1 => {
                        pieces.share(&Arc::new(bytes.clone()));
                        model.extend(bytes);
                    }
                    2 => {
                        pieces.insert(number, &bytes);
                        model.splice(number..number, bytes);
                    }
                    _ => prop_assert_eq!(pieces.split_end(number).to_vec(), model.split_off(model.len() - number)),
                }
                prop_assert_eq!(pieces.len(), model.len());
                prop_assert_eq!(&pieces.to_vec(), &model);
                let skipped = number.min(model.len());
                prop_assert_eq!(&Vec::from_iter(pieces.slices_after(skipped)).concat(), &model[skipped..]);
            }
        }
    }
}
