//! The node that asks the planner for the next step, and orders it.

use super::losses::Losses;
use super::message::{Event, Message, Report, State, Status, Task, TaskOrder};
use super::record::Record;
use super::reports::Reports;
use super::shared_goal::{Change, SharedGoal};
use super::{Action, ORDER_VALID_MS, Output, REPEAT_MS, Turn, address_of, is_founded, running_nodes};
use crate::{LogLevel, NodeId};
use shoal_planner::steps::{has_equal_shares, lacks_members, unfit_members};
use shoal_planner::{Cause, Goal, HealingStep, Layout, Next, Node, Obstacle};
use shoal_state_machine::{Backoff, Monotonic, record_situation};

/// A shorter silence of a node is the usual delay of its reports.
const SILENCE_MS: u64 = 3000;
/// Nodes and primaries spread only this long after a loss or a return, so that a rolling restart does not
/// meet further failovers.
const CALM_MS: u64 = 3000;
/// The delays before a step is repeated.
const RETRIES: Backoff = Backoff::new(1000, 30_000);
/// The same for a step that only spreads the nodes.
const VOLUNTARY_RETRIES: Backoff = Backoff::new(1000, 600_000);
/// A status names at most this number of unfit members.
const UNFIT_MAX: usize = 256;

const NO_OWNER: &str = "This node has met a cluster, but none of its primaries with slots. Start those that do not run. Only if they are \
                        lost, send CLUSTER FAILOVER TAKEOVER to a replica of each.";

#[derive(Debug, Default)]
pub(super) struct Coordinator {
    reports: Reports,
    has_news: bool,
    last_step: Option<LastStep>,
    silent_since: Option<Monotonic>,
    /// The last status, and the time at which it was sent.
    status: Option<(Status, Monotonic)>,
}

#[derive(Debug)]
struct LastStep {
    event: Event,
    /// The slots that its node had before. The same step with the same slots is a repetition.
    slots: Vec<(u16, u16)>,
    number: u64,
    ordered_at: Monotonic,
    retry_ms: u64,
}

type Verdict = (State, String);

impl Coordinator {
    pub fn record_report(&mut self, from: NodeId, at: Monotonic, report: Report) {
        let is_same = |old: &Report| Report { stamp_ms: report.stamp_ms, ..old.clone() } == report;
        self.has_news |= !self.reports.report(from).is_some_and(is_same);
        self.reports.record(from, at, report);
    }

    pub fn tick(&mut self, turn: &mut Turn<'_>, record: &mut Record, losses: &Losses) {
        let is_due = self.status.as_ref().is_none_or(|(_, at)| turn.now.ms_since(*at) >= REPEAT_MS);
        let is_working = self.status.as_ref().is_some_and(|(status, _)| status.state == State::Working);
        if !(std::mem::take(&mut self.has_news) || is_due || is_working) {
            return;
        }
        self.reports.drop_old(turn.now);
        let layout = self.reports.layout(turn, losses, record.shared_goal());
        let goal = goal_of(turn, record.shared_goal());
        let (state, detail) = self.decide(turn, record, losses, &goal, &layout);
        let shared_goal = record.shared_goal().cloned();
        let unfit = (unfit_members(&goal, &layout).into_iter())
            .filter(|(_, unfitness)| !unfitness.is_brief())
            .filter_map(|(node, unfitness)| Some((NodeId::parse(node.id.as_bytes())?, unfitness)))
            .take(UNFIT_MAX)
            .collect();
        let status =
            Status { state, detail, lacks_members: lacks_members(&goal, &layout), unfit, shared_goal };
        if is_due || self.status.as_ref().is_none_or(|(last, _)| *last != status) {
            turn.send(self.reports.reports().map(|(id, _)| id).collect(), &Message::Status(status.clone()));
            self.status = Some((status, turn.now));
        }
    }

