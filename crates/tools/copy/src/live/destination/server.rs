//! A batch for a Shoal server outside a cluster.

use super::{Change, Committed, REPLICA_WAIT_MS, Status, Stored, describe_failed_change, error_of, run};
use crate::links::Link;
use crate::side::Shard;
use shoal_protocol::value::Value;
use shoal_source::Outcome;
use std::collections::BTreeSet;

/// Without a change, it only reads. Only the writer changes the record, so it stays the same until EXEC.
pub(super) fn apply(
    link: &mut Link,
    shard: &Shard,
    witnesses: &BTreeSet<String>,
    change: Option<Change<'_>>,
) -> Outcome<Committed> {
    let status = Status::parse(&run(link, &["DESTINATION", "STATUS"])?)?;
    let before = Stored::of(&[(shard, &link.run_id, &status)], witnesses);
    let change = match change {
        Some(change) if change.fits(&before) => change,
        Some(_) => return Ok(Committed::Other(before)),
        None => return Ok(Committed::Done { before, failed_change: None }),
    };
    let client = &mut link.client;
    let mut queued = Vec::new();
    let mut database = 0;
    client.queue(&["MULTI"]);
    for step in change.data_steps() {
        if std::mem::replace(&mut database, step.call.database) != database {
            client.queue(&["SELECT", &database.to_string()]);
            queued.push(None);
        }
        client.queue(&Vec::from_iter(step.call.words.iter()));
        queued.push(Some(step));
    }
    client.queue(&["SELECT", "0"]);
    client.queue(&["DESTINATION", "SET", &change.record.to_string()]);
    client.queue(&["EXEC"]);
    client.queue(&["WAIT", &status.replicas.to_string(), REPLICA_WAIT_MS]);
    // A refused command makes EXEC fail too, but only its own reply has the reason.
    let mut refusal = None;
    let mut last = Value::Integer(0);
    for _ in 0..queued.len() + 4 {
        last = client.receive()?;
        refusal = refusal.or_else(|| last.as_error().map(|text| error_of(&text)));
    }
    let replies = last.as_elements().unwrap_or_default();
    refusal.or_else(|| replies.last()?.as_error().map(|text| error_of(&text))).map_or(Ok(()), Err)?;
    client.receive()?;
    let failed_change = queued
        .iter()
        .zip(replies)
        .find_map(|(step, reply)| Some(describe_failed_change(&(*step)?.call.words, &reply.as_error()?)));
    Ok(Committed::Done { before, failed_change })
}
