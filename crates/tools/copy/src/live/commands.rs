//! The commands that know only the destination: `shoal copy switch`, `open` and `reset`.

use super::batch::{Flow, Halt};
use super::destination::{Claim, Destination, Note, new_token};
use super::notes::{self, Answer, Request};
use super::notices::seconds_text;
use super::plan::key_count;
use super::position::{Defect, Progress, SourceData, address_in};
use super::writer::{RETRY_TIME, Writer};
use super::{ADDRESSES_MAX, reach};
use crate::topology::Topology;
use shoal_client::{Address, Client, Timeouts};
use shoal_copy_control::cutover::CutoverOptions;
use shoal_copy_control::{Promotion, SourceSigns};
use shoal_formats::destination::CopyState;
use shoal_manager::Operator;
use shoal_protocol::ErrorCode;
use shoal_source::time::{self, uptime_ms};
use shoal_source::{Error, ErrorKind, Outcome, count_text};
use std::time::{Duration, Instant};

/// The time between two polls of the destination.
const POLL_TIME: Duration = Duration::from_millis(50);
/// A copy that writes no batch for this time does not run, or is too slow for a cutover.
const SILENCE_LIMIT: Duration = Duration::from_secs(15);
/// The wait for the last answer after the destination has opened.
const LAST_ANSWER_TIME: Duration = Duration::from_secs(5);
/// If the time of a standby's data does not advance for this long, the standby has the last write that it can
/// get.
const STANDSTILL_TIME: Duration = Duration::from_millis(1500);
/// The time in which a source that still works replies.
const SOURCE_LIMIT: Duration = Duration::from_secs(1);
const EXISTS: &[u8] = b"EXISTS key\r\n";
/// A port with TLS ignores other requests, but answers this one with an alert.
const EMPTY_TLS_HELLO: &[u8] = &[0x16, 3, 1, 0, 4, 1, 0, 0, 0];
/// This much of a reply contains the code of an error.
const CODE_BYTES: usize = 16;
const FORCE_ADVICE: &str = " --force promotes it in any case.";

/// Asks the running copy for a cutover, and shows its progress. That process does the work, in `cutover`.
///
/// # Errors
/// The destination has stayed closed.
pub fn cut_over(destination: Topology, options: CutoverOptions, operator: &Operator) -> Outcome {
    let writer = &mut open_writer(destination, operator)?;
    if let Some(reason) = reason_not_following(writer) {
        return Err(refusal(reason));
    }
    let mut request = Request { id: new_token(), beat: 0, options };
    let mut shown = 0;
    let mut last = (writer.record().sequence, Instant::now());
    let mut opened_at = None;
    loop {
        request.beat += 1;
        let status = writer.persist(|destination| {
            destination.leave_note(Note::Request, &notes::text(&request))?;
            destination.glance()
        })?;
        let answer = notes::read::<Answer>(&status.answer)
            .filter(|answer| answer.id == request.id)
            .unwrap_or_default();
        answer.lines.iter().skip(shown).for_each(|line| operator.print(line));
        shown = if answer.id == request.id { answer.lines.len() } else { shown };
        if status.record.sequence != last.0 {
            last = (status.record.sequence, Instant::now());
        }
        let is_open = !status.record.is_closed() && !status.record.position.is_empty();
        opened_at = opened_at.or_else(|| is_open.then(Instant::now));
        match answer.end {
            Some(Ok(())) if options.reverses => return Ok(()),
            Some(Ok(())) => return writer.destination.forget_notes(),
            Some(Err(text)) => return Err(refusal(text)),
            None if opened_at.is_some_and(|at: Instant| at.elapsed() >= LAST_ANSWER_TIME) => {
                operator.print(&format!("{} is open. Send the clients there.", writer.name()));
                return Ok(());
            }
            None if is_open => {}
            None if status.record.state != CopyState::Following => {
                return Err(refusal(
                    "The copy has begun again with new snapshots. Repeat the cutover when it has all keys."
                        .to_owned(),
                ));
            }
            None if last.1.elapsed() >= SILENCE_LIMIT => {
                withdraw(writer)?;
                opened_at = Some(Instant::now());
            }
            None => {}
        }
        std::thread::sleep(POLL_TIME);
    }
}

