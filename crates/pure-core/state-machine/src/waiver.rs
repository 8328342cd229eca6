//! Lets a test take out one safety rule, to show that the rule is necessary.

/// Gives an enum of rules the methods `applies` and `without`. The latter exists only with the feature
/// `testing` of the crate that uses this macro, so a shipped program cannot waive a rule.
#[macro_export]
macro_rules! waivable {
    ($rule:ident) => {
        #[cfg(feature = "testing")]
        thread_local! {
            static WAIVED: std::cell::Cell<Option<$rule>> = const { std::cell::Cell::new(None) };
        }

        impl $rule {
            /// Always true, except inside `without`.
            #[inline]
            pub fn applies(self) -> bool {
                #[cfg(feature = "testing")]
                return WAIVED.get() != Some(self);
                #[cfg(not(feature = "testing"))]
                true
            }

            /// Runs a test in which the nodes of this thread ignore the rule.
            #[cfg(feature = "testing")]
            pub fn without<R>(self, test: impl FnOnce() -> R) -> R {
                let outer = WAIVED.replace(Some(self));
                let result = test();
                WAIVED.set(outer);
                result
            }
        }
    };
}
