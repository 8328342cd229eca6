//! Assigns the timelines of a catalog to their sources, which it recognises by their fingerprints.
//!
//! A source only protects timelines, because `--keep` leaves those of other sources alone. Within one source,
//! only [`crate::succession`] can permit a removal.

use crate::Storage;
use crate::catalog::{Catalog, SourceId, Timeline};
use shoal_manager::Operator;
use shoal_source::Fingerprint;
use shoal_source::view::SourceView;
use std::collections::BTreeSet;

/// Chooses the source for a process that starts with this view, and warns if the storage has others.
pub(crate) fn choose_at_start(
    catalog: &mut Catalog,
    view: &SourceView,
    storage: &Storage,
    operator: &Operator,
) {
    let fingerprint = unless_copy(&view.fingerprint, catalog);
    choose(catalog, &fingerprint, |timeline| {
        view.primaries.iter().any(|primary| primary.address.to_string() == timeline.address)
    });
    if let Some(other) = catalog.timelines.values().rfind(|timeline| timeline.source != catalog.source) {
        operator.warn(&format!(
            "{storage} has backups of other servers, such as {}. --keep leaves them. Give each cluster its own storage location.",
            other.address
        ));
    }
}

/// A server that has started from an old snapshot of another one is a copy, and not its successor. The
/// catalog shows that if it has later changes of the other one.
fn unless_copy(fingerprint: &Fingerprint, catalog: &Catalog) -> Fingerprint {
    let is_copy = fingerprint.parent().is_some_and(|(id, offset)| {
        catalog.timelines.values().any(|timeline| timeline.replication_id == id && timeline.end >= offset)
    });
    if is_copy { fingerprint.without_parent() } else { fingerprint.clone() }
}

/// Makes these servers the source of new timelines. Returns whether the catalog has changed.
///
/// `is_own` judges the timelines of a catalog that has no fingerprints yet.
pub(crate) fn choose(
    catalog: &mut Catalog,
    fingerprint: &Fingerprint,
    is_own: impl Fn(&Timeline) -> bool,
) -> bool {
    if catalog.sources.get(&catalog.source).is_some_and(|known| known.has_same_facts(fingerprint)) {
        return false;
    }
    let used: BTreeSet<SourceId> = catalog.kept_timelines().map(|(_, timeline)| timeline.source).collect();
    let is_same = |id: &SourceId| match catalog.sources.get(id) {
        Some(known) => known.matches(fingerprint),
        None => catalog.timelines.values().any(|timeline| timeline.source == *id && is_own(timeline)),
    };
    let same = [catalog.source].into_iter().chain(used.iter().copied()).find(is_same);
    catalog.source = same.unwrap_or_else(|| used.last().map_or(0, |last| last.saturating_add(1)));
    catalog.sources.retain(|id, _| used.contains(id));
    catalog.sources.insert(catalog.source, fingerprint.without_parent());
    true
}

/// The catalog without the timelines of the sources that `is_wanted` refuses.
pub(crate) fn only(catalog: &Catalog, is_wanted: impl Fn(SourceId) -> bool) -> Catalog {
    let mut part = catalog.clone();
    part.timelines.retain(|_, timeline| is_wanted(timeline.source));
    part
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cluster(name: &str, nodes: &[(&str, &str)]) -> Fingerprint {
        let mut fingerprint = Fingerprint::default();
        nodes.iter().for_each(|(id, address)| fingerprint.add_node(id, address, name));
        fingerprint
    }

    #[test]
    fn a_cluster_stays_the_same_source_while_its_nodes_change() {
        let mut catalog = Catalog::default();
        for (case, fingerprint, source) in [
            ("first", cluster("", &[("a", "h:1"), ("b", "h:2")]), 0),
            ("named", cluster("shop", &[("a", "h:1"), ("c", "h:2")]), 0),
            ("forked", cluster("staging", &[("a", "i:1"), ("c", "i:2")]), 1),
            ("moved", cluster("shop", &[("c", "j:2")]), 0),
            ("new at that address", cluster("shop", &[("d", "j:2")]), 2),
        ] {
            assert!(choose(&mut catalog, &fingerprint, |_| true), "{case}");
            assert_eq!(catalog.source, source, "{case}");
            catalog.timelines.insert(source, Timeline { source, ..Timeline::default() });
        }
    }

    #[test]
    fn timelines_without_a_fingerprint_are_judged_by_the_caller() {
        for (is_own, source) in [(true, 0), (false, 1)] {
            let mut catalog = Catalog { timelines: [(0, Timeline::default())].into(), ..Catalog::default() };
            choose(&mut catalog, &cluster("", &[("a", "h:1")]), |_| is_own);
            assert_eq!(catalog.source, source);
        }
    }
}
