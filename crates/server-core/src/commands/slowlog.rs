//! SLOWLOG and MONITOR.

use crate::context::ConnectionContext;
use crate::slow_log::SlowCommand;
use shoal_protocol::number::parse_i64;
use shoal_protocol::{Arguments, ErrorReply, Outcome};

/// The default number of entries in the reply of SLOWLOG GET.
const ENTRIES_SHOWN: usize = 10;

pub(super) fn get(context: &mut ConnectionContext<'_>, mut arguments: Arguments<'_>) -> Outcome {
    let count = match arguments.take_optional() {
        None => ENTRIES_SHOWN,
        Some(word) => match parse_i64(word) {
            Some(-1) => usize::MAX,
            Some(count @ 0..) => count as usize,
            _ => return Err(ErrorReply::new("ERR count should be greater than or equal to -1")),
        },
    };
    let entries: Vec<SlowCommand> = context.core.slow_log.iter().take(count).cloned().collect();
    let mut reply = context.reply();
    reply.array(entries.len());
    for entry in &entries {
        reply.array(6);
        reply.integer(entry.id.cast_signed());
        reply.integer(entry.at_s.cast_signed());
        reply.integer(entry.duration_us.cast_signed());
        reply.bulks(&entry.words);
        reply.bulk(entry.address.as_bytes());
        reply.bulk(&entry.name);
    }
    Ok(())
}

pub(super) fn len(context: &mut ConnectionContext<'_>, _: Arguments<'_>) -> Outcome {
    let count = context.core.slow_log.len();
    context.reply().integer(count as i64);
    Ok(())
}

pub(super) fn reset(context: &mut ConnectionContext<'_>, _: Arguments<'_>) -> Outcome {
    context.core.slow_log.clear();
    context.reply().ok();
    Ok(())
}

pub(super) fn help(context: &mut ConnectionContext<'_>, _: Arguments<'_>) -> Outcome {
    context.reply_help(&[
        "GET [<count>]",
        "    The newest entries (default: 10, -1 for all), each with number, time,",
        "    duration in microseconds, words, address and name of the client.",
        "LEN",
        "    How many entries there are.",
        "RESET",
        "    Forget all entries.",
    ]);
    Ok(())
}

pub(super) fn monitor(context: &mut ConnectionContext<'_>, _: Arguments<'_>) -> Outcome {
    // A replica already receives the replication stream.
    if context.session.kind == crate::ClientKind::Replica {
        return Ok(());
    }
    context.session.is_monitor = true;
    if !context.core.monitors.contains(&context.handle) {
        context.core.monitors.push(context.handle);
    }
    context.reply().ok();
    Ok(())
}
