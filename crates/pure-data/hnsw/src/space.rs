//! The kinds of vectors, their bytes and their distances.
//!
//! A *row* has the elements of a vector in little-endian order, and then an `f32`, the scale. The scale is
//! the inverse of the length, so the cosine needs no normalised elements. A row of [`Element::Q8`] has its
//! range before the scale.
//!
//! A query ranks nodes by their *distance*. Links are chosen by the *gap* of two nodes. The two differ only
//! for the inner product. There the few longest vectors are the nearest of all others, and have no room for
//! all these links. So the gap is the Euclidean one after the mapping x → x / |x|² (Zhou et al., "Möbius
//! Transformation for Fast Inner Product Search on Graph", 2019).

use crate::kernels::{Kernel, portable};
use xxhash_rust::xxh3::xxh3_64;

/// The most elements of a vector. The sums of the integer kernels cannot overflow with this many.
pub const DIMENSION_MAX: usize = 65_536;
const SCALE_BYTES: usize = size_of::<f32>();
const RANGE_BYTES: usize = size_of::<f32>();
/// With a product of scales outside this range, a sum in `f32` can overflow or become 0.
const ORDINARY_SCALES: std::ops::Range<f64> = 1e-30..1e30;
/// Lengths that differ by at most this share count as equal.
/// It allows for the rounding of normalised vectors.
const LENGTH_TOLERANCE: f32 = 0.02;
/// The largest element of [`Element::Q8`].
const Q8_MAX: f32 = 127.0;

/// The type of the numbers in a vector.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Element {
    F32,
    F64,
    F16,
    BF16,
    I8,
    U8,
    /// Bytes from -127 to 127, as shares of the largest magnitude (the *range*).
    /// The metric is always the inner product.
    Q8,
    /// One bit for each sign, in words of 64 bits. The metric is always the cosine.
    Bin,
}

/// The meaning of a distance. Smaller is nearer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Metric {
    /// The square of the Euclidean distance.
    L2,
    /// 1 minus the inner product.
    InnerProduct,
    /// 1 minus the cosine. A zero vector has distance 1 from all vectors.
    Cosine,
}

/// The reason why an input is not a vector of a space.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BadVector {
    Length,
    /// An element is NaN or infinite, or does not fit its type.
    NotFinite,
}

/// A checked vector, for a node or a query. Use it only with the [`Space`] that has created it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Vector(pub(crate) Vec<u8>);

impl Vector {
    /// A hash that is the same in all processes and versions.
    pub fn fingerprint(&self) -> u64 {
        xxh3_64(&self.0)
    }

    /// The range of a vector of [`Element::Q8`].
    pub fn range(&self) -> f32 {
        split(&self.0).0.last_chunk().map_or(1.0, |range| f32::from_le_bytes(*range))
    }
}

/// The properties that all vectors of a graph share.
#[derive(Clone, Copy, Debug)]
pub struct Space {
    element: Element,
    metric: Metric,
    dimension: u32,
    kernel: Kernel,
    /// The sum of the squared differences.
    squares: Kernel,
}

impl Space {
    /// Returns `None` unless the dimension is between 1 and [`DIMENSION_MAX`].
    pub fn new(element: Element, metric: Metric, dimension: usize) -> Option<Self> {
        let metric = match element {
            Element::Q8 => Metric::InnerProduct,
            Element::Bin => Metric::Cosine,
            _ => metric,
        };
        let kernel = Kernel::new(element, metric);
        let squares = Kernel::new(element, Metric::L2);
        let space = Self { element, metric, dimension: dimension as u32, kernel, squares };
        (1..=DIMENSION_MAX).contains(&dimension).then_some(space)
    }

    pub fn element(&self) -> Element {
        self.element
    }

    pub fn metric(&self) -> Metric {
        self.metric
    }

    pub fn dimension(&self) -> usize {
        self.dimension as usize
    }

