//! The parts that all tools with a command line share.
//!
//! | modules | concern |
//! |---|---|
//! | `output`, `exit` | printing, and the early end of a program |
//! | `replies`, `syntax` | replies and commands as text for people |
//! | `input`, `frontend` | passwords, questions and progress bars |
//! | `access`, `tls`, `uri`, `repeated` | the options for connections |

pub mod access;
pub mod exit;
pub mod frontend;
pub mod input;
pub mod output;
pub mod repeated;
pub mod replies;
pub mod syntax;
pub mod tls;
pub mod uri;
