//! Tests for arrays, against a map as their model.

use super::*;
use proptest::prelude::*;

/// Sets or removes `count` elements, `stride` apart.
#[derive(Clone, Debug)]
enum Operation {
    Set { first: u64, stride: i64, count: u64, text: String },
    Remove { first: u64, stride: i64, count: u64 },
    RemoveRange(u64, u64),
}

/// Indexes near the borders of slices and of sparse chunks.
fn index() -> impl Strategy<Value = u64> {
    let near = prop::sample::select(vec![0, 0, 0, SLICE_LEN, 3 * SLICE_LEN, 1 << 32, 1 << 63, INDEX_END]);
    (near, prop_oneof![-9..9_i64, -5000..5000_i64])
        .prop_map(|(near, offset)| near.saturating_add_signed(offset).min(INDEX_END - 1))
}

fn step() -> impl Strategy<Value = Operation> {
    let stride = || prop::sample::select(vec![1, 1, -1, 2, -3, 13, 1000, -4096, 1 << 31]);
    let count = || prop_oneof![1..4_u64, 1..600_u64];
    prop_oneof![
        3 => (index(), stride(), count(), "[a1.]{0,10}")
            .prop_map(|(first, stride, count, text)| Operation::Set { first, stride, count, text }),
        1 => (index(), stride(), count()).prop_map(|(first, stride, count)| Operation::Remove { first, stride, count }),
        1 => (index(), index()).prop_map(|(one, other)| Operation::RemoveRange(one.min(other), one.max(other) + 1)),
    ]
}

fn indexes(first: u64, stride: i64, count: u64) -> impl Iterator<Item = u64> {
    (0..count as i64).filter_map(move |at| first.checked_add_signed(at * stride)).filter(|at| *at < INDEX_END)
}

fn text_of(cell: &Cell) -> String {
    cell.with_bytes(|bytes| String::from_utf8_lossy(bytes).into_owned())
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(100))]

    #[test]
    #[ignore = "long"]
    fn an_array_behaves_like_a_map(steps in prop::collection::vec((step(), index(), index()), 1..16)) {
        let mut array = Array::default();
        let mut model = BTreeMap::new();
        for (step, one, other) in steps {
            match step {
                Operation::Set { first, stride, count, text } => for index in indexes(first, stride, count) {
                    let text = format!("{text}{}", index % 100);
                    prop_assert_eq!(array.set(index, Cell::new(text.as_bytes())), model.insert(index, text).is_none());
                },
                Operation::Remove { first, stride, count } => for index in indexes(first, stride, count) {
                    prop_assert_eq!(array.remove(index..index + 1, &mut Removal::default()), usize::from(model.remove(&index).is_some()));
                },
                Operation::RemoveRange(start, end) => {
                    prop_assert_eq!(array.remove(start..end, &mut Removal::default()), model.extract_if(start..end, |_, _| true).count());
                }
            }
            prop_assert_eq!(array.len(), model.len());
            prop_assert_eq!(array.end(), model.last_key_value().map_or(0, |(index, _)| index + 1));
            prop_assert!(array.iter().map(|(index, cell)| (index, text_of(cell))).eq(model.clone()));
            let slices: std::collections::BTreeSet<u64> = model.keys().map(|index| index / SLICE_LEN).collect();
            prop_assert_eq!(array.slice_count(), slices.len());
            prop_assert_eq!(array.get(one).map(text_of), model.get(&one).cloned());
            prop_assert!(model.keys().all(|index| array.get(*index).is_some()));
            prop_assert!(model.is_empty() || array.chunks().all(|chunk| chunk.count() > 0));
            let range = one.min(other)..one.max(other);
            let mut seen = Vec::new();
            array.walk(range.clone(), one > other, |index, _| {
                seen.push(index);
                ControlFlow::Continue(())
            });
            if one > other {
                seen.reverse();
            }
            prop_assert!(seen.iter().eq(model.range(range).map(|(index, _)| index)));
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(3000))]

    #[test]
    #[ignore = "long"]
    fn a_cell_keeps_its_bytes(text in "-?[0-9]{0,20}|-?[019]{0,18}\\.{1,2}[019]{0,9}|-?0\\.0{0,24}[0-9]{0,18}|.{0,9}") {
        let cell = Cell::new(text.as_bytes());
        prop_assert_eq!(text_of(&cell), text);
        prop_assert!(!cell.is_gap() && cell == cell.clone() && cell != Cell::new(b"another text"));
    }
}

#[test]
fn numbers_and_short_strings_need_no_block() {
    for text in ["", "seven77", "-2305843009213693952", "0.30000000000000004", "-1234567.8900"] {
        assert!(!Cell::new(text.as_bytes()).has_block(), "{text}");
    }
}

#[test]
fn memory_depends_on_the_elements_and_not_on_their_order() {
    const COUNT: u64 = 2 * SLICE_LEN;
    let bytes_per_element = |index: fn(u64) -> u64| {
        let mut array = Array::default();
        (0..COUNT).for_each(|number| assert!(array.set(index(number), Cell::new(b"1"))));
        array.size_bytes(0) as f64 / COUNT as f64
    };
    for dense in [|number| number, |number| COUNT - 1 - number, |number| number * 2_654_435_761 % COUNT] {
        assert!(bytes_per_element(dense) < 8.1);
    }
    for sparse in [|number| number * 1000, |number| (COUNT - number) << 20] {
        assert!(bytes_per_element(sparse) < 14.0);
    }
    assert!(bytes_per_element(|number| number << 50) < 160.0);
}
