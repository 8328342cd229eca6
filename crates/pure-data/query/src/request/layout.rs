//! Gives slots to the properties that a command names.

use super::options::Options;
use super::words::{Words, without_at};
use crate::expression::Names;
use crate::limits::{self, PROPERTIES_MAX, PROPERTY_USES_MAX};
use crate::pipeline::{KEY_NAME, Origin, Property, SCORE_NAME, Slot, SortKey};
use crate::stored::{Format, Part};
use shoal_index::Query;
use shoal_index::definition::{Definition, Kind, Source};
use shoal_protocol::{ErrorReply, Outcome};

/// The name of a whole document.
const WHOLE_NAME: &[u8] = b"$";

pub struct Layout<'a> {
    pub definition: &'a Definition,
    format: Format,
    pub origins: Vec<Origin>,
    /// The properties of the present rows, in the order of the reply.
    pub shown: Vec<Property>,
    /// The number of slots, after a GROUPBY.
    pub group_width: Option<usize>,
    pub loads_all: bool,
    /// The slot of `__score`, which can exist without being shown.
    pub score: Option<Slot>,
    matched_terms: Option<Slot>,
    uses: usize,
}

impl<'a> Layout<'a> {
    pub fn new(options: &Options<'a>) -> Self {
        Self {
            definition: &options.subject.definition,
            format: options.format(),
            origins: Vec::new(),
            shown: Vec::new(),
            group_width: None,
            loads_all: false,
            score: None,
            matched_terms: None,
            uses: 0,
        }
    }

    pub fn add(&mut self, origin: Origin) -> Result<Slot, ErrorReply> {
        let slot = self.group_width.unwrap_or(self.origins.len());
        limits::check(slot + 1, PROPERTIES_MAX, "properties")?;
        match &mut self.group_width {
            Some(width) => *width += 1,
            None => self.origins.push(origin),
        }
        Ok(slot)
    }

    pub fn count_uses(&mut self, count: usize) -> Outcome {
        self.uses += count;
        limits::check(self.uses, PROPERTY_USES_MAX, "uses of properties")
    }

    /// Names a slot. An older property with this name loses its place to it.
    pub fn show(&mut self, name: &[u8], slot: Slot) -> Outcome {
        self.count_uses(1)?;
        match self.shown.iter_mut().find(|property| property.name == name) {
            Some(property) => property.slot = slot,
            None => self.shown.push(Property { name: name.to_vec(), slot }),
        }
        limits::check(self.shown.len(), PROPERTIES_MAX, "properties")
    }

    pub fn add_shown(&mut self, name: &[u8], origin: Origin) -> Result<Slot, ErrorReply> {
        let slot = self.add(origin)?;
        self.show(name, slot).map(|()| slot)
    }

    /// Shows the distances of a query. They must get the first slots.
    pub fn add_distances(&mut self, query: &Query) -> Outcome {
        let mut names = query.distance_names().iter().enumerate();
        names.try_for_each(|(position, name)| {
            self.add_shown(name.as_bytes(), Origin::Distance(position)).map(drop)
        })
    }

    /// Shows the whole document, if the command asks for it and the rows are still documents.
    pub fn add_whole(&mut self) -> Outcome {
        if self.loads_all && self.group_width.is_none() && self.find(WHOLE_NAME).is_none() {
            self.add_shown(WHOLE_NAME, Origin::Stored(Part::whole(self.definition, self.format)))?;
        }
        Ok(())
    }

    pub fn find(&self, name: &[u8]) -> Option<Slot> {
        self.shown.iter().find(|property| property.name == name).map(|property| property.slot)
    }

    pub fn part(&self, name: &[u8]) -> Part {
        Part::named(name, self.definition, self.format)
    }

    /// The origin of a value as the document has it.
    pub fn exact_origin(&self, name: &[u8]) -> Origin {
        match self.definition.field_named(name) {
            None if name == KEY_NAME => Origin::Key,
            _ => Origin::Stored(self.part(name)),
        }
    }

    /// The cheapest origin of a field of the schema. A column has folded texts.
    pub fn sorting_origin(&self, name: &[u8]) -> Option<Origin> {
        let position = self.definition.field_named(name)?;
        let field = &self.definition.fields[position];
        let has_column = field.is_sortable || field.kind == Kind::Numeric;
        Some(if has_column { Origin::Column(position) } else { Origin::Stored(self.part(name)) })
    }

    /// Adds the fields of LOAD.
    pub fn load(&mut self, mut list: Words<'_>) -> Outcome {
        limits::check(list.rest.len(), 3 * PROPERTIES_MAX, "arguments of LOAD")?;
        while !list.is_empty() {
            let name = without_at(list.word()?);
            let alias = list.value_of("AS")?.unwrap_or(name);
            let is_derived = |slot: &Slot| {
                matches!(self.origins[*slot], Origin::Distance(_) | Origin::Score | Origin::Computed)
            };
            let slot = match self.find(name).filter(is_derived).or(self.score_named(name)) {
                Some(slot) => slot,
                None => self.add(self.exact_origin(name))?,
            };
            self.show(alias, slot)?;
        }
        Ok(())
    }

