//! Lineages after each kind of event, and their comparison.

use super::*;

fn id(letter: char) -> ReplicationId {
    ReplicationId::parse(&[letter as u8; 40]).unwrap()
}

fn slots(text: &str) -> SlotRanges {
    SlotRanges::parse(text.as_bytes()).unwrap()
}

fn point(letter: char, offset: u64, text: &str) -> DataPoint {
    DataPoint::at(Some(id(letter)), offset, slots(text))
}

/// The verdict on a point, with one successor that has the slots 0 to 99.
fn judge(point: &DataPoint, lineage: &Lineage) -> String {
    match compare(std::slice::from_ref(point), &[Successor { slots: &slots("0-99"), lineage }]) {
        Verdict::Contains(_) => "contains".to_owned(),
        Verdict::Lacks(slots) => format!("lacks {}", slots.with_commas()),
        Verdict::Unknown(slots) => format!("unknown {}", slots.with_commas()),
    }
}

#[test]
fn earlier_streams_count_up_to_their_last_offsets() {
    let mut lineage = Lineage::of_empty_server();
    for (letter, last) in [('a', 100), ('b', 150), ('c', 300)] {
        lineage.end_stream(id(letter), last);
    }
    let quiet = DataPoint { changed: 90, ..point('a', 500, "0-99") };
    let uncounted = DataPoint { is_counted: false, ..point('x', 0, "0-99") };
    for (case, point, expected) in [
        ("two restarts later", point('a', 100, "0-99"), "contains"),
        ("a restart from an older file", point('a', 101, "0-99"), "lacks 0-99"),
        ("only heartbeats are missing", quiet, "contains"),
        ("an empty restart, or a stranger", point('x', 1, "0-99"), "lacks 0-99"),
        ("a stream without offsets", uncounted, "unknown 0-99"),
        ("slots without an owner", point('c', 1, "0-120"), "lacks 100-120"),
        ("no origin", DataPoint::at(None, 0, slots("5")), "unknown 5"),
    ] {
        assert_eq!(judge(&point, &lineage), expected, "{case}");
    }
}

#[test]
fn redis_shows_only_two_streams() {
    let info = format!(
        "master_replid:{}\r\nmaster_replid2:{}\r\nmaster_repl_offset:70\r\nsecond_repl_offset:51\r\n",
        id('b'),
        id('a')
    );
    let lineage = Lineage::of_info(&info);
    let points = [point('a', 50, "0-99"), point('a', 51, "0-99"), point('b', 70, "7"), point('x', 1, "7")];
    let expected = ["contains", "lacks 0-99", "contains", "unknown 7"];
    assert_eq!(points.map(|point| judge(&point, &lineage)), expected);
}

#[test]
fn a_slot_keeps_its_history_only_with_a_handover() {
    let giver = Lineage::of_empty_server().with_stream(id('a'), 100);
    let mut taker = Lineage::of_empty_server();
    taker.apply(&LineageRecord::Imported { offset: 10, slots: slots("5-6") });
    taker.apply(&LineageRecord::Assigned { offset: 20, slots: slots("7") });
    assert_eq!(judge(&point('a', 100, "5"), &taker.with_stream(id('b'), 30)), "unknown 5");
    taker.apply(&LineageRecord::Inherited(giver.of_slots(&slots("5-6"))));
    let taker = taker.with_stream(id('b'), 30);
    assert_eq!(judge(&point('a', 100, "5-6"), &taker), "contains");
    assert_eq!(judge(&point('a', 100, "5-7"), &taker), "lacks 7");
}

#[test]
fn a_slot_that_returns_without_its_keys_lacks_its_own_past() {
    let mut lineage = Lineage::of_empty_server().with_stream(id('a'), 10);
    lineage.apply(&LineageRecord::Assigned { offset: 50, slots: slots("7") });
    let lineage = lineage.with_stream(id('b'), 90);
    let points = [point('a', 10, "6-7"), point('b', 50, "6-7"), point('b', 51, "6-7")];
    assert_eq!(points.map(|point| judge(&point, &lineage)), ["lacks 7", "lacks 7", "contains"]);
}

#[test]
fn a_bound_turns_an_old_stream_into_an_unknown_one() {
    let mut lineage = Lineage::of_empty_server().with_stream(id('a'), 1);
    for offset in 1..u64::from(AGE_MAX) {
        lineage.end_stream(id('b'), offset);
    }
    assert_eq!(judge(&point('a', 1, "0"), &lineage), "contains");
    lineage.end_stream(id('c'), 1);
    assert_eq!(judge(&point('a', 1, "0"), &lineage), "unknown 0");
}

