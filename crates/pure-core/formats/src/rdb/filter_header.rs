//! The headers of `BF.LOADCHUNK` and `CF.LOADCHUNK`.
//! They have the numbers of a stored filter, in another order.
//!
//! Both functions take one number for each stored field. A double gives its bits, and an array gives its
//! length. Missing fields give a short header, which servers refuse.

/// The version of the stored forms.
pub const VERSION: u16 = 4;

/// The index of a stored field, and its little-endian bytes in the header.
type FieldLayout = (usize, usize);

/// The fields are items, layers, options and expansion.
const BLOOM_START: [FieldLayout; 4] = [(0, 8), (1, 4), (2, 4), (3, 4)];
/// The fields are capacity, error rate, hashes, bits per item, bits, power, array and items.
const BLOOM_LAYER: [FieldLayout; 8] = [(6, 8), (4, 8), (7, 8), (1, 8), (3, 8), (2, 4), (0, 8), (5, 1)];
/// The fields are layers, buckets, items, deletions, bucket size, iterations and expansion.
const CUCKOO_START: [FieldLayout; 7] = [(2, 8), (1, 8), (3, 8), (0, 8), (4, 2), (5, 2), (6, 2)];

pub fn bloom(fields: &[u64]) -> Vec<u8> {
    let layers = fields.get(BLOOM_START.len()..).unwrap_or_default().chunks(BLOOM_LAYER.len());
    pack(fields, &BLOOM_START).chain(layers.flat_map(|layer| pack(layer, &BLOOM_LAYER))).collect()
}

/// Ignores the fields of the layers.
pub fn cuckoo(fields: &[u64]) -> Vec<u8> {
    pack(fields, &CUCKOO_START).collect()
}

fn pack(fields: &[u64], places: &[FieldLayout]) -> impl Iterator<Item = u8> {
    let digits =
        |&(index, bytes): &FieldLayout| Some(fields.get(index)?.to_le_bytes().into_iter().take(bytes));
    places.iter().filter_map(digits).flatten()
}
