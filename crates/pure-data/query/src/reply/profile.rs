//! The reply of FT.PROFILE. Only the whole command is timed, so the parts have counts but no times.

use super::{Tree, label};
use crate::message::Content;
use crate::pipeline::{PipelineStep, Selection, Table};
use crate::request::Listing;
use shoal_index::Outline;
use shoal_protocol::Reply;
use std::collections::BTreeSet;

pub struct Profile {
    shards: Vec<Tree>,
    joining_steps: Vec<Tree>,
}

impl Profile {
    pub fn of(listing: &Listing, contents: &[Content]) -> Self {
        let shards = contents.iter().filter_map(|content| {
            let Content::Tables(tables) = content else { return None };
            let mut parts =
                listing.selections.iter().zip(tables).map(|(selection, table)| shard(selection, table));
            match listing.fusion {
                Some(_) => Some(Tree::Map(["SEARCH", "VSIM"].into_iter().zip(parts).collect())),
                None => parts.next(),
            }
        });
        let fusion = listing.fusion.as_ref().map(|_| "Hybrid Merger");
        let steps = fusion.into_iter().chain(listing.joining_steps().iter().map(step_name));
        Self { shards: shards.collect(), joining_steps: steps.map(processor).collect() }
    }

    pub fn write(
        self,
        write_results: impl FnOnce(&mut Reply),
        warnings: &BTreeSet<String>,
        elapsed_ms: f64,
        reply: &mut Reply,
    ) {
        if reply.is_resp3() {
            reply.map(2);
            write_results(label("Results", reply));
            label("Profile", reply);
        } else {
            reply.array(2);
            write_results(reply);
        }
        let coordinator = vec![
            ("Total profile time", Tree::Double(elapsed_ms)),
            ("Warning", if warnings.is_empty() { Tree::words(["None"]) } else { Tree::words(warnings) }),
            ("Result processors profile", Tree::List(self.joining_steps)),
        ];
        Tree::Map(vec![("Shards", Tree::List(self.shards)), ("Coordinator", Tree::Map(coordinator))])
            .write(reply);
    }
}

fn shard(selection: &Selection, table: &Table) -> Tree {
    let (leading, rest) = selection.split();
    let scorer = selection.needs_scores().then_some("Scorer");
    let names = ["Index"].into_iter().chain(scorer).chain(leading.iter().chain(rest.first()).map(step_name));
    Tree::Map(vec![
        ("Results found", Tree::Count(table.total)),
        ("Results sent", Tree::Count(table.rows.len() as u64)),
        ("Iterators profile", iterator(selection.query.outline())),
        ("Result processors profile", Tree::List(names.map(processor).collect())),
    ])
}

fn iterator(outline: Outline) -> Tree {
    let mut pairs = vec![("Type", Tree::word(outline.kind))];
    pairs.extend(outline.term.map(|term| ("Term", Tree::word(term))));
    if !outline.children.is_empty() {
        pairs.push(("Child iterators", Tree::List(outline.children.into_iter().map(iterator).collect())));
    }
    Tree::Map(pairs)
}

fn processor(name: &str) -> Tree {
    Tree::Map(vec![("Type", Tree::word(name))])
}

fn step_name(step: &PipelineStep) -> &'static str {
    match step {
        PipelineStep::Apply(..) => "Projector",
        PipelineStep::Filter(_) => "Filter",
        PipelineStep::Page(page) if page.keys.is_empty() => "Pager/Limiter",
        PipelineStep::Page(_) => "Sorter",
        PipelineStep::Group(_) => "Grouper",
    }
}
