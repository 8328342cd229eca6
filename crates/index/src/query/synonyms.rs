//! The groups of synonyms, by term and by group.

use rpds::{RedBlackTreeMapSync, RedBlackTreeSetSync};

/// Groups or terms, each with a stamp. The synonym applies to the documents with the stamp 0, and to those written since then.
type Memberships = Vec<(String, u64)>;

/// The terms are folded. Clones share their entries.
#[derive(Clone, Debug, Default)]
pub struct Synonyms {
    groups: RedBlackTreeMapSync<String, Memberships>,
    /// A group, a term and their stamp.
    members: RedBlackTreeSetSync<(String, String, u64)>,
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
