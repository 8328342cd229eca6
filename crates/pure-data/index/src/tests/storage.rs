//! Compares the collections with those of the standard library, at sizes that split and join their parts.

use super::seeds;
use crate::storage::{Blobs, Dictionary, END, Names, Posting, Tree, packed};
use std::collections::{BTreeMap, BTreeSet};

#[test]
fn a_tree_equals_an_ordered_set() {
    for mut rng in seeds(2) {
        // Wide keys give a deep tree.
        let mut tree = Tree::<[u128; 8]>::default();
        let mut set = BTreeSet::new();
        for inserts_percent in [90, 50, 10, 70] {
            let view = tree.clone();
            let old = set.clone();
            for _ in 0..2000 {
                let key = [rng.u128(..2000); 8];
                if rng.u8(..100) < inserts_percent {
                    tree.insert(key, ());
                    set.insert(key);
                } else {
                    tree.remove(key);
                    set.remove(&key);
                }
                let next = set.range(key..).next().copied();
                assert_eq!(tree.first(|other| *other < key).map(|item| item.0), next);
                assert_eq!(tree.keys(tree.rank(|other| *other < key)..usize::MAX).next(), next);
            }
            assert!(view.keys(0..usize::MAX).eq(old));
        }
        set.into_iter().for_each(|key| tree.remove(key));
        assert_eq!((tree.len(), tree.size_bytes()), (0, 0));
    }
}

#[test]
fn postings_equal_an_ordered_map() {
    for mut rng in seeds(2) {
        let mut dictionary = Dictionary::default();
        let mut map = BTreeMap::new();
        for inserts_percent in [90, 5, 50, 0, 80] {
            for _ in 0..2000 {
                let frequency = if rng.u8(..100) < inserts_percent { rng.u32(1..3) } else { 0 };
                let fields = if rng.u8(..8) == 0 { 1 << rng.u8(..128) } else { 1 };
                let name = rng.u8(..2);
                let posting = Posting { id: rng.u32(..500) * 40, frequency, fields };
                let term = dictionary.intern(&[name]);
                dictionary.set(term, posting);
                map.insert((name, posting.id), posting);
            }
            map.retain(|_, posting| posting.frequency > 0);
            assert_eq!(dictionary.records, map.len() as u64);
            for (term, name) in dictionary.names.with_prefix(b"") {
                let from = |id| map.range((name[0], id)..(name[0], END)).map(|(_, posting)| *posting);
                let mut cursor = dictionary.cursor(term);
                for id in (0..300).map(|step| step * 70 + rng.u32(..400)) {
                    assert_eq!((cursor.seek(id) != END).then_some(cursor.posting), from(id).next());
                }
                assert!(cursor.ids().eq(from(0).map(|posting| posting.id)));
            }
        }
    }
}

#[test]
fn blobs_equal_a_list() {
    for mut rng in seeds(2) {
        let mut blobs = Blobs::default();
        let mut list = vec![Vec::new(); 200];
        for length_max in [3, 40, 700, 320, 1] {
            for _ in 0..1000 {
                let id = rng.usize(..list.len());
                list[id] = vec![rng.u8(..); rng.usize(..=length_max)];
                blobs.set(id as u32, &list[id]);
            }
            assert!((0..).zip(&list).all(|(id, bytes)| blobs.at(id) == bytes));
        }
        (0..200).for_each(|id| blobs.set(id, &[]));
        assert_eq!(blobs.size_bytes(), 0);
    }
}

#[test]
fn packed_numbers_keep_their_values() {
    for mut rng in seeds(200) {
        let numbers: Vec<_> = (0..rng.u8(..12)).map(|_| rng.u32(..) >> rng.u8(..32)).collect();
        assert_eq!(Vec::from_iter(packed::decode(&packed::encode(&numbers))), numbers);
    }
}

#[test]
fn names_keep_their_order_and_get_the_lowest_free_id() {
    for mut rng in seeds(2) {
        let mut names = Names::<u32>::default();
        let mut map = BTreeMap::new();
        let mut free = BTreeSet::from_iter(0..3000);
        for _ in 0..3000 {
            let mut name = vec![b'm'; rng.usize(..8)];
            name.extend((0..rng.u8(..4)).filter_map(|_| rng.choice(*b"\0`az{\xff")));
            assert_eq!(names.find(&name), map.get(&name).copied());
            if let Some(id) = map.remove(&name) {
                names.remove(id);
                free.insert(id);
            } else {
                let id = names.add(&name);
                assert_eq!(Some(id), free.pop_first());
                map.insert(name, id);
            }
        }
        assert!(names.with_prefix(b"").map(|(id, _)| id).eq(map.into_values()));
    }
}
