//! Decides whether `shoal copy open` may promote a standby, which opens it without closing its source.

/// The signs of life of a standby's source.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SourceSigns {
    /// The copy still gets answers from it.
    Followed,
    /// The copy has ended because the source has lost data. Its servers may still answer.
    LostData,
    /// A server of the source replies.
    Answers,
    Silent,
}

#[derive(Clone, Copy, Debug)]
pub struct Promotion {
    pub is_forced: bool,
}

impl Promotion {
    pub fn accepts_data(self, is_complete: bool) -> bool {
        is_complete || self.is_forced
    }

    /// A source that still works would take writes beside the standby. `observe` takes seconds, so it is
    /// called only if its result matters.
    ///
    /// # Errors
    /// Those of `observe`.
    pub fn accepts_source<E>(self, observe: impl FnOnce() -> Result<SourceSigns, E>) -> Result<bool, E> {
        Ok(self.is_forced || matches!(observe()?, SourceSigns::LostData | SourceSigns::Silent))
    }
}

#[cfg(test)]
mod tests {
    use super::SourceSigns::*;
    use super::*;

    #[test]
    fn only_force_promotes_a_standby_whose_source_works() {
        let accepts = |signs| Promotion { is_forced: false }.accepts_source(|| Ok::<_, ()>(signs));
        assert_eq!([Followed, LostData, Answers, Silent].map(accepts), [false, true, false, true].map(Ok));
        assert_eq!(Promotion { is_forced: true }.accepts_source(|| Err("it is not observed")), Ok(true));
    }
}
