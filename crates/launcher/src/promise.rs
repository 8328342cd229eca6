//! The promise of `durability`: the level in the files of the nodes, the readiness of the shards, and the line for the user.
//!
//! `--durable` only decides the first configuration. Users can change the level later, so the answers of the nodes count.

use super::plan::Plan;
use super::survey::{Answer, NodeReport, Role};
use shoal_cli::Durability;

/// A shard has at most this many members. Further replicas do not count.
const MEMBERS_MAX: usize = 9;

/// The line for the configuration of a server. `files` are the configurations of the other nodes, if they exist already.
/// A node that has lost its directory gets their level.
pub(super) fn config_line(plan: &Plan, files: &[(u16, String)]) -> String {
    let level = match files.iter().find(|(port, _)| !plan.is_sentinel(*port)) {
        Some((_, text)) => text.lines().rev().find_map(level_of_line),
        None => plan.is_durable.then_some("disk"),
    };
    level.map(|level| format!("durability {level}\n")).unwrap_or_default()
}

/// Checks that each durable shard keeps its promise with all its replicas. The error is the first problem found.
pub(super) fn readiness(reports: &[NodeReport]) -> Result<(), String> {
    for (report, primary) in primaries(reports) {
        let Some(durability) = &primary.durability else { continue };
        let is_member = |answer: &&Answer| {
            answer.role == Role::Replica
                && answer.primary_id.as_ref().is_none_or(|id| *id == primary.id)
                && answer.durability.as_ref().is_some_and(|own| own.level == durability.level)
        };
        let expected = 1 + reports.iter().flat_map(|report| &report.answer).filter(is_member).count();
        let expected = expected.min(MEMBERS_MAX);
        let (address, in_step) = (report.address(), durability.members_in_step);
        if durability.state == "alone" && expected == 1 {
            continue;
        }
        if !durability.holds {
            return Err(format!("{address} is not durable, because {}", durability.cause()));
        }
        if in_step < expected {
            return Err(format!("{address} has {in_step} of {expected} members in step"));
        }
    }
    Ok(())
}

/// Describes the promise of the weakest shard in one line. The text is empty if `durability` is not in use.
pub(super) fn line(plan: &Plan, reports: &[NodeReport]) -> String {
    let levels: Vec<Option<&Durability>> =
        primaries(reports).map(|(_, answer)| answer.durability.as_ref()).collect();
    let durable = || levels.iter().flatten();
    let is_async = levels.contains(&None);
    let text = match durable().map(|durability| durability.members).min() {
        None if !(plan.is_durable && is_async) => return String::new(),
        Some(members) if !is_async => {
            let level = if durable().all(|own| own.level == "disk") { "disk" } else { "replicated" };
            if durable().all(|own| own.holds) && durable().any(|own| !own.lagging.is_empty()) {
                format!("durability {level} holds, but a member is missing or behind.")
            } else if durable().all(|own| own.holds || own.state == "alone") {
                format!("durability {level}. {}", Durability::explain_size(members))
            } else {
                format!("durability {level} does not hold now in every shard.")
            }
        }
        _ => "A primary has durability async, so it can lose confirmed writes.".to_owned(),
    };
    format!("Promise:  {text}\n")
}

/// The primaries with data. Only the nodes of a cluster have a cluster state, and there a primary needs slots.
fn primaries(reports: &[NodeReport]) -> impl Iterator<Item = (&NodeReport, &Answer)> {
    let answers = reports.iter().filter_map(|report| Some((report, report.answer.as_ref().ok()?)));
    answers.filter(|(_, answer)| {
        answer.role == Role::Primary && (answer.cluster_state.is_empty() || !answer.slots.is_empty())
    })
}

fn level_of_line(line: &str) -> Option<&str> {
    let mut words = line.split_whitespace();
    words.next().filter(|name| name.eq_ignore_ascii_case("durability")).and(words.next())
}

#[cfg(test)]
mod tests {
    use super::super::plan::Services;
    use super::*;

    const PLAN: Plan = Plan {
        port: 1,
        nodes: 9,
        replicas: 2,
        sentinels: 0,
        is_durable: true,
        wanted_nodes: None,
        services: Services { metrics_port: 0, is_forwarding: false },
    };

    fn report(answer: Answer) -> NodeReport {
        NodeReport { port: 1, added_host: None, process: Some(1), answer: Ok(answer) }
    }

    /// A primary with this state and this number of members in step, and its replicas.
    fn shard(id: &str, state: &str, in_step: usize, replicas: usize) -> Vec<NodeReport> {
        let durability = Some(Durability {
            level: "replicated".into(),
            holds: state == "ok",
            state: state.into(),
            members: replicas + 1,
            members_in_step: in_step,
            ..Durability::default()
        });
        let node = Answer { durability, cluster_state: "ok".into(), ..Answer::default() };
        let primary = Answer { id: id.into(), role: Role::Primary, slots: vec!["0".into()], ..node.clone() };
        let mut reports = vec![report(primary)];
        reports.resize(replicas + 1, report(Answer { primary_id: Some(id.into()), ..node }));
        reports
    }

    #[test]
    fn a_shard_is_ready_with_all_its_members() {
        assert_eq!(readiness(&[shard("a", "ok", 3, 2), shard("b", "ok", 2, 1)].concat()), Ok(()));
        assert_eq!(readiness(&shard("a", "alone", 1, 0)), Ok(()));
        assert_eq!(readiness(&shard("a", "ok", 9, 11)), Ok(()));
        assert_eq!(readiness(&shard("a", "ok", 2, 2)).unwrap_err(), "127.0.0.1:1 has 2 of 3 members in step");
        for state in ["alone", "electing"] {
            assert!(readiness(&shard("a", state, 3, 2)).unwrap_err().ends_with(state));
        }
    }

    #[test]
    fn empty_primaries_and_async_replicas_are_not_awaited() {
        let mut reports = [shard("a", "ok", 2, 2), shard("b", "electing", 0, 0)].concat();
        reports[2].answer.as_mut().unwrap().durability = None;
        reports[3].answer.as_mut().unwrap().slots.clear();
        assert_eq!(readiness(&reports), Ok(()));
    }

    #[test]
    fn the_line_describes_the_weakest_shard() {
        let with = |other: Vec<NodeReport>| line(&PLAN, &[shard("a", "ok", 3, 2), other].concat());
        let plain = vec![report(Answer { role: Role::Primary, ..Answer::default() })];
        assert!(with(Vec::new()).starts_with("Promise:  durability replicated. A shard of 3 members"));
        assert!(with(shard("b", "ok", 2, 1)).contains("only with both"));
        assert!(with(shard("b", "alone", 1, 0)).contains("no copy"));
        assert!(with(shard("b", "no_majority", 1, 2)).contains("does not hold now"));
        assert!(with(plain.clone()).contains("async") && line(&PLAN, &plain).contains("async"));
        assert_eq!(line(&Plan { is_durable: false, ..PLAN }, &plain), "");
        assert_eq!(line(&PLAN, &[]), "");
    }

    #[test]
    fn a_lost_node_gets_the_level_of_the_others() {
        assert_eq!(config_line(&PLAN, &[]), "durability disk\n");
        assert_eq!(config_line(&Plan { is_durable: false, ..PLAN }, &[]), "");
        let edited = "durability disk\ndurability replicated\ndurability-timeout 9\n# durability async\n";
        assert_eq!(config_line(&PLAN, &[(2, edited.into())]), "durability replicated\n");
        assert_eq!(config_line(&PLAN, &[(2, "port 2\n".into())]), "");
    }
}
