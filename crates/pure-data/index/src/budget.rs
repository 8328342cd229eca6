//! The limit of a piece of work. Pure code has no clock, so it estimates its work in nanoseconds.

/// The work between two questions to the caller.
const INSTALMENT_NS: usize = 200_000;

/// The work has stopped before its end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Exhausted;

pub struct Budget<'a> {
    left_ns: usize,
    may_continue: Option<&'a mut dyn FnMut() -> bool>,
}

impl<'a> Budget<'a> {
    pub fn of_ns(left_ns: usize) -> Self {
        Self { left_ns, may_continue: None }
    }

    pub fn unlimited() -> Self {
        Self::of_ns(usize::MAX)
    }

    /// A budget that lasts while `may_continue` returns true.
    pub fn renewed_by(may_continue: &'a mut dyn FnMut() -> bool) -> Self {
        Self { left_ns: INSTALMENT_NS, may_continue: Some(may_continue) }
    }

    /// # Errors
    /// The work must stop.
    #[inline]
    pub fn spend(&mut self, work_ns: usize) -> Result<(), Exhausted> {
        self.left_ns = self.left_ns.saturating_sub(work_ns);
        if self.left_ns > 0 { Ok(()) } else { self.renew() }
    }

    #[cold]
    fn renew(&mut self) -> Result<(), Exhausted> {
        self.may_continue.as_mut().is_some_and(|ask| ask()).then_some(()).ok_or(Exhausted)?;
        self.left_ns = INSTALMENT_NS;
        Ok(())
    }
}
