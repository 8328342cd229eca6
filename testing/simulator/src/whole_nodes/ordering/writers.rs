//! The clients whose requests [`Effects`] records.
//!
//! - Two *writers* send pipelines. They write their own keys, and read the keys that the other one writes meanwhile.
//! - The *leaver* sends a pipeline of writes to lists, and closes its connection without reading.
//! - *Observers* read a key that a pipeline writes late. After the reply, they read a key that it writes early.

use super::Pace;
use super::effects::{Effects, MISSING, Request};
use super::pipeliner::{Answer, Fate, Pipeliner};
use super::scene::Scene;
use crate::whole_nodes::journal::Journal;
use crate::whole_nodes::network::Network;
use shoal_protocol::value::Value;
use shoal_state_machine::Rng;

const LEAVER: usize = 2;
/// With its reads, a pipeline has at most 20 requests.
const WRITES_MAX: usize = 13;
const REGISTER: &str = "register";
const COUNTER: &str = "counter";
const LIST: &str = "list";
const PUSH_SCRIPT: &str = "redis.call('RPUSH',KEYS[1],ARGV[1])return(redis.call('RPUSH',KEYS[2],ARGV[1]))";
/// The second key is not declared, so the script begins as a trial.
const TRIAL_SCRIPT: &str = "redis.call('RPUSH',KEYS[1],ARGV[1])return(redis.call('RPUSH',ARGV[2],ARGV[1]))";
const LOCAL_SCRIPT: &str = "return(redis.call('RPUSH',KEYS[1],ARGV[1]))";

#[derive(Default)]
pub(super) struct Writers {
    pub effects: Effects,
    /// The writers and the leaver.
    pipeliners: [Pipeliner; LEAVER + 1],
    observers: [Observer; 2],
}

#[derive(Default)]
struct Observer {
    pipeliner: Pipeliner,
    /// The keys of the next reads, from the last to the first.
    keys: Vec<String>,
}

/// The commands of a request, and the keys that they write. INCR has none, because only its reply tells the value.
type Draft = (String, Vec<String>);

impl Writers {
    /// The lists that the clients may have written.
    pub fn lists(scene: &Scene) -> Vec<String> {
        (0..=LEAVER).flat_map(|writer| scene.keys(&format!("{LIST}{writer}"))).collect()
    }

    /// The other keys.
    pub fn strings(scene: &Scene) -> Vec<String> {
        let names = (0..LEAVER).flat_map(|writer| [REGISTER, COUNTER].map(|kind| format!("{kind}{writer}")));
        names.flat_map(|name| scene.keys(&name)).collect()
    }

    pub fn are_done(&self) -> bool {
        self.pipeliners
            .iter()
            .chain(self.observers.iter().map(|observer| &observer.pipeliner))
            .all(Pipeliner::is_idle)
    }

    pub fn close(&mut self, network: &mut Network) {
        self.pipeliners.iter_mut().for_each(|pipeliner| pipeliner.close(network));
        self.observers.iter_mut().for_each(|observer| observer.pipeliner.close(network));
    }

    /// Lets the idle clients send their next requests.
    pub fn send(&mut self, scene: &Scene, network: &mut Network, journal: &mut Journal) {
        let rng = &mut network.rng;
        let mut drafts = [0, 1].map(|writer| draft_pipeline(scene, writer, rng));
        let written = drafts.each_ref().map(|drafts| written_keys(drafts));
        for (drafts, others) in drafts.iter_mut().zip(written.iter().rev()) {
            insert_reads(scene, drafts, others, rng);
        }
        for (writer, drafts) in drafts.into_iter().enumerate() {
            self.send_pipeline(writer, drafts, scene, network, journal);
        }

        let mut watched = written.to_vec();
        if self.pipeliners[LEAVER].is_idle() && network.rng.chance(1, 2) {
            let drafts = draft_pipeline(scene, LEAVER, &mut network.rng);
            watched.push(written_keys(&drafts));
            self.pipeliners[LEAVER].close(network);
            self.send_pipeline(LEAVER, drafts, scene, network, journal);
            self.pipeliners[LEAVER].leave(network);
        }
        for observer in self.observers.iter_mut().filter(|observer| observer.pipeliner.is_idle()) {
            let keys = &watched[network.rng.index(watched.len())];
            let (early, late) = keys.split_at(keys.len() / 2);
            observer.keys =
                [early, late].iter().filter_map(|keys| network.rng.choose(keys)).cloned().collect();
            observer.read_next(&mut self.effects, scene, network, journal);
        }
    }

    pub fn receive(&mut self, scene: &Scene, network: &mut Network, journal: &mut Journal) {
        for pipeliner in &mut self.pipeliners {
            while let Some(answer) = pipeliner.receive(network, journal) {
                record_answer(&mut self.effects, &answer, journal);
            }
        }
        for observer in &mut self.observers {
            while let Some(answer) = observer.pipeliner.receive(network, journal) {
                record_answer(&mut self.effects, &answer, journal);
                observer.read_next(&mut self.effects, scene, network, journal);
            }
        }
    }

    fn send_pipeline(
        &mut self,
        writer: usize,
        drafts: Vec<Draft>,
        scene: &Scene,
        network: &mut Network,
        journal: &mut Journal,
    ) {
        let pipeliner = &mut self.pipeliners[writer];
        if pipeliner.is_idle() {
            send(pipeliner, drafts, writer == LEAVER, &mut self.effects, scene, network, journal);
        }
    }
}

