//! The error of a request to the console: an HTTP status, and a text that the page shows.

use hyper::StatusCode;

/// A request that has no result, with the text for the user.
#[derive(Debug)]
pub(crate) struct Refusal(pub StatusCode, pub String);

impl Refusal {
    pub fn new(status: StatusCode, text: &str) -> Self {
        Self(status, text.to_owned())
    }

    /// The request must be repeated with `confirmed`, after the user has read this warning.
    pub fn unconfirmed(warning: &str) -> Self {
        Self::new(StatusCode::PRECONDITION_REQUIRED, warning)
    }
}

/// A node or the manager has refused the request.
impl From<String> for Refusal {
    fn from(text: String) -> Self {
        Self(StatusCode::UNPROCESSABLE_ENTITY, text)
    }
}
