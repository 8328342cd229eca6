//! The entry points for fuzzers.

use crate::{
    Answer, Circumstances, Condition, Cursors, Documents, Kind, Need, Plan, Question, Settings, Stop,
    Subject, Task,
};
use shoal_index::{Budget, Definition, Index, Scope};
use shoal_protocol::value::Decoder;
use shoal_protocol::{ErrorReply, OutputBuffer, Reply};
use shoal_store::table::Item;
use shoal_store::types::Hash;
use shoal_store::{EncodingLimits, Entry, Hasher};
use std::sync::{Arc, LazyLock};

const SCHEMA: &str =
    "SCHEMA t TEXT g TAG SORTABLE n NUMERIC v VECTOR FLAT 6 TYPE INT8 DIM 2 DISTANCE_METRIC L2";
const DOCUMENTS: [(&str, &[(&str, &str)]); 3] = [
    ("a", &[("t", "red shoes, größer"), ("g", "x,y"), ("n", "1700000000"), ("v", "aa")]),
    ("b", &[("t", "red red dress"), ("n", "-2.5"), ("v", "ab")]),
    ("c", &[("t", "%F %s"), ("g", "1,2")]),
];
/// The commands that get the answers of the fuzzer.
const COMMANDS: [(Kind, &str); 7] = [
    (Kind::Search, "red WITHSCORES EXPLAINSCORE WITHSORTKEYS HIGHLIGHT SUMMARIZE SCORER BM25STD.NORM"),
    (
        Kind::Aggregate,
        "* GROUPBY 1 @g REDUCE STDDEV 1 n REDUCE QUANTILE 2 n 1 REDUCE TOLIST 1 t REDUCE FIRST_VALUE 1 t",
    ),
    (Kind::Aggregate, "* SORTBY 1 @n APPLY @n+1 AS m WITHCURSOR COUNT 1"),
    (Kind::Profile, "HYBRID QUERY SEARCH red VSIM @v aa"),
    (Kind::Info, ""),
    (Kind::TagValues, "g"),
    (Kind::SpellCheck, "rad"),
];
/// The fuzzer must not spend its time in one query.
const WORK_MAX_NS: usize = 20_000_000;
const MEMORY_MAX_BYTES: usize = 1 << 20;

static SUBJECT: LazyLock<Subject> = LazyLock::new(|| {
    let definition = Definition::parse(&split(SCHEMA)).expect("the schema is valid");
    Subject { name: b"index".to_vec(), definition: Arc::new(definition), synonyms: Arc::default() }
});

struct Shard {
    index: Index,
    entries: Vec<Entry>,
}

/// Reads the data as an expression, and computes it for some documents.
pub fn fuzz_expression(data: &[u8]) {
    run(Kind::Aggregate, &[b"~red", b"APPLY", data, b"AS", b"x", b"SORTBY", b"1", b"@x"], false, None);
}

/// Reads the data as a question. Also reads the first byte as a kind of command, and the lines as its words.
pub fn fuzz_request(data: &[u8]) {
    if let Ok(question) = Question::decode(data, SUBJECT.clone())
        && question.request.header.settings.memory_max_bytes <= MEMORY_MAX_BYTES
    {
        drop(Shard::new().answer(question));
    }
    let Some((first, rest)) = data.split_first() else { return };
    let words: Vec<_> = rest.split(|byte| *byte == b'\n').collect();
    run(Kind::ALL[usize::from(*first) % Kind::ALL.len()], &words, first % 2 == 0, None);
}

/// Reads the data as an answer, and passes it to several plans beside a valid one.
pub fn fuzz_answer(data: &[u8]) {
    let Some(encoded) = Answer::decode(data).map(|answer| answer.encode()) else { return };
    assert_eq!(Answer::decode(&encoded).map(|answer| answer.encode()), Some(encoded));
    for (kind, line) in COMMANDS {
        run(kind, &split(line), data.len().is_multiple_of(2), Some(data));
    }
}

/// A command must write exactly one value, or fail and write nothing.
fn run(kind: Kind, words: &[&[u8]], is_resp3: bool, foreign: Option<&[u8]>) {
    let Ok(mut plan) = plan(kind, words, is_resp3) else { return };
    let shard = Shard::new();
    while let Some(question) = plan.question() {
        let question = Question::decode(&question.encode(), SUBJECT.clone()).expect("a question is valid");
        let Ok(own) = shard.answer(question) else { return };
        let own = Answer::decode(&own.encode()).expect("an answer is valid");
        let fits =
            |other: &Answer| std::mem::discriminant(&other.content) == std::mem::discriminant(&own.content);
        let other = foreign.and_then(Answer::decode).filter(fits);
        if plan.take(other.into_iter().chain([own]).collect()).is_err() {
            return;
        }
    }
    let mut output = OutputBuffer::new();
    if plan.finish(1, &mut Reply::new(&mut output, is_resp3)).is_err() {
        return assert!(output.is_empty());
    }
    let mut decoder = Decoder::new();
    decoder.feed(&output.to_vec());
    // The decoder refuses very deep values.
    if let Ok(value) = decoder.next_value() {
        assert!(value.is_some() && decoder.take_rest().is_empty());
    }
}

fn plan(kind: Kind, words: &[&[u8]], is_resp3: bool) -> Result<Plan, ErrorReply> {
    let circumstances = Circumstances {
        settings: Settings { dialect: 2, memory_max_bytes: MEMORY_MAX_BYTES, ..Settings::default() },
        is_resp3,
        is_alone: false,
        seed: 0,
        dictionary: &|name| Some([name.to_vec()].into_iter().collect()),
        cursors: &Cursors::default(),
        now_ms: 0,
    };
    Plan::new(kind, words, SUBJECT.clone(), &circumstances)
}

fn split(line: &str) -> Vec<&[u8]> {
    line.split_whitespace().map(str::as_bytes).collect()
}

impl Shard {
    fn new() -> Self {
        let mut shard = Self { index: Index::new(SUBJECT.definition.clone(), false), entries: Vec::new() };
        let settings = shoal_store::Settings {
            limits: &EncodingLimits::default(),
            hasher: Hasher::new(0, 0),
            keep_size: false,
        };
        for (key, fields) in DOCUMENTS {
            let mut hash = Hash::default();
            for (name, value) in fields {
                hash.set(name.as_bytes(), value.as_bytes(), settings);
            }
            let entry = Entry::new(key.as_bytes(), hash.into(), None);
            shard.index.update(&entry, 0, 0);
            shard.entries.push(entry);
        }
        shard
    }

    fn answer(&self, question: Question) -> Result<Answer, Stop> {
        let mut task = Task::new(question, Scope::default(), Condition::default())?;
        let budget = &mut Budget::of_ns(WORK_MAX_NS);
        while task.compute(&self.index, budget)? == Need::Documents {
            task.load(&self.index, self, budget)?;
        }
        Ok(task.into_answer())
    }
}

impl Documents for Shard {
    fn read(&self, key: &[u8], visit: &mut dyn FnMut(&Entry)) {
        self.entries.iter().filter(|entry| entry.key() == key).for_each(visit);
    }
}
