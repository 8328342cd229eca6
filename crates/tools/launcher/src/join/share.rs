//! The share of memory of each node, if `maxmemory` is a percentage.
//!
//! A further node makes each share smaller, but the data of the others shrink only when slots have moved. So
//! `maxmemory-servers` keeps its earlier value at the start, and the supervisor raises it when the data fit.

use shoal_planner::facts::Facts;
use shoal_planner::findings::Level;
use shoal_planner::verdict::Remark;

use super::machine;
use crate::connection::{connect_own, directive_at};
use crate::directives::Directives;
use crate::directory::DataDirectory;
use crate::progress::say;

pub(super) const SHARES: &str = "maxmemory-servers";
/// The data must fill less than this part of the new limit, in percent. A fuller node would get a warning.
const FILLED_MAX_PERCENT: u64 = 90;
/// The same while the further nodes are spares. The shares do not overlap then, so a change can wait.
const FILLED_MAX_WITH_SPARES_PERCENT: u64 = 50;

/// The number of shares is less than the number of nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Held {
    pub shares: usize,
    nodes: usize,
}

impl Held {
    /// `None` if the saved number of shares suffices for this number of nodes.
    pub(super) fn of(saved: &Directives, nodes: usize) -> Option<Self> {
        let shares = saved.text(SHARES)?.parse().ok()?;
        (1..nodes).contains(&shares).then_some(Self { shares, nodes })
    }

    pub(super) fn remark(self) -> Remark {
        let Self { shares, nodes } = self;
        let text =
            format!("The {nodes} nodes of this machine still divide their memory into {shares} shares.");
        let advice = "Their limits fall when their data fit. If this lasts, delete keys or add memory.";
        Remark::new(Level::Note, &text, advice)
    }

    /// Gives each node its own share, if no data exceed it.
    pub(super) fn review(self, directory: &DataDirectory, facts: &[&Facts], in_use: usize) {
        let ports = machine::ports(directory);
        let is_percentage = |port: &u16| {
            let limit = connect_own(directory, *port)
                .ok()
                .and_then(|mut node| directive_at(&mut node, "maxmemory").ok());
            limit.is_none_or(|limit| limit.ends_with(b"%"))
        };
        if facts.len() < self.nodes || !self.may_end(facts, in_use) && ports.iter().any(is_percentage) {
            return;
        }
        let words = ["CONFIG", "SET", SHARES, &self.nodes.to_string()];
        let has_changed =
            |port: &u16| connect_own(directory, *port).is_ok_and(|mut client| client.run(&words).is_ok());
        // After a failure, the next review tries again.
        if ports.iter().all(has_changed)
            && machine::save_directive(directory, SHARES, &self.nodes.to_string()).is_ok()
        {
            say(&format!("The {} nodes of this machine now have equal shares of its memory.\n", self.nodes));
        }
    }

    /// `in_use` is the number of nodes that belong to a shard.
    fn may_end(self, facts: &[&Facts], in_use: usize) -> bool {
        let overlaps = in_use > self.shares;
        let percent = if overlaps { FILLED_MAX_PERCENT } else { FILLED_MAX_WITH_SPARES_PERCENT };
        facts.iter().all(|facts| {
            let is_settled = !facts.is_loading
                && facts.link.as_ref().is_none_or(|link| link.is_up)
                && facts.goal.as_ref().is_some_and(|goal| goal.state == "reached");
            let limit_bytes = (facts.memory_max_bytes / self.nodes as u64).saturating_mul(self.shares as u64);
            // A cache fills any limit.
            is_settled
                && (facts.needed_memory_bytes() < limit_bytes / 100 * percent || facts.evicts && overlaps)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_smaller_number_of_shares_is_held() {
        let held = |text: &str| Held::of(&Directives::parse(text.as_bytes()), 4).map(|held| held.shares);
        assert_eq!(held("maxmemory-servers 1\nmaxmemory-servers 3\n"), Some(3));
        for text in ["", "maxmemory-servers 4", "maxmemory-servers 5", "maxmemory-servers 0"] {
            assert_eq!(held(text), None, "{text}");
        }
    }

    #[test]
    fn the_limit_falls_only_when_the_data_fit() {
        for (used, policy, state, in_use, may_end) in [
            (2600, "noeviction", "reached", 4, true),
            (2700, "noeviction", "reached", 4, false),
            (2600, "noeviction", "working", 4, false),
            (2600, "noeviction", "reached", 3, false),
            (1400, "noeviction", "reached", 3, true),
            (4000, "allkeys-lru", "reached", 3, false),
            (4000, "allkeys-lru", "reached", 4, true),
        ] {
            let info = format!(
                "maxmemory:4000\nused_memory:{used}\nmaxmemory_policy:{policy}\ncluster_goal_state:{state}\n"
            );
            let found = Held { shares: 3, nodes: 4 }.may_end(&[&Facts::read(&info, "")], in_use);
            assert_eq!(found, may_end, "{info}{in_use}");
        }
    }
}