    fn decide(
        &mut self,
        turn: &mut Turn<'_>,
        record: &mut Record,
        losses: &Losses,
        goal: &Goal,
        layout: &Layout,
    ) -> Verdict {
        if turn.view.identity.cluster_id.is_some() && !is_founded(turn.view) {
            return (State::Waiting, NO_OWNER.to_owned());
        }
        let next = shoal_planner::next(goal, layout);
        let is_silent = matches!(next, Next::Wait(Obstacle::Silent(_)));
        self.silent_since = is_silent.then(|| self.silent_since.unwrap_or(turn.now));
        if self.awaits_order(turn.now)
            || self.silent_since.is_some_and(|at| turn.now.ms_since(at) < SILENCE_MS)
        {
            return self.working();
        }
        if let Next::Wait(obstacle @ (Obstacle::Silent(_) | Obstacle::NoMajority)) = &next {
            return (State::Waiting, obstacle.to_string());
        }
        let may_disagree = (record.shared_goal().is_none() || !is_founded(turn.view))
            && !matches!(next, Next::Wait(Obstacle::Busy(_) | Obstacle::NeedsMembers(_)));
        if let Some(reason) = may_disagree.then(|| self.disagreement(turn, &next)).flatten() {
            return (State::Waiting, reason);
        }
        // An unfit node can stay for long, so the cluster gets its ID beside it.
        let has_size = match next {
            Next::Wait(Obstacle::Unfit(_, unfitness)) => !unfitness.is_brief(),
            _ => next == Next::Reached,
        };
        if let Some(shared_goal) = self.next_shared_goal(turn, record.shared_goal(), layout, has_size) {
            record.learn(turn, Some(&shared_goal));
            return self.working();
        }
        // All nodes have this shared goal now, so no other coordinator has another cluster ID.
        if has_size
            && turn.view.identity.cluster_id.is_none()
            && let Some(shared_goal) = record.shared_goal()
        {
            turn.outputs.push(Output::ClusterId(shared_goal.cluster_id));
        }
        let is_paused = record.shared_goal().is_some_and(|shared_goal| shared_goal.is_paused);
        match next {
            Next::Step(step, cause) if is_paused => {
                (State::Paused, format!("Next, {step}, because {cause}."))
            }
            Next::Wait(obstacle) if is_paused => (State::Paused, obstacle.to_string()),
            Next::Reached if is_paused => (State::Paused, "No step is needed.".to_owned()),
            Next::Step(_, cause @ (Cause::CrowdedMembers | Cause::CrowdedPrimaries))
                if losses.calm_for_ms(turn.now) < CALM_MS =>
            {
                (State::Working, format!("The next step follows soon, because {cause}."))
            }
            Next::Step(step, cause) => self.order(turn, &step, cause),
            Next::Wait(obstacle @ Obstacle::Busy(_)) => (State::Working, obstacle.to_string()),
            Next::Wait(obstacle @ Obstacle::Unfit(_, unfitness)) if unfitness.is_brief() => {
                (State::Working, obstacle.to_string())
            }
            Next::Wait(obstacle) => (State::Waiting, obstacle.to_string()),
            Next::Reached if self.reports.reports().any(|(_, report)| report.work.is_down) => {
                (State::Working, "Some nodes do not serve yet.".to_owned())
            }
            Next::Reached => self.reach(turn, record.shared_goal()),
        }
    }

    fn working(&self) -> Verdict {
        let step = self
            .last_step
            .as_ref()
            .map(|LastStep { event, .. }| format!("{}, because {}.", event.what, event.why));
        (State::Working, step.unwrap_or_else(|| "The nodes exchange their reports.".to_owned()))
    }

    fn reach(&mut self, turn: &Turn<'_>, shared_goal: Option<&SharedGoal>) -> Verdict {
        self.last_step = None;
        let size = shared_goal.map_or(turn.settings.line, |shared_goal| shared_goal.size);
        (State::Reached, format!("The cluster has {}.", size.describe()))
    }

    /// Whether the last order is still valid, and its node has not reported its result.
    fn awaits_order(&self, now: Monotonic) -> bool {
        self.last_step.as_ref().is_some_and(|last| {
            let is_done = last.number == 0
                || self.reports.report(last.event.node).is_some_and(|report| report.order == last.number);
            !is_done && now.ms_since(last.ordered_at) <= ORDER_VALID_MS
        })
    }

    /// The reason why these nodes can neither found a cluster nor give their cluster its first goal.
    fn disagreement(&self, turn: &Turn<'_>, next: &Next<'_>) -> Option<String> {
        let reports =
            || running_nodes(turn.view).filter_map(|node| Some((node, self.reports.report(node.id)?)));
        if let Some((node, report)) = reports().find(|(_, report)| report.line != turn.settings.line) {
            let one = report.line.describe();
            let other = turn.settings.line.describe();
            return Some(format!(
                "{} wants {one}, but {} wants {other}.",
                address_of(node),
                address_of(turn.me)
            ));
        }
        let (node, report) = reports().find(|(_, report)| !report.gap.is_empty())?;
        let count = if let Next::Wait(Obstacle::TooFewNodes { present, wanted }) = next {
            format!("{present} of {wanted} nodes have met. ")
        } else {
            String::new()
        };
        Some(format!("{count}{} {}", address_of(node), report.gap))
    }

