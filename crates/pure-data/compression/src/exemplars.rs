//! The exemplars that new frames may use, and the search for the one that resembles a value.

use crate::dictionary::{Dictionary, Exemplar, Tables};
use crate::features::Features;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Further templates are compressed without an exemplar. The rents find this many in any order of the values,
/// but many more only if similar values follow each other. The memory would then depend on that order.
const EXEMPLARS_MAX: usize = 512;
/// One common feature can be an accident.
const VOTES_MIN: usize = 2;
/// A value tests a new exemplar if they have this part of its features in common.
const TRIAL_SHARE: usize = 6;

#[derive(Default)]
pub(crate) struct Exemplars {
    /// No number is used twice.
    members: BTreeMap<u64, Member>,
    next_number: u64,
    /// A feature belongs to the oldest member that has it.
    by_feature: BTreeMap<u32, u64>,
}

pub(crate) struct Member {
    pub exemplar: Arc<Exemplar>,
    /// The exemplar together with the present tables.
    pub dictionary: Arc<Dictionary>,
    /// The features of the bytes that older exemplars lacked.
    pub features: Box<Features>,
    /// It has shrunk a value. Until then, it only seems to resemble others.
    pub is_proven: bool,
}

impl Exemplars {
    /// The number of the accepted member with the most of these features. A member that is not proven needs
    /// many, because its first user decides about it.
    pub fn find(&self, features: &Features, accepts: impl Fn(u64, &Member) -> bool) -> Option<u64> {
        let mut votes = Vec::from_iter(features.iter().filter_map(|feature| self.by_feature.get(&feature)));
        votes.sort_unstable();
        let groups = votes.chunk_by(|one, other| one == other).filter(|group| group.len() >= VOTES_MIN);
        let accepted = groups.filter(|group| {
            let member = self.member(*group[0]);
            accepts(*group[0], member)
                && (member.is_proven || group.len() >= features.iter().len() / TRIAL_SHARE)
        });
        accepted.max_by_key(|group| group.len()).map(|group| *group[0])
    }

    pub fn member(&self, number: u64) -> &Member {
        &self.members[&number]
    }

    /// The first number from this one on.
    pub fn next_from(&self, number: u64) -> Option<u64> {
        self.members.range(number..).next().map(|(number, _)| *number)
    }

    pub fn has_room(&self) -> bool {
        self.members.len() < EXEMPLARS_MAX
    }

    pub fn add(&mut self, exemplar: Arc<Exemplar>, features: &Features, tables: &Arc<Tables>) {
        let number = self.next_number;
        self.next_number += 1;
        features.iter().for_each(|feature| _ = self.by_feature.entry(feature).or_insert(number));
        let dictionary = Dictionary::new(tables, Some(&exemplar));
        let features = Box::new(*features);
        self.members.insert(number, Member { exemplar, dictionary, features, is_proven: false });
    }

    pub fn prove(&mut self, number: u64) {
        self.members.entry(number).and_modify(|member| member.is_proven = true);
    }

    /// Its values keep a retired exemplar until they are compressed again.
    pub fn retire(&mut self, number: u64) {
        let Some(member) = self.members.remove(&number) else { return };
        member.exemplar.retire();
        for feature in member.features.iter() {
            if self.by_feature.get(&feature) == Some(&number) {
                self.by_feature.remove(&feature);
            }
        }
    }

    pub fn retire_all(&mut self) {
        std::mem::take(&mut self.members).values().for_each(|member| member.exemplar.retire());
        self.by_feature.clear();
    }

    pub fn use_tables(&mut self, tables: &Arc<Tables>) {
        for member in self.members.values_mut() {
            member.dictionary = Dictionary::new(tables, Some(&member.exemplar));
        }
    }
}
