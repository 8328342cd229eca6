//! The conditions on the labels of a time series.

use crate::reply::ErrorReply;

const BAD_FILTER: ErrorReply = ErrorReply::new("ERR TSDB: failed parsing labels");
const NO_MATCHER: ErrorReply = ErrorReply::new("ERR TSDB: please provide at least one matcher");

/// One expression: `name=value`, `name=(a,b)` or `name=`, or one of these with `!=`.
#[derive(Debug)]
pub struct Filter<'a> {
    pub name: &'a [u8],
    /// The values in order. `None` means any value.
    values: Option<Vec<&'a [u8]>>,
    /// A series must have such a label. Otherwise it must have none.
    is_required: bool,
}

impl<'a> Filter<'a> {
    /// Parses all expressions of a request. At least one must have [`Filter::required_values`].
    pub(super) fn parse_all(words: &[&'a [u8]]) -> Result<Vec<Self>, ErrorReply> {
        let filters: Option<Vec<_>> = words.iter().map(|word| Self::parse(word)).collect();
        let filters = filters.ok_or(BAD_FILTER)?;
        if filters.iter().any(|filter| filter.required_values().is_some()) {
            Ok(filters)
        } else {
            Err(NO_MATCHER)
        }
    }

    /// The values of which a series must have one. An index can find those series.
    pub fn required_values(&self) -> Option<&[&'a [u8]]> {
        if self.is_required { self.values.as_deref() } else { None }
    }

    /// Whether a series with these names and values passes.
    pub fn passes<'l>(&self, mut labels: impl Iterator<Item = (&'l [u8], &'l [u8])>) -> bool {
        let is_listed =
            |value| self.values.as_ref().is_none_or(|values| values.binary_search(&value).is_ok());
        labels.any(|(name, value)| name == self.name && is_listed(value)) == self.is_required
    }

    fn parse(word: &'a [u8]) -> Option<Self> {
        let at = memchr::memchr(b'=', word)?;
        let negated = word[..at].strip_suffix(b"!");
        let name = Some(negated.unwrap_or(&word[..at])).filter(|name| !name.is_empty())?;
        let mut values = match &word[at + 1..] {
            [] => return Some(Self { name, values: None, is_required: negated.is_some() }),
            [b'(', list @ ..] => list.strip_suffix(b")")?.split(|byte| *byte == b',').collect(),
            value => vec![value],
        };
        values.sort_unstable();
        values.dedup();
        Some(Self { name, values: Some(values), is_required: negated.is_none() })
    }
}
