//! Classifies a failed append attempt: whether the batch may be stored, and whether a retry can help.

use crate::error::{Error, ErrorKind};
use hstreamdb_proto::{api::ErrorCode, metadata::producer_error};

/// The message of a server that has reached its call or memory limit. A full disk has a different message.
const BUSY: &str = "ResourceExhausted";

/// The classification of a failed attempt.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum FailureClass {
    /// Not stored; a retry may succeed.
    NotStored,
    /// Not stored; the previous batch must arrive first.
    Gap,
    /// The connection or node failed; the outcome is unknown.
    Unclear,
    /// An internal error that is likely to persist. If the batch was sent, the outcome is unknown.
    Broken,
    /// Not stored; the server has expired the producer.
    Forgotten,
    /// Not stored; the shard does not exist.
    ShardMissing,
    /// Stored or possibly stored, but the record ids cannot be recovered.
    Lost,
    /// Not stored; a retry would fail too.
    Refused,
}

pub(super) fn classify(error: &Error) -> FailureClass {
    match error.message() {
        producer_error::SEQUENCE_GAP => return FailureClass::Gap,
        producer_error::EXPIRED => return FailureClass::Forgotten,
        producer_error::SEQUENCE_TOO_OLD => return FailureClass::Lost,
        producer_error::TABLE_FULL | BUSY => return FailureClass::NotStored,
        _ => {}
    }
    if says_shard_is_missing(error) {
        return FailureClass::ShardMissing;
    }
    match error.kind() {
        ErrorKind::Internal => FailureClass::Broken,
        ErrorKind::Closed if error.may_have_been_applied() => FailureClass::Lost,
        _ if error.may_have_been_applied() => FailureClass::Unclear,
        _ if error.is_retryable() => FailureClass::NotStored,
        _ => FailureClass::Refused,
    }
}

/// Upstream servers report a missing shard as `UNAVAILABLE` with a storage message. `hstream-server` uses an
/// error code.
fn says_shard_is_missing(error: &Error) -> bool {
    let gone = [ErrorCode::StreamShardNotExists as i32, ErrorCode::StreamNotFound as i32];
    if error.code().is_some_and(|code| gone.contains(&code)) || error.kind() == ErrorKind::NotFound {
        return true;
    }
    // Match only messages from a server: DNS resolvers also say "not found".
    error.kind() == ErrorKind::Unavailable && error.status().is_some() && !error.is_transport() && {
        let words = error.message().to_ascii_lowercase();
        ["not found", "notfound", "does not exist", "not in server config"]
            .iter()
            .any(|phrase| words.contains(phrase))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_are_classified_by_whether_the_batch_may_be_stored() {
        let status = |code, message: &str| Error::from_status("append", &tonic::Status::new(code, message));
        let body =
            |code, class: &str| status(code, &format!(r#"{{"error":0,"message":"{class}","extra":null}}"#));
        use tonic::Code;
        for (error, class) in [
            (body(Code::Aborted, producer_error::SEQUENCE_GAP), FailureClass::Gap),
            (body(Code::FailedPrecondition, producer_error::EXPIRED), FailureClass::Forgotten),
            (body(Code::FailedPrecondition, producer_error::FENCED), FailureClass::Refused),
            (body(Code::FailedPrecondition, producer_error::SEQUENCE_TOO_OLD), FailureClass::Lost),
            (body(Code::ResourceExhausted, producer_error::TABLE_FULL), FailureClass::NotStored),
            (body(Code::ResourceExhausted, "ResourceExhausted"), FailureClass::NotStored),
            (status(Code::ResourceExhausted, "No space left on device"), FailureClass::Refused),
            (status(Code::Unavailable, "broken pipe"), FailureClass::Unclear),
            (status(Code::Unavailable, "log not found"), FailureClass::ShardMissing),
            (status(Code::DeadlineExceeded, ""), FailureClass::Unclear),
            (status(Code::Cancelled, ""), FailureClass::Unclear),
            (status(Code::Internal, "disk"), FailureClass::Broken),
            (status(Code::InvalidArgument, ""), FailureClass::Refused),
            (status(Code::Unauthenticated, ""), FailureClass::Refused),
            (Error::new(ErrorKind::Unavailable, "append"), FailureClass::NotStored),
        ] {
            assert_eq!(classify(&error), class, "{error}");
        }
    }
}