    /// The length that [`Space::from_bytes`] expects.
    pub fn vector_bytes(&self) -> usize {
        match self.element {
            Element::F64 => 8 * self.dimension(),
            Element::F32 => 4 * self.dimension(),
            Element::F16 | Element::BF16 => 2 * self.dimension(),
            Element::I8 | Element::U8 | Element::Q8 => self.dimension(),
            Element::Bin => 8 * self.dimension().div_ceil(64),
        }
    }

    /// The approximate time of one distance, including the access to memory.
    pub fn distance_ns(&self) -> usize {
        20 + self.vector_bytes() / 8
    }

    /// Reads little-endian elements.
    ///
    /// # Errors
    /// The length is wrong, or an element is not finite.
    pub fn from_bytes(&self, bytes: &[u8]) -> Result<Vector, BadVector> {
        self.from_quantised(bytes, 1.0)
    }

    /// Like [`Space::from_bytes`], with the range for [`Element::Q8`]. Other elements ignore it.
    ///
    /// # Errors
    /// The length is wrong, or a number is not finite.
    pub fn from_quantised(&self, bytes: &[u8], range: f32) -> Result<Vector, BadVector> {
        if bytes.len() != self.vector_bytes() {
            return Err(BadVector::Length);
        }
        let mut row = Vec::with_capacity(self.row_bytes());
        row.extend_from_slice(bytes);
        let scale = match self.element {
            Element::Q8 => {
                // The kernels negate elements, and -128 has no opposite.
                row.iter_mut().for_each(|byte| *byte += u8::from(*byte == 0x80));
                let length = self.kernel.run(&row, &row).sqrt() * f64::from(range.abs() / Q8_MAX);
                row.extend_from_slice(&range.to_le_bytes());
                if range.is_finite() { inverse_or_zero(length) } else { f32::NAN }
            }
            Element::Bin => {
                (self.dimension()..8 * bytes.len()).for_each(|bit| row[bit / 8] &= !(1 << (bit % 8)));
                1.0
            }
            _ => self.scale(&self.decode(bytes, 1.0)),
        };
        row.extend_from_slice(&scale.to_le_bytes());
        if scale.is_finite() { Ok(Vector(row)) } else { Err(BadVector::NotFinite) }
    }

    /// Rounds numbers to the type of the elements. It does not normalise them.
    ///
    /// # Errors
    /// The count is wrong, or a number does not fit the type.
    pub fn from_numbers(&self, numbers: &[f64]) -> Result<Vector, BadVector> {
        if numbers.len() != self.dimension() {
            return Err(BadVector::Length);
        }
        let allowed = match self.element {
            Element::I8 => -128.0..=127.0,
            Element::U8 => 0.0..=255.0,
            _ => f64::MIN..=f64::MAX,
        };
        if !numbers.iter().all(|number| allowed.contains(number)) {
            return Err(BadVector::NotFinite);
        }
        let singles = numbers.iter().map(|number| *number as f32);
        let mut range = 1.0;
        let bytes: Vec<u8> = match self.element {
            Element::F64 => numbers.iter().flat_map(|number| number.to_le_bytes()).collect(),
            Element::F32 => singles.flat_map(f32::to_le_bytes).collect(),
            Element::F16 => singles.flat_map(|number| round_to_f16(number).to_le_bytes()).collect(),
            Element::BF16 => singles.flat_map(|number| round_to_bf16(number).to_le_bytes()).collect(),
            Element::I8 | Element::U8 => singles.map(|number| number as i16 as u8).collect(),
            Element::Q8 => {
                range = singles.clone().map(f32::abs).fold(0.0, f32::max);
                let factor = Q8_MAX / range;
                singles.map(|number| (number * factor).round() as i8 as u8).collect()
            }
            Element::Bin => {
                let mut bytes = vec![0; self.vector_bytes()];
                singles
                    .enumerate()
                    .for_each(|(bit, number)| bytes[bit / 8] |= u8::from(number > 0.0) << (bit % 8));
                bytes
            }
        };
        self.from_quantised(&bytes, range)
    }

    /// The little-endian elements of a vector.
    pub fn to_bytes(&self, vector: &Vector) -> Vec<u8> {
        vector.0[..self.vector_bytes()].to_vec()
    }

