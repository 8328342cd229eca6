//! Maps by name, for producers and consumers. The items are in sorted runs, which the clones of a map share.

use crate::sharing::{Contents, Part};
use shoal_protocol::size_class;

const RUN_MAX: usize = 64;

/// Items in the order of their names. A run is never empty.
#[derive(Clone, Debug)]
struct Run<V>(Vec<(Box<[u8]>, V)>);

impl<V: Clone> Contents for Run<V> {
    fn clone_bytes(&self) -> usize {
        let name_bytes = self.0.first().map_or(0, |(name, _)| size_class(name.len()));
        size_of::<Self>() + size_of_val(&*self.0) + self.0.len() * name_bytes
    }
}

#[derive(Clone, Debug)]
pub(super) struct NameMap<V: Clone> {
    runs: Vec<Part<Run<V>>>,
    length: usize,
}

impl<V: Clone> Default for NameMap<V> {
    fn default() -> Self {
        Self { runs: Vec::new(), length: 0 }
    }
}

impl<V: Clone> NameMap<V> {
    pub(super) fn len(&self) -> usize {
        self.length
    }

    /// The run where a name belongs, and the result of the search in that run.
    fn find(&self, name: &[u8]) -> (usize, Result<usize, usize>) {
        let Some(later) = self.runs.get(1..) else { return (0, Err(0)) };
        let run = later.partition_point(|run| *run.0[0].0 <= *name);
        (run, self.runs[run].0.binary_search_by(|item| (*item.0).cmp(name)))
    }

    pub(super) fn get(&self, name: &[u8]) -> Option<&V> {
        let (run, index) = self.find(name);
        index.ok().map(|index| &self.runs[run].0[index].1)
    }

    /// The items from `start` on, in order.
    pub(super) fn from(&self, start: &[u8]) -> impl Iterator<Item = (&[u8], &V)> + use<'_, V> {
        let (run, Ok(index) | Err(index)) = self.find(start);
        self.runs[run..].iter().flat_map(|run| &run.0).skip(index).map(|(name, value)| (&**name, value))
    }

    pub(super) fn iter(&self) -> impl ExactSizeIterator<Item = (&[u8], &V)> {
        let mut items = self.from(&[]);
        (0..self.length).map(move |_| items.next().expect("the length counts the items"))
    }

    /// The value of a name, to be changed. A new name gets the result of `create`.
    pub(super) fn get_or_insert_with(&mut self, name: &[u8], create: impl FnOnce() -> V) -> &mut V {
        let (mut run, found) = self.find(name);
        let (Ok(mut index) | Err(mut index)) = found;
        if found.is_err() {
            if self.runs.is_empty() {
                self.runs = vec![Part::new(Run(Vec::new()))];
            } else if self.runs[run].0.len() == RUN_MAX {
                let upper = self.runs[run].edit().0.split_off(RUN_MAX / 2);
                self.runs[run].edit().0.shrink_to_fit();
                self.runs.insert(run + 1, Part::new(Run(upper)));
                if index > RUN_MAX / 2 {
                    run += 1;
                    index -= RUN_MAX / 2;
                }
            }
            self.runs[run].edit().0.insert(index, (name.into(), create()));
            self.length += 1;
        }
        &mut self.runs[run].edit().0[index].1
    }

    pub(super) fn remove(&mut self, name: &[u8]) -> Option<V> {
        let (run, Ok(index)) = self.find(name) else { return None };
        let items = &mut self.runs[run].edit().0;
        let (_, value) = items.remove(index);
        self.length -= 1;
        if items.is_empty() {
            self.runs.remove(run);
        } else if items.len() <= items.capacity() / 4 {
            items.shrink_to(items.len() * 2);
        }
        Some(value)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use shoal_state_machine::Rng;
    use std::collections::BTreeMap;

    #[test]
    fn a_name_map_behaves_like_a_btree_map() {
        let mut rng = Rng::new(4);
        let mut map = NameMap::default();
        let mut model = BTreeMap::new();
        for step in 0..8000 {
            let name = rng.below(600).to_string().into_bytes();
            if step > 4000 || rng.chance(1, 4) {
                assert_eq!(map.remove(&name), model.remove(&name));
            } else {
                assert_eq!(map.get_or_insert_with(&name, || step), model.entry(name.clone()).or_insert(step));
            }
            assert_eq!((map.iter().count(), map.get(&name)), (model.len(), model.get(&name)));
            assert!(map.from(&name).eq(model.range(name..).map(|(name, value)| (&**name, value))));
        }
    }
}
