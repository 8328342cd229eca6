//! The order of the steps that move the clients' writes from the source to the destination.
//!
//! At most one side takes writes, wherever the process ends. The source is closed only while the destination
//! has a note of that, and one batch both removes the note and opens the destination. So a new process that
//! finds the note can reopen the source.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CutoverStep {
    /// Refuses what cannot work, before anything changes.
    Check,
    /// Compares all keys, while the source still takes writes.
    Compare,
    /// Finds the servers of the source that must be closed.
    Survey,
    /// Waits until the lag is small.
    CatchUp,
    /// Notes at the destination that the source may be closed.
    Note,
    Pause,
    /// Applies all writes of the source.
    Drain,
    /// Compares the keys that have changed, and repairs differences.
    Verify,
    Close,
    /// Drains again after the source is closed, so no write is lost even if the pause has ended early.
    LastDrain,
    /// Checks that the closed servers are still the primaries, or that the user's writers have stopped.
    Confirm,
    /// Makes the source follow the destination.
    Reverse,
    /// Opens the destination, and removes the note.
    Open,
    /// Lets the source take writes again, after a failure.
    Reopen,
    /// Removes the note after that.
    Forget,
}

#[derive(Clone, Copy, Debug)]
pub struct CutoverPlan {
    /// False if the user has stopped the writers.
    pub closes_source: bool,
    pub reverses: bool,
}

#[derive(Debug)]
pub struct Cutover {
    /// The steps that are left, the present one last.
    steps: Vec<CutoverStep>,
    is_noted: bool,
}

impl Cutover {
    pub fn new(plan: CutoverPlan) -> Self {
        use CutoverStep::*;
        let all = [
            Check, Compare, Survey, CatchUp, Note, Pause, Drain, Verify, Close, LastDrain, Confirm, Reverse,
            Open,
        ];
        let is_needed = |step: &CutoverStep| match step {
            Survey | Note | Pause | Close => plan.closes_source,
            Reverse => plan.reverses,
            _ => true,
        };
        Self { steps: all.into_iter().filter(is_needed).rev().collect(), is_noted: false }
    }

    /// The rest of a cutover whose note a closed destination has.
    pub fn interrupted() -> Self {
        Self { steps: vec![CutoverStep::Forget, CutoverStep::Reopen], is_noted: false }
    }

    /// `None` after the end.
    pub fn step(&self) -> Option<CutoverStep> {
        self.steps.last().copied()
    }

    pub fn succeed(&mut self) {
        self.is_noted |= self.steps.pop() == Some(CutoverStep::Note);
    }

    /// The present step has failed, but may have had its effect.
    pub fn fail(&mut self) {
        // Only the destination knows whether it has opened.
        // So the source stays closed until the record is read again.
        if self.is_noted && self.step() != Some(CutoverStep::Open) {
            *self = Self::interrupted();
        } else {
            self.steps.clear();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::CutoverStep::*;
    use super::*;

    /// The steps that follow the first of these failures.
    fn steps_after(closes_source: bool, failing: &[CutoverStep]) -> Vec<CutoverStep> {
        let mut cutover = Cutover::new(CutoverPlan { closes_source, reverses: true });
        let mut steps = Vec::new();
        while let Some(step) = cutover.step() {
            steps.push(step);
            if failing.contains(&step) { cutover.fail() } else { cutover.succeed() }
        }
        steps.into_iter().skip_while(|step| *step != failing[0]).skip(1).collect()
    }

    #[test]
    fn the_source_is_reopened_unless_the_destination_may_be_open() {
        for step in [Pause, Drain, Verify, Close, LastDrain, Confirm, Reverse] {
            assert_eq!(steps_after(true, &[step]), [Reopen, Forget], "{step:?}");
        }
        for step in [Check, Compare, Survey, CatchUp, Note, Open] {
            assert_eq!(steps_after(true, &[step]), [], "{step:?}");
        }
        assert_eq!(steps_after(false, &[Verify]), []);
    }

    #[test]
    fn the_note_stays_while_the_source_may_be_closed() {
        assert_eq!(steps_after(true, &[Close, Reopen]), [Reopen]);
    }
}
