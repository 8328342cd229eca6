//! A simple model of documents and paths, for tests.

mod tests;

use std::collections::BTreeSet;

#[derive(Clone, Debug, PartialEq)]
enum Json {
    Null,
    Integer(i64),
    Text(String),
    Array(Vec<Json>),
    Object(Vec<(String, Json)>),
}

#[derive(Clone, Debug)]
enum Selector {
    Name(String),
    Indexes(Vec<i64>),
    All,
    Slice(i64, i64, usize),
    /// The children that are integers below this one.
    Below(i64),
    /// The children that have this field.
    Having(String),
}

/// Each step tells whether it descends.
type Steps = [(bool, Selector)];
/// The indexes of the children from the root to a value.
type Route = Vec<usize>;

impl Json {
    fn text(&self) -> String {
        match self {
            Self::Null => "null".to_owned(),
            Self::Integer(integer) => integer.to_string(),
            Self::Text(text) => format!("\"{text}\""),
            Self::Array(elements) => {
                format!("[{}]", Vec::from_iter(elements.iter().map(Self::text)).join(","))
            }
            Self::Object(fields) => {
                let texts = fields.iter().map(|(name, value)| format!("\"{name}\":{}", value.text()));
                format!("{{{}}}", Vec::from_iter(texts).join(","))
            }
        }
    }

    fn children(&self) -> Vec<&Self> {
        match self {
            Self::Array(elements) => elements.iter().collect(),
            Self::Object(fields) => fields.iter().map(|(_, value)| value).collect(),
            _ => Vec::new(),
        }
    }

    fn index_of(&self, name: &str) -> Option<usize> {
        if let Self::Object(fields) = self { fields.iter().position(|(own, _)| own == name) } else { None }
    }

    fn at(&mut self, route: &[usize]) -> &mut Self {
        route.iter().fold(self, |value, index| match value {
            Self::Array(elements) => &mut elements[*index],
            Self::Object(fields) => &mut fields[*index].1,
            _ => panic!("a scalar has no children"),
        })
    }

    fn select(&self, selector: &Selector) -> Vec<usize> {
        let children = self.children();
        let length = if matches!(self, Self::Array(_)) { children.len() as i64 } else { 0 };
        let absolute = |index: i64| if index < 0 { index + length } else { index };
        let in_array = |index: i64| (0..length).contains(&index).then_some(index as usize);
        let all = 0..children.len();
        match selector {
            Selector::Name(name) => self.index_of(name).into_iter().collect(),
            Selector::Indexes(indexes) => {
                indexes.iter().filter_map(|index| in_array(absolute(*index))).collect()
            }
            Selector::All => all.collect(),
            Selector::Slice(start, end, step) => {
                (absolute(*start)..absolute(*end)).filter_map(in_array).step_by(*step).collect()
            }
            Selector::Below(end) => {
                all.filter(|at| matches!(children[*at], Self::Integer(own) if own < end)).collect()
            }
            Selector::Having(name) => all.filter(|at| children[*at].index_of(name).is_some()).collect(),
        }
    }

    fn routes(&self, steps: &Steps) -> Vec<Route> {
        let Some(((descends, selector), rest)) = steps.split_first() else { return vec![Route::new()] };
        let children = self.children();
        let below = |index: usize, steps| {
            children[index].routes(steps).into_iter().map(move |route| [&[index], &route[..]].concat())
        };
        let searched_children = if *descends { children.len() } else { 0 };
        let deeper = (0..searched_children).flat_map(|index| below(index, steps));
        self.select(selector).into_iter().flat_map(|index| below(index, rest)).chain(deeper).collect()
    }

    /// Changes each value once, from the last to the first.
    fn edit(&mut self, routes: &[Route], mut edit: impl FnMut(&mut Self)) {
        BTreeSet::from_iter(routes).into_iter().rev().for_each(|route| edit(self.at(route)));
    }

    fn remove(&mut self, routes: &[Route]) {
        for route in BTreeSet::from_iter(routes).into_iter().rev() {
            let (last, parent) = route.split_last().unwrap();
            match self.at(parent) {
                Self::Array(elements) => drop(elements.remove(*last)),
                Self::Object(fields) => drop(fields.remove(*last)),
                _ => {}
            }
        }
    }

    fn merge(&mut self, patch: &Self) {
        let Self::Object(changes) = patch else { return *self = patch.clone() };
        let mut fields = if let Self::Object(fields) = self { std::mem::take(fields) } else { Vec::new() };
        for (name, change) in changes {
            let index = fields.iter().position(|(own, _)| own == name).unwrap_or_else(|| {
                fields.push((name.clone(), Self::Null));
                fields.len() - 1
            });
            if *change == Self::Null { drop(fields.remove(index)) } else { fields[index].1.merge(change) }
        }
        *self = Self::Object(fields);
    }
}

fn path_text(steps: &Steps) -> String {
    let step_text = |(descends, selector): &(bool, Selector)| {
        let inside = match selector {
            Selector::Name(name) if !descends && name.len() % 2 == 0 => return format!(".{name}"),
            Selector::Name(name) => format!("'{name}'"),
            Selector::Indexes(indexes) => Vec::from_iter(indexes.iter().map(i64::to_string)).join(", "),
            Selector::All => "*".to_owned(),
            Selector::Slice(start, end, step) => format!("{start}:{end}:{step}"),
            Selector::Below(end) => format!("?(@<{end})"),
            Selector::Having(name) => format!("?(@.{name})"),
        };
        format!("{}[{inside}]", if *descends { ".." } else { "" })
    };
    steps.iter().map(step_text).fold("$".to_owned(), |path, step| path + &step)
}