    /// The numbers that a vector represents. A bit is 1 or -1.
    pub fn to_numbers(&self, vector: &Vector) -> Vec<f64> {
        self.decode(&self.to_bytes(vector), vector.range())
    }

    /// The distance of two vectors. It is never NaN, but an overflow makes it infinite.
    pub fn distance(&self, left: &Vector, right: &Vector) -> f32 {
        self.between(&left.0, &right.0)
    }

    pub(crate) fn row_bytes(&self) -> usize {
        self.vector_bytes() + SCALE_BYTES + if self.element == Element::Q8 { RANGE_BYTES } else { 0 }
    }

    /// Whether all rows have the same distance from this one.
    pub(crate) fn lacks_direction(&self, row: &[u8]) -> bool {
        self.metric != Metric::L2 && split(row).1 == 0.0
    }

    /// Whether the metric ranks one of two rows higher because of its length.
    pub(crate) fn favours_longer(&self, left: &[u8], right: &[u8]) -> bool {
        let left = split(left).1;
        let right = split(right).1;
        self.metric == Metric::InnerProduct && (left - right).abs() > LENGTH_TOLERANCE * left
    }

    /// The cosine of two rows, if the metric is the inner product.
    pub(crate) fn cosine(&self, left: &[u8], right: &[u8]) -> f32 {
        (1.0 - self.between(left, right)) * split(left).1 * split(right).1
    }

    /// The distance of two rows.
    #[inline]
    pub(crate) fn between(&self, left: &[u8], right: &[u8]) -> f32 {
        let (left, left_scale) = split(left);
        let (right, right_scale) = split(right);
        let sum = || self.kernel.run(left, right);
        let scale = f64::from(left_scale) * f64::from(right_scale);
        let distance = match (self.element, self.metric) {
            (Element::Q8, _) => 1.0 - self.quantised_product(left, right) as f32,
            (Element::Bin, _) => 2.0 * sum() as f32 / self.dimension as f32,
            (_, Metric::L2) => sum() as f32,
            (_, Metric::InnerProduct) => (1.0 - sum()) as f32,
            (Element::F64, Metric::Cosine) if scale != 0.0 => self.double_cosine_distance(left, right) as f32,
            (_, Metric::Cosine) => {
                let sum = if ORDINARY_SCALES.contains(&scale) {
                    sum()
                } else {
                    self.wide_product(left, right, scale)
                };
                (1.0 - (sum * scale) as f32).clamp(0.0, 2.0)
            }
        };
        if distance < f32::INFINITY { distance } else { f32::INFINITY }
    }

    /// Like [`Space::between`], with double precision for [`Element::F64`]. It rounds to that distance.
    pub(crate) fn precisely_between(&self, left_row: &[u8], right_row: &[u8]) -> f64 {
        let (left, left_scale) = split(left_row);
        let (right, right_scale) = split(right_row);
        let distance = match (self.element, self.metric) {
            (Element::F64, Metric::L2) => self.kernel.run(left, right),
            (Element::F64, Metric::InnerProduct) => 1.0 - self.kernel.run(left, right),
            (Element::F64, Metric::Cosine) if left_scale != 0.0 && right_scale != 0.0 => {
                self.double_cosine_distance(left, right)
            }
            _ => self.between(left_row, right_row).into(),
        };
        if distance < f64::INFINITY { distance } else { f64::INFINITY }
    }

    /// It does not use the scales, whose single precision cannot tell near vectors apart.
    fn double_cosine_distance(&self, left: &[u8], right: &[u8]) -> f64 {
        let own = self.kernel.run(left, left);
        let other = self.kernel.run(right, right);
        // The product of two roots is not exact for equal rows, but it cannot overflow.
        let lengths = if own == other { own } else { own.sqrt() * other.sqrt() };
        (1.0 - self.kernel.run(left, right) / lengths).clamp(0.0, 2.0)
    }

