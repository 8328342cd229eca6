//! The search commands that read.
//!
//! A [`Plan`] asks each shard a [`Question`]. A [`Task`] computes the [`Answer`] of one shard. The plan joins
//! the answers, and then asks again or replies. The reply does not depend on how the documents are spread.
//!
//! | module | job |
//! |---|---|
//! | `request` | reads the words of a command |
//! | `pipeline` | the steps that rows pass, on a shard or in the plan |
//! | `expression` | the language of APPLY and FILTER |
//! | `task`, `stored` | the work of a shard; reading documents |
//! | `message`, `wire` | questions and answers; their encoding |
//! | `plan`, `reply`, `cursors` | the rounds; the replies; rows that wait for FT.CURSOR |

mod cursors;
mod expression;
mod filter;
mod fuzz;
mod limits;
mod message;
mod pipeline;
mod plan;
mod portion;
mod reply;
mod request;
mod settings;
mod stored;
mod task;
#[cfg(test)]
mod tests;
mod value;
mod wire;

pub use cursors::Cursors;
pub use filter::Filter;
pub use fuzz::{fuzz_answer, fuzz_expression, fuzz_request};
pub use message::{Answer, Question};
pub use plan::Plan;
pub use settings::{Circumstances, Dictionary, Kind, Settings, Subject};
pub use task::{Condition, Documents, Need, Stop, TIMEOUT_ERROR, Task};
