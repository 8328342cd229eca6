//! Records the requests of one round, and checks that they can have taken effect in the order of their connections.
//!
//! Each key has one writer, and no value repeats. So each read names the write that it has seen, and the next write.
//! That gives a graph of requests that must precede each other. A circle in it proves that no order explains the replies.

use super::pipeliner::Fate;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// The value of a key that does not exist.
pub(super) const MISSING: u64 = 0;

#[derive(Clone, Debug)]
pub(super) struct Request {
    /// The commands, for the text of a failure.
    pub text: String,
    pub connection: usize,
    pub begin_us: u64,
    pub fate: Fate,
    pub reads: Vec<(String, u64)>,
    /// The value of a list is its last element.
    pub writes: Vec<(String, u64)>,
    /// The client has closed its connection without reading.
    pub is_abandoned: bool,
}

/// The elements of each list at the end of a round.
pub(super) type Lists = BTreeMap<String, Vec<u64>>;

#[derive(Debug, Default)]
pub(super) struct Effects {
    /// The index of a request is its number.
    pub requests: Vec<Request>,
}

/// For each request, the requests that must precede it, with the reasons.
type Graph = Vec<Vec<(usize, &'static str)>>;

impl Effects {
    /// Checks that no write has taken effect twice or after a refusal. No fault excuses that.
    pub fn check_once(&self, lists: &Lists) -> Result<(), String> {
        for (key, values) in lists {
            let mut seen = BTreeSet::new();
            if let Some(value) = values.iter().find(|&value| !seen.insert(value)) {
                return Err(format!("{key} has {value} twice"));
            }
        }

        let read: BTreeSet<_> = self.requests.iter().flat_map(|request| &request.reads).collect();
        for (number, request) in self.numbered().filter(|(_, request)| request.fate == Fate::Refused) {
            let is_listed =
                |(key, value): &(String, u64)| lists.get(key).is_some_and(|list| list.contains(value));
            if request.writes.iter().any(|write| read.contains(write) || is_listed(write)) {
                return Err(format!("{} was refused, but has taken effect", self.show(number)));
            }
        }
        Ok(())
    }

    /// Checks that the lists have all confirmed writes in their order, and that one order explains all replies.
    pub fn check_order(&self, lists: &Lists) -> Result<(), String> {
        self.check_lists(lists, is_applied)?;
        let graph = self.graph();
        let Some(circle) = find_circle(&graph) else { return Ok(()) };
        let steps: Vec<String> = circle
            .iter()
            .map(|&(number, reason)| format!("{} precedes ({reason})", self.show(number)))
            .collect();
        Err(format!("no order explains the replies: {} #{}", steps.join(" "), circle[0].0))
    }

    /// Checks that the lists have all writes of clients that have closed early, in their order.
    pub fn check_abandoned(&self, lists: &Lists) -> Result<(), String> {
        self.check_lists(lists, |request| request.is_abandoned)
    }

    fn check_lists(&self, lists: &Lists, must_run: impl Fn(&Request) -> bool) -> Result<(), String> {
        let mut last_positions = BTreeMap::new();
        for (number, request) in self.numbered().filter(|(_, request)| must_run(request)) {
            for (key, value) in &request.writes {
                let Some(list) = lists.get(key) else { continue };
                let Some(position) = list.iter().position(|element| element == value) else {
                    return Err(format!("{} is missing in {key}", self.show(number)));
                };
                if last_positions.insert((request.connection, key), position) > Some(position) {
                    return Err(format!("{} has overtaken an earlier write to {key}", self.show(number)));
                }
            }
        }
        Ok(())
    }

    /// Requests that were not confirmed have no edges.
    fn graph(&self) -> Graph {
        let applied: Vec<_> = self.numbered().filter(|(_, request)| is_applied(request)).collect();
        let mut graph = vec![Vec::new(); self.requests.len()];
        let mut versions: BTreeMap<&str, Vec<(u64, usize)>> = BTreeMap::new();
        for (index, &(number, request)) in applied.iter().enumerate() {
            for (key, value) in &request.writes {
                versions.entry(key).or_default().push((*value, number));
            }
            for &(earlier_number, earlier) in &applied[..index] {
                let has_write = !earlier.writes.is_empty() || !request.writes.is_empty();
                if matches!(earlier.fate, Fate::Applied { end_us } if end_us < request.begin_us) {
                    graph[number].push((earlier_number, "answered earlier"));
                } else if earlier.connection == request.connection && has_write {
                    graph[number].push((earlier_number, "same connection"));
                }
            }
        }

        for &(number, request) in &applied {
            for (key, value) in &request.reads {
                let versions = versions.get(key.as_str()).map_or(&[][..], Vec::as_slice);
                let next = match versions.iter().position(|(written, _)| written == value) {
                    Some(position) => {
                        graph[number].push((versions[position].1, "its write is seen"));
                        versions.get(position + 1)
                    }
                    None if *value == MISSING => versions.first(),
                    // A write with an unknown outcome can take effect at any time.
                    None => None,
                };
                if let Some(&(_, writer)) = next.filter(|(_, writer)| *writer != number) {
                    graph[writer].push((number, "it sees an older value"));
                }
            }
        }
        graph
    }

    fn numbered(&self) -> impl Iterator<Item = (usize, &Request)> {
        self.requests.iter().enumerate()
    }

    fn show(&self, number: usize) -> String {
        let Request { text, begin_us, .. } = &self.requests[number];
        format!("#{number} {text:?} at {:.6}", *begin_us as f64 / 1e6)
    }
}

fn is_applied(request: &Request) -> bool {
    matches!(request.fate, Fate::Applied { .. })
}

/// Returns requests of which each precedes the next, and the last precedes the first.
fn find_circle(graph: &Graph) -> Option<Vec<(usize, &'static str)>> {
    let mut is_placed = vec![false; graph.len()];
    let blocker = |is_placed: &[bool], number: usize| {
        graph[number].iter().rev().map(|&(earlier, _)| earlier).find(|&earlier| !is_placed[earlier])
    };
    let mut path = Vec::new();
    for first in 0..graph.len() {
        path.push(first);
        while let Some(&number) = path.last() {
            match blocker(&is_placed, number) {
                Some(earlier) if path.contains(&earlier) => return shortest_circle(graph, earlier),
                Some(earlier) => path.push(earlier),
                None => {
                    is_placed[number] = true;
                    path.pop();
                }
            }
        }
    }
    None
}

fn shortest_circle(graph: &Graph, start: usize) -> Option<Vec<(usize, &'static str)>> {
    let mut successors = BTreeMap::new();
    let mut queue = VecDeque::from([start]);
    while !successors.contains_key(&start) {
        let number = queue.pop_front()?;
        for &(earlier, reason) in &graph[number] {
            successors.entry(earlier).or_insert_with(|| {
                queue.push_back(earlier);
                (number, reason)
            });
        }
    }

    let (mut circle, mut number) = (Vec::new(), start);
    while circle.is_empty() || number != start {
        let (next, reason) = successors[&number];
        circle.push((number, reason));
        number = next;
    }
    Some(circle)
}