    /// The gap of two rows. It is never negative or NaN. For vectors of length 1, it equals the distance.
    #[inline]
    pub(crate) fn gap(&self, left: &[u8], right: &[u8]) -> f32 {
        if self.metric != Metric::InnerProduct {
            return self.between(left, right);
        }
        let (left, left_scale) = split(left);
        let (right, right_scale) = split(right);
        let left_square = f64::from(left_scale).powi(2);
        let right_square = f64::from(right_scale).powi(2);
        let factor = left_square * right_square;
        let gap = if self.element == Element::Q8 {
            0.5 * (left_square + right_square) - factor * self.quantised_product(left, right)
        } else {
            0.5 * factor * self.squares.run(left, right)
        };
        if factor > 0.0 { gap.abs() as f32 } else { f32::INFINITY }
    }

    /// The inner product of elements that are followed by their ranges.
    #[inline(always)]
    fn quantised_product(&self, left: &[u8], right: &[u8]) -> f64 {
        let (left, left_range) = split(left);
        let (right, right_range) = split(right);
        let ranges = f64::from(left_range) * f64::from(right_range);
        self.kernel.run(left, right) * (ranges * (1.0 / f64::from(Q8_MAX * Q8_MAX)))
    }

    #[cold]
    fn wide_product(&self, left: &[u8], right: &[u8], scale: f64) -> f64 {
        if scale == 0.0 { 0.0 } else { Kernel::wide(self.element, self.metric).run(left, right) }
    }

    /// Returns NaN if a number is not finite. The sum uses no kernel, so that all processors give the same
    /// fingerprint.
    fn scale(&self, numbers: &[f64]) -> f32 {
        if !numbers.iter().all(|number| number.is_finite()) {
            return f32::NAN;
        }
        let square = numbers.iter().map(|number| number * number).sum::<f64>();
        if (self.element, self.metric) == (Element::F64, Metric::Cosine) && square.is_normal() {
            // This scale only tells that the vector has a direction.
            return (square.sqrt().recip() as f32).clamp(f32::MIN_POSITIVE, f32::MAX);
        }
        inverse_or_zero(square.sqrt())
    }

    fn decode(&self, bytes: &[u8], range: f32) -> Vec<f64> {
        fn each<const N: usize>(bytes: &[u8], read: impl Fn([u8; N]) -> f64) -> Vec<f64> {
            bytes.as_chunks().0.iter().map(|chunk| read(*chunk)).collect()
        }
        match self.element {
            Element::F64 => each(bytes, f64::from_le_bytes),
            Element::F32 => each(bytes, |chunk| f32::from_le_bytes(chunk).into()),
            Element::F16 => each(bytes, |chunk| portable::read_f16(chunk).into()),
            Element::BF16 => each(bytes, |chunk| portable::read_bf16(chunk).into()),
            Element::I8 => each(bytes, |[byte]| byte.cast_signed().into()),
            Element::U8 => each(bytes, |[byte]| byte.into()),
            Element::Q8 => each(bytes, |[byte]| (f32::from(byte.cast_signed()) * range / Q8_MAX).into()),
            Element::Bin => (0..self.dimension())
                .map(|bit| f64::from((bytes[bit / 8] >> (bit % 8)) & 1) * 2.0 - 1.0)
                .collect(),
        }
    }
}

#[inline(always)]
fn split(row: &[u8]) -> (&[u8], f32) {
    let (elements, scale) = row.split_last_chunk().expect("each row has a scale");
    (elements, f32::from_le_bytes(*scale))
}

fn inverse_or_zero(length: f64) -> f32 {
    let inverse = length.recip() as f32;
    if inverse.is_finite() { inverse } else { 0.0 }
}

/// Drops the low bits of a number. Ties round to the even result.
fn shift_rounded(bits: u32, shift: u32) -> u32 {
    (bits + (1 << (shift - 1)) - 1 + ((bits >> shift) & 1)) >> shift
}

fn round_to_bf16(number: f32) -> u16 {
    shift_rounded(number.to_bits(), 16) as u16
}

fn round_to_f16(number: f32) -> u16 {
    let magnitude = shift_rounded((number.abs() / portable::F16_BIAS).to_bits(), 13);
    magnitude.min(portable::F16_INFINITY) as u16 | (u16::from(number.is_sign_negative()) << 15)
}
