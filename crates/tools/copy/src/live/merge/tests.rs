//! Single cases of merging. The simulation covers their combinations.

use super::*;
use crate::live::position::Counted;
use shoal_protocol::value::encode_request;
use shoal_source::slots::Holding;
use std::sync::Mutex;

/// A stream in memory, which begins at the offset 0.
#[derive(Default)]
pub(super) struct Tape(pub Mutex<Vec<u8>>);

impl Recorded for Tape {
    fn read(&self, offset: u64, buffer: &mut [u8]) -> Outcome<usize> {
        self.0.lock().unwrap().read(offset, buffer)
    }
}

impl Tape {
    pub fn write(&self, words: &[impl AsRef<[u8]>]) {
        encode_request(words, &mut self.0.lock().unwrap());
    }

    /// `;` separates the commands, and `~` is a space within a word.
    pub fn write_lines(&self, lines: &str) {
        for line in lines.split("; ").filter(|line| !line.is_empty()) {
            self.write(&Vec::from_iter(line.split(' ').map(|word| word.replace('~', " "))));
        }
    }

    pub fn end(&self) -> u64 {
        self.0.lock().unwrap().len() as u64
    }
}

/// The first stream has all slots at the beginning, and the last one at the end.
/// The key `a` is in the slot 15495.
fn merged(is_marked: bool, streams: &[&str]) -> String {
    let mut merger = Merger::new(fuzz::whole_filter(), true);
    let mut round = Round::default();
    for (index, lines) in streams.iter().enumerate() {
        let tape = Arc::new(Tape::default());
        let all_if = |has: bool| if has { SlotRanges::all() } else { SlotRanges::default() };
        tape.write_lines(lines);
        let marked = is_marked.then(|| Holding { own: all_if(index == 0), ..Holding::default() });
        let counted = Counted { marked, ..Counted::default() };
        round.entries.push(Entry {
            offset: tape.end(),
            own: all_if(index + 1 == streams.len()),
            ..Entry::default()
        });
        merger.add_stream(
            StreamPosition {
                is_of_cluster: true,
                held: all_if(index == 0),
                counted,
                ..StreamPosition::default()
            },
            tape,
        );
    }
    merger.add_round(round.clone());
    merger.add_round(round);
    let text = |step: &DestinationCommand| {
        Vec::from_iter(step.call.words.iter().map(String::from_utf8_lossy)).join(" ")
    };
    match merger.next_batch(Batch::is_full) {
        Ok(batch) => Vec::from_iter(batch.steps.iter().map(text)).join("; "),
        Err(Halt::Failed(error)) => error.to_string(),
        Err(halt) => format!("{halt:?}"),
    }
}

#[test]
fn a_position_has_its_last_change_and_one_from_a_minute_before() {
    let mut merger = Merger::new(fuzz::whole_filter(), true);
    let tape = Arc::new(Tape::default());
    merger.add_stream(StreamPosition::default(), tape.clone());
    let ends = [("SET a 1", 0), ("SET a 2", 1), ("SET a 3", 2), ("PING", 2)].map(|(line, minute)| {
        tape.write_lines(line);
        let entries = vec![Entry { offset: tape.end(), ..Entry::default() }];
        let round = Round { at_ms: minute * 60_000, entries, ..Round::default() };
        merger.add_round(round.clone());
        merger.add_round(round);
        tape.end()
    });
    merger.next_batch(Batch::is_full).unwrap();
    let mut position = Position::default();
    merger.describe(&mut position);
    let Progress::Streams(streams) = position.progress else { panic!("the position has no streams") };
    let stream = &streams[0];
    assert_eq!([stream.changed_earlier, stream.changed, stream.offset], ends[1..]);
    assert_eq!([ends[3], ends[2]].map(|offset| merger.cut(0, offset).is_ok()), [true, false]);
}

#[test]
fn only_changes_of_data_are_copied() {
    let stream = "PING; SELECT 0; PUBLISH a b; REPLCONF GETACK *; MULTI; SET a 1; SET shoal-copy:state 1; EXEC; SCRIPT FLUSH; \
        FUNCTION LOAD code; FLUSHDB; MULTI; DEL a";
    assert_eq!(merged(false, &[stream]), "SET a 1; FUNCTION LOAD REPLACE code; flushdb ASYNC");
}

#[test]
fn a_command_that_cannot_be_copied_is_named() {
    for (stream, part) in
        [("FT.ADD a x 1", "FT.ADD of the source. It belongs to a module"), ("EVAL x 0", "its scripts")]
    {
        assert!(merged(false, &[stream]).contains(part), "{stream}");
    }
}

#[test]
fn a_move_of_whole_slots_by_redis_changes_nothing() {
    let task = |state| format!("CLUSTER SYNCSLOTS CONF ASM-TASK n:s:t:import:{state}:0-9~15495-15496");
    let target = format!("{}; SET a 1; INCR a; {}; INCRBY a 5", task("connecting"), task("completed"));
    assert_eq!(merged(false, &["INCR a; TRIMSLOTS RANGES 1 15495 15496", &target]), "INCR a; INCRBY a 5");
}

#[test]
fn changes_that_cannot_be_placed_need_new_snapshots() {
    for (is_marked, streams, part) in [
        (false, ["UNLINK a", "CLUSTER SYNCSLOTS ESTABLISH NAME n SLOTSRANGE 0 9"], "Lost(\"whole slots"),
        (false, ["FLUSHALL", ""], "Lost(\"a server of the source was emptied"),
        (false, ["SWAPDB 0 1", ""], "Lost(\"the source has swapped"),
        (false, ["DEL a; RESTORE-ASKING a 0 x", "RESTORE-ASKING a 0 x; DEL a"], "moved twice"),
        (true, ["DEL a; ECHO shoal-mark-1~100~all~9~first~0-9;;", ""], "no marks"),
    ] {
        assert!(merged(is_marked, &streams).contains(part), "{streams:?}: {}", merged(is_marked, &streams));
    }
}