    pub fn take_property(&mut self, words: &mut Words<'_>) -> Result<Slot, ErrorReply> {
        self.property(without_at(words.word()?))
    }

    pub fn take_all_values(&mut self, words: &mut Words<'_>) -> Result<Slot, ErrorReply> {
        self.all_values(without_at(words.word()?), false)
    }

    /// Returns a slot with all values of a property. The usual slot has only the first match of a JSON path.
    pub fn all_values(&mut self, name: &[u8], is_distinct: bool) -> Result<Slot, ErrorReply> {
        let slot = self.property(name)?;
        let kind = self.definition.field_named(name).map(|field| &self.definition.fields[field].kind);
        // A path with one match can lead to an array. Only a read shows that, and a column must stay fast.
        let (part, opens_array) = match self.ungrouped_origin(slot) {
            Some(Origin::Column(_)) => (self.part(name), false),
            Some(Origin::Stored(part)) => {
                (part.clone(), matches!(kind, Some(Kind::Tag { .. } | Kind::Text { .. } | Kind::Numeric)))
            }
            _ => return Ok(slot),
        };
        match part {
            Part::Json(path, _) if opens_array || !path.is_static() => {
                self.add(Origin::Stored(Part::Elements { path, is_distinct }))
            }
            _ => Ok(slot),
        }
    }

    pub fn sort_keys(&mut self, mut list: Words<'_>) -> Result<Vec<SortKey>, ErrorReply> {
        let mut keys = Vec::new();
        while !list.is_empty() {
            let word = list.word()?;
            let name = word.strip_prefix(b"@").ok_or_else(|| {
                ErrorReply::with_words("SEARCH_PARSE_ARGS MISSING ASC or DESC after sort field ({})", &[word])
            })?;
            keys.push(SortKey { slot: self.sorting_slot(name)?, is_descending: list.is_descending() });
            limits::check(keys.len(), PROPERTIES_MAX, "sort keys")?;
        }
        Ok(keys)
    }

    /// A loaded field of a hash is sorted by its column, if it has one. So LOAD does not change the order.
    fn sorting_slot(&mut self, name: &[u8]) -> Result<Slot, ErrorReply> {
        let slot = self.property(name)?;
        match (self.ungrouped_origin(slot), self.sorting_origin(name)) {
            (Some(Origin::Stored(Part::Field { name: loaded, .. })), Some(Origin::Column(field)))
                if self.definition.fields[field].identifier.as_bytes() == loaded =>
            {
                self.add(Origin::Column(field))
            }
            _ => Ok(slot),
        }
    }

    /// The origin of a slot, or `None` after GROUPBY, whose rows have slots of their own.
    fn ungrouped_origin(&self, slot: Slot) -> Option<&Origin> {
        if self.group_width.is_none() { self.origins.get(slot) } else { None }
    }

    /// The slot of the score, if `name` refers to the score.
    fn score_named(&self, name: &[u8]) -> Option<Slot> {
        if name == SCORE_NAME { self.score } else { None }
    }
}

impl Names for Layout<'_> {
    /// A field of the schema and a JSON path need no LOAD.
    fn property(&mut self, name: &[u8]) -> Result<Slot, ErrorReply> {
        self.count_uses(1)?;
        if let Some(slot) = self.find(name).or(self.score_named(name)) {
            return Ok(slot);
        }
        let origin = if self.group_width.is_some() {
            None
        } else if name == KEY_NAME || self.loads_all && self.definition.source == Source::Hash {
            Some(self.exact_origin(name))
        } else if self.format == Format::Expanded && self.definition.field_named(name).is_some() {
            // The reply needs the list of all matches, and a column has only the first one.
            Some(self.exact_origin(name))
        } else {
            let path = || Some(self.part(name)).filter(|part| matches!(part, Part::Json(..)));
            self.sorting_origin(name).or_else(|| path().map(Origin::Stored))
        };
        self.add_shown(name, origin.ok_or_else(|| unknown_property(name))?)
    }

    fn matched_terms(&mut self) -> Result<Slot, ErrorReply> {
        if self.group_width.is_none()
            && let Some(slot) = self.matched_terms
        {
            return Ok(slot);
        }
        let fields = self.definition.fields.iter().enumerate();
        let parts =
            fields.filter(|(_, field)| matches!(field.kind, Kind::Text { .. })).map(|(position, field)| {
                (position, Part::named(field.name.as_bytes(), self.definition, Format::FirstMatch))
            });
        let slot = self.add(Origin::MatchedTerms(parts.collect()))?;
        Ok(*self.matched_terms.insert(slot))
    }
}

pub fn unknown_property(name: &[u8]) -> ErrorReply {
    ErrorReply::with_words("SEARCH_PROP_NOT_FOUND Property `{}` not loaded nor in schema", &[name])
}
