//! Reads messages of Protocol Buffers without their schema. Valkey stores its search indexes in them.
//!
//! Source of the format: <https://protobuf.dev/programming-guides/encoding/>.

/// The maximum number of fields in one message, with each repetition.
const FIELDS_MAX: usize = 1 << 16;

/// The fields of a message, with their numbers. A field with the default value is usually absent.
#[derive(Debug)]
pub(crate) struct Message<'a>(Vec<(u64, Value<'a>)>);

#[derive(Clone, Copy, Debug, PartialEq)]
enum Value<'a> {
    Integer(u64),
    Float(f32),
    /// A string or another message.
    Bytes(&'a [u8]),
    /// No caller reads numbers of 64 bits with a fixed size.
    Other,
}

impl<'a> Message<'a> {
    /// Returns `None` if the bytes are not a message, or if it has too many fields.
    pub fn parse(mut bytes: &'a [u8]) -> Option<Self> {
        let mut fields = Vec::new();
        while !bytes.is_empty() && fields.len() < FIELDS_MAX {
            let tag = take_varint(&mut bytes)?;
            let value = match tag % 8 {
                // No field has the number 0.
                _ if tag < 8 => return None,
                0 => Value::Integer(take_varint(&mut bytes)?),
                1 => bytes.split_off(..size_of::<u64>()).map(|_| Value::Other)?,
                2 => {
                    let length = usize::try_from(take_varint(&mut bytes)?).ok()?;
                    Value::Bytes(bytes.split_off(..length)?)
                }
                5 => Value::Float(f32::from_le_bytes(bytes.split_off(..size_of::<f32>())?.try_into().ok()?)),
                _ => return None,
            };
            fields.push((tag / 8, value));
        }
        bytes.is_empty().then_some(Self(fields))
    }

    /// Whether no field has a higher number. Other fields are from a newer schema.
    pub fn ends_at(&self, last: u64) -> bool {
        self.0.iter().all(|(number, _)| *number <= last)
    }

    /// An integer, a boolean or an enumeration. The default is 0.
    pub fn integer(&self, number: u64) -> u64 {
        if let Some(Value::Integer(integer)) = self.values(number).last() { integer } else { 0 }
    }

    pub fn float(&self, number: u64) -> Option<f32> {
        if let Some(Value::Float(float)) = self.values(number).last() { Some(float) } else { None }
    }

    pub fn bytes(&self, number: u64) -> Option<&'a [u8]> {
        self.repeated(number).pop()
    }

    /// All strings or messages of a repeated field.
    pub fn repeated(&self, number: u64) -> Vec<&'a [u8]> {
        let bytes = |value| if let Value::Bytes(bytes) = value { Some(bytes) } else { None };
        self.values(number).filter_map(bytes).collect()
    }

    pub fn message(&self, number: u64) -> Option<Self> {
        Self::parse(self.bytes(number)?)
    }

    fn values(&self, number: u64) -> impl Iterator<Item = Value<'a>> {
        self.0.iter().filter(move |(own, _)| *own == number).map(|(_, value)| *value)
    }
}

fn take_varint(bytes: &mut &[u8]) -> Option<u64> {
    let mut integer = 0;
    for shift in (0..u64::BITS).step_by(7) {
        let byte = *bytes.split_off_first()?;
        integer |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Some(integer);
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::Message;

    #[test]
    fn fields_are_found_by_their_numbers() {
        let bytes = b"\x08\x96\x01\x12\x01a\x12\x02\x08\x07\x1d\0\0\0\x3f\x21abcdefgh";
        let message = Message::parse(bytes).unwrap();
        assert_eq!((message.integer(1), message.integer(9), message.float(3)), (150, 0, Some(0.5)));
        assert_eq!(message.repeated(2), [&b"a"[..], b"\x08\x07"]);
        assert_eq!(message.message(2).unwrap().integer(1), 7);
        assert!(message.ends_at(4) && !message.ends_at(3));
        for wrong in [&bytes[..2], &bytes[..5], &bytes[..bytes.len() - 1], b"\x0b", b"\0\0", &[0xff; 11]] {
            assert!(Message::parse(wrong).is_none(), "{wrong:?}");
        }
    }
}
