//! The encoding of questions and answers.
//!
//! Integers are LEB128, and doubles have eight bytes with the lowest first.
//! A text or a list follows its length. A choice follows the number of its variant.

use crate::value::{Fields, Value};
use std::collections::BTreeMap;

/// Lists in lists. The deepest JSON document fits.
const DEPTH_MAX: usize = 530;

pub trait Wire: Sized {
    fn put(&self, out: &mut Vec<u8>);
    fn take(input: &mut Input<'_>) -> Option<Self>;
}

/// Untrusted bytes.
pub struct Input<'a> {
    rest: &'a [u8],
    depth: usize,
}

/// Encodes a struct as its fields, in this order.
macro_rules! wire_struct {
    ($name:ty { $($field:ident),* }) => {
        impl $crate::wire::Wire for $name {
            fn put(&self, out: &mut Vec<u8>) {
                $($crate::wire::Wire::put(&self.$field, out);)*
            }

            fn take(input: &mut $crate::wire::Input<'_>) -> Option<Self> {
                Some(Self { $($field: input.take()?),* })
            }
        }
    };
}
pub(crate) use wire_struct;

impl<'a> Input<'a> {
    pub fn new(rest: &'a [u8]) -> Self {
        Self { rest, depth: 0 }
    }

    pub fn is_empty(&self) -> bool {
        self.rest.is_empty()
    }

    pub fn take<T: Wire>(&mut self) -> Option<T> {
        T::take(self)
    }

    pub fn byte(&mut self) -> Option<u8> {
        self.rest.split_off_first().copied()
    }

    pub fn bytes(&mut self) -> Option<&'a [u8]> {
        let length: usize = self.take()?;
        self.rest.split_off(..length)
    }

    fn nested<T: Wire>(&mut self) -> Option<T> {
        self.depth += 1;
        let inner = if self.depth <= DEPTH_MAX { self.take() } else { None };
        self.depth -= 1;
        inner
    }
}

pub fn put_bytes(bytes: &[u8], out: &mut Vec<u8>) {
    bytes.len().put(out);
    out.extend_from_slice(bytes);
}

pub fn put_variant(variant: u8, content: &impl Wire, out: &mut Vec<u8>) {
    out.push(variant);
    content.put(out);
}

impl Wire for u64 {
    fn put(&self, out: &mut Vec<u8>) {
        let mut rest = *self;
        while rest >= 0x80 {
            out.push(rest as u8 | 0x80);
            rest >>= 7;
        }
        out.push(rest as u8);
    }

    fn take(input: &mut Input<'_>) -> Option<Self> {
        let mut number = 0;
        for shift in (0..Self::BITS).step_by(7) {
            let byte = input.byte()?;
            number |= Self::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return Some(number);
            }
        }
        None
    }
}

impl Wire for usize {
    fn put(&self, out: &mut Vec<u8>) {
        (*self as u64).put(out);
    }

    fn take(input: &mut Input<'_>) -> Option<Self> {
        input.take::<u64>()?.try_into().ok()
    }
}

impl Wire for bool {
    fn put(&self, out: &mut Vec<u8>) {
        out.push(u8::from(*self));
    }

    fn take(input: &mut Input<'_>) -> Option<Self> {
        Some(input.byte()? != 0)
    }
}

impl Wire for f64 {
    fn put(&self, out: &mut Vec<u8>) {
        out.extend(self.to_le_bytes());
    }

    fn take(input: &mut Input<'_>) -> Option<Self> {
        Some(Self::from_le_bytes(input.rest.split_off(..size_of::<Self>())?.try_into().ok()?))
    }
}

impl Wire for Vec<u8> {
    fn put(&self, out: &mut Vec<u8>) {
        put_bytes(self, out);
    }

    fn take(input: &mut Input<'_>) -> Option<Self> {
        Some(input.bytes()?.to_vec())
    }
}

impl Wire for String {
    fn put(&self, out: &mut Vec<u8>) {
        put_bytes(self.as_bytes(), out);
    }

    fn take(input: &mut Input<'_>) -> Option<Self> {
        Self::from_utf8(input.take()?).ok()
    }
}

impl<T: Wire> Wire for Vec<T> {
    fn put(&self, out: &mut Vec<u8>) {
        self.len().put(out);
        self.iter().for_each(|item| item.put(out));
    }

    fn take(input: &mut Input<'_>) -> Option<Self> {
        let mut items = Self::new();
        for _ in 0..input.take::<usize>()? {
            items.push(input.take()?);
        }
        Some(items)
    }
}

impl<T: Wire> Wire for Option<T> {
    fn put(&self, out: &mut Vec<u8>) {
        self.is_some().put(out);
        self.iter().for_each(|item| item.put(out));
    }

    fn take(input: &mut Input<'_>) -> Option<Self> {
        Some(if input.take()? { Some(input.take()?) } else { None })
    }
}

impl<A: Wire, B: Wire> Wire for (A, B) {
    fn put(&self, out: &mut Vec<u8>) {
        self.0.put(out);
        self.1.put(out);
    }

    fn take(input: &mut Input<'_>) -> Option<Self> {
        Some((input.take()?, input.take()?))
    }
}

impl<K: Wire + Ord, V: Wire> Wire for BTreeMap<K, V> {
    fn put(&self, out: &mut Vec<u8>) {
        self.len().put(out);
        for (key, value) in self {
            key.put(out);
            value.put(out);
        }
    }

    fn take(input: &mut Input<'_>) -> Option<Self> {
        Some(input.take::<Vec<(K, V)>>()?.into_iter().collect())
    }
}

impl Wire for Value {
    fn put(&self, out: &mut Vec<u8>) {
        match self {
            Self::Missing => out.push(0),
            Self::Null => out.push(1),
            Self::Number(number) => put_variant(2, number, out),
            Self::Text(text) => put_variant(3, text, out),
            Self::List(list) => put_variant(4, list, out),
            Self::Map(pairs) => put_variant(5, pairs, out),
            Self::Fields(fields) => put_variant(6, &fields.0, out),
            Self::Matches(pair) => put_variant(7, &**pair, out),
            Self::Integer(integer) => put_variant(8, &integer.cast_unsigned(), out),
            Self::Double(number) => put_variant(9, number, out),
            Self::Boolean(is_true) => put_variant(10, is_true, out),
            Self::Exact(number, rest) => put_variant(11, &(*number, u64::from(rest.cast_unsigned())), out),
        }
    }

    fn take(input: &mut Input<'_>) -> Option<Self> {
        match input.byte()? {
            0 => Some(Self::Missing),
            1 => Some(Self::Null),
            2 => input.take().map(Self::Number),
            3 => input.take().map(Self::Text),
            4 => input.nested().map(Self::List),
            5 => input.nested().map(Self::Map),
            6 => input.take().map(Fields).map(Self::Fields),
            7 => input.nested().map(Box::new).map(Self::Matches),
            8 => input.take().map(u64::cast_signed).map(Self::Integer),
            9 => input.take().map(Self::Double),
            10 => input.take().map(Self::Boolean),
            11 => input.take().map(|(number, rest): (f64, u64)| Self::Exact(number, rest as i16)),
            _ => None,
        }
    }
}
