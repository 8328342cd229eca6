//! Reads FT.SEARCH.

use super::layout::{Layout, unknown_property};
use super::options::{Options, take_limit};
use super::words::{Words, without_at};
use super::{DEFAULT_COUNT, Listing, Shape};
use crate::limits::{self, PROPERTIES_MAX};
use crate::pipeline::{KEY_NAME, Origin, Page, PipelineStep, Selection, SortKey};
use crate::reply::{Highlight, Markup, Summary};
use crate::stored::{Format, Part};
use shoal_index::Query;
use shoal_index::definition::Definition;
use shoal_protocol::{ErrorReply, Outcome};

#[derive(Default)]
struct Search<'a> {
    no_content: bool,
    with_scores: bool,
    with_payloads: bool,
    with_sort_keys: bool,
    explains: bool,
    /// The fields of RETURN, with their names in the reply.
    returned: Option<Vec<(&'a [u8], &'a [u8])>>,
    sorted: Option<&'a [u8]>,
    is_descending: bool,
    limit: Option<(usize, usize)>,
    markup: Option<Markup>,
}

pub fn parse(mut words: Words<'_>, options: &mut Options<'_>) -> Result<Box<Listing>, ErrorReply> {
    let text = words.word()?;
    let mut search = Search::default();
    while !words.is_empty() {
        search.take(&mut words, options)?;
    }
    if search.explains && !search.with_scores {
        return Err("SEARCH_PARSE_ARGS EXPLAINSCORE must be accompanied with WITHSCORES".into());
    }
    let query = options.parse_query(text)?;
    let mut layout = Layout::new(options);
    layout.add_distances(&query)?;
    let page = search.page(&query, &mut layout, options.header.settings.max_search_results)?;
    let shape = Shape { is_expanded: options.is_expanded, ..search.shape(&page, &mut layout)? };
    let steps = steps(page, &query, options.header.is_alone);
    if let Some(markup) = &mut search.markup {
        markup.name_fields(layout.definition, search.returned.as_deref())?;
        if layout.definition.language_field.is_some() {
            markup.language = Some(layout.add(Origin::Language)?);
        }
    }
    let mut listing = Listing::new(Selection { query, origins: layout.origins, steps }, shape);
    listing.markup = search.markup;
    Ok(listing)
}

impl<'a> Search<'a> {
    fn take(&mut self, words: &mut Words<'a>, options: &mut Options<'_>) -> Outcome {
        let definition = &options.subject.definition;
        if words.keyword("LIMIT") {
            self.limit = Some(take_limit(words, options.header.settings.max_search_results)?);
        } else if words.keyword("RETURN") {
            let mut list = words.list()?;
            let returned = self.returned.get_or_insert_default();
            while !list.is_empty() {
                let name = list.word()?;
                let alias = list
                    .value_of("AS")
                    .map_err(|_| "SEARCH_PARSE_ARGS RETURN path AS name - must be accompanied with NAME")?;
                returned.push((name, alias.unwrap_or(name)));
                limits::check(returned.len(), PROPERTIES_MAX, "properties")?;
            }
        } else if words.keyword("LOAD") {
            // Only RETURN chooses the fields of a search.
            if !words.keyword("*") {
                words.list()?;
            }
        } else if words.keyword("SORTBY") {
            if self.sorted.replace(without_at(words.word()?)).is_some() {
                return Err("SEARCH_PARSE_ARGS Multiple SORTBY steps are not allowed".into());
            }
            self.is_descending = words.is_descending();
        } else if words.keyword("FILTER") {
            options.query.numeric_filters.push(words.copies()?);
        } else if words.keyword("GEOFILTER") {
            options.query.geo_filters.push(words.copies()?);
        } else if words.keyword("HIGHLIGHT") {
            self.markup.get_or_insert_default().highlight = Some(take_highlight(words, definition)?);
        } else if words.keyword("SUMMARIZE") {
            self.markup.get_or_insert_default().summary = Some(take_summary(words, definition)?);
        } else if !words.flag([
            ("NOCONTENT", &mut self.no_content),
            ("WITHSCORES", &mut self.with_scores),
            ("WITHPAYLOADS", &mut self.with_payloads),
            ("WITHSORTKEYS", &mut self.with_sort_keys),
            ("EXPLAINSCORE", &mut self.explains),
        ]) {
            options.take(words)?;
        }
        Ok(())
    }

