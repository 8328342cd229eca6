//! Small sorted sets: a listpack of alternating members and scores, in the order of the scores.

use super::bounds::Interval;
use crate::types::draft::Drafted;
use shoal_formats::listpack::{At, Builder, Element, Listpack};
use shoal_protocol::number::{self, DoubleText};
use std::ops::Range;

/// The longest text of a score.
pub const SCORE_MAX_BYTES: usize = 40;

/// An element in the listpack.
#[derive(Clone, Copy, Debug)]
pub struct Pair<'a> {
    /// The place of the member.
    pub at: At,
    pub member: Element<'a>,
    score: Element<'a>,
}

impl Pair<'_> {
    /// Converts the score. A score with a fraction is a text, so this takes longer than reading the pair.
    #[inline]
    pub fn score(&self) -> f64 {
        score_of(self.score).unwrap_or(0.0)
    }

    fn is_before(&self, member: &[u8], score: f64) -> bool {
        let own = self.score();
        own < score || own == score && self.member.with_text(|own| own < member)
    }
}

/// The score in an element of a listpack, or `None` if the element is not a number.
#[inline]
pub fn score_of(element: Element<'_>) -> Option<f64> {
    match element {
        Element::Integer(integer) => Some(integer as f64),
        Element::Bytes(text) => number::parse_f64(text),
    }
}

/// The pair whose member is at this place. Also returns the place of the next member.
#[inline(always)]
fn pair(listpack: &Listpack, at: At) -> Option<(Pair<'_>, Option<At>)> {
    let (member, score_at) = listpack.read(at);
    let (score, next) = listpack.read(score_at?);
    Some((Pair { at, member, score }, next))
}

/// Creates a listpack of members in order. `None` if they may not fit.
pub fn from_sorted(members: &[Drafted<'_>]) -> Option<Listpack> {
    let bytes = members.iter().map(|drafted| drafted.member.text_length() + SCORE_MAX_BYTES).sum();
    let mut builder = Builder::with_room(2 * members.len(), bytes)?;
    for drafted in members {
        builder.push(drafted.member.canonical());
        match number::whole(drafted.score) {
            Some(integer) => builder.push(Element::Integer(integer)),
            None => builder.push(Element::of(DoubleText::shortest(drafted.score).as_bytes())),
        }
    }
    Some(builder.finish())
}

/// All pairs in order, from either end.
pub fn pairs(listpack: &Listpack) -> Pairs<'_> {
    Pairs { listpack, front: listpack.first(), back: listpack.last(), left: listpack.len() / 2 }
}

/// The pairs with these indexes, in order, from either end.
pub fn range(listpack: &Listpack, range: Range<usize>) -> Pairs<'_> {
    let end = range.end.min(listpack.len() / 2);
    let left = end.saturating_sub(range.start);
    if left == 0 {
        return Pairs { listpack, front: None, back: None, left };
    }
    let front = listpack.seek(range.start as i64 * 2);
    Pairs { listpack, front, back: listpack.seek(end as i64 * 2 - 1), left }
}

pub fn find<'a>(listpack: &'a Listpack, member: &[u8]) -> Option<Pair<'a>> {
    let at = listpack.find(listpack.first(), member, 1)?;
    pair(listpack, at).map(|(pair, _)| pair)
}

/// Inserts a new member at the position for its score.
pub fn insert(listpack: &mut Listpack, member: &[u8], score: f64) {
    let score_text = DoubleText::shortest(score);
    let score_text = match number::whole(score) {
        // A zero has no sign in a listpack.
        Some(0) => &b"0"[..],
        _ => score_text.as_bytes(),
    };
    // New elements are often the last.
    let is_before = |pair: &Pair<'_>| pair.is_before(member, score);
    let behind = match pairs(listpack).next_back() {
        Some(last) if !is_before(&last) => {
            let mut all = pairs(listpack);
            all.skip_strides(false, is_before);
            all.find(|pair| !is_before(pair))
        }
        _ => None,
    };
    match behind.map(|pair| pair.at) {
        Some(at) => {
            listpack.insert_before(at, member);
            listpack.insert_after(at, score_text);
        }
        None => {
            listpack.push(member);
            listpack.push(score_text);
        }
    }
}

/// The index and score of a member.
pub fn rank(listpack: &Listpack, member: &[u8]) -> Option<(usize, f64)> {
    let found = find(listpack, member)?;
    Some((listpack.places().take_while(|at| *at < found.at).count() / 2, found.score()))
}

