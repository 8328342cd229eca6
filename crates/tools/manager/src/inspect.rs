//! The commands `--cluster check` and `--cluster info`. They change nothing.

use crate::client::Cluster;
use crate::context::{Context, Entry};
use crate::error::{Cause, Outcome};
use crate::health::Health;
use crate::info::KeyCounts;
use crate::operator::ManagerStyle;
use crate::{check, layout};
use shoal_client::{Address, Timeouts};

#[derive(Clone, Debug)]
pub struct Check {
    pub entry: Entry,
    pub searches_multiple_owners: bool,
}

/// Returns the exit code 1 if the cluster has a fault.
pub fn check(command: &Check, context: &Context) -> Outcome<i32> {
    let mut cluster = load(&command.entry, context)?;
    let keys = KeyCounts::collect(&mut cluster)?;
    let multiple_owners = command.searches_multiple_owners;
    let mut findings = if context.operator.manner.is_json {
        check::check_quietly(&mut cluster, multiple_owners)?
    } else {
        if context.operator.manner.style == ManagerStyle::Cli {
            keys.print(&cluster);
        }
        check::check(&mut cluster, multiple_owners)?
    };
    layout::complete(&mut cluster, &mut findings.layout);
    let health = Health::new(&findings.layout, &cluster.unreachable);
    let is_well = findings.is_clean() && !health.has_error();
    if context.operator.manner.is_json {
        let mut report = findings.to_json(&cluster.nodes());
        report["keys"] = keys.to_json(&cluster)["keys"].clone();
        report["ok"] = is_well.into();
        health.add_json(&mut report);
        context.operator.answer(report);
    } else {
        health.print(&context.operator);
        health.print_verdict(&context.operator, findings.is_clean());
    }
    Ok(i32::from(!is_well))
}

/// Shows the keys, slots and replicas of each primary.
pub fn info(entry: &Entry, context: &Context) -> Outcome<i32> {
    let mut cluster = load(entry, context)?;
    let keys = KeyCounts::collect(&mut cluster)?;
    if context.operator.manner.is_json {
        context.operator.answer(keys.to_json(&cluster));
    } else {
        keys.print(&cluster);
    }
    Ok(0)
}

/// Loads the cluster of a node, or the one behind a forwarding port or a proxy.
fn load(entry: &Entry, context: &Context) -> Outcome<Cluster> {
    Cluster::load(entry, context).or_else(|error| {
        let behind =
            || context.access.node_behind(&entry.address(), Timeouts::all(context.access.limits.connect));
        let is_other_port = error.cause == Some(Cause::NotANode);
        match is_other_port.then(behind).flatten() {
            Some(Address::Tcp { host, port }) => Cluster::load(&Entry { host, port }, context),
            _ => Err(error),
        }
    })
}
