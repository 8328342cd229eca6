//! The rule for the verdict of `shoal status`: it says "All is well" only if each key can be written, and each replica that
//! it lists has a link to its primary.
//!
//! The verdict and the truth come from the same instant. So no fault can begin between them, no virtual time passes, and
//! the check does not change the course of a seed.

use shoal_node::Node;
use shoal_node::testing::TestHost;
use shoal_planner::replies::Replies;
use shoal_planner::{Layout, Verdict};
use shoal_state_machine::Now;
use std::collections::BTreeMap;

/// The names of the numbers in a report.
pub(crate) const GOOD: &str = "good verdicts";
pub(crate) const BAD: &str = "bad verdicts";

pub(crate) const REFUSED: &str = "Connection refused";
/// These errors send a client to another node, or ask it to repeat the request while a slot moves.
const REDIRECTIONS: [&str; 3] = ["MOVED", "ASK", "TRYAGAIN"];

/// What a node would reply, and what is true about it.
pub(crate) struct Sample {
    replies: Replies,
    /// The error for a write to each of the keys.
    refusals: Vec<Option<String>>,
    is_synchronized: bool,
}

/// The sample of each node, or the reason for its silence, by address.
pub(crate) struct Samples(pub BTreeMap<String, Result<Sample, String>>);

impl Sample {
    pub fn of(node: &mut Node, now: Now, host: &mut TestHost, keys: &[String]) -> Self {
        let [info, cluster_info, cluster_nodes] = node.status_replies(now, host);
        Self {
            replies: Replies::of(info, cluster_info, cluster_nodes),
            refusals: keys.iter().map(|key| node.refusal_of_write(now, key)).collect(),
            // The writes judge a primary. One without slots may lack its members.
            is_synchronized: !node.is_replica() || node.is_synchronized(),
        }
    }
}

impl Samples {
    pub fn ask(&self, address: &str) -> Result<Replies, shoal_planner::Silence> {
        Ok(self.sample(address)?.replies.clone())
    }

    /// Compares the verdict on a layout with the truth. Returns [`GOOD`] or [`BAD`].
    pub fn check(&self, layout: &Layout, keys: &[String]) -> Result<&'static str, String> {
        if !Verdict::of(layout).is_all_well() {
            return Ok(BAD);
        }
        let members = Vec::from_iter(layout.nodes.iter().map(|node| node.address.as_str()));
        match self.fault(&members, keys) {
            Some(fault) => Err(format!("status says that all is well, but {fault}")),
            None => Ok(GOOD),
        }
    }

    fn fault(&self, members: &[&str], keys: &[String]) -> Option<String> {
        let is_unlinked = |address: &&&str| self.sample(address).is_ok_and(|sample| !sample.is_synchronized);
        if let Some(address) = members.iter().find(is_unlinked) {
            return Some(format!("the replica {address} has no link"));
        }
        keys.iter().enumerate().find_map(|(index, key)| {
            let error = |address: &&str| {
                self.sample(address).map_or_else(Some, |sample| sample.refusals[index].clone())
            };
            let errors: Vec<String> = members.iter().map(error).collect::<Option<_>>()?;
            // While a slot changes its owner, all nodes can redirect for a moment.
            let passes = errors.iter().all(|error| REDIRECTIONS.iter().any(|code| error.starts_with(code)));
            (!passes).then(|| format!("no node takes a write to {key}: {errors:?}"))
        })
    }

    fn sample(&self, address: &str) -> Result<&Sample, String> {
        self.0.get(address).ok_or(REFUSED)?.as_ref().map_err(Clone::clone)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use shoal_node::testing::Fixture;
    use shoal_planner::facts::Form;

    /// Checks a server with these directives. If it `lies`, it gives the replies of a healthy server.
    fn check(directives: &[(&str, &str)], lies: bool) -> Result<&'static str, String> {
        let keys = ["key".to_owned()];
        let sample = |directives| {
            let Fixture { node, host, .. } = &mut Fixture::with_configuration(directives);
            Sample::of(node, host.clock, host, &keys)
        };
        let mut own = sample(directives);
        if lies {
            own.replies = sample(&[]).replies;
        }
        let samples = Samples([("h:1".to_owned(), Ok(own))].into());
        let layout =
            shoal_planner::replies::group(Form::Server, "h:1", &[], &mut |address| samples.ask(address));
        samples.check(&layout, &keys)
    }

    #[test]
    fn a_verdict_that_hides_a_fault_fails_the_run() {
        assert_eq!(check(&[], false), Ok(GOOD));
        for (directive, fault) in
            [(("min-replicas-to-write", "1"), "NOREPLICAS"), (("replicaof", "h 2"), "no link")]
        {
            assert_eq!(check(&[directive], false), Ok(BAD));
            assert!(check(&[directive], true).unwrap_err().contains(fault));
        }
    }
}