/// The indexes of the elements in an interval, without the first `offset` ones.
/// With `backwards`, the `offset` counts from the end of the interval.
///
/// Ranges of members are meant for sets in which all scores are equal. In other sets, Redis starts at the
/// first element inside the range and stops at the next element outside. With `backwards`, it starts at the
/// last element inside. This function does the same.
pub fn interval(
    listpack: &Listpack,
    interval: &Interval<'_>,
    backwards: bool,
    offset: usize,
) -> Range<usize> {
    let reached = |pair: &Pair<'_>| interval.is_reached_by(pair.member, pair.score());
    let passed = |pair: &Pair<'_>| interval.is_passed_by(pair.member, pair.score());
    let mut all = pairs(listpack);
    let touches = all.clone().next_back().is_some_and(|last| reached(&last))
        && all.clone().next().is_some_and(|first| !passed(&first));
    if interval.is_empty() || !touches {
        return 0..0;
    }
    let length = all.left;
    let skip_while = |pairs: &mut Pairs<'_>, condition: &dyn Fn(&Pair<'_>) -> bool| {
        if matches!(interval, Interval::Score(_)) {
            pairs.skip_strides(backwards, condition);
        }
        pairs.skip_steps(1, backwards, condition);
    };
    skip_while(&mut all, &|pair| if backwards { passed(pair) } else { !reached(pair) });
    if let Some(last) = offset.checked_sub(1) {
        all.nth_towards(last, backwards);
    }
    let before = all.left;
    skip_while(&mut all, &|pair| if backwards { reached(pair) } else { !passed(pair) });
    if backwards { all.left..before } else { length - before..length - all.left }
}

/// Returns whether the members of a listpack from a file are in order, and the length of the longest one.
/// `None` if a score is missing or not a number. Duplicate members are not detected.
pub fn inspect(listpack: &Listpack) -> Option<(bool, usize)> {
    let mut elements = listpack.iter();
    let mut last = None::<Drafted<'_>>;
    let mut is_in_order = true;
    let mut longest_bytes = 0;
    while let Some(member) = elements.next() {
        let this = Drafted::new(member, score_of(elements.next()?)?);
        is_in_order &= last.replace(this).is_none_or(|last| last.order(&this).is_lt());
        longest_bytes = longest_bytes.max(member.text_length());
    }
    Some((is_in_order, longest_bytes))
}

#[derive(Clone, Debug)]
pub struct Pairs<'a> {
    listpack: &'a Listpack,
    front: Option<At>,
    /// The place of the last pair's score.
    back: Option<At>,
    left: usize,
}

impl<'a> Pairs<'a> {
    /// Skips pairs for which `condition` is true, except the last few. It reads only some of the scores, so
    /// the condition must stay false from the first pair for which it is false.
    #[inline]
    fn skip_strides(&mut self, backwards: bool, condition: impl Fn(&Pair<'_>) -> bool) {
        const STRIDE: usize = 8;
        self.skip_steps(STRIDE, backwards, condition);
    }

    /// Skips `step` pairs at a time, while `condition` is true for the last of them.
    #[inline]
    fn skip_steps(&mut self, step: usize, backwards: bool, condition: impl Fn(&Pair<'_>) -> bool) {
        let mut ahead = self.clone();
        while ahead.left >= step
            && ahead.nth_towards(step - 1, backwards).is_some_and(|pair| condition(&pair))
        {
            *self = ahead.clone();
        }
    }

    #[inline]
    fn nth_towards(&mut self, index: usize, backwards: bool) -> Option<Pair<'a>> {
        if backwards { self.nth_back(index) } else { self.nth(index) }
    }
}

impl<'a> Iterator for Pairs<'a> {
    type Item = Pair<'a>;

    #[inline]
    fn next(&mut self) -> Option<Pair<'a>> {
        self.left = self.left.checked_sub(1)?;
        let (pair, next) = pair(self.listpack, self.front?)?;
        self.front = next;
        Some(pair)
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        (self.left, Some(self.left))
    }
}

impl DoubleEndedIterator for Pairs<'_> {
    #[inline]
    fn next_back(&mut self) -> Option<Self::Item> {
        self.left = self.left.checked_sub(1)?;
        let at = self.listpack.previous(self.back?)?;
        self.back = self.listpack.previous(at);
        pair(self.listpack, at).map(|(pair, _)| pair)
    }
}

impl ExactSizeIterator for Pairs<'_> {}
