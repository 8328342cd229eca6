//! Plans and runs a failover, in a cluster or through a Sentinel.

use crate::access::Access;
use crate::check;
use crate::client::Cluster;
use crate::context::{Context, Entry};
use crate::error::{Outcome, fail};
use crate::node::Node;
use crate::timeouts::{Deadline, SLOW_GOSSIP};
use shoal_client::{Client, Timeouts};
use shoal_planner::plans::step::{Action, PlannedStep, Risk};
use std::time::Duration;

/// The time limit for a failover. A replica of a cluster gives up after 5 seconds.
const FAILOVER_TIMEOUT: Duration = Duration::from_secs(15);
/// The time for which the other nodes get to learn about a failover.
const AGREEMENT_TIMEOUT: Duration = Duration::from_secs(5);

/// The step in which a member replaces its primary.
pub(crate) fn plan(cluster: &Cluster, replica: usize) -> Outcome<PlannedStep> {
    let (primary, is_reached) = primary_of(cluster, replica)?;
    let (risk, why) = match is_reached {
        true => (Risk::Low, "writes wait until the replica has caught up, and none is lost"),
        false => (Risk::High, "the primary cannot be reached, so writes that the replica lacks are lost"),
    };
    let replica = cluster.node(replica);
    let text = format!("let {} replace its primary {}", replica.address(), primary.address());
    Ok(PlannedStep::new(Action::Failover, text, risk, why).from(primary).to(replica))
}

/// Starts the failover, and waits until all members know the new primary. Returns the exit code.
pub(crate) fn run(cluster: &mut Cluster, replica: usize, context: &Context) -> Outcome<i32> {
    let (_, is_reached) = primary_of(cluster, replica)?;
    let words: &[&str] =
        if is_reached { &["CLUSTER", "FAILOVER"] } else { &["CLUSTER", "FAILOVER", "FORCE"] };
    let member = &mut cluster.members[replica];
    member.call_or_complain(words)?;
    let advice = "The replica needs the votes of most primaries, or of most members of a durable shard. Its log names the reason.";
    wait(advice, context, || member.load().map(|_| !member.node.is_replica()))?;
    // The next command needs a consistent cluster. If that takes longer, its check says so.
    let subject = format!("all nodes to learn about the new primary. {SLOW_GOSSIP}");
    Deadline::of_answer(AGREEMENT_TIMEOUT, &context.operator)
        .wait(&subject, || Ok(check::agree(&check::views(&mut cluster.members))))?;
    Ok(0)
}

/// The step in which the Sentinels replace the primary of a group.
pub(crate) fn plan_group(access: &Access, sentinel: &Entry, name: &str) -> Outcome<PlannedStep> {
    let primary = primary_of_group(&mut connect(access, sentinel)?, name)?;
    let text = format!("let the Sentinels replace {primary}, the primary of {name}, with its best replica");
    let why =
        "Shoal's Sentinels wait until the replica has caught up; with others, the last writes can be lost";
    Ok(PlannedStep { from: Some(primary), ..PlannedStep::new(Action::Failover, text, Risk::Medium, why) })
}

/// Starts the planned failover of a group, and waits until the Sentinel names another primary.
/// Returns the exit code.
pub(crate) fn run_group(
    sentinel: &Entry,
    name: &str,
    steps: &[PlannedStep],
    context: &Context,
) -> Outcome<i32> {
    let mut client = connect(&context.access, sentinel)?;
    let old = primary_of_group(&mut client, name)?;
    if steps.iter().any(|step| step.from.as_ref() != Some(&old)) {
        fail!("The group has another primary since this plan was made. Nothing was done.");
    }
    client
        .run(&["SENTINEL", "FAILOVER", name])
        .or_else(|error| fail!(Node: "Sentinel {sentinel}: {error}"))?;
    wait("The log of the Sentinel names the reason.", context, || {
        Ok(primary_of_group(&mut client, name)? != old)
    })
}

fn wait(advice: &str, context: &Context, mut is_done: impl FnMut() -> Outcome<bool>) -> Outcome<i32> {
    let control = &context.control;
    let subject = format!("the failover. The replica must first catch up with its primary. {advice}");
    Deadline::of_answer(FAILOVER_TIMEOUT, &context.operator)
        .wait(&subject, || Ok(control.is_cancelled() || is_done()?))?;
    match (is_done()?, control.is_cancelled()) {
        (true, _) => Ok(0),
        (false, true) => fail!(Cancelled: "The failover has been requested, and can still happen."),
        (false, false) => fail!(Timeout: "The failover has not happened. {advice}"),
    }
}

/// The primary of a member, and whether it can be reached.
pub(crate) fn primary_of(cluster: &Cluster, replica: usize) -> Outcome<(&Node, bool)> {
    let id = cluster.node(replica).primary_id.as_deref().unwrap_or_default();
    let reached =
        cluster.members.iter().find(|member| member.node.id == id).map(|member| (&member.node, true));
    match reached.or_else(|| Some((cluster.find_unreachable(id)?, false))) {
        Some(found) => Ok(found),
        None => fail!("Node {} is not a replica.", cluster.address(replica)),
    }
}

fn connect(access: &Access, sentinel: &Entry) -> Outcome<Client> {
    access
        .connect(&sentinel.address(), Timeouts::all(access.limits.connect))
        .or_else(|error| fail!(Node: "Sentinel {sentinel}: {error}"))
}

fn primary_of_group(sentinel: &mut Client, name: &str) -> Outcome<String> {
    match shoal_client::primary_of_group(sentinel, name) {
        Ok(Some((host, port))) => Ok(format!("{host}:{port}")),
        Ok(None) => fail!("The Sentinel does not watch a group {name}."),
        Err(error) => fail!(Node: "The Sentinel does not name the primary: {error}"),
    }
}
