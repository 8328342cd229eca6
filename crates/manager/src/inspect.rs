//! The commands `--cluster check` and `--cluster info`. They change nothing.

use crate::access::Access;
use crate::check;
use crate::client::{self, Cluster};
use crate::entrance::NO_INFO;
use crate::error::Step;
use crate::health::Health;
use crate::info::KeyCounts;
use crate::layout;
use crate::operator;
use crate::options::{ManagerStyle, Options};
use crate::timeouts::milliseconds;
use shoal_client::{Address, Timeouts};

/// Returns the exit code 1 if the cluster has a fault.
pub fn check(arguments: &[Vec<u8>], options: &Options) -> Step<i32> {
    let mut cluster = load(arguments, options)?;
    let keys = KeyCounts::collect(&mut cluster)?;
    let multiple_owners = options.search_multiple_owners;
    let mut findings = if options.is_json {
        check::check_quietly(&mut cluster, multiple_owners)?
    } else {
        if options.style == ManagerStyle::Cli {
            keys.print(&cluster);
        }
        check::check(&mut cluster, multiple_owners)?
    };
    layout::complete(&mut cluster, &mut findings.layout);
    let health = Health::new(&findings.layout, &cluster.unreachable);
    let is_well = findings.is_clean() && !health.has_error();
    if options.is_json {
        let mut report = findings.to_json(&cluster.nodes());
        report["keys"] = keys.to_json(&cluster)["keys"].clone();
        report["ok"] = is_well.into();
        health.add_json(&mut report);
        operator::answer(report);
    } else {
        health.print();
        health.print_verdict(findings.is_clean());
    }
    Ok(i32::from(!is_well))
}

/// Shows the keys, slots and replicas of each primary.
pub fn info(arguments: &[Vec<u8>], options: &Options) -> Step<i32> {
    let mut cluster = load(arguments, options)?;
    let keys = KeyCounts::collect(&mut cluster)?;
    if options.is_json {
        operator::answer(keys.to_json(&cluster));
    } else {
        keys.print(&cluster);
    }
    Ok(0)
}

/// Loads the cluster of a node, or the one behind a forwarding port or a proxy.
fn load(arguments: &[Vec<u8>], options: &Options) -> Step<Cluster> {
    let (host, port) = client::named_address(arguments)?;
    Cluster::load(&host, port, options).or_else(|error| {
        let timeouts = Timeouts::all(milliseconds(options.connect_timeout_ms));
        let behind = || Access::new(options.clone()).node_behind(&Address::Tcp { host, port }, timeouts);
        let is_other_port = [client::NOT_A_NODE, NO_INFO].iter().any(|text| error.to_string().contains(text));
        match is_other_port.then(behind).flatten() {
            Some(Address::Tcp { host, port }) => Cluster::load(&host, port, options),
            _ => Err(error),
        }
    })
}