    /// Returns a change of the shared goal, which all nodes must know before the next step.
    fn next_shared_goal(
        &self,
        turn: &mut Turn<'_>,
        shared_goal: Option<&SharedGoal>,
        layout: &Layout,
        has_size: bool,
    ) -> Option<SharedGoal> {
        let line = turn.settings.line;
        let Some(old) = shared_goal else {
            let cluster_id = turn.view.identity.cluster_id.unwrap_or_else(|| turn.rng.next_u64());
            return is_founded(turn.view).then(|| SharedGoal::new(cluster_id, line));
        };
        // An absent member may still have the old numbers. One that was replaced has no say.
        let misses_member = |primary: &Node| {
            let running = layout.shard(primary).filter(|node| !node.is_lost()).count();
            primary.is_lost()
                || running <= usize::from(old.size.replicas) && layout.replicas(primary).any(Node::is_lost)
        };
        if line != old.line
            && !layout.owners().any(misses_member)
            && self.reports.reports().all(|(_, report)| report.line == line && report.is_line_new)
        {
            let change =
                Change { shards: Some(line.shards), replicas: Some(line.replicas), ..Change::default() };
            return Some(SharedGoal { line, ..old.changed(change) });
        }
        // An obstacle can make the goal look as near as possible while slots still have to move.
        let balances = layout.owners().count() != usize::from(old.size.shards)
            || old.balances && !(has_size && has_equal_shares(layout));
        (balances != old.balances).then(|| SharedGoal {
            revision: old.revision.saturating_add(1),
            balances,
            ..old.clone()
        })
    }

    fn order(&mut self, turn: &mut Turn<'_>, step: &HealingStep<'_>, cause: Cause) -> Verdict {
        let Some((node, id, task)) = task_of(turn, step) else { return self.working() };
        let is_promotion = matches!(step, HealingStep::Promote(_));
        let event = Event { node: id, what: step.to_string(), why: cause.to_string(), is_promotion };
        let repeated = self.last_step.as_ref().filter(|last| last.event == event && last.slots == node.slots);
        if repeated.is_some_and(|last| turn.now.ms_since(last.ordered_at) < last.retry_ms) {
            let trouble =
                self.reports.report(id).map(|report| &report.trouble).filter(|text| !text.is_empty());
            let failure =
                trouble.map(|trouble| format!("A step has failed, and is repeated soon: {step}. {trouble}"));
            return failure.map_or_else(|| self.working(), |text| (State::Waiting, text));
        }
        let is_voluntary = matches!(cause, Cause::CrowdedMembers | Cause::CrowdedPrimaries);
        let retries = if is_voluntary { VOLUNTARY_RETRIES } else { RETRIES };
        let retry_ms = retries.next_ms(repeated.map_or(0, |last| last.retry_ms));
        let mut number = 0;
        match task.zip(self.reports.report(id)) {
            Some((task, report)) => {
                number = turn.rng.next_u64().max(1);
                let order = TaskOrder { number, stamp_ms: report.stamp_ms, primary: report.primary, task };
                turn.send(vec![id], &Message::Order(order));
            }
            None if node.is_lost() => turn.outputs.push(Output::Act(Action::Forget(id))),
            None => return self.working(),
        }
        turn.log(LogLevel::Verbose, format!("Ordering a step: {step}."));
        turn.send(self.reports.reports().map(|(id, _)| id).collect(), &Message::Event(event.clone()));
        self.last_step =
            Some(LastStep { event, slots: node.slots.clone(), number, ordered_at: turn.now, retry_ms });
        self.working()
    }
}

fn goal_of(turn: &Turn<'_>, shared_goal: Option<&SharedGoal>) -> Goal {
    let size = shared_goal.map_or(turn.settings.line, |shared_goal| shared_goal.size);
    Goal {
        shards: size.shards.into(),
        replicas: size.replicas.into(),
        leaving: shared_goal
            .into_iter()
            .flat_map(|shared_goal| &shared_goal.leaving)
            .map(NodeId::to_string)
            .collect(),
        balances: shared_goal.is_some_and(|shared_goal| shared_goal.balances),
        uses_all_nodes: false,
        replace_after_ms: turn.settings.replace_after_ms,
        forget_after_ms: turn.settings.forget_after_ms,
    }
}

/// Returns the node that a step concerns, its ID and its task. A lost node has none.
/// The coordinator forgets it, or else its primary, if only that one knows it.
fn task_of<'a>(turn: &Turn<'_>, step: &HealingStep<'a>) -> Option<(&'a Node, NodeId, Option<Task>)> {
    let id_of = |node: &Node| NodeId::parse(node.id.as_bytes());
    let (node, task) = match *step {
        HealingStep::Replicate { replica, primary } => (replica, Some(Task::Replicate(id_of(primary)?))),
        HealingStep::Release(replica) => (replica, Some(Task::Release)),
        HealingStep::Promote(replica) => (replica, Some(Task::Promote)),
        HealingStep::Found(primary) => (primary, Some(Task::Found)),
        HealingStep::MoveSlots { source, target, ref slots } => {
            let slots = slots.iter().flat_map(|&(first, last)| first..=last).collect();
            (source, Some(Task::MoveSlots(id_of(target)?, slots)))
        }
        HealingStep::Forget(lost) if turn.view.node_by_name(lost.id.as_bytes()).is_none() => {
            record_situation("the coordinator does not know a lost member", || true);
            let primary = NodeId::parse(lost.primary()?.as_bytes())?;
            return Some((lost, primary, Some(Task::Forget(id_of(lost)?))));
        }
        HealingStep::Forget(lost) => (lost, None),
    };
    Some((node, id_of(node)?, task))
}
