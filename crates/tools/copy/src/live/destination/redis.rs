//! One Redis or Valkey as a destination, after a cutover has reversed the copy.
//!
//! `min-replicas-to-write` closes that server. A transaction lowers it, runs the batch, and raises it again.
//! The batch is a script, because the server would refuse to queue a write.

use super::program::{Abilities, Program};
use super::splitting::split;
use super::translation::Translator;
use super::{
    Change, Claim, Committed, Note, Status, Stored, describe_failed_change, error_of, first_shard,
    invalid_reply, run,
};
use crate::choice::STATE_KEY;
use crate::links::Link;
use crate::live::batch::DestinationCommand;
use crate::live::fence::Fence;
use crate::live::position::{MinReplicas, Position, StreamPosition};
use crate::side::Side;
use shoal_client::Address;
use shoal_formats::destination::CopyRecord;
use shoal_protocol::CommandId;
use shoal_protocol::info::{info_count, info_field};
use shoal_source::{ErrorKind, Outcome};
use std::collections::BTreeSet;

/// All versions know this name of the directive.
pub(in crate::live) const MIN_REPLICAS: &str = "min-slaves-to-write";
pub(in crate::live) const CLOSED_MIN_REPLICAS: u64 = 1_000_000;
/// The time for which an opened server keeps the last answer.
const ANSWER_MS: &str = "60000";

/// Each command has its database and its number of words before it. The reply is the index and the error of
/// one that has failed. A full server refuses only the first write of a script. So the first command must
/// need memory, and its failure ends the script. That command writes the key of the record. The expiry of
/// another key was changed at the source, so it must change here too.
const SCRIPT: &str = "local at, index, fault = 1, 0, {}
while at <= #ARGV do
  local last = at + 1 + tonumber(ARGV[at + 1])
  redis.call('SELECT', ARGV[at])
  local reply = redis.pcall(unpack(ARGV, at + 2, last))
  if type(reply) == 'table' and reply.err then fault = {index, reply.err} end
  local name = string.upper(ARGV[at + 2])
  if reply == 0 and (name == 'PEXPIREAT' or name == 'PERSIST') and ARGV[at + 3] ~= ARGV[4] then
    fault = {index, 'a key that has expired here before'}
  end
  if fault[1] == 0 then break end
  at, index = last + 1, index + 1
end
return fault";

pub(super) struct Redis;

impl Program for Redis {
    fn abilities(&self) -> Abilities {
        Abilities {
            is_closed_by_record: false,
            takes_snapshots: false,
            takes_settings: false,
            takes_definitions_while_closed: false,
            is_exact: false,
            shows_status: false,
        }
    }

    /// Redis knows no writers. Each batch watches the key of the record instead.
    fn claim(&self, _side: &mut Side, _claim: Claim, _has_redis_source: bool) -> Outcome {
        Ok(())
    }

    fn apply(
        &mut self,
        side: &mut Side,
        _witnesses: &BTreeSet<String>,
        change: Option<Change<'_>>,
    ) -> Outcome<Committed> {
        let shard = first_shard(side)?;
        side.at(&shard, |link| apply(link, &shard.address, change))
    }

    fn status(&self, link: &mut Link) -> Outcome<Status> {
        Ok(status(link)?.0)
    }

    fn leave_note(&self, link: &mut Link, note: Note, text: &str) -> Outcome {
        run(link, &["WATCH", STATE_KEY])?;
        let (status, is_closed) = status(link)?;
        if is_closed {
            return write(link, &[&set_field(note.name(), text.as_bytes())], CLOSED_MIN_REPLICAS).map(drop);
        }
        run(link, &["UNWATCH"])?;
        if status.record != CopyRecord::default() {
            run(link, &["HSET", STATE_KEY, note.name(), text])?;
        }
        Ok(())
    }

    fn forget_notes(&self, side: &mut Side) -> Outcome {
        side.at(&first_shard(side)?, |link| {
            link.select(0)?;
            run(link, &["DEL", STATE_KEY]).map(drop)
        })
    }

    fn origin(&self, link: &mut Link, position: StreamPosition) -> Outcome<StreamPosition> {
        let info = link.client.text(&["INFO", "replication"])?;
        let id = info_field(&info, "master_replid").unwrap_or_default().trim();
        Ok(position.at(id.to_owned(), info_count(&info, "master_repl_offset")))
    }

    fn set_aside(&self, _side: &mut Side, _reason: &str) -> Outcome<Vec<String>> {
        Err(ErrorKind::Refused.error("it does not run Shoal"))
    }

    fn require_no_eviction(&self, side: &mut Side) -> Outcome {
        let text = "it could evict copied keys. Set its maxmemory-policy to noeviction.";
        side.at(&first_shard(side)?, |link| {
            if may_evict(link)? { Err(ErrorKind::Server.error(text)) } else { Ok(()) }
        })
    }

    /// The copy creates no index there.
    fn is_indexing(&self, _side: &mut Side) -> Outcome<bool> {
        Ok(false)
    }

    /// The batch has opened only the primary, and only until a restart.
    fn finish_opening(&self, side: &Side, min_replicas: &MinReplicas) -> Outcome<Vec<String>> {
        let mut fence = Fence::survey(&side.topology)?;
        fence.reopen(min_replicas)?;
        Ok(fence.save("this server takes writes now, but could not save its min-replicas-to-write"))
    }
}