/// Ends the cutover of a silent copy, so that it cannot finish later.
/// Returns `Ok` only if it has just opened the destination.
fn withdraw(writer: &mut Writer) -> Outcome {
    writer.persist(|destination| {
        destination.leave_note(Note::Request, "").and_then(|()| destination.claim(Claim::TakeOver))
    })?;
    writer.read()?;
    let state = match writer.position.has_cutover_intent {
        _ if !writer.record().is_closed() => return Ok(()),
        true => "The source may be closed. The copy reopens it as soon as it can.",
        false => "Nothing was changed.",
    };
    Err(refusal(format!(
        "`shoal copy --follow` has stored nothing at {} for {} s. Start it. If it runs, repeat the cutover when its output shows a small lag. {state}",
        writer.name(),
        SILENCE_LIMIT.as_secs()
    )))
}

/// Promotes a standby: opens the destination without its source.
///
/// # Errors
/// The promotion does not accept the data of the standby, or a source that still works.
pub fn promote(destination: Topology, promotion: Promotion, operator: &Operator) -> Outcome {
    let writer = &mut open_writer(destination, operator)?;
    if !writer.record().is_closed() && writer.stored.is_agreed {
        operator.print(&format!("{} is open already.", writer.name()));
        return Ok(());
    }
    check_data(writer, promotion)?;
    if !promotion.accepts_source(|| observe_source(writer))? {
        let source = &writer.peer;
        let name = writer.name();
        return Err(refusal(format!(
            "The source {source} still works, at least in part. If all of it does, `shoal copy switch {name}` loses no write. \
             Otherwise keep the clients away from it, and add --force."
        )));
    }
    let is_complete = change(writer, |writer| {
        let is_complete = check_data(writer, promotion)?;
        writer.open_for_clients(&[]).map(|()| is_complete)
    })?;
    writer.destination.forget_notes()?;
    let name = writer.name();
    let record = writer.record();
    operator.print(&format!("{name} is open."));
    if is_complete {
        let age = seconds_text(writer.lag().as_millis() as u64);
        operator.print(&format!(
            "It has all writes of {} up to {}, which was {age} ago.",
            record.peer,
            time::show(record.time_ms)
        ));
        if matches!(writer.position.progress, Progress::Points(_)) {
            operator.print("The source was read with SCAN, so changes without an event can be missing.");
        }
        writer.position.defects.lost_samples().iter().for_each(|text| operator.warn(text));
        if !writer.destination.abilities().is_exact {
            operator.print(
                "It has expired keys by itself. So a key that was renewed at its last moment can differ.",
            );
        }
        operator.print("The source was not closed. Keep its clients away from it if it returns.");
    }
    Ok(())
}

/// Lets the next copy replace the data of a destination.
///
/// # Errors
/// The destination is open and has keys.
pub fn reset(destination: Topology, operator: &Operator) -> Outcome {
    let writer = &mut open_writer(destination, operator)?;
    let check =
        |writer: &mut Writer| match (writer.record().is_closed(), key_count(&mut writer.destination.side)?) {
            (false, _) if !writer.destination.abilities().is_closed_by_record => {
                Err(super::destination::not_shoal(writer.name()))
            }
            (false, keys @ 1..) => Err(refusal(format!(
                "{} is open and has {}. Empty it first.",
                writer.name(),
                count_text(keys, "key")
            ))),
            _ => Ok(()),
        };
    check(writer)?;
    change(writer, |writer| {
        check(writer)?;
        writer.position = writer.position.emptied();
        writer.write(&[], CopyState::Copying, None)
    })?;
    operator.print(&format!("{} is closed, and the next copy replaces its data.", writer.name()));
    Ok(())
}

fn open_writer(destination: Topology, operator: &Operator) -> Outcome<Writer> {
    let mut writer = Writer::open(reach(destination)?, operator)?;
    writer.read()?;
    Ok(writer)
}

