//! Changes of documents in memory.

use super::{Form, Key, Trash, Value, packed};
use crate::number::Number;
use proptest::prelude::*;

fn integer(number: usize) -> Value {
    Value::of_number(&Number::Integer(number as i64))
}

fn remove(object: &mut Value, name: &str) {
    let (position, _) = object.node().find(Key::Name(name.as_bytes())).unwrap();
    object.edit_child(position, &mut |value| *value = Value::default());
    object.settle();
}

#[test]
fn colliding_names_are_found_and_keep_their_order() {
    let name =
        |number: usize| format!("{}{number}", if number.is_multiple_of(3) { "other" } else { "colliding" });
    let mut object = Value::empty(packed::OBJECT);
    (0..900).for_each(|number| object.add_field(name(number).as_bytes(), integer(number)));
    (0..900).filter(|number| number % 4 != 0).for_each(|number| remove(&mut object, &name(number)));
    for number in 0..900 {
        let found =
            object.node().find(Key::Name(name(number).as_bytes())).and_then(|(_, node)| node.number());
        assert_eq!(found, (number % 4 == 0).then_some(Number::Integer(number as i64)));
    }
    let names = (0..900).step_by(4).map(|number| name(number).into_bytes());
    assert!(object.node().children().map(|child| child.name.to_vec()).eq(names));
}

#[test]
fn updates_do_not_let_the_memory_grow() {
    let mut object = Value::empty(packed::OBJECT);
    let mut array = Value::empty(packed::ARRAY);
    let mut first_bytes = [0; 2];
    for number in 1000..7000 {
        object.add_field(number.to_string().as_bytes(), integer(number));
        array.insert_elements(array.node().count() / 2, &[integer(number)]);
        array.settle();
        if number < 1500 {
            first_bytes = [object.size_bytes(), array.size_bytes()];
            continue;
        }
        remove(&mut object, &(number - 500).to_string());
        array.remove_elements(number % 500..number % 500 + 1, &mut Trash::default());
        array.settle();
        assert!(object.size_bytes() < 2 * first_bytes[0] && array.size_bytes() < 2 * first_bytes[1]);
    }
    (6500..6998).for_each(|number| remove(&mut object, &number.to_string()));
    array.remove_elements(1..499, &mut Trash::default());
    array.settle();
    assert!(matches!((object.node().0, array.node().0), (Form::Packed(_), Form::Packed(_))));
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(12))]

    #[test]
    fn a_long_array_behaves_like_a_vector(
        edits in prop::collection::vec((0..4, any::<usize>(), 0..400usize), 30),
    ) {
        let mut array = Value::empty(packed::ARRAY);
        let mut model = Vec::new();
        for (round, (kind, at, count)) in edits.into_iter().enumerate() {
            let at = if at % 3 == 0 { at % 2 * model.len() } else { at % (model.len() + 1) };
            if kind == 0 {
                let range = at..model.len().min(at + 2 * count);
                array.remove_elements(range.clone(), &mut Trash::default());
                model.drain(range);
            } else {
                let text = |number| format!("{round}:{number:0$}", count % 9 * number % 700);
                let texts: Vec<_> = (0..count).map(text).collect();
                let values: Vec<_> = texts.iter().map(|text| Value::of_string(text.as_bytes())).collect();
                array.insert_elements(at, &values);
                model.splice(at..at, texts);
            }
            array.settle();
            for index in (0..model.len()).step_by(37) {
                let found = array.node().find(Key::Index(index as i64)).and_then(|(_, node)| node.string());
                prop_assert_eq!(found, Some(model[index].as_bytes()));
            }
        }
        let strings = array.node().children().map(|child| child.node.string().unwrap());
        prop_assert!(strings.eq(model.iter().map(String::as_bytes)));
    }
}
