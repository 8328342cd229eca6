//! LATENCY: delays of at least `latency-monitor-threshold`, and the duration of commands.

use crate::LatencyEvent;
use crate::context::ConnectionContext;
use shoal_protocol::command::COMMANDS;
use shoal_protocol::{Arguments, Command, ErrorReply, Outcome, Reply};
use std::fmt::Write as _;

pub(super) fn latest(context: &mut ConnectionContext<'_>, _: Arguments<'_>) -> Outcome {
    let ConnectionContext { core, session, .. } = context;
    let mut reply = session.reply();
    reply.array(core.latency.iter().len());
    for (name, event) in core.latency.iter() {
        let (at_s, delay_ms) = event.samples.back().copied().unwrap_or_default();
        reply.array(4);
        reply.bulk(name.as_bytes());
        reply.integer(at_s.cast_signed());
        reply.integer(delay_ms.cast_signed());
        reply.integer(event.worst_ms.cast_signed());
    }
    Ok(())
}

pub(super) fn history(context: &mut ConnectionContext<'_>, mut arguments: Arguments<'_>) -> Outcome {
    let ConnectionContext { core, session, .. } = context;
    let found = core.latency.event(arguments.take()?);
    let samples = found.map(|(_, event)| &event.samples);
    let mut reply = session.reply();
    reply.array(samples.map_or(0, std::collections::VecDeque::len));
    for &(at_s, delay_ms) in samples.into_iter().flatten() {
        reply.array(2);
        reply.integer(at_s.cast_signed());
        reply.integer(delay_ms.cast_signed());
    }
    Ok(())
}

pub(super) fn reset(context: &mut ConnectionContext<'_>, arguments: Arguments<'_>) -> Outcome {
    let monitor = &mut context.core.latency;
    let count = if arguments.is_empty() {
        monitor.clear()
    } else {
        arguments.rest().filter(|name| monitor.forget(name)).count()
    };
    context.reply().integer(count as i64);
    Ok(())
}

const GRAPH_HEIGHT: usize = 4;

pub(super) fn graph(context: &mut ConnectionContext<'_>, mut arguments: Arguments<'_>) -> Outcome {
    let name = arguments.take()?;
    let Some((name, event)) = context.core.latency.event(name) else {
        return Err(ErrorReply::with_words("ERR No samples available for event '{}'", &[name]));
    };
    let text = draw(name, event, context.now.unix_s());
    context.reply().verbatim("txt", text.as_bytes());
    Ok(())
}

/// Draws a column for each sample. The height shows the delay relative to the other samples.
/// The text below the column shows the age of the sample.
fn draw(name: &str, event: &LatencyEvent, now_s: u64) -> String {
    let delays = || event.samples.iter().map(|&(_, delay_ms)| delay_ms);
    let low = delays().min().unwrap_or(0);
    let high = delays().max().unwrap_or(0);
    let mut text = format!(
        "{name} - high {high} ms, low {low} ms (all time high {} ms)\n{}\n",
        event.worst_ms,
        "-".repeat(80)
    );
    let steps = (GRAPH_HEIGHT * 2 - 1) as u64;
    let level = |delay_ms: u64| ((delay_ms - low) * steps).checked_div(high - low).unwrap_or(0) as usize;
    for row in (0..GRAPH_HEIGHT).rev() {
        for delay_ms in delays() {
            let level = level(delay_ms);
            text.push(match level / 2 {
                own if own == row && level % 2 == 0 => '_',
                own if own == row => 'o',
                own if own > row => '|',
                _ => ' ',
            });
        }
        text.push('\n');
    }
    text.push('\n');
    let ages: Vec<String> = event.samples.iter().map(|&(at_s, _)| age(now_s.saturating_sub(at_s))).collect();
    for row in 0..ages.iter().map(String::len).max().unwrap_or(0) {
        text.extend(ages.iter().map(|age| age.chars().nth(row).unwrap_or(' ')));
        text.push('\n');
    }
    text
}

