//! Compares random commands with the model. The values are large enough for all forms.

use super::{Json, Route, Selector, path_text};
use crate::commands::tests::{empty, run};
use proptest::prelude::*;
use shoal_state_machine::Rng;
use shoal_store::compression::Mode;
use shoal_store::testing::Fixture;

/// A larger document is replaced, so that the test stays quick.
const TEXT_MAX_BYTES: usize = 40_000;

struct Trial {
    fixture: Fixture,
    model: Json,
    rng: Rng,
}

impl Trial {
    fn below(&mut self, end: usize) -> usize {
        self.rng.below(end as u64) as usize
    }

    fn index(&mut self) -> i64 {
        let end = [2, 4, 300][self.below(3)];
        self.below(2 * end) as i64 - end as i64
    }

    fn name(&mut self) -> String {
        let end = [3, 150][self.below(2)];
        format!("{}{}", ["a", "colliding"][self.below(2)], self.below(end))
    }

    /// A value with about this many scalars.
    fn value(&mut self, size: usize) -> Json {
        if size <= 1 {
            return match self.below(200) {
                0 => Json::Text("l".repeat(4080 + self.below(30))),
                1..6 => Json::Text("m".repeat(120 + self.below(500))),
                6..40 => Json::Text("s".to_owned()),
                40..60 => Json::Null,
                60..70 => Json::Array(Vec::new()),
                _ => Json::Integer(self.index()),
            };
        }
        let count = [1, 2, 4, size / 4, size][self.below(5)];
        let values: Vec<_> = (0..count).map(|_| self.value(size / count)).collect();
        if self.below(2) == 0 {
            return Json::Array(values);
        }
        let mut fields = Vec::<(String, Json)>::new();
        for value in values {
            let name = self.name();
            if fields.iter().all(|(own, _)| *own != name) {
                fields.push((name, value));
            }
        }
        Json::Object(fields)
    }

    /// A path whose steps mostly fit the document.
    fn steps(&mut self) -> Vec<(bool, Selector)> {
        let mut steps = Vec::new();
        for _ in 0..self.below(4) {
            let parent = self.model.routes(&steps).pop().unwrap_or_default();
            let choice = self.below(1000);
            let selector = match (self.below(12), self.model.at(&parent)) {
                (..6, Json::Object(fields)) if !fields.is_empty() => {
                    Selector::Name(fields[choice % fields.len()].0.clone())
                }
                (..5, _) => Selector::Indexes(vec![self.index()]),
                (5, _) => Selector::Indexes(vec![self.index(), self.index(), self.index()]),
                (6, _) => Selector::Name(self.name()),
                (7, _) => Selector::Slice(self.index(), self.index(), 1 + self.below(3)),
                (8, _) => Selector::Below(self.index()),
                (9, _) => Selector::Having(self.name()),
                _ => Selector::All,
            };
            steps.push((self.below(5) == 0, selector));
        }
        steps
    }

    fn run(&mut self, command: &str, path: &str, words: &[&str]) -> String {
        run(&mut self.fixture, &[&[command, "k", path], words].concat())
    }

    fn restart(&mut self) {
        self.model =
            Json::Object(vec![("a0".to_owned(), self.value(400)), ("a1".to_owned(), self.value(100))]);
        assert_eq!(self.run("JSON.SET", "$", &[&self.model.text()]), "+OK");
    }

    fn step(&mut self) {
        let steps = self.steps();
        let path = path_text(&steps);
        let routes = self.model.routes(&steps);
        let matches = Json::Array(routes.iter().map(|route| self.model.at(route).clone()).collect());
        assert!(self.run("JSON.GET", &path, &[]) == matches.text(), "{path}");
        let size = if routes.len() > 5 { 1 } else { [1, 1, 5, 300][self.below(4)] };
        let new = self.value(size);
        match (self.below(9), steps.last()) {
            (0 | 1, Some(_)) => {
                self.run("JSON.DEL", &path, &[]);
                self.model.remove(&routes);
            }
            (2, _) if !routes.is_empty() => {
                assert_eq!(self.run("JSON.SET", &path, &[&new.text()]), "+OK");
                self.model.edit(&routes, |value| *value = new.clone());
            }
            (3, _) if !routes.is_empty() => {
                assert_eq!(self.run("JSON.MERGE", &path, &[&new.text()]), "+OK");
                self.model.edit(&routes, |value| value.merge(&new));
            }
            _ => self.change_by_type(&path, &routes, &new),
        }
        let text = self.model.text();
        if self.model.children().is_empty() || text.len() > TEXT_MAX_BYTES {
            return self.restart();
        }
        assert!(self.run("JSON.GET", ".", &[]) == text, "after a change of {path}");
    }

    fn change_by_type(&mut self, path: &str, routes: &[Route], new: &Json) {
        let kind = self.below(6);
        let index = self.index();
        let text = new.text();
        let number = index.to_string();
        let reply = match kind {
            0 => self.run("JSON.ARRAPPEND", path, &[&text, "1"]),
            1 => self.run("JSON.ARRINSERT", path, &["0", &text, "1"]),
            2 => self.run("JSON.ARRPOP", path, &[&number]),
            3 => self.run("JSON.ARRTRIM", path, &["1", &index.abs().to_string()]),
            4 => self.run("JSON.NUMINCRBY", path, &[&number]),
            _ => self.run("JSON.STRAPPEND", path, &["\"0123456789\""]),
        };
        assert!(reply.starts_with('['), "{reply}");
        self.model.edit(routes, |value| match (kind, value) {
            (0, Json::Array(elements)) => elements.extend([new.clone(), Json::Integer(1)]),
            (1, Json::Array(elements)) => drop(elements.splice(..0, [new.clone(), Json::Integer(1)])),
            (2, Json::Array(elements)) if !elements.is_empty() => {
                let length = elements.len() as i64;
                elements.remove(if index < 0 { index + length } else { index }.clamp(0, length - 1) as usize);
            }
            (3, Json::Array(elements)) => {
                *elements = elements.drain(..).skip(1).take(index.unsigned_abs() as usize).collect();
            }
            (4, Json::Integer(integer)) => *integer += index,
            (5, Json::Text(text)) => *text += "0123456789",
            _ => {}
        });
    }
}

fn compare(seed: u64) {
    let mut trial = Trial { fixture: empty(), model: Json::Null, rng: Rng::new(seed) };
    trial.restart();
    let mode = if seed.is_multiple_of(2) { Mode::Eager } else { Mode::Off };
    trial.fixture.keyspace.set_compression(mode);
    for _ in 0..40 {
        trial.step();
        trial.fixture.keyspace.relieve_fully();
    }
}

proptest! {
    #![proptest_config(ProptestConfig { max_shrink_iters: 0, ..ProptestConfig::with_cases(25) })]

    #[test]
    fn commands_agree_with_the_model(seed: u64) {
        compare(seed);
    }
}

#[test]
#[ignore = "long"]
fn many_commands_agree_with_the_model() {
    (0..500).for_each(compare);
}
