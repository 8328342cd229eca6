//! The types of floats that FPHA names, and that typed arrays in files have.
//!
//! A number of such a type becomes the double with exactly its value. Fewer digits would change data, because
//! Redis 8.8 also chooses a small type without FPHA, if the type loses nothing. A file does not say which
//! case it is. So FPHA keeps the exact value too, and a command gives the same document as its `DUMP`.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Precision {
    Half,
    Brain,
    Single,
    Double,
}

impl Precision {
    pub const KEYWORDS: [(&str, Self); 4] =
        [("FP16", Self::Half), ("BF16", Self::Brain), ("FP32", Self::Single), ("FP64", Self::Double)];

    /// The error for a number that the type cannot hold.
    pub fn range_error(self) -> &'static str {
        match self {
            Self::Half => "value out of range for F16",
            Self::Brain => "value out of range for BF16",
            Self::Single => "value out of range for F32",
            Self::Double => "value out of range for F64",
        }
    }

    /// The nearest number of this type. Returns `None` if the number is out of range.
    pub fn nearest(self, number: f64) -> Option<f64> {
        Some(self.round(number)).filter(|rounded| rounded.is_finite())
    }

    /// The number that has these bits.
    pub fn decode(self, bits: u64) -> f64 {
        match self {
            Self::Double => f64::from_bits(bits),
            Self::Single => f32::from_bits(bits as u32).into(),
            Self::Brain => f32::from_bits((bits as u32) << 16).into(),
            Self::Half => {
                let exponent = (bits >> 10 & 31) as i32;
                let fraction = (bits & 1023) as f64;
                let magnitude = match exponent {
                    0 => fraction * power_of_two(-24),
                    31 => f64::INFINITY,
                    _ => (1024.0 + fraction) * power_of_two(exponent - 25),
                };
                if bits & 0x8000 == 0 { magnitude } else { -magnitude }
            }
        }
    }

    /// The nearest number of this type, or infinity.
    fn round(self, number: f64) -> f64 {
        let (fraction_bits, exponent_max) = match self {
            Self::Half => (10, 15),
            Self::Brain => (7, 127),
            Self::Single => return (number as f32).into(),
            Self::Double => return number,
        };
        let exponent = (number.to_bits() >> 52 & 0x7ff) as i32 - 1023;
        let unit = power_of_two(exponent.clamp(1 - exponent_max, exponent_max) - fraction_bits);
        let rounded = (number / unit).round_ties_even() * unit;
        if rounded.abs() < power_of_two(exponent_max + 1) { rounded } else { f64::INFINITY }
    }
}

fn power_of_two(exponent: i32) -> f64 {
    f64::from_bits(((exponent + 1023) as u64) << 52)
}
