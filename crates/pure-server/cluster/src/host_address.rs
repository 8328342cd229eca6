//! The address of a node, as text.

use std::fmt;
use std::ops::Deref;
use std::sync::Arc;

/// The maximum length in bytes of a text that is stored inline. Every IPv4 address fits.
const SHORT_BYTES: usize = 22;

/// An address as text. The text is empty if the address is not known.
///
/// In a large cluster each message describes a hundred nodes, and so a hundred addresses.
/// A short address needs neither its own allocation nor a reference count.
#[derive(Clone, PartialEq, Eq)]
pub struct HostAddress(Text);

/// Each text has exactly one representation, so that equal texts compare equal.
#[derive(Clone, PartialEq, Eq)]
enum Text {
    /// The rest of the bytes is zero.
    Short {
        length: u8,
        bytes: [u8; SHORT_BYTES],
    },
    Long(Arc<str>),
}

impl HostAddress {
    pub const fn unknown() -> Self {
        Self(Text::Short { length: 0, bytes: [0; SHORT_BYTES] })
    }

    pub fn to_shared(&self) -> Arc<str> {
        match &self.0 {
            Text::Short { .. } => Arc::from(&**self),
            Text::Long(text) => text.clone(),
        }
    }

    fn short(text: &str) -> Option<Self> {
        let mut bytes = [0; SHORT_BYTES];
        bytes.get_mut(..text.len())?.copy_from_slice(text.as_bytes());
        Some(Self(Text::Short { length: text.len() as u8, bytes }))
    }
}

impl Default for HostAddress {
    fn default() -> Self {
        Self::unknown()
    }
}

impl Deref for HostAddress {
    type Target = str;

    fn deref(&self) -> &str {
        match &self.0 {
            Text::Short { length, bytes } => {
                let text = bytes.get(..usize::from(*length)).unwrap_or_default();
                std::str::from_utf8(text).unwrap_or("")
            }
            Text::Long(text) => text,
        }
    }
}

impl From<&str> for HostAddress {
    fn from(text: &str) -> Self {
        Self::short(text).unwrap_or_else(|| Self(Text::Long(text.into())))
    }
}

impl From<String> for HostAddress {
    fn from(text: String) -> Self {
        Self::from(text.as_str())
    }
}

impl From<Arc<str>> for HostAddress {
    fn from(text: Arc<str>) -> Self {
        Self::short(&text).unwrap_or(Self(Text::Long(text)))
    }
}

impl fmt::Display for HostAddress {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(self)
    }
}

impl fmt::Debug for HostAddress {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&**self, formatter)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn texts_of_all_lengths_come_back() {
        for length in 0..50 {
            let text: String = "2001:db8:é".chars().cycle().take(length).collect();
            let shared: Arc<str> = text.as_str().into();
            let address = HostAddress::from(text.as_str());
            assert_eq!((&*address, &*address.to_shared()), (text.as_str(), text.as_str()));
            assert_eq!(address, HostAddress::from(shared));
            assert_ne!(address, HostAddress::from(format!("{text}0")));
            assert_eq!(format!("{address} {address:?}"), format!("{text} {text:?}"));
        }
        assert!(HostAddress::unknown().is_empty());
        assert_eq!(size_of::<HostAddress>(), 24);
    }
}
