//! The suggested remedy at the end of an error message.

use super::{ErrorKind, Inner};
use crate::spelling;
use hstreamdb_proto::api::ErrorCode;

/// Returns the remedy for an error, or `None` if the message needs none or there is none. `detail` is the server's
/// explanation.
pub(super) fn advice(error: &Inner, detail: &str) -> Option<String> {
    let code = error.code.and_then(|code| ErrorCode::try_from(code).ok());
    let advice = match (error.kind, code) {
        // The token provider has failed, and its own error is the message.
        (ErrorKind::Unauthenticated, _) if error.retryable => None,
        (ErrorKind::Unauthenticated, _) => Some("check {auth_token}[, or {username} and {password}]"),
        (ErrorKind::PermissionDenied, _) => Some("use credentials that allow it"),
        (ErrorKind::Unimplemented, _) => Some("use a server that offers it"),
        // The reader is a query. The server usually names the statement that ends it.
        (_, Some(ErrorCode::StreamFoundSubscription)) if detail.contains(" reads it") => {
            (!detail.contains("; ")).then_some("terminate and drop the query first")
        }
        // The server has named the remedy.
        (_, Some(ErrorCode::StreamFoundSubscription)) if detail.contains(" dead-letter stream of ") => None,
        (_, Some(ErrorCode::StreamFoundSubscription)) => Some("delete its subscriptions first, or use force"),
        (_, Some(ErrorCode::SubscriptionFoundActiveConsumers)) => {
            Some("stop its consumers first, or use force")
        }
        (_, Some(ErrorCode::SubscriptionCreationOnNonExistentStream)) => Some("create the stream first"),
        // The client rejected a single record before sending it.
        (_, Some(ErrorCode::StreamInvalidRecordSize)) if error.status.is_none() => Some("split it"),
        (_, Some(ErrorCode::StreamInvalidRecordSize)) => {
            Some("[lower {batch_max_bytes}, or ]raise the server's max-record-size")
        }
        (_, Some(ErrorCode::SubscriptionNotFound)) if error.operation == "consume" => {
            Some("[create it with {create_subscription}]")
        }
        _ => error.remedy,
    };
    advice.map(spelling::advice).filter(|advice| !advice.is_empty())
}
