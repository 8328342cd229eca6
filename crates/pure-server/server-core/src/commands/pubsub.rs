//! Pub/Sub: subscribes clients, and lists the subscriptions.

use crate::context::ConnectionContext;
use crate::{Admission, Channel, ClientCore, ReplyMode};
use shoal_protocol::glob::{self, Case};
use shoal_protocol::{Arguments, Outcome, Reply};

pub(super) fn subscribe(context: &mut ConnectionContext<'_>, arguments: Arguments<'_>) -> Outcome {
    begin(context, Channel::Plain, arguments)
}

pub(super) fn psubscribe(context: &mut ConnectionContext<'_>, arguments: Arguments<'_>) -> Outcome {
    begin(context, Channel::Pattern, arguments)
}

pub(super) fn ssubscribe(context: &mut ConnectionContext<'_>, arguments: Arguments<'_>) -> Outcome {
    begin(context, Channel::Shard, arguments)
}

pub(super) fn unsubscribe(context: &mut ConnectionContext<'_>, arguments: Arguments<'_>) -> Outcome {
    end(context, Channel::Plain, arguments)
}

pub(super) fn punsubscribe(context: &mut ConnectionContext<'_>, arguments: Arguments<'_>) -> Outcome {
    end(context, Channel::Pattern, arguments)
}

pub(super) fn sunsubscribe(context: &mut ConnectionContext<'_>, arguments: Arguments<'_>) -> Outcome {
    end(context, Channel::Shard, arguments)
}

/// The first words of the confirmations for subscribing and unsubscribing.
const fn words(kind: Channel) -> (&'static [u8], &'static [u8]) {
    match kind {
        Channel::Plain => (b"subscribe", b"unsubscribe"),
        Channel::Pattern => (b"psubscribe", b"punsubscribe"),
        Channel::Shard => (b"ssubscribe", b"sunsubscribe"),
    }
}

/// Writes a confirmation with its first word, the name, and the number of remaining subscriptions. The name
/// is `None` if there was no subscription to end. Clients that turned replies off also receive confirmations.
fn confirm(context: &mut ConnectionContext<'_>, kind: Channel, word: &[u8], name: Option<&[u8]>) {
    let ConnectionContext { core, session, .. } = context;
    let count = session.subscriptions.count(kind);
    let output =
        if session.reply_mode == ReplyMode::On { &mut session.output } else { &mut core.pushes_after_reply };
    let mut reply = Reply::new(output, session.is_resp3);
    reply.push(3);
    reply.bulk(word);
    reply.or_null(name, Reply::bulk);
    reply.integer(count as i64);
}

fn begin(context: &mut ConnectionContext<'_>, kind: Channel, arguments: Arguments<'_>) -> Outcome {
    for name in arguments.rest() {
        let ConnectionContext { core, session, handle, .. } = context;
        core.subscribers.subscribe(kind, name, *handle, &mut session.subscriptions);
        confirm(context, kind, words(kind).0, Some(name));
    }
    Ok(())
}

fn end(context: &mut ConnectionContext<'_>, kind: Channel, arguments: Arguments<'_>) -> Outcome {
    let names: Vec<Vec<u8>> = if arguments.is_empty() {
        context.session.subscriptions.of(kind).iter().cloned().collect()
    } else {
        arguments.rest().map(<[u8]>::to_vec).collect()
    };
    for name in &names {
        let ConnectionContext { core, session, handle, .. } = context;
        core.subscribers.unsubscribe(kind, name, *handle, &mut session.subscriptions);
        confirm(context, kind, words(kind).1, Some(name));
    }
    if names.is_empty() {
        confirm(context, kind, words(kind).1, None);
    }
    Ok(())
}

pub(super) fn channels(context: &mut ConnectionContext<'_>, arguments: Arguments<'_>) -> Outcome {
    // A forwarding node needs these two answers to speak for the whole cluster. Only links get them.
    let is_question = context.session.admission == Admission::Link && arguments.remaining() == 2;
    let request = arguments.request();
    match request.argument(3) {
        b"RECEIVERS" if is_question => {
            let count = context.core.count_receivers(request.argument(2), false);
            context.reply().integer(count as i64);
        }
        b"PATTERNS" if is_question => {
            let patterns: Vec<&[u8]> = used_names(context.core, Channel::Pattern).collect();
            context.session.reply().bulks(patterns);
        }
        _ => return names(context, Channel::Plain, arguments),
    }
    Ok(())
}

/// The names to which a client has subscribed.
fn used_names(core: &ClientCore, kind: Channel) -> impl Iterator<Item = &[u8]> {
    core.subscribers.names(kind).filter(move |name| core.client_count(kind, name) > 0)
}

pub(super) fn shardchannels(context: &mut ConnectionContext<'_>, arguments: Arguments<'_>) -> Outcome {
    names(context, Channel::Shard, arguments)
}

fn names(context: &mut ConnectionContext<'_>, kind: Channel, mut arguments: Arguments<'_>) -> Outcome {
    let word = arguments.request().argument(1);
    let pattern = arguments.take_optional();
    if !arguments.is_empty() {
        return Err(context.subcommand_syntax(word));
    }
    let ConnectionContext { core, session, .. } = context;
    let is_wanted =
        |name: &&[u8]| pattern.is_none_or(|pattern| glob::matches(pattern, name, Case::Sensitive));
    let found: Vec<&[u8]> = used_names(core, kind).filter(is_wanted).collect();
    session.reply().bulks(found);
    Ok(())
}

pub(super) fn numsub(context: &mut ConnectionContext<'_>, arguments: Arguments<'_>) -> Outcome {
    counts(context, Channel::Plain, arguments)
}

pub(super) fn shardnumsub(context: &mut ConnectionContext<'_>, arguments: Arguments<'_>) -> Outcome {
    counts(context, Channel::Shard, arguments)
}

fn counts(context: &mut ConnectionContext<'_>, kind: Channel, arguments: Arguments<'_>) -> Outcome {
    let ConnectionContext { core, session, .. } = context;
    let mut reply = session.reply();
    // An array in both protocols, as Redis has it.
    reply.array(arguments.remaining() * 2);
    for name in arguments.rest() {
        reply.bulk(name);
        reply.integer(core.client_count(kind, name) as i64);
    }
    Ok(())
}

pub(super) fn numpat(context: &mut ConnectionContext<'_>, _: Arguments<'_>) -> Outcome {
    let core = &*context.core;
    let count = if core.config.cluster_enabled {
        used_names(core, Channel::Pattern).count()
    } else {
        core.subscribers.name_count(Channel::Pattern)
    };
    context.reply().integer(count as i64);
    Ok(())
}

pub(super) fn help(context: &mut ConnectionContext<'_>, _: Arguments<'_>) -> Outcome {
    context.reply_help(&[
        "CHANNELS [<pattern>]",
        "    List the channels that have subscribers.",
        "NUMPAT",
        "    How many different patterns are subscribed to.",
        "NUMSUB [<channel> ...]",
        "    How many clients listen to each channel, patterns not counted.",
        "SHARDCHANNELS [<pattern>]",
        "    List the shard channels that have subscribers.",
        "SHARDNUMSUB [<shardchannel> ...]",
        "    How many clients listen to each shard channel.",
    ]);
    Ok(())
}
