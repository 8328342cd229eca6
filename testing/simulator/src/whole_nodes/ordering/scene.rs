//! The nodes and the names of the keys of one round.

use super::Pace;
use shoal_state_machine::Rng;

#[derive(Default)]
pub(super) struct Scene {
    pub round: usize,
    pub pace: Pace,
    /// The nodes of the settled cluster before the round.
    pub nodes: Vec<usize>,
    /// At least three hash tags of different slots, and of different shards if possible.
    pub tags: Vec<u32>,
}

impl Scene {
    pub fn any_node(&self, rng: &mut Rng) -> usize {
        self.nodes[rng.index(self.nodes.len())]
    }

    /// Returns the name of a key. `tag_index` chooses the hash tag, and wraps around.
    pub fn key(&self, tag_index: usize, name: &str) -> String {
        format!("{{{}}}round{}-{name}", self.tags[tag_index % self.tags.len()], self.round)
    }

    /// Returns the keys with this name for all hash tags.
    pub fn keys(&self, name: &str) -> Vec<String> {
        (0..self.tags.len()).map(|tag_index| self.key(tag_index, name)).collect()
    }

    /// Draws a number of requests from `least` to `most`. Small numbers are more frequent.
    pub fn pipeline_length(&self, rng: &mut Rng, least: usize, most: usize) -> usize {
        let range = 1 + rng.index(most - least + 1);
        if self.pace == Pace::Pipelined { least + rng.index(range) } else { 1 }
    }
}
