//! Runs the steps of the shipped [`Cutover`] that close and reopen the source. Each step can fail, and the process can end after each.

use super::events::Event;
use super::source::Source;
use crate::whole_nodes::keys::Key;
use crate::whole_nodes::operator::Operator;
use shoal_copy_control::{Cutover, CutoverPlan, CutoverStep};
use shoal_formats::destination::{CopyRecord, CopyState};
use shoal_protocol::SlotRanges;

/// After this many steps, nothing fails any more.
const TROUBLED_STEPS: usize = 16;

/// The record of the destination.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Destination {
    Following,
    Noted,
    Open,
}

struct Runner<'a> {
    source: &'a mut Source,
    destination: Destination,
    /// The primaries that the cutover closes.
    fence: Vec<(usize, SlotRanges)>,
    sequence: u64,
}

pub(super) fn run(source: &mut Source) -> Result<(), String> {
    let mut runner = Runner { source, destination: Destination::Following, fence: Vec::new(), sequence: 0 };
    let mut cutover = Cutover::new(CutoverPlan { closes_source: true, reverses: false });
    for count in 0..2 * TROUBLED_STEPS {
        let Some(step) = cutover.step() else { break };
        let is_troubled = count < TROUBLED_STEPS;
        runner.take(step, &mut cutover, is_troubled)?;
        if runner.destination == Destination::Open && runner.writable_primaries() > 0 {
            return Err("both sides of a cutover take writes".to_owned());
        }
        let is_killed = is_troubled && runner.source.rng().chance(1, 25);
        if is_killed || cutover.step().is_none() {
            if runner.destination != Destination::Noted {
                break;
            }
            cutover = Cutover::interrupted();
            runner.fence = runner.source.primaries()?;
        }
    }
    if runner.destination == Destination::Open {
        runner.source.cluster.journal.count("finished switches", 1);
    } else if runner.writable_primaries() != runner.source.primaries()?.len() {
        return Err("the source stays closed after a cutover that has failed".to_owned());
    }
    Ok(())
}

impl Runner<'_> {
    /// A step that fails can have had its effect.
    fn take(&mut self, step: CutoverStep, cutover: &mut Cutover, is_troubled: bool) -> Result<(), String> {
        let fails = is_troubled && self.source.rng().chance(1, 25);
        let has_effect = !fails || self.source.rng().chance(1, 2);
        let result = if has_effect { self.carry_out(step) } else { Ok(()) };
        self.source.cluster.record(|| format!("cutover: {step:?}, fails: {fails}, {result:?}"));
        if fails || result.is_err() {
            cutover.fail();
        } else {
            cutover.succeed();
        }
        // Clients would take the error of a closed source for a fault, so events come only while it is open.
        if step == CutoverStep::Survey && self.source.rng().chance(1, 3) {
            Event::random(self.source, true).cause(self.source)?;
            self.source.settle()?;
        }
        Ok(())
    }

    fn carry_out(&mut self, step: CutoverStep) -> Result<(), String> {
        match step {
            CutoverStep::Survey => self.fence = self.source.primaries()?,
            CutoverStep::Note => self.destination = Destination::Noted,
            CutoverStep::Close => self.set_record(CopyState::Retired)?,
            CutoverStep::Confirm if self.source.primaries()? != self.fence => {
                return Err("the primaries have changed".to_owned());
            }
            CutoverStep::Open => self.destination = Destination::Open,
            CutoverStep::Reopen => self.set_record(CopyState::Open)?,
            CutoverStep::Forget => self.destination = Destination::Following,
            _ => {}
        }
        Ok(())
    }

    fn set_record(&mut self, state: CopyState) -> Result<(), String> {
        self.sequence += 1;
        let cluster = &mut self.source.cluster;
        // A connection of the copy may write to a closed server, so the other commands must not use it.
        let mut operator = Operator::new(cluster.settings.shards);
        for (node, slots) in &self.fence {
            let record =
                CopyRecord { state, sequence: self.sequence, slots: slots.clone(), ..CopyRecord::default() };
            operator.ask(cluster, *node, "DESTINATION CLAIM 1 FORCE")?;
            operator.call(cluster, *node, &["DESTINATION", "SET", &record.to_string()])?;
        }
        Ok(())
    }

    fn writable_primaries(&mut self) -> usize {
        let Source { cluster, operator, .. } = &mut *self.source;
        let shards = cluster.settings.shards;
        let nodes = Vec::from_iter(cluster.nodes());
        let is_writable = |node: &usize| {
            operator.ask(cluster, *node, &format!("SET {} 0 PX 1", Key::probe(shards, node % shards))).is_ok()
        };
        nodes.into_iter().filter(is_writable).count()
    }
}
