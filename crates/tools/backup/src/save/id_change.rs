//! Gives each part of a continued stream the replication ID under which it was written.
//!
//! After a failover, the new primary sends the bytes that a reader has missed under its new ID, even those
//! that the old primary wrote. The handover of a slot from that time names the old ID, so a timeline must
//! record the departure of that slot under the old ID too.

use crate::catalog::Point;

/// The position at which a stream has got a new ID.
#[derive(Clone, Debug)]
pub(super) struct IdChange {
    pub parent_id: String,
    /// The offset of the last byte that both streams have.
    pub offset: u64,
}

/// Consecutive bytes of a stream, and the points that have become confirmed with them.
pub(super) struct Piece {
    /// The offset before the first byte.
    pub start: u64,
    pub bytes: Vec<u8>,
    pub points: Vec<Point>,
}

impl IdChange {
    /// Splits a piece into the part that belongs to the parent, and the rest.
    pub fn split(&self, mut piece: Piece) -> (Option<Piece>, Option<Piece>) {
        if piece.start >= self.offset {
            return (None, Some(piece));
        }
        let common_bytes = usize::try_from(self.offset - piece.start).unwrap_or(usize::MAX);
        if piece.bytes.len() <= common_bytes {
            return (Some(piece), None);
        }
        let common_points = piece.points.partition_point(|point| point.offset <= self.offset);
        let rest = Piece {
            start: self.offset,
            bytes: piece.bytes.split_off(common_bytes),
            points: piece.points.split_off(common_points),
        };
        (Some(piece), Some(rest))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Splits ten bytes that begin after the offset 100, and have points at 104 and 110.
    fn parts_at(offset: u64) -> [Option<(u64, usize, usize)>; 2] {
        let points = [104, 110].map(|offset| Point { offset, ..Point::default() });
        let piece = Piece { start: 100, bytes: vec![0; 10], points: points.to_vec() };
        let (common, rest) = IdChange { parent_id: String::new(), offset }.split(piece);
        [common, rest].map(|part| part.map(|part| (part.start, part.bytes.len(), part.points.len())))
    }

    #[test]
    fn the_parent_gets_the_bytes_and_points_up_to_the_change() {
        assert_eq!(parts_at(100), [None, Some((100, 10, 2))]);
        assert_eq!(parts_at(103), [Some((100, 3, 0)), Some((103, 7, 2))]);
        assert_eq!(parts_at(104), [Some((100, 4, 1)), Some((104, 6, 1))]);
        assert_eq!(parts_at(110), [Some((100, 10, 2)), None]);
    }
}
