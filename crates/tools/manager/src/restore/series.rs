//! Finds the compaction rules that cannot work at the destination, because their source is left out.

use shoal_formats::rdb::{Element, ModuleField, ModuleId, RdbEvent};
use shoal_protocol::quoting::quote;

/// The place of the source among the fields of a series. Without a source, a number has this place.
const SOURCE_POSITION: usize = 9;

#[derive(Default)]
pub(super) struct SplitRules {
    /// The key of the series that is being read, and the number of its fields so far.
    open: Option<(Vec<u8>, usize)>,
    count: u64,
    /// The source and the destination of the first such rule.
    example: Option<[String; 2]>,
}

impl SplitRules {
    /// Takes the events of a key that will be sent.
    pub fn see(&mut self, event: &RdbEvent<'_>, is_sent: impl Fn(&[u8]) -> bool) {
        match (event, &mut self.open) {
            (RdbEvent::Open(open), _) => {
                let is_series = open.module_id().is_some_and(ModuleId::is_series);
                self.open = is_series.then(|| (open.key.to_vec(), 0));
            }
            (RdbEvent::Element(field), Some((key, SOURCE_POSITION))) => {
                if let Element::Module(ModuleField::Text(source)) = field
                    && !is_sent(source)
                {
                    self.count += 1;
                    self.example.get_or_insert_with(|| [quote(source), quote(key)]);
                }
                self.open = None;
            }
            (RdbEvent::Element(_), Some((_, position))) => *position += 1,
            _ => {}
        }
    }

    pub fn warning(&self) -> Option<String> {
        let [source, destination] = self.example.as_ref()?;
        Some(format!(
            "Compaction rules will not work at the destination: {}, such as the rule from {source} to {destination}. Both series \
             must be sent.",
            self.count
        ))
    }
}
