//! Plans and runs a failover, in a cluster or through a Sentinel.

use crate::access::Access;
use crate::check;
use crate::client::Cluster;
use crate::error::{Step, fail};
use crate::node::{Node, parse_address};
use crate::options::Options;
use crate::timeouts::{Deadline, milliseconds};
use shoal_client::{Address, Client, Timeouts};
use shoal_planner::plans::step::{Action, PlannedStep, Risk};
use shoal_protocol::value::Value;
use std::time::Duration;

/// The time limit for a failover. A replica of a cluster gives up after 5 seconds.
const FAILOVER_TIMEOUT: Duration = Duration::from_secs(15);
/// The time for which the other nodes get to learn about a failover.
const AGREEMENT_TIMEOUT: Duration = Duration::from_secs(5);

/// The step in which a member replaces its primary.
pub(crate) fn plan(cluster: &Cluster, replica: usize) -> Step<PlannedStep> {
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
pub(crate) fn run(cluster: &mut Cluster, replica: usize, options: &Options) -> Step<i32> {
    let (_, is_reached) = primary_of(cluster, replica)?;
    let words: &[&str] =
        if is_reached { &["CLUSTER", "FAILOVER"] } else { &["CLUSTER", "FAILOVER", "FORCE"] };
    let member = &mut cluster.members[replica];
    member.call_or_complain(words)?;
    let advice = "The replica needs the votes of most primaries, or of most members of a durable shard. Its log names the reason.";
    wait(advice, options, || member.load().map(|_| !member.node.is_replica()))?;
    // The next command needs a consistent cluster. If that takes longer, its check says so.
    Deadline::of_answer(AGREEMENT_TIMEOUT).wait(|| Ok(check::agree(&check::views(&mut cluster.members))))?;
    Ok(0)
}

/// The step in which the Sentinels replace the primary of a group.
pub(crate) fn plan_group(access: &Access, sentinel: &str, name: &str) -> Step<PlannedStep> {
    let primary = primary_of_group(&mut connect(access, sentinel)?, name)?;
    let text = format!("let the Sentinels replace {primary}, the primary of {name}, with its best replica");
    let why =
        "Shoal's Sentinels wait until the replica has caught up; with others, the last writes can be lost";
    Ok(PlannedStep { from: Some(primary), ..PlannedStep::new(Action::Failover, text, Risk::Medium, why) })
}

/// Starts the planned failover of a group, and waits until the Sentinel names another primary. Returns the exit code.
pub(crate) fn run_group(
    access: &Access,
    sentinel: &str,
    name: &str,
    steps: &[PlannedStep],
    options: &Options,
) -> Step<i32> {
    let mut client = connect(access, sentinel)?;
    let old = primary_of_group(&mut client, name)?;
    if steps.iter().any(|step| step.from.as_ref() != Some(&old)) {
        fail!("The group has another primary since this plan was made. Nothing was done.");
    }
    client
        .run(&["SENTINEL", "FAILOVER", name])
        .or_else(|error| fail!(Node: "Sentinel {sentinel}: {error}"))?;
    wait("The log of the Sentinel names the reason.", options, || {
        Ok(primary_of_group(&mut client, name)? != old)
    })
}

fn wait(advice: &str, options: &Options, mut is_done: impl FnMut() -> Step<bool>) -> Step<i32> {
    let control = &options.control;
    Deadline::of_answer(FAILOVER_TIMEOUT).wait(|| Ok(control.is_cancelled() || is_done()?))?;
    match (is_done()?, control.is_cancelled()) {
        (true, _) => Ok(0),
        (false, true) => fail!(Cancelled: "The failover has been requested, and can still happen."),
        (false, false) => fail!(Timeout: "The failover has not happened. {advice}"),
    }
}

/// The primary of a member, and whether it can be reached.
pub(crate) fn primary_of(cluster: &Cluster, replica: usize) -> Step<(&Node, bool)> {
    let id = cluster.node(replica).primary_id.as_deref().unwrap_or_default();
    let reached =
        cluster.members.iter().find(|member| member.node.id == id).map(|member| (&member.node, true));
    match reached.or_else(|| Some((cluster.find_unreachable(id)?, false))) {
        Some(found) => Ok(found),
        None => fail!("Node {} is not a replica.", cluster.address(replica)),
    }
}

fn connect(access: &Access, sentinel: &str) -> Step<Client> {
    let Some((host, port, _)) = parse_address(sentinel) else { fail!("Invalid address format: {sentinel}") };
    let timeouts = Timeouts::all(milliseconds(access.options.connect_timeout_ms));
    access
        .connect(&Address::Tcp { host, port }, timeouts)
        .or_else(|error| fail!(Node: "Sentinel {sentinel}: {error}"))
}

fn primary_of_group(sentinel: &mut Client, name: &str) -> Step<String> {
    let reply = sentinel.run(&["SENTINEL", "GET-MASTER-ADDR-BY-NAME", name]);
    let reply = reply.or_else(|error| fail!(Node: "The Sentinel does not name the primary: {error}"))?;
    let parts: Vec<_> = reply.as_elements().unwrap_or_default().iter().filter_map(Value::as_text).collect();
    if parts.is_empty() {
        fail!("The Sentinel does not watch a group {name}.");
    }
    Ok(parts.join(":"))
}
