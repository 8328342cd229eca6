//! The groups of synonyms, by term and by group.

use crate::language::words;
use rpds::{RedBlackTreeMapSync, RedBlackTreeSetSync};

/// A query finds a phrase by its first word that is not a stop word. That word must be among this many.
const PHRASE_WORDS_MAX: usize = 4;

/// Groups or terms, each with a stamp. The synonym applies to the documents with the stamp 0, and to those
/// written since then.
type Memberships = Vec<(String, u64)>;

/// The terms are folded. Clones share their entries.
#[derive(Clone, Debug, Default)]
pub struct Synonyms {
    groups: RedBlackTreeMapSync<String, Memberships>,
    /// A group, a term and their stamp.
    members: RedBlackTreeSetSync<(String, String, u64)>,
    /// Each word of a term that is a phrase, with that term.
    phrases: RedBlackTreeSetSync<(String, String)>,
}

/// Whether the words of a term differ from the term itself, as with a space or a hyphen.
pub(super) fn is_phrase(term: &str) -> bool {
    words(term.as_bytes()).next().is_some_and(|(_, word)| word != term)
}

impl Synonyms {
    /// Replaces the groups of a term.
    pub fn set(&mut self, term: String, groups: Memberships) {
        for (group, since) in self.groups.get(&term).into_iter().flatten() {
            self.members.remove_mut(&(group.clone(), term.clone(), *since));
        }
        for (group, since) in &groups {
            self.members.insert_mut((group.clone(), term.clone(), *since));
        }
        if is_phrase(&term) {
            for (_, word) in words(term.as_bytes()).take(PHRASE_WORDS_MAX) {
                let entry = (word.into_owned(), term.clone());
                if groups.is_empty() {
                    self.phrases.remove_mut(&entry);
                } else {
                    self.phrases.insert_mut(entry);
                }
            }
        }
        if groups.is_empty() {
            self.groups.remove_mut(&term);
        } else {
            self.groups.insert_mut(term, groups);
        }
    }

    /// All terms with their groups.
    pub fn terms(&self) -> impl ExactSizeIterator<Item = (&String, &Memberships)> {
        self.groups.iter()
    }

    pub(super) fn groups_of(&self, term: &str) -> &[(String, u64)] {
        self.groups.get(term).map_or(&[], Vec::as_slice)
    }

    /// The terms that are phrases, and have this word near their beginning.
    pub(super) fn phrases_with<'a>(&'a self, word: &'a str) -> impl Iterator<Item = &'a String> {
        let later = self.phrases.range((word.to_owned(), String::new())..);
        later.take_while(move |entry| entry.0 == word).map(|(_, term)| term)
    }

    pub(super) fn has_phrases(&self) -> bool {
        !self.phrases.is_empty()
    }

    pub(super) fn members_of(&self, group: &str) -> Memberships {
        let later = self.members.range((group.to_owned(), String::new(), 0)..);
        later.take_while(|member| member.0 == group).map(|(_, term, since)| (term.clone(), *since)).collect()
    }
}

impl FromIterator<(String, Memberships)> for Synonyms {
    fn from_iter<T: IntoIterator<Item = (String, Memberships)>>(terms: T) -> Self {
        let mut synonyms = Self::default();
        terms.into_iter().for_each(|(term, groups)| synonyms.set(term, groups));
        synonyms
    }
}
