//! The joined replies of shards equal the reply of one server.

use super::{after, cases, quickly};
use proptest::prelude::*;
use proptest::sample::select;
use shoal_protocol::OwnedRequest;
use shoal_protocol::join::series::{join, part_words};

const RANGE_OPTIONS: [&str; 9] = [
    "",
    "COUNT 2 WITHLABELS",
    "FILTER_BY_TS 1 2 3 9 SELECTED_LABELS group __source__ none",
    "SELECTED_LABELS k AGGREGATION avg 3 EMPTY",
    "ALIGN 1 AGGREGATION twa 4 BUCKETTIMESTAMP ~",
    "unknown AGGREGATION min,count 5",
    "FILTER_BY_VALUE 0 5",
    "COUNT 0",
    "FILTER_BY_VALUE 0 2 EXCLUDEEMPTY",
];
const ENDINGS: [&str; 7] = [
    "",
    "GROUPBY group REDUCE sum",
    "GROUPBY k REDUCE std.s COUNT 3",
    "GROUPBY count REDUCE count",
    "group!=0 GROUPBY group REDUCE avg",
    "GROUPBY group REDUCE countnan",
    "GROUPBY group REDUCE first",
];

fn request() -> impl Strategy<Value = String> {
    let range =
        (select(&["TS.MRANGE", "ts.mrevrange"][..]), select(&RANGE_OPTIONS[..]), select(&ENDINGS[..]));
    let others = [
        "TS.QUERYINDEX k=v",
        "TS.QUERYINDEX k",
        "TS.MGET FILTER k=v",
        "TS.MGET WITHLABELS FILTER group=1",
        "TS.QUERYLABELS LABELS",
        "TS.QUERYLABELS VALUES group FILTER k=v",
    ];
    prop_oneof![
        5 => range.prop_map(|(name, options, ending)| format!("{name} 1 + {options} FILTER k=v {ending}")),
        1 => select(others.to_vec()).prop_map(String::from),
    ]
}

/// The labels and samples of a series, and two shards that have it.
fn series() -> impl Strategy<Value = (&'static str, Vec<(u8, f64)>, [usize; 2])> {
    let labels = select(&["k v", "k v group 0", "group 1 k v count 1", "k v group 1", "group 1"][..]);
    let value = prop_oneof![4 => -1.0..9.0, 1 => Just(f64::NAN), 1 => Just(1e20), 1 => Just(3.0)];
    (labels, prop::collection::vec((0..12_u8, value), 0..8), [0..4_usize, 0..4_usize])
}

proptest! {
    #![proptest_config(cases(60))]

    #[test]
    fn shards_together_answer_as_one_server(
        all in prop::collection::vec(series(), 0..12),
        shard_count in 1..=4_usize,
        lines in prop::collection::vec((request(), any::<bool>()), 10),
    ) {
        let mut whole = after(&[]);
        let mut shards = Vec::from_iter((0..shard_count).map(|_| after(&[])));
        for (index, (labels, samples, homes)) in all.iter().enumerate() {
            let adds = samples.iter().map(|(time, value)| format!("TS.ADD s{index} {time} {value}"));
            for line in [format!("TS.CREATE s{index} LABELS {labels}")].into_iter().chain(adds) {
                quickly(&mut whole, &line);
                homes.iter().for_each(|home| drop(quickly(&mut shards[home % shard_count], &line)));
            }
        }
        for (line, is_resp3) in lines {
            shards.iter_mut().chain([&mut whole]).for_each(|fixture| fixture.resp3 = is_resp3);
            let words = Vec::from_iter(line.split_whitespace().map(str::as_bytes));
            let part = OwnedRequest::new(part_words(&words));
            let replies = Vec::from_iter(shards.iter_mut().map(|shard| shard.run_unchecked(&part)));
            let replies = Vec::from_iter(replies.iter().map(Vec::as_slice));
            let error = replies[0].starts_with(b"-").then(|| replies[0].to_vec());
            let joined = error.or_else(|| join(&words, &replies)).map(String::from_utf8);
            prop_assert_eq!(joined, Some(String::from_utf8(quickly(&mut whole, &line))), "{}", line);
        }
    }
}

#[test]
fn replies_that_do_not_fit_are_refused() {
    let words = Vec::from_iter("TS.MRANGE - + FILTER k=v GROUPBY k REDUCE max".split(' ').map(str::as_bytes));
    let good: &[u8] = b"*1\r\n*3\r\n$1\r\na\r\n*1\r\n*2\r\n$1\r\nk\r\n$1\r\nv\r\n*1\r\n*2\r\n:1\r\n+5E-1\r\n";
    assert!(join(&words, &[good, b"*0\r\n"]).is_some());
    for wrong in
        [b"%0\r\n".as_slice(), b"+OK\r\n", b"*-1\r\n", b"*1\r\n:1\r\n", b"*0\r\n*0\r\n", b"*99999999999\r\n"]
    {
        assert_eq!(join(&words, &[good, wrong]), None, "{}", wrong.escape_ascii());
    }
    assert!((0..good.len()).all(|length| join(&words, &[&good[..length]]).is_none()));
    crate::fuzz_series_join(&[&words.join(&b' '), b";".as_slice(), good].concat());
}