/// Also returns whether the server refuses the writes of clients.
fn status(link: &mut Link) -> Outcome<(Status, bool)> {
    link.select(0)?;
    let fields = run(link, &["HMGET", STATE_KEY, "record", "request", "answer"])?;
    let Some([record, request, answer]) = fields.as_elements() else {
        return Err(invalid_reply());
    };
    let status = Status::of([record, request, answer], link.clock_ms()?);
    let limit = status.record.is_closed().then(|| run(link, &["CONFIG", "GET", MIN_REPLICAS])).transpose()?;
    let limit = limit.and_then(|limit| limit.field(MIN_REPLICAS)?.as_text()?.parse().ok());
    Ok((status, limit == Some(CLOSED_MIN_REPLICAS)))
}

/// Without a change, it only reads.
fn apply(link: &mut Link, address: &Address, change: Option<Change<'_>>) -> Outcome<Committed> {
    run(link, &["WATCH", STATE_KEY])?;
    let (status, is_closed) = status(link)?;
    let before = Stored { is_agreed: status.record.is_closed() == is_closed, status };
    let Some(change) = change.filter(|change| change.fits(&before)) else {
        run(link, &["UNWATCH"])?;
        return Ok(if change.is_some() {
            Committed::Other(before)
        } else {
            Committed::Done { before, failed_change: None }
        });
    };
    let mut translator = Translator::new();
    let translated = change.data_steps().flat_map(|step| translator.translate(step));
    let Some(steps) = translated.map(|step| split(&step)).collect::<Option<Vec<_>>>() else {
        return Ok(Committed::TooLarge);
    };
    let own = own_steps(change.record, &before.status);
    let min_replicas = if change.record.is_closed() {
        CLOSED_MIN_REPLICAS
    } else {
        Position::of(change.record)?.own_min_replicas.of(address)
    };
    let failed_change = write(
        link,
        &Vec::from_iter(own.iter().take(1).chain(steps.iter().flatten()).chain(&own)),
        min_replicas,
    )?;
    Ok(Committed::Done { before, failed_change })
}

pub(in crate::live) fn may_evict(link: &mut Link) -> Outcome<bool> {
    let info = link.client.text(&["INFO", "memory"])?;
    let keeps_keys =
        info_field(&info, "maxmemory_policy").is_some_and(|policy| policy.trim() == "noeviction");
    Ok(info_count(&info, "maxmemory") > 0 && !keeps_keys)
}

/// A flush in the batch deletes the notes too, so they are written again.
fn own_steps(record: &CopyRecord, status: &Status) -> Vec<DestinationCommand> {
    let fields = [("answer", status.answer.clone()), ("record", record.to_string().into_bytes())];
    let expiry = [b"PEXPIRE", STATE_KEY.as_bytes(), ANSWER_MS.as_bytes()];
    let end = if record.is_closed() {
        DestinationCommand::of(CommandId::Persist, 0, &[b"PERSIST", expiry[1]])
    } else {
        DestinationCommand::of(CommandId::Pexpire, 0, &expiry)
    };
    fields.iter().map(|(name, value)| set_field(name, value)).chain([end]).collect()
}

fn set_field(name: &str, value: &[u8]) -> DestinationCommand {
    DestinationCommand::of(CommandId::Hset, 0, &[b"HSET", STATE_KEY.as_bytes(), name.as_bytes(), value])
}

/// The key must be watched. Returns the description of a step that has failed.
fn write(link: &mut Link, steps: &[&DestinationCommand], min_replicas: u64) -> Outcome<Option<String>> {
    let numbers = Vec::from_iter(
        steps
            .iter()
            .map(|step| [step.call.database, step.call.words.count()].map(|number| number.to_string())),
    );
    let mut words: Vec<&[u8]> = vec![b"EVAL", SCRIPT.as_bytes(), b"0"];
    for (step, numbers) in steps.iter().zip(&numbers) {
        words.extend(numbers.iter().map(String::as_bytes).chain(step.call.words.iter()));
    }
    let client = &mut link.client;
    client.queue(&["MULTI"]);
    client.queue(&["CONFIG", "SET", MIN_REPLICAS, "0"]);
    client.queue(&words);
    client.queue(&["CONFIG", "SET", MIN_REPLICAS, &min_replicas.to_string()]);
    client.queue(&["EXEC"]);
    let replies = (0..5).map(|_| client.receive()).collect::<Result<Vec<_>, _>>()?;
    let results = replies[4].as_elements();
    if let Some(text) = replies.iter().chain(results.into_iter().flatten()).find_map(|reply| reply.as_error())
    {
        return Err(error_of(&text));
    }
    let Some([_, result, _]) = results else {
        return Err(ErrorKind::Server.error("another process has written its key"));
    };
    let Some([index, error]) = result.as_elements() else { return Ok(None) };
    let step = index.as_integer().and_then(|index| steps.get(index as usize));
    let error = error.as_text().unwrap_or_default();
    // The last steps write the record.
    match step {
        Some(step) if step.call.words.get(1) != STATE_KEY.as_bytes() => {
            Ok(Some(describe_failed_change(&step.call.words, &error)))
        }
        _ => Err(error_of(&error)),
    }
}
