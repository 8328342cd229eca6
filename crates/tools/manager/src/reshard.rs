//! The command `--cluster reshard`. It moves slots from some primaries to another one.

use crate::client::Cluster;
use crate::context::{Context, Entry};
use crate::error::{Outcome, fail};
use crate::moving::KeyMoves;
use crate::names::unknown_name;
use crate::operator::{Operator, log, out};
use crate::{atomic_moves, check};
use serde_json::json;
use shoal_planner::plans::slots::{Move, Transfer, group, share_out};
use shoal_protocol::number::leading_integer;
use shoal_protocol::slot::SLOT_COUNT;

/// The operator is asked for the parts that are missing.
#[derive(Clone, Debug)]
pub struct Reshard {
    pub entry: Entry,
    /// The names of the sources with commas between them, or `all`.
    pub from: Option<String>,
    pub to: Option<String>,
    /// The number of slots. 0 means that it is missing.
    pub slots: i64,
    pub keys: KeyMoves,
}

/// Loads, checks, asks what is missing, shows the plan and carries it out.
pub fn run(command: &Reshard, context: &Context) -> Outcome<i32> {
    let mut cluster = Cluster::load(&command.entry, context)?;
    check::require_clean(&mut cluster, "resharding")?;
    let count = match command.slots {
        0 => ask_count(&context.operator)?,
        count => usize::try_from(count).unwrap_or(0),
    };
    let target_id = match &command.to {
        Some(id) => id.clone(),
        None => ask(&context.operator, "What is the receiving node ID? ")?,
    };
    let target = primary_with_id(&cluster, &target_id)?;
    let sources = match &command.from {
        Some(ids) => sources_of(&cluster, ids.split(','), target)?,
        None => ask_sources(&cluster, target)?,
    };
    if sources.is_empty() {
        fail!("*** No source nodes given, operation aborted.");
    }
    let moves = moves_from(&cluster, &sources, count);
    let transfers = group(moves.iter().map(|one| (one.source, target, one.slot)));
    if context.operator.manner.is_json {
        if !context.operator.manner.says_yes {
            fail!("--json asks no questions: say --cluster-yes, too.");
        }
        atomic_moves::move_all(&mut cluster, &transfers, command.keys.plain(false), context)?;
        let id = |index: usize| &cluster.node(index).id;
        let moved =
            moves.iter().map(|one| json!({"slot": one.slot, "from": id(one.source), "to": id(target)}));
        context.operator.answer(json!({"ok": true, "moved": moved.collect::<Vec<_>>()}));
        return Ok(0);
    }
    show(&cluster, count, &sources, target, &moves);
    if !context.operator.manner.says_yes
        && !ask(&context.operator, "Do you want to proceed with the proposed reshard plan (yes/no)? ")?
            .eq_ignore_ascii_case("yes")
    {
        return Ok(1);
    }
    atomic_moves::move_all(&mut cluster, &transfers, command.keys.plain(true), context)?;
    Ok(0)
}

/// The transfers of a resharding whose sources, target and number of slots are all given.
pub(crate) fn transfers(cluster: &Cluster, command: &Reshard) -> Outcome<Vec<Transfer>> {
    const INCOMPLETE: &str = "[ERR] Say --cluster-from, --cluster-to and --cluster-slots.";
    let Some(from) = &command.from else { fail!("{INCOMPLETE}") };
    let Some(to) = &command.to else { fail!("{INCOMPLETE}") };
    let Ok(count @ 1..) = usize::try_from(command.slots) else { fail!("{INCOMPLETE}") };
    let target = primary_with_id(cluster, to)?;
    let sources = sources_of(cluster, from.split(','), target)?;
    let moves = moves_from(cluster, &sources, count);
    let of_source = |source: usize| {
        let slots = moves.iter().filter(|one| one.source == source).map(|one| one.slot).collect();
        Transfer { source, target, slots }
    };
    Ok(sources.into_iter().map(of_source).filter(|transfer| !transfer.slots.is_empty()).collect())
}

fn moves_from(cluster: &Cluster, sources: &[usize], count: usize) -> Vec<Move> {
    let slots: Vec<_> = sources.iter().map(|&source| (source, &cluster.node(source).slots[..])).collect();
    share_out(&slots, count)
}

fn show(cluster: &Cluster, count: usize, sources: &[usize], target: usize, moves: &[Move]) {
    let node = |index: usize| {
        let text = crate::node::describe(&cluster.members[index].node, cluster.operator.manner.style);
        text.lines().map(|line| format!("    {line}\n")).collect::<String>()
    };
    out!(cluster.operator, "\nReady to move {count} slots.\n  Source nodes:\n");
    sources.iter().for_each(|&source| out!(cluster.operator, "{}", node(source)));
    out!(cluster.operator, "  Destination node:\n{}  Resharding plan:\n", node(target));
    for Move { source, slot } in moves {
        out!(cluster.operator, "    Moving slot {slot} from {}\n", cluster.members[*source].node.id);
    }
}

/// Finds the primary with this name.
fn primary_with_id(cluster: &Cluster, id: &str) -> Outcome<usize> {
    cluster.find_primary(id)?.ok_or_else(|| {
        unknown_name(format!("*** The specified node ({id}) is not known or not a master, please retry."))
    })
}

/// Finds a source by its id. If it is the target, prints an error and returns `None`.
fn source_with_id(cluster: &Cluster, id: &str, target: usize) -> Outcome<Option<usize>> {
    let source = primary_with_id(cluster, id)?;
    if source == target {
        log!(cluster.operator, Error, "*** It is not possible to use the target node as source node.\n");
        return Ok(None);
    }
    Ok(Some(source))
}

fn sources_of<'a>(
    cluster: &Cluster,
    ids: impl Iterator<Item = &'a str>,
    target: usize,
) -> Outcome<Vec<usize>> {
    let mut sources = Vec::new();
    for id in ids.filter(|id| !id.is_empty()) {
        if id == "all" {
            return Ok(cluster.other_primaries(target));
        }
        sources.extend(source_with_id(cluster, id, target)?);
    }
    Ok(sources)
}

fn ask_sources(cluster: &Cluster, target: usize) -> Outcome<Vec<usize>> {
    out!(
        cluster.operator,
        "Please enter all the source node IDs.\n  Type 'all' to use all the nodes as source nodes for the hash slots.\n  \
         Type 'done' once you entered all the source nodes IDs.\n"
    );
    let mut sources = Vec::new();
    loop {
        let answer = ask(&cluster.operator, &format!("Source node #{}: ", sources.len() + 1))?;
        match answer.as_str() {
            "done" => return Ok(sources),
            "all" => return Ok(cluster.other_primaries(target)),
            id => sources.extend(source_with_id(cluster, id, target)?),
        }
    }
}

fn ask_count(operator: &Operator) -> Outcome<usize> {
    loop {
        let answer =
            ask(operator, &format!("How many slots do you want to move (from 1 to {SLOT_COUNT})? "))?;
        let count = leading_integer(answer.as_bytes());
        if (1..=i64::from(SLOT_COUNT)).contains(&count) {
            return Ok(count as usize);
        }
    }
}

/// Repeats a question until there is an answer. The end of the input is an error.
fn ask(operator: &Operator, question: &str) -> Outcome<String> {
    loop {
        match operator.ask(question) {
            None => fail!(Cancelled: "\n*** No answer: the input has ended."),
            Some(answer) if answer.is_empty() => {}
            Some(answer) => return Ok(answer),
        }
    }
}
