//! The group that `shoal up --sentinel` starts: a primary, its replicas, and the Sentinels that watch them.

use super::plan::Plan;
use crate::survey::{NodeReport, Role};

/// The name of the group for clients of Sentinel.
pub(super) const NAME: &str = "mymaster";
/// The time without an answer after which a Sentinel considers a node as down.
/// It is long enough for a busy machine.
const DOWN_AFTER_MS: u32 = 2000;
const FAILOVER_TIMEOUT_MS: u32 = 10_000;

/// The lines for a node that has lost its directory. `files` are the configurations of the other nodes.
/// Returns `None` if all servers or all Sentinels are lost.
pub(super) fn lines_after_loss(plan: &Plan, port: u16, files: &[(u16, String)]) -> Option<String> {
    let (intact, _) = files.iter().find(|(port, _)| !plan.is_sentinel(*port))?;
    let start = format!("sentinel monitor {NAME} 127.0.0.1 ");
    let mut lines = files.iter().flat_map(|(_, text)| text.lines());
    let primary = lines.find_map(|line| line.strip_prefix(&start)?.split(' ').next()?.parse().ok())?;
    // A lost primary returns as a replica, so that no server copies it.
    // The Sentinels then promote another one.
    let lines = lines_for(plan, port, if primary == port { *intact } else { primary });
    let own = shoal_line(plan, port);
    Some(if files.iter().any(|(_, text)| text.contains(&own)) { lines + &own } else { lines })
}

/// The lines that give a node its role at its first start.
pub(super) fn lines_for(plan: &Plan, port: u16, primary: u16) -> String {
    if !plan.is_sentinel(port) {
        return if port == primary { String::new() } else { format!("replicaof 127.0.0.1 {primary}\n") };
    }
    let quorum = plan.sentinels / 2 + 1;
    let mut lines = format!(
        "sentinel monitor {NAME} 127.0.0.1 {primary} {quorum}\n\
         sentinel down-after-milliseconds {NAME} {DOWN_AFTER_MS}\n\
         sentinel failover-timeout {NAME} {FAILOVER_TIMEOUT_MS}\n"
    );
    for replica in plan.ports().filter(|port| *port != primary && !plan.is_sentinel(*port)) {
        lines.push_str(&format!("sentinel known-replica {NAME} 127.0.0.1 {replica}\n"));
    }
    lines
}

/// The line that only Shoal reads. On one machine, a refused connection proves that a process has ended.
pub(super) fn shoal_line(plan: &Plan, port: u16) -> String {
    if plan.is_sentinel(port) {
        format!("sentinel down-on-refusal {NAME} yes\n")
    } else {
        "replica-protect-data yes\n".to_owned()
    }
}

/// Checks that the group has one primary, and that all Sentinels know the plan. The error is the first
/// problem found.
pub(super) fn health(plan: &Plan, reports: &[NodeReport]) -> Result<(), String> {
    let primary = match reports.iter().filter(|report| report.has_role(Role::Primary)).collect::<Vec<_>>()[..]
    {
        [] => return Err("none of them is a primary".into()),
        [primary] => primary.address(),
        _ => return Err("there are two primaries".into()),
    };
    for report in reports {
        let Some(watched) = report.answer.as_ref().ok().and_then(|answer| answer.watched.as_ref()) else {
            continue;
        };
        let sentinel = report.address();
        if watched.primary != primary || !watched.is_up {
            return Err(format!("the Sentinel {sentinel} does not see the primary {primary}"));
        }
        if watched.replicas < usize::from(plan.replicas) || watched.sentinels < usize::from(plan.sentinels) {
            return Err(format!("the Sentinel {sentinel} does not know all others yet"));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::local::health::readiness;
    use crate::survey::Answer;

    fn plan() -> Plan {
        Plan::with_sentinels(30001).unwrap()
    }

    fn report(port: u16, answer: Answer) -> NodeReport {
        NodeReport { port, added_host: None, process: Some(1), answer: Ok(answer) }
    }

    fn server(port: u16, replication: &str) -> NodeReport {
        report(port, Answer::of_server(port, &format!("run_id:aa\r\n{replication}")).unwrap())
    }

    fn sentinel(port: u16, line: &str) -> NodeReport {
        report(
            port,
            Answer::of_sentinel(port, "bb".into(), &format!("master0:name=mymaster,{line}\r\n")).unwrap(),
        )
    }

    #[test]
    fn each_node_gets_its_role() {
        assert_eq!(lines_for(&plan(), 30001, 30001), "");
        assert_eq!(lines_for(&plan(), 30003, 30001), "replicaof 127.0.0.1 30001\n");
        let lines = lines_for(&plan(), 30004, 30001);
        assert!(lines.starts_with("sentinel monitor mymaster 127.0.0.1 30001 2\n"), "{lines}");
        assert!(lines.ends_with("sentinel known-replica mymaster 127.0.0.1 30003\n"), "{lines}");
    }

    #[test]
    fn a_lost_server_returns_as_a_replica() {
        let files = [(30003, String::new()), (30004, lines_for(&plan(), 30004, 30002))];
        assert_eq!(lines_after_loss(&plan(), 30001, &files).unwrap(), "replicaof 127.0.0.1 30002\n");
        assert_eq!(lines_after_loss(&plan(), 30002, &files).unwrap(), "replicaof 127.0.0.1 30003\n");
        assert_eq!(lines_after_loss(&plan(), 30002, &files[1..]), None);
    }

    #[test]
    fn the_first_problem_is_reported() {
        let primary = "role:master\r\nslave0:ip=127.0.0.1,port=30002,state=online,offset=1,lag=0\r\n\
                       slave1:ip=127.0.0.1,port=30003,state=online,offset=1,lag=0\r\n";
        let replica = "role:slave\r\nmaster_host:127.0.0.1\r\nmaster_port:30001\r\nmaster_link_status:up\r\n";
        let view = "status=ok,address=127.0.0.1:30001,slaves=2,sentinels=3";
        let well = [
            server(30001, primary),
            server(30002, replica),
            server(30003, replica),
            sentinel(30004, view),
            sentinel(30005, view),
            sentinel(30006, view),
        ];
        assert_eq!(readiness(&plan(), &well), Ok(()));
        assert_eq!(well[1].answer.as_ref().unwrap().replica_of().as_deref(), Some("127.0.0.1:30001"));
        let cases = [
            (0, server(30001, replica), "127.0.0.1:30001 is not fed by its primary yet"),
            (1, server(30002, primary), "there are two primaries"),
            (
                2,
                server(30003, &replica.replace(":up", ":down")),
                "127.0.0.1:30003 is not connected to its primary",
            ),
            (
                4,
                sentinel(30005, &view.replace("30001", "30002")),
                "the Sentinel 127.0.0.1:30005 does not see the primary 127.0.0.1:30001",
            ),
            (
                5,
                sentinel(30006, &view.replace("sentinels=3", "sentinels=2")),
                "the Sentinel 127.0.0.1:30006 does not know all others yet",
            ),
        ];
        for (index, changed, expected) in cases {
            let mut reports = well.to_vec();
            reports[index] = changed;
            assert_eq!(readiness(&plan(), &reports), Err(expected.into()));
        }
    }
}
