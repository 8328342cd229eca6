//! Reports the progress of long work to the operator and to the [`Control`].

use crate::context::Context;
use crate::control::Control;
use crate::operator::{Bar, Operator, Unit};

/// A bar, until it is dropped.
pub struct Progress {
    bar: Option<Box<dyn Bar>>,
    control: Control,
}

impl Progress {
    pub(crate) fn new(what: &str, unit: Unit, total: Option<u64>, context: &Context) -> Self {
        context.control.report(0);
        Self { control: context.control.clone(), ..Self::alone(what, unit, total, &context.operator) }
    }

    /// A bar that only the operator sees.
    pub fn alone(what: &str, unit: Unit, total: Option<u64>, operator: &Operator) -> Self {
        let bar = operator.frontend().and_then(|frontend| frontend.show_bar(what, unit, total));
        Self { bar, control: Control::default() }
    }

    /// Sets the completed amount. `remark` is the text at the end of the bar.
    pub(crate) fn reach(&self, done: u64, remark: impl FnOnce() -> String) {
        self.control.report(done);
        if let Some(bar) = &self.bar {
            bar.reach(done, remark());
        }
    }

    /// Adds to the completed amount.
    pub fn advance(&self, count: u64) {
        self.reach(self.control.done() + count, String::new);
    }

    /// Runs `print` while the bar is hidden.
    pub(crate) fn aside<T>(&self, mut print: impl FnMut() -> T) -> T {
        let mut outcome = None;
        if let Some(bar) = &self.bar {
            bar.aside(&mut || outcome = Some(print()));
        }
        outcome.unwrap_or_else(print)
    }
}
