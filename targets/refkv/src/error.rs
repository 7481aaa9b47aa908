//! The errors a client can get, as one table.
//!
//! `definite` tells a client the outcome of a write: `true` if the operation definitely had no effect, and `false` if
//! it may have taken effect or may still do so.

use axum::Json;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use serde_json::{Map, Value, json};

/// One row of the table.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ErrorCode {
    /// The error's name in the response body.
    pub code: &'static str,
    /// The HTTP status.
    pub status: u16,
    /// Whether the operation definitely had no effect.
    pub definite: bool,
    /// The default message.
    pub message: &'static str,
}

macro_rules! error_codes {
    ($($name:ident = $status:literal $code:literal $definite:literal $message:literal;)*) => {
        $(
            #[doc = $message]
            pub const $name: ErrorCode =
                ErrorCode { code: $code, status: $status, definite: $definite, message: $message };
        )*
        /// All rows.
        pub static ERRORS: &[ErrorCode] = &[$($name),*];
    };
}

error_codes! {
    BAD_REQUEST        = 400 "bad-request"        true  "The request is malformed.";
    NOT_FOUND          = 404 "not-found"          true  "The key does not exist.";
    NO_SUCH_ROUTE      = 404 "no-such-route"      true  "There is nothing at this path.";
    METHOD_NOT_ALLOWED = 405 "method-not-allowed" true  "The path does not support this method.";
    CAS_MISMATCH       = 409 "cas-mismatch"       true  "The key does not have the value `old`.";
    NOT_A_LIST         = 409 "not-a-list"         true  "Cannot append to a value that is not a list.";
    CHANGE_IN_PROGRESS = 409 "change-in-progress" true  "Another membership change is not committed, or the \
        leader is too new.";
    LAST_MEMBER        = 409 "last-member"        true  "The change would leave no member.";
    NO_TRANSFER        = 409 "no-transfer"        true  "Cannot transfer leadership: that node is already \
        the leader or is not a member, or a transfer is in progress.";
    REFUSED            = 409 "refused"            true  "The current state does not allow the operation.";
    SESSION_EXPIRED    = 409 "session-expired"    false "The session has moved past this sequence number, \
        and its reply is no longer stored.";
    TOO_LARGE          = 413 "too-large"          true  "The body is too large.";
    INTERNAL           = 500 "internal"           false "The node failed while processing the request.";
    NOT_SERVED         = 501 "not-served"         true  "This design does not support the operation.";
    NO_LEADER          = 503 "no-leader"          true  "No leader is known; nothing was proposed.";
    OVERLOADED         = 503 "overloaded"         true  "Too many pending requests; nothing was proposed.";
    UNREACHABLE        = 503 "unreachable"        true  "The key's owner is unresponsive, so the request \
        was not forwarded.";
    BEHIND             = 503 "behind"             true  "This node is behind the client's causal token; \
        nothing was done.";
    TIMEOUT            = 504 "timeout"            false "Timed out; the operation may have taken effect, or \
        may still do so.";
}

/// An error response for a client.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct ApiError {
    code: ErrorCode,
    message: String,
    extra: Map<String, Value>,
}

impl From<ErrorCode> for ApiError {
    fn from(code: ErrorCode) -> ApiError {
        ApiError { message: code.message.to_owned(), code, extra: Map::new() }
    }
}

impl ApiError {
    /// The error `code` with a custom message.
    pub(crate) fn new(code: ErrorCode, message: impl Into<String>) -> ApiError {
        ApiError { message: message.into(), ..code.into() }
    }

    /// The same error with one more field in its body.
    #[must_use]
    pub(crate) fn with(mut self, name: &str, value: Value) -> ApiError {
        self.extra.insert(name.to_owned(), value);
        self
    }
}

impl IntoResponse for ApiError {
    fn into_response(self) -> Response {
        let mut body =
            json!({"error": self.code.code, "definite": self.code.definite, "message": self.message});
        if let Value::Object(fields) = &mut body {
            fields.extend(self.extra);
        }
        let status = StatusCode::from_u16(self.code.status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
        (status, Json(body)).into_response()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_unique_and_statuses_are_errors() {
        for (at, row) in ERRORS.iter().enumerate() {
            assert!((400..600).contains(&row.status), "{}", row.code);
            assert!(!ERRORS[..at].iter().any(|other| other.code == row.code), "{} twice", row.code);
        }
    }
}