    fn page(&self, query: &Query, layout: &mut Layout<'_>, rows_max: usize) -> Result<Page, ErrorReply> {
        let (offset, count) = self.limit.unwrap_or((0, DEFAULT_COUNT));
        let count = count.min(rows_max.saturating_sub(offset));
        if count > 0 && (self.with_scores || self.sorted.is_none()) {
            layout.score = Some(layout.add(Origin::Score)?);
        }
        let key = match self.sorted {
            None => layout.score.map(|slot| SortKey { slot, is_descending: true }),
            Some(name) => {
                let slot = match layout.find(name) {
                    Some(slot) => slot,
                    None => layout.add(layout.sorting_origin(name).ok_or_else(|| unknown_property(name))?)?,
                };
                Some(SortKey { slot, is_descending: self.is_descending })
            }
        };
        // All matches of KNN often have the same score.
        let sorts_by_distance = query.nearest().is_some() && self.sorted.is_none();
        let distance = sorts_by_distance.then_some(SortKey { slot: 0, is_descending: false });
        let keys = if count > 0 { key.into_iter().chain(distance).collect() } else { Vec::new() };
        Ok(Page { keys, offset, count })
    }

    fn shape(&self, page: &Page, layout: &mut Layout<'_>) -> Result<Shape, ErrorReply> {
        let score = if self.with_scores { layout.score } else { None };
        let mut shape = Shape { has_key: true, score, ..Shape::default() };
        if self.explains {
            shape.explanation = Some(layout.add(Origin::Explanation)?);
        }
        if self.with_payloads {
            let name = layout.definition.payload_field.as_ref();
            let part = name
                .map(|name| Part::named(name.as_bytes(), layout.definition, Format::FirstMatch).verbatim());
            shape.payload = Some(layout.add(part.map_or(Origin::Computed, Origin::Stored))?);
        }
        if self.with_sort_keys {
            let key = if self.sorted.is_some() { page.keys.first() } else { None };
            shape.sort_key = Some(key.map_or_else(|| layout.add(Origin::Computed), |key| Ok(key.slot))?);
        }
        if !self.no_content && !self.returned.as_ref().is_some_and(Vec::is_empty) {
            self.show_content(layout)?;
            shape.properties = Some(std::mem::take(&mut layout.shown));
        }
        Ok(shape)
    }

    /// Redis shows the distances first, and then the field of SORTBY.
    fn show_content(&self, layout: &mut Layout<'_>) -> Outcome {
        let Some(returned) = &self.returned else {
            if let Some(name) = self.sorted.filter(|name| layout.find(name).is_none()) {
                layout.add_shown(name, Origin::Stored(layout.part(name).verbatim()))?;
            }
            layout.loads_all = true;
            return layout.add_whole();
        };
        let distances = std::mem::take(&mut layout.shown);
        let distance = |name: &[u8]| {
            distances.iter().find(|property| property.name == name).map(|property| property.slot)
        };
        for &(name, alias) in returned {
            let slot = match distance(name) {
                Some(slot) => slot,
                None if name == KEY_NAME => layout.add(Origin::Key)?,
                None => layout.add(Origin::Stored(layout.part(name)))?,
            };
            layout.show(alias, slot)?;
        }
        layout.shown.sort_by_key(|property| {
            (property.slot.min(distances.len()), self.sorted != Some(&property.name))
        });
        Ok(())
    }
}

/// Adds the choice of the K nearest of all shards, unless the page implies it.
fn steps(mut page: Page, query: &Query, is_alone: bool) -> Vec<PipelineStep> {
    if let Some(nearest) = query.nearest()
        && !is_alone
        && page.count > 0
    {
        if !matches!(page.keys[..], [SortKey { slot: 0, is_descending: false }]) {
            return vec![PipelineStep::Page(Page::lowest(0, nearest)), PipelineStep::Page(page)];
        }
        page.count = page.count.min(nearest.saturating_sub(page.offset));
    }
    vec![PipelineStep::Page(page)]
}

fn take_highlight(words: &mut Words<'_>, definition: &Definition) -> Result<Highlight, ErrorReply> {
    let mut highlight = Highlight::default();
    loop {
        if words.keyword("FIELDS") {
            highlight.fields = take_fields(words, definition)?;
        } else if words.keyword("TAGS") {
            highlight.tags = words.copies()?;
        } else {
            return Ok(highlight);
        }
    }
}

fn take_summary(words: &mut Words<'_>, definition: &Definition) -> Result<Summary, ErrorReply> {
    let mut summary = Summary::default();
    loop {
        if words.keyword("FIELDS") {
            summary.fields = take_fields(words, definition)?;
        } else if words.keyword("FRAGS") {
            summary.fragments = words.count()?;
        } else if words.keyword("LEN") {
            summary.words = words.count()?;
        } else if words.keyword("SEPARATOR") {
            summary.separator = words.word()?.to_vec();
        } else {
            return Ok(summary);
        }
    }
}

fn take_fields(words: &mut Words<'_>, definition: &Definition) -> Result<Vec<usize>, ErrorReply> {
    let names = words.list()?.rest;
    limits::check(names.len(), PROPERTIES_MAX, "properties")?;
    let unknown =
        |name: &[u8]| ErrorReply::with_words("SEARCH_PROP_NOT_FOUND Property `{}` is not in schema", &[name]);
    names.iter().map(|name| definition.field_named(name).ok_or_else(|| unknown(name))).collect()
}