/// Takes the destination from a running copy, and works on its last record.
fn change<T>(writer: &mut Writer, mut work: impl FnMut(&mut Writer) -> Flow<T>) -> Outcome<T> {
    let began_at = Instant::now();
    loop {
        writer.persist(|destination| destination.claim(Claim::TakeOver))?;
        writer.read()?;
        match work(writer) {
            Ok(result) => return Ok(result),
            Err(Halt::Failed(error)) => return Err(error),
            Err(_) if began_at.elapsed() < RETRY_TIME => {}
            Err(_) => return Err(refusal(format!("Another process keeps changing {}.", writer.name()))),
        }
    }
}

/// Says why the destination does not follow a source, or returns `None` if it does.
fn reason_not_following(writer: &Writer) -> Option<String> {
    let name = writer.name();
    let record = writer.record();
    let text = match record.state {
        _ if !writer.stored.is_agreed => format!("A shard of {name} has lost a part of the copy."),
        CopyState::Following => return None,
        CopyState::Open => {
            format!("{name} is open, so no copy writes to it. Name the destination of the copy.")
        }
        CopyState::Copying => format!("{name} does not have all keys of its source yet."),
        CopyState::Retired => {
            format!("The data of {name} have moved to {}, so it lacks the later writes.", record.peer)
        }
    };
    Some(text)
}

/// Returns whether a standby is complete.
///
/// # Errors
/// It is incomplete, and the promotion does not accept that.
fn check_data(writer: &Writer, promotion: Promotion) -> Outcome<bool> {
    let failed_change = writer.position.defects.description(Defect::FailedChange);
    let lack = reason_not_following(writer)
        .or(failed_change.map(|change| format!("{} lacks a change: {change}.", writer.name())));
    if promotion.accepts_data(lack.is_none()) {
        return Ok(lack.is_none());
    }
    Err(refusal(lack.unwrap_or_default() + FORCE_ADVICE))
}

fn observe_source(writer: &mut Writer) -> Outcome<SourceSigns> {
    // The source is probably lost, so the clients must not wait for the indexes.
    let is_indexing = writer.persist(Destination::is_indexing);
    if is_indexing.map_err(|error| error.reworded(|text| text.to_owned() + FORCE_ADVICE))? {
        writer.operator.print("The search indexes are still being built. Their queries wait until then.");
    }
    Ok(if !await_standstill(writer)? {
        SourceSigns::Followed
    } else if writer.position.source_data != SourceData::Trusted {
        SourceSigns::LostData
    } else if source_answers(writer) {
        SourceSigns::Answers
    } else {
        SourceSigns::Silent
    })
}

/// Whether a server of the source replies, also with an error, unless its cluster is down.
/// It gets no password.
fn source_answers(writer: &Writer) -> bool {
    let answers = |address: Address| {
        let mut reply = [0; CODE_BYTES];
        let has_replied = [EXISTS, EMPTY_TLS_HELLO].iter().any(|request| {
            let exchange =
                |mut client: Client| client.send_raw(request).and_then(|()| client.receive_raw(&mut reply));
            matches!(Client::connect(&address, Timeouts::all(SOURCE_LIMIT)).and_then(exchange), Ok(1..))
        });
        has_replied && ErrorCode::of_reply(&reply) != Some(ErrorCode::ClusterDown)
    };
    let addresses = writer.position.addresses().take(ADDRESSES_MAX).chain(address_in(&writer.peer));
    std::thread::scope(|scope| {
        let threads = Vec::from_iter(addresses.map(|address| scope.spawn(move || answers(address))));
        threads.into_iter().any(|thread| matches!(thread.join(), Ok(true)))
    })
}

/// Lets a running copy apply what it has read. Returns false if the source has answered it meanwhile.
fn await_standstill(writer: &mut Writer) -> Outcome<bool> {
    let began_ms = writer.stored.status.clock_ms(uptime_ms());
    let began_at = Instant::now();
    let mut last = (writer.record().time_ms, Instant::now());
    while last.1.elapsed() < STANDSTILL_TIME && began_at.elapsed() < RETRY_TIME {
        std::thread::sleep(POLL_TIME);
        let time_ms = writer.persist(|destination| destination.glance())?.record.time_ms;
        if time_ms > began_ms && time_ms != last.0 {
            return Ok(false);
        }
        last = if time_ms == last.0 { last } else { (time_ms, Instant::now()) };
    }
    Ok(true)
}

fn refusal(text: String) -> Error {
    ErrorKind::Refused.error(text)
}
