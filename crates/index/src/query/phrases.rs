//! Finds all phrases in one pass over the words of a text (Aho and Corasick, 1975).

use std::collections::{BTreeMap, VecDeque};

/// A state is the beginning of a phrase. State 0 is the empty beginning.
pub struct Phrases<'a> {
    states: Vec<State<'a>>,
    present: usize,
}

#[derive(Default)]
struct State<'a> {
    next: BTreeMap<&'a str, usize>,
    /// The longest other state that is a suffix of this one.
    fallback: usize,
    /// The words of the longest phrase that ends here.
    length: usize,
}

impl<'a> Phrases<'a> {
    pub fn new(phrases: &[Vec<&'a str>]) -> Self {
        let mut all = Self { states: vec![State::default()], present: 0 };
        // Shorter states come first, so each fallback is complete before its use.
        let mut pending = VecDeque::from_iter(phrases.iter().map(|words| (words, 0, 0)));
        while let Some((words, at, parent)) = pending.pop_front() {
            let Some(word) = words.get(at) else { continue };
            let new = all.states.len();
            let state = *all.states[parent].next.entry(word).or_insert(new);
            if state == new {
                let fallback = if parent == 0 { 0 } else { all.after(all.states[parent].fallback, word) };
                all.states.push(State { fallback, length: all.states[fallback].length, ..State::default() });
            }
            if at + 1 == words.len() {
                all.states[state].length = words.len();
            }
            pending.push_back((words, at + 1, state));
        }
        all
    }

    /// Takes the next word of the text. Returns the length of the longest phrase that it ends, or 0.
    pub fn advance(&mut self, word: &str) -> usize {
        self.present = self.after(self.present, word);
        self.states[self.present].length
    }

    fn after(&self, mut state: usize, word: &str) -> usize {
        loop {
            match self.states[state].next.get(word) {
                Some(next) => return *next,
                None if state == 0 => return 0,
                None => state = self.states[state].fallback,
            }
        }
    }
}
