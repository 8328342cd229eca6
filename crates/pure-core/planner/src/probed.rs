//! The result of one question to a node.

use crate::silence::Silence;

/// A value that only an answer can give. The value has no default, so a failed question cannot pass for
/// "no slots" or "no replicas".
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Probed<T> {
    /// The observer does not need the value, or the node is of a kind that lacks it.
    #[default]
    NotAsked,
    /// The value is unknown because of this error. The verdict names it.
    Failed(Silence),
    Seen(T),
}

impl<T> Probed<T> {
    pub fn seen(&self) -> Option<&T> {
        if let Self::Seen(value) = self { Some(value) } else { None }
    }

    pub fn error(&self) -> Option<&Silence> {
        if let Self::Failed(error) = self { Some(error) } else { None }
    }

    /// Converts the value that was seen, and keeps an error.
    pub fn and_then<U>(&self, convert: impl FnOnce(&T) -> Probed<U>) -> Probed<U> {
        match self {
            Self::NotAsked => Probed::NotAsked,
            Self::Failed(error) => Probed::Failed(error.clone()),
            Self::Seen(value) => convert(value),
        }
    }
}

impl<T> From<Result<T, Silence>> for Probed<T> {
    fn from(answer: Result<T, Silence>) -> Self {
        answer.map_or_else(Self::Failed, Self::Seen)
    }
}
