//! Applies the [rule for verdicts](crate::verdicts) to servers outside a cluster.

use super::world::World;
use crate::verdicts::{Sample, Samples};
use shoal_node::testing::Fixture;
use shoal_planner::facts::Form;

/// The time between two checks. It is not a multiple of a second, so that it meets the timers of the nodes in all phases.
pub(crate) const VERDICT_INTERVAL_MS: u64 = 1350;

impl World {
    /// Checks the verdict of `shoal status` at each primary.
    pub(super) fn check_verdicts(&mut self) -> Result<(), String> {
        let primaries = self.members.iter().filter(|member| member.is_primary);
        let groups = Vec::from_iter(primaries.map(|member| (member.port, Vec::new())));
        for name in self.check_groups(Form::Server, &groups)? {
            self.report.add(name, 1);
        }
        Ok(())
    }

    /// Checks the verdict on each primary with the ports of its known replicas. Returns the number to count for each.
    pub fn check_groups(
        &mut self,
        form: Form,
        groups: &[(u16, Vec<u16>)],
    ) -> Result<Vec<&'static str>, String> {
        let keys = ["key".to_owned()];
        let address = |port: &u16| format!("127.0.0.1:{port}");
        let running = self.members.iter_mut().filter_map(|member| {
            let Fixture { node, host, .. } = member.fixture.as_mut()?;
            Some((address(&member.port), Ok(Sample::of(node, host.clock, host, &keys))))
        });
        let samples = Samples(running.collect());
        let check = |(primary, replicas): &(u16, Vec<u16>)| {
            let replicas = Vec::from_iter(replicas.iter().map(address));
            let ask = &mut |address: &str| samples.ask(address);
            samples.check(&shoal_planner::replies::group(form, &address(primary), &replicas, ask), &keys)
        };
        groups.iter().map(check).collect()
    }
}
