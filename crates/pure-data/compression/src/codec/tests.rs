//! What the codec learns, and what it gives up again.

use super::*;
use crate::Block;

fn record(rng: &mut fastrand::Rng, shape: u64) -> Vec<u8> {
    let mut names = fastrand::Rng::with_seed(shape);
    let field = |_| {
        let name = String::from_iter((0..20).map(|_| names.lowercase()));
        format!("\"{name}\":{},", rng.u8(..20))
    };
    String::from_iter((0..16).map(field)).into_bytes()
}

/// Its first half is the same for all templates.
fn page(rng: &mut fastrand::Rng, template: u64) -> Vec<u8> {
    let mut letters = [u64::MAX, template].map(fastrand::Rng::with_seed);
    let letter = |index: usize| match letters[index / 2000].lowercase() {
        _ if index % 200 == 199 => rng.lowercase(),
        letter => letter,
    };
    String::from_iter((0..4000).map(letter)).into_bytes()
}

fn block(codec: &mut Codec, plain: &[u8], owner: Option<u64>) -> Block {
    let block = Block::new(codec.compress(plain, owner).unwrap(), plain.len());
    assert_eq!(block.decompress(), plain);
    block
}

fn blocks(codec: &mut Codec, values: &[Vec<u8>]) -> Vec<Block> {
    Vec::from_iter((1..).zip(values).map(|(owner, plain)| block(codec, plain, Some(owner))))
}

fn train(codec: &mut Codec, values: &[Vec<u8>]) -> bool {
    let mut samples = Samples::default();
    values.iter().for_each(|value| _ = codec.sample(value, &mut samples));
    let training = samples.into_training().unwrap();
    assert_eq!(codec.learn(&training), None);
    training.run();
    codec.learn(&training).unwrap()
}

fn prune(codec: &mut Codec) {
    let mut next = 0;
    while codec.prune(&mut next).is_some() {}
}

#[test]
fn a_dictionary_is_replaced_only_by_a_better_one() {
    let mut rng = fastrand::Rng::with_seed(1);
    let mut records = |shape| Vec::from_iter((0..600).map(|_| record(&mut rng, shape)));
    let mut codec = Codec::default();
    let first = records(1);
    let untrained = block(&mut codec, &first[0], None);
    assert!(train(&mut codec, &first) && untrained.is_outdated());
    let trained = block(&mut codec, &first[0], None);
    assert!(trained.frame_bytes() < untrained.frame_bytes() / 3);
    assert!(!train(&mut codec, &first) && !trained.is_outdated());
    assert!(train(&mut codec, &records(2)));
    assert_eq!((codec.usage().dictionaries, trained.decompress()), (2, first[0].clone()));
    drop((untrained, trained));
    codec.forget();
    assert_eq!(Usage { dictionary_bytes: 0, ..codec.usage() }, Usage::default());
}

#[test]
fn templates_get_their_exemplars_in_any_order() {
    let mut rng = fastrand::Rng::with_seed(2);
    let mut pages = Vec::from_iter((0..600).map(|number| page(&mut rng, number / 20)));
    for _ in 0..2 {
        let mut codec = Codec::default();
        drop(blocks(&mut codec, &pages));
        let kept = Vec::from_iter(pages.iter().map(|page| block(&mut codec, page, None)));
        prune(&mut codec);
        let usage = codec.usage();
        assert!((30..=31).contains(&usage.exemplars) && usage.frame_bytes < 600 * 120, "{usage:?}");
        drop(kept);
        prune(&mut codec);
        assert_eq!(codec.usage().exemplars, 0);
        rng.shuffle(&mut pages);
    }
}

#[test]
fn a_value_that_is_written_again_does_not_become_an_exemplar() {
    let mut rng = fastrand::Rng::with_seed(3);
    let mut codec = Codec::default();
    (0..20).for_each(|_| drop(block(&mut codec, &page(&mut rng, 1), Some(7))));
    assert_eq!(codec.usage().exemplars, 0);
}

#[test]
fn random_and_constant_data_do_not_break_the_training() {
    let mut rng = fastrand::Rng::with_seed(4);
    let random = Vec::from_iter((0..100).map(|_| Vec::from_iter((0..2000).map(|_| rng.u8(..)))));
    let mut codec = Codec::default();
    assert!(!train(&mut codec, &random));
    drop(blocks(&mut codec, &random));
    assert_eq!(codec.usage().exemplars, 0);
    let zeros = vec![vec![0; 4000]; 100];
    train(&mut codec, &zeros);
    assert!(blocks(&mut codec, &zeros).iter().all(|block| block.frame_bytes() < 40));
}

#[test]
fn only_random_bytes_look_random() {
    let mut rng = fastrand::Rng::with_seed(3);
    let mut random = |count| Vec::from_iter((0..count).map(|_| rng.u8(..)));
    let values = std::iter::repeat_with(|| random(400)).take(1000);
    assert!(values.filter(|value| looks_random(value)).count() > 980);
    assert!(!looks_random(&[vec![b'a'; 200], random(200)].concat()));
    assert!(!looks_random(&record(&mut rng, 1)) && !looks_random(b""));
}