fn age(seconds: u64) -> String {
    match seconds {
        0..60 => format!("{seconds}s"),
        60..3600 => format!("{}m", seconds / 60),
        3600..86_400 => format!("{}h", seconds / 3600),
        _ => format!("{}d", seconds / 86_400),
    }
}

pub(super) fn doctor(context: &mut ConnectionContext<'_>, _: Arguments<'_>) -> Outcome {
    let core = &context.core;
    let mut text = String::new();
    if core.config.latency_monitor_threshold_ms == 0 {
        text.push_str(
            "The latency monitor is off. CONFIG SET latency-monitor-threshold <milliseconds> switches it on.\n",
        );
    } else if core.latency.iter().len() == 0 {
        text.push_str("No delay beyond the threshold was seen.\n");
    } else {
        text.push_str("Delays beyond the threshold were seen:\n\n");
        for (index, (name, event)) in core.latency.iter().enumerate() {
            let count = event.samples.len() as u64;
            let sum: u64 = event.samples.iter().map(|&(_, delay_ms)| delay_ms).sum();
            let _ = writeln!(
                text,
                "{}. {name}: {count} delays, {} ms on average, {} ms at the worst.",
                index + 1,
                sum / count.max(1),
                event.worst_ms
            );
        }
        text.push_str(
            "\nSLOWLOG GET shows the commands that took long. Commands over many elements, and deleting large values \
             without UNLINK, are the usual causes.\n",
        );
    }
    context.reply().verbatim("txt", text.as_bytes());
    Ok(())
}

pub(super) fn histogram(context: &mut ConnectionContext<'_>, arguments: Arguments<'_>) -> Outcome {
    let ConnectionContext { core, session, .. } = context;
    let has_any = |command: &&Command| core.stats.commands.0[command.id as usize].latencies.total() > 0;
    let wanted: Vec<&'static Command> = if arguments.is_empty() {
        COMMANDS.iter().filter(has_any).collect()
    } else {
        let named = arguments.rest().filter_map(by_full_name);
        named
            .flat_map(|command| std::iter::once(command).chain(command.subcommands()))
            .filter(has_any)
            .collect()
    };
    let mut reply = session.reply();
    reply.map(wanted.len());
    for command in wanted {
        let latencies = &core.stats.commands.0[command.id as usize].latencies;
        reply.bulk(command.name.as_bytes());
        write_histogram(&mut reply, latencies.total(), &latencies.cumulative());
    }
    Ok(())
}

/// Finds a command or a subcommand by its full name, such as `client|id`.
fn by_full_name(name: &[u8]) -> Option<&'static Command> {
    let mut parts = name.splitn(2, |&byte| byte == b'|');
    let command = Command::lookup(parts.next()?)?;
    match parts.next() {
        Some(subcommand) => command.subcommand(subcommand),
        None => Some(command),
    }
}

fn write_histogram(reply: &mut Reply<'_>, total: u64, steps: &[(u64, u64)]) {
    reply.map(2);
    reply.field("calls").integer(total.cast_signed());
    reply.field("histogram_usec").map(steps.len());
    for &(up_to_us, count) in steps {
        reply.integer(up_to_us.cast_signed());
        reply.integer(count.cast_signed());
    }
}

pub(super) fn help(context: &mut ConnectionContext<'_>, _: Arguments<'_>) -> Outcome {
    context.reply_help(&[
        "DOCTOR",
        "    What the delays that were seen mean.",
        "GRAPH <event>",
        "    A drawing of the delays of an event.",
        "HISTOGRAM [COMMAND ...]",
        "    Count the calls of each command by duration, in microseconds.",
        "HISTORY <event>",
        "    The delays of an event, each with its time.",
        "LATEST",
        "    The latest delay of each event.",
        "RESET [<event> ...]",
        "    Forget the delays of these events, or of all.",
    ]);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ages() {
        for (seconds, expected) in [(0, "0s"), (60, "1m"), (7200, "2h"), (100_000, "1d")] {
            assert_eq!(age(seconds), expected);
        }
    }
}
