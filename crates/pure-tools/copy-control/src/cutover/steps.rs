//! The input and output of a cutover.

use super::Stop;
use super::facts::*;

/// The steps act and observe, but decide nothing. A step that fails may have had its effect.
///
/// A step that needs an earlier one takes the value that only that step returns.
pub trait Steps {
    type Failure;
    /// The connections to all servers of the source that must be closed.
    type Fence: Clone;
    /// The means to write to the source, as the destination of the reversed copy.
    type Rollback;
    /// The state of the comparison after the first drain.
    type Comparison;
    /// The source's values of some keys that differ.
    type Repair;
    /// The changes of libraries that must wait until the destination opens.
    type Libraries;

    /// Shows a line to the user.
    fn say(&mut self, line: &str);

    /// Reads the file of the pool again, if the source is one.
    fn check_pool(&mut self) -> Result<PoolFacts, Self::Failure>;

    fn check_scope(&mut self) -> Result<ScopeFacts, Self::Failure>;

    fn check_source(&mut self) -> Result<SourceFacts, Self::Failure>;

    /// Tells the user if the destination is known to lack a change.
    fn announce_repairs(&mut self);

    fn prepare_rollback(&mut self) -> Result<RollbackSource<Self::Rollback>, Self::Failure>;

    /// Applies batches until the copy has reached the goal, or until the time for that has passed.
    fn follow(&mut self, goal: Goal) -> Result<LagFacts, Self::Failure>;

    /// Whether a search index of the destination is in its initial indexing. If so, it waits a moment.
    fn is_indexing(&mut self) -> Result<bool, Self::Failure>;

    /// Compares all keys while the source takes writes, so that little is left for the pause.
    fn compare(&mut self) -> Result<(), Self::Failure>;

    fn prepare_fence(&mut self) -> Result<WithFacts<Self::Fence, SourceFacts>, Self::Failure>;

    /// Lets the copy poll the source more often, until the cutover ends.
    fn hurry(&mut self);

    /// Stores at the destination that the source may be closed, and how it is reopened.
    fn store_intent(&mut self, fence: &Self::Fence) -> Result<(), Self::Failure>;

    /// Lets the clients' writes wait until [`Steps::close`]. Returns a monotonic time from before that.
    fn pause(&mut self, fence: &Self::Fence) -> Result<u64, Self::Failure>;

    /// The number of writes of clients that the copy has applied. It only grows.
    fn writes(&self) -> u64;

    /// A number that grows whenever a source that is read with SCAN has taken writes without an event.
    fn unseen_writes(&mut self) -> Result<u64, Self::Failure>;

    fn lost_bucket(&self) -> BucketFacts;

    /// Compares the keys that [`Steps::compare`] has not seen equal, or that have changed since then.
    fn compare_changes(&mut self) -> Result<Self::Comparison, Self::Failure>;

    /// Reads the next keys that differ. Returns `None` after the last ones.
    fn read_repair(
        &mut self,
        comparison: &mut Self::Comparison,
    ) -> Result<Option<WithFacts<Self::Repair, SeriesFacts>>, Self::Failure>;

    /// Writes these keys, and compares them again.
    fn write_repair(
        &mut self,
        comparison: &mut Self::Comparison,
        repair: Self::Repair,
    ) -> Result<RepairFacts, Self::Failure>;

    /// Tells the user which keys were compared and copied again.
    fn summarize(&mut self, comparison: Self::Comparison) -> Result<(), Self::Failure>;

    /// Gives the destination the source's search definitions and libraries.
    fn correct_definitions(&mut self) -> Result<WithFacts<Self::Libraries, LibraryFacts>, Self::Failure>;

    /// Lets the source refuse writes, and ends the pause.
    fn close(&mut self, fence: &Self::Fence) -> Result<(), Self::Failure>;

    fn test_closure(&mut self, fence: &Self::Fence) -> Result<Closure, Self::Failure>;

    /// Makes the source follow the destination.
    fn reverse(&mut self, rollback: Self::Rollback) -> Result<(), Self::Failure>;

    /// Opens the destination, and removes the intent in the same batch.
    fn open(&mut self, libraries: Self::Libraries) -> Result<(), Self::Failure>;

    /// Lets the source take writes again.
    fn reopen(&mut self, fence: &Self::Fence) -> Result<(), Self::Failure>;

    /// Tells the user why the cutover is given up. Fails if the copy cannot continue after this `stop`.
    fn report(
        &mut self,
        stop: Stop<Self::Failure>,
        reopened: &Result<(), Self::Failure>,
    ) -> Result<(), Self::Failure>;

    fn forget_intent(&mut self) -> Result<(), Self::Failure>;
}

/// A value for a later step, and the facts that decide whether that step runs.
pub struct WithFacts<T, F> {
    pub value: T,
    pub facts: F,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Goal {
    /// The lag is so small that a pause would be short.
    SmallLag,
    /// The destination has all writes that the source had begun before the step.
    Drain,
}

/// The source, as the destination of the reversed copy.
pub enum RollbackSource<Rollback> {
    /// The copy leaves out some of its keys or databases.
    PartlyCopied,
    /// It is neither Shoal nor a single Redis.
    Unsupported,
    Reached(WithFacts<Rollback, FormatFacts>),
}
