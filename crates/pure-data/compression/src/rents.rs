//! Finds the values for which an exemplar would pay.
//!
//! A value without an exemplar pays *rent*: the part of its frame that repeats earlier values. An exemplar is
//! bought when the rent of similar values has reached its price. That is the rule of ski rental, and it does
//! not depend on the order of the values.

use crate::features::Features;

const PLACES: usize = 1 << 15;
/// Only one in this many features gets a place. So the places reach about 2,000 values back.
const REMEMBERED_SHARE: u16 = 2;
/// The rent that equals the price of an exemplar.
const PRICE: f32 = u16::MAX as f32;
/// One common feature can be an accident.
const KNOWN_MIN: usize = 2;
/// One different byte spoils 16 pieces, so the share of common bytes is about this much higher than theirs.
const BYTES_PER_PIECE: f32 = 1.5;

/// The recent features. It has no memory before its first use.
#[derive(Default)]
pub(crate) struct Rents(Vec<Place>);

#[derive(Clone, Copy, Default)]
struct Place {
    /// The bits of the feature that have not chosen the place.
    tag: u16,
    /// The last value with this feature. A value that is written again must not count as a similar one.
    identity: u16,
    rent: u16,
}

impl Rents {
    /// Records a value whose frame has this share of an exemplar's price. Returns whether to buy one.
    pub fn pay(&mut self, features: &Features, identity: u16, frame_share: f32) -> bool {
        self.0.resize(PLACES, Place::default());
        let places = remembered(features).map(|feature| (self.0[place_of(feature)], tag_of(feature)));
        let known = places.filter(|(place, tag)| place.tag == *tag && place.identity != identity);
        let mut rents = Vec::from_iter(known.map(|(place, _)| place.rent));
        rents.sort_unstable();
        let total = (rents.len() >= KNOWN_MIN).then(|| {
            let common_share = BYTES_PER_PIECE * rents.len() as f32 / remembered(features).count() as f32;
            let own = PRICE * frame_share * common_share.min(1.0);
            // The first value of a kind could not know that it was paying.
            f32::from(rents[rents.len() / 2]).max(own) + own
        });
        let is_bought = total.is_some_and(|total| total >= PRICE);
        for feature in remembered(features) {
            let place = &mut self.0[place_of(feature)];
            if place.tag == tag_of(feature) {
                place.identity = identity;
                place.rent =
                    if is_bought { 0 } else { total.map_or(place.rent, |total| total.ceil() as u16) };
            } else if place.rent == 0 {
                *place = Place { tag: tag_of(feature), identity, rent: 0 };
            } else {
                place.rent /= 2;
            }
        }
        is_bought
    }

    /// Keeps the share of its price that an exemplar had earned when it was given up.
    pub fn refund(&mut self, features: &Features, earned_share: f32) {
        self.0.resize(PLACES, Place::default());
        for feature in remembered(features) {
            let rent = (PRICE * earned_share) as u16;
            self.0[place_of(feature)] = Place { tag: tag_of(feature), identity: 0, rent };
        }
    }

    pub fn size_bytes(&self) -> usize {
        self.0.capacity() * size_of::<Place>()
    }
}

fn remembered(features: &Features) -> impl Iterator<Item = u32> {
    features.iter().filter(|feature| tag_of(*feature).is_multiple_of(REMEMBERED_SHARE))
}

fn place_of(feature: u32) -> usize {
    feature as usize % PLACES
}

fn tag_of(feature: u32) -> u16 {
    (feature >> 16) as u16
}
