//! The groups whose commands come from grammars. The folder `grammars` adds to those of the modules.

pub struct Group {
    pub name: &'static str,
    pub grammar: &'static str,
    /// The requests that show the data beside the keys, which `DEBUG DIGEST` does not cover.
    pub views: &'static [&'static str],
}

pub const GROUPS: &[Group] = &[
    Group {
        name: "json",
        grammar: concat!(include_str!("../modules/grammars/json.txt"), include_str!("grammars/json.txt")),
        views: &[],
    },
    Group { name: "sketches", grammar: include_str!("../modules/grammars/sketches.txt"), views: &[] },
    Group {
        name: "timeseries",
        grammar: concat!(
            include_str!("../modules/grammars/timeseries.txt"),
            include_str!("grammars/timeseries.txt")
        ),
        views: &[],
    },
    Group { name: "vectors", grammar: include_str!("grammars/vectors.txt"), views: &[] },
    Group {
        name: "search",
        grammar: include_str!("grammars/search.txt"),
        views: &[
            "FT.INFO items",
            "FT.INFO notes",
            "FT.INFO alias",
            "FT.INFO doubles",
            "FT.INFO bytes",
            "FT.AGGREGATE items * LOAD 1 @__key SORTBY 1 @__key MAX 100",
            "FT.AGGREGATE notes * LOAD 1 @__key SORTBY 1 @__key MAX 100",
            "FT.AGGREGATE doubles * LOAD 1 @__key SORTBY 1 @__key MAX 100",
            "FT.AGGREGATE bytes * LOAD 1 @__key SORTBY 1 @__key MAX 100",
            "FT.SYNDUMP items",
            "FT.DICTDUMP words",
        ],
    },
    Group { name: "scans", grammar: include_str!("grammars/scans.txt"), views: &[] },
];

#[cfg(test)]
mod tests {
    use super::GROUPS;
    use crate::modules::grammar::Grammar;
    use shoal_protocol::command::Command;

    #[test]
    fn each_grammar_gives_known_commands() {
        for group in GROUPS {
            let mut grammar = Grammar::new(group.grammar, 1);
            assert!((0..2000).all(|_| Command::lookup(&grammar.next()[0]).is_some()), "{}", group.name);
        }
    }
}