impl Observer {
    fn read_next(
        &mut self,
        effects: &mut Effects,
        scene: &Scene,
        network: &mut Network,
        journal: &mut Journal,
    ) {
        if let Some(key) = self.keys.pop() {
            send(&mut self.pipeliner, vec![read(&key)], false, effects, scene, network, journal);
        }
    }
}

/// Returns the number in the reply to a read or to INCR.
pub(super) fn value_in(reply: &Value) -> Option<u64> {
    match reply {
        Value::Null(_) => Some(MISSING),
        Value::Integer(number) => u64::try_from(*number).ok(),
        other => other.as_text()?.parse().ok(),
    }
}

/// Records and sends requests. Each `$` in them becomes the value that the request writes.
fn send(
    pipeliner: &mut Pipeliner,
    drafts: Vec<Draft>,
    is_abandoned: bool,
    effects: &mut Effects,
    scene: &Scene,
    network: &mut Network,
    journal: &mut Journal,
) {
    let connection = pipeliner.connect(scene, network, effects.requests.len());
    let mut numbered = Vec::new();
    for (text, keys) in drafts {
        let number = effects.requests.len();
        let value = number as u64 + 1;
        let text = text.replace('$', &value.to_string());
        numbered.push((number, text.clone()));
        effects.requests.push(Request {
            text,
            connection,
            begin_us: network.now_us(),
            fate: Fate::Unknown,
            reads: Vec::new(),
            writes: keys.into_iter().map(|key| (key, value)).collect(),
            is_abandoned,
        });
    }
    pipeliner.send(numbered, network, journal);
}

fn record_answer(effects: &mut Effects, answer: &Answer, journal: &mut Journal) {
    let request = &mut effects.requests[answer.number];
    request.fate = answer.fate;
    if !matches!(answer.fate, Fate::Applied { .. }) || !request.writes.is_empty() {
        return;
    }

    let key = key_of(&request.text);
    match value_in(&answer.reply) {
        Some(value @ 1..) if request.text.starts_with("INCR") => {
            request.reads.push((key.clone(), value - 1));
            request.writes.push((key, value));
        }
        Some(value) => request.reads.push((key, value)),
        None => journal.fail(format!("an unexpected reply to {}: {:?}", request.text, answer.reply)),
    }
}

fn draft_pipeline(scene: &Scene, writer: usize, rng: &mut Rng) -> Vec<Draft> {
    (0..scene.pipeline_length(rng, 2, WRITES_MAX)).map(|_| draft_write(scene, writer, rng)).collect()
}

/// The leaver writes only to lists, because they show at the end which requests have run.
fn draft_write(scene: &Scene, writer: usize, rng: &mut Rng) -> Draft {
    let tag_index = rng.index(scene.tags.len());
    let pair =
        |kind| [tag_index, tag_index + 1].map(|tag_index| scene.key(tag_index, &format!("{kind}{writer}")));
    let ([list, far_list], [register, far_register]) = (pair(LIST), pair(REGISTER));
    let choice = match (writer, scene.pace) {
        (LEAVER, Pace::Serial) => 2 + rng.index(10),
        (LEAVER, Pace::Pipelined) => rng.index(20),
        _ => rng.index(36),
    };
    match choice {
        0 => (format!("MULTI\nRPUSH {list} $\nRPUSH {far_list} $\nEXEC"), vec![list, far_list]),
        1 => (format!("MULTI\nRPUSH {list} $\nEXEC"), vec![list]),
        2 => (format!("EVAL {PUSH_SCRIPT} 2 {list} {far_list} $"), vec![list, far_list]),
        3 => (format!("EVAL {TRIAL_SCRIPT} 1 {list} $ {far_list}"), vec![list, far_list]),
        4 => (format!("EVAL {LOCAL_SCRIPT} 1 {list} $"), vec![list]),
        5..20 => (format!("RPUSH {list} $"), vec![list]),
        20 => (format!("MSET {register} $ {far_register} $"), vec![register, far_register]),
        21..30 => (format!("SET {register} $"), vec![register]),
        _ => (format!("INCR {}", pair(COUNTER)[0]), Vec::new()),
    }
}

/// Adds reads, mostly of the keys of the other writer. So two pipelines form the pairs `SET x; GET y` and `SET y; GET x`.
fn insert_reads(scene: &Scene, drafts: &mut Vec<Draft>, others: &[String], rng: &mut Rng) {
    let own = written_keys(drafts);
    for _ in 0..drafts.len().div_ceil(2) {
        let keys = if rng.chance(3, 4) { others } else { &own };
        let Some(key) = rng.choose(keys) else { continue };
        match scene.pace {
            Pace::Pipelined => drafts.insert(1 + rng.index(drafts.len()), read(key)),
            Pace::Serial if rng.chance(1, 3) => drafts[0] = read(key),
            Pace::Serial => {}
        }
    }
}

/// Returns the keys of requests that write, in their order.
fn written_keys(drafts: &[Draft]) -> Vec<String> {
    let keys = |(text, keys): &Draft| if keys.is_empty() { vec![key_of(text)] } else { keys.clone() };
    drafts.iter().flat_map(keys).collect()
}

fn read(key: &str) -> Draft {
    (if key.contains(LIST) { format!("LINDEX {key} -1") } else { format!("GET {key}") }, Vec::new())
}

fn key_of(command: &str) -> String {
    command.split(' ').nth(1).unwrap_or_default().to_owned()
}