#[test]
fn slots_that_move_one_by_one_keep_their_whole_history() {
    let mut giver = Lineage::of_empty_server().with_stream(id('a'), 50);
    let mut taker = Lineage::of_empty_server();
    for slot in 0..1000 {
        let moved = SlotRanges::one(slot);
        let offset = 100 + u64::from(slot);
        taker.apply(&LineageRecord::Imported { offset, slots: moved.clone() });
        taker.apply(&LineageRecord::Inherited(giver.with_stream(id('b'), offset).of_slots(&moved)));
        giver.forget_slots(&moved, offset);
    }
    assert_eq!((taker.ancestors.len(), taker.moves.len(), giver.moves.len()), (2, 0, MOVES_MAX));
    let taker = taker.with_stream(id('c'), 2000);
    for point in [point('a', 50, "0-99"), point('b', 150, "50-99"), point('c', 150, "0-49")] {
        assert_eq!(judge(&point, &taker), "contains", "{point:?}");
    }
    assert_eq!(judge(&point('b', 1100, "0"), &taker), "lacks 0");
}

#[test]
fn a_slot_that_has_left_has_no_history_until_its_handover_returns() {
    let mut lineage = Lineage::of_empty_server();
    let handover = lineage.with_stream(id('a'), 40).of_slots(&slots("7"));
    let verdict = |lineage: &Lineage| judge(&point('a', 30, "6-7"), &lineage.with_stream(id('a'), 90));
    lineage.apply(&LineageRecord::Departed { offset: 40, slots: slots("7") });
    assert_eq!(verdict(&lineage), "unknown 7");
    lineage.apply(&LineageRecord::Imported { offset: 60, slots: slots("7") });
    assert_eq!(verdict(&lineage), "unknown 7");
    lineage.apply(&LineageRecord::Inherited(handover));
    assert_eq!(verdict(&lineage), "contains");
}

#[test]
fn the_bound_of_moves_reports_no_loss() {
    let mut lineage = Lineage::of_empty_server();
    for slot in 0..20 {
        lineage.apply(&LineageRecord::Assigned { offset: slot.into(), slots: SlotRanges::one(slot) });
    }
    assert_eq!(judge(&point('a', 1, "0"), &lineage.with_stream(id('a'), 90)), "unknown 0");
}

/// Lets a slot leave the stream `a` at this offset, and return with its history 10 bytes later.
fn leave_and_return(lineage: &mut Lineage, slot: u16, offset: u64) {
    let moved = SlotRanges::one(slot);
    let handover = lineage.with_stream(id('a'), offset).of_slots(&moved);
    lineage.apply(&LineageRecord::Departed { offset, slots: moved.clone() });
    lineage.apply(&LineageRecord::Imported { offset: offset + 10, slots: moved });
    lineage.apply(&LineageRecord::Inherited(handover));
}

#[test]
fn a_slot_that_has_returned_keeps_its_history_while_many_others_leave() {
    let mut lineage = Lineage::of_empty_server();
    leave_and_return(&mut lineage, 7, 10);
    for slot in 100..200 {
        lineage.apply(&LineageRecord::Departed { offset: slot.into(), slots: SlotRanges::one(slot) });
    }
    assert_eq!(judge(&point('a', 50, "7"), &lineage.with_stream(id('a'), 900)), "contains");
}

#[test]
fn a_return_that_the_bound_has_hidden_is_not_a_loss() {
    let mut lineage = Lineage::of_empty_server();
    leave_and_return(&mut lineage, 7, 10);
    for slot in 100..120 {
        lineage.apply(&LineageRecord::Assigned { offset: slot.into(), slots: SlotRanges::one(slot) });
    }
    assert_eq!(judge(&point('a', 50, "7"), &lineage.with_stream(id('a'), 900)), "unknown 7");
}

#[test]
fn records_keep_their_texts() {
    let whole = format!("whole complete=0-5,9 writable move=7:9 stream={}:3:80:2:0-5", id(':'));
    for text in [&whole, "inherited complete=", "assigned 5 7-9", "imported 0 1,3", "departed 9 4"] {
        let text = format!("{LINEAGE_PREFIX}{text}");
        assert_eq!(LineageRecord::parse(text.as_bytes()).unwrap().to_string(), text);
    }
    for wrong in ["whole stream=a:1:2:3:4", "whole move=7", "assigned 5", "imported 1 16384", "other 1"] {
        assert_eq!(LineageRecord::parse(format!("{LINEAGE_PREFIX}{wrong}").as_bytes()), None, "{wrong}");
    }
}

#[test]
fn lineages_branch_at_the_newest_place_that_both_have_for_all_slots() {
    let common = Lineage::of_empty_server().with_stream(id('a'), 100);
    let own = common.with_stream(id('b'), 170);
    let mut other = common.with_stream(id('b'), 150).with_stream(id('c'), 300).with_stream(id('d'), 400);
    let all = SlotRanges::all();
    assert_eq!(own.last_common_offset(&other, &all), Some((id('b'), 150)));
    assert_eq!(other.last_common_offset(&own, &all), Some((id('b'), 150)));
    assert_eq!(own.last_common_offset(&common.with_stream(id('e'), 900), &all), Some((id('a'), 100)));
    assert_eq!(own.last_common_offset(&Lineage::default().with_stream(id('e'), 900), &all), None);
    other.forget_slots(&slots("5"), 400);
    assert_eq!(own.last_common_offset(&other, &slots("0-9")), None);
    assert_eq!(own.last_common_offset(&other, &slots("6-9")), Some((id('b'), 150)));
}
