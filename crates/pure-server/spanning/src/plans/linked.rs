//! Commands whose keys can have [partners](shoal_protocol::partners) in other slots.

use super::{PlanRun, Stop, check};
use crate::attempt::Call;
use crate::message::{Memory, SlotCommand, StepKind};
use crate::words::Words;
use shoal_protocol::OwnedRequest;
use shoal_protocol::partners::{Exchange, Question};
use shoal_protocol::scanner::{bulk, elements};

/// A handler asks at most twice: for its source, and for its destinations.
const ROUNDS_MAX: usize = 3;

/// Runs calls until their handlers have all answers, and then changes the partners. Returns the replies.
pub(super) fn run(plan_run: &mut PlanRun<'_, '_>, calls: &[Call]) -> Result<Vec<Vec<u8>>, Stop> {
    let plan = plan_run.plan;
    let mut replies = vec![Vec::new(); calls.len()];
    let mut open = Vec::from_iter((0..calls.len()).map(|index| (index, Exchange::default())));
    let mut changes = Vec::new();
    for _ in 0..ROUNDS_MAX {
        let call = |(index, known): &(usize, Exchange)| linked(&calls[*index], &known.encode());
        let results = plan_run.ask(|| open.iter().map(call).collect())?;
        check(results)?;
        for ((index, known), result) in open.iter_mut().zip(results) {
            let (reply, mut exchange) = split(result).unwrap_or_else(|| (result, Exchange::default()));
            replies[*index] = reply.to_vec();
            known.questions = exchange.questions;
            changes.append(&mut exchange.changes);
        }
        open.retain(|(_, known)| !known.questions.is_empty());
        if open.is_empty() {
            break;
        }
        let ask = |question: &Question| linked(&plan.read(&[b"EXISTS", &question.partner]), &question.text);
        let answers =
            plan_run.ask(|| open.iter().flat_map(|(_, known)| &known.questions).map(ask).collect())?;
        check(answers)?;
        let mut answers = answers.iter().map(|answer| bulk(answer).unwrap_or_default().to_vec());
        for (_, known) in &mut open {
            known.answers.extend(known.questions.drain(..).zip(&mut answers));
        }
    }
    // The command has run, so even a node that is out of memory must take its changes.
    let change = |request: &OwnedRequest| {
        let mut call = plan.write(&Vec::from_iter(request.as_request().iter()));
        call.step.memory = Memory::Ignored;
        linked(&call, &Exchange::default().encode())
    };
    if !changes.is_empty() {
        plan_run.ask(|| changes.iter().map(change).collect())?;
    }
    Ok(replies)
}

fn linked(call: &Call, last_word: &[u8]) -> Call {
    let words = Words::new(call.step.words.iter().chain([last_word]));
    Call { step: SlotCommand { kind: StepKind::Linked, words, ..call.step }, ..*call }
}

fn split(result: &[u8]) -> Option<(&[u8], Exchange)> {
    let [reply, exchange] = elements(result)?[..] else { return None };
    Some((bulk(reply)?, Exchange::decode(exchange)?))
}
