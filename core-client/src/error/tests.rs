use super::*;
use hstreamdb_proto::metadata::producer_error;
use tonic::{Code, Status};

fn with_body(code: Code, error: i32, message: &str, extra: Value) -> Error {
    let body = serde_json::json!({ "error": error, "message": message, "extra": extra });
    Error::from_status("append to", &Status::new(code, body.to_string()))
}

#[test]
fn statuses_become_kinds_by_their_table() {
    for (code, kind, retryable, unclear) in [
        (Code::Cancelled, ErrorKind::Cancelled, false, true),
        (Code::Unknown, ErrorKind::Internal, false, true),
        (Code::InvalidArgument, ErrorKind::InvalidArgument, false, false),
        (Code::DeadlineExceeded, ErrorKind::Timeout, true, true),
        (Code::NotFound, ErrorKind::NotFound, false, false),
        (Code::AlreadyExists, ErrorKind::AlreadyExists, false, false),
        (Code::PermissionDenied, ErrorKind::PermissionDenied, false, false),
        (Code::ResourceExhausted, ErrorKind::Overloaded, false, false),
        (Code::FailedPrecondition, ErrorKind::FailedPrecondition, false, false),
        (Code::Aborted, ErrorKind::FailedPrecondition, true, true),
        (Code::OutOfRange, ErrorKind::Overloaded, false, true),
        (Code::Unimplemented, ErrorKind::Unimplemented, false, false),
        (Code::Internal, ErrorKind::Internal, false, true),
        (Code::Unavailable, ErrorKind::Unavailable, true, true),
        (Code::DataLoss, ErrorKind::Internal, false, true),
        (Code::Unauthenticated, ErrorKind::Unauthenticated, false, false),
    ] {
        let error = Error::from_status("x", &Status::new(code, "words"));
        let seen = (error.kind(), error.is_retryable(), error.may_have_been_applied());
        assert_eq!(seen, (kind, retryable, unclear), "{code:?}");
        assert_eq!((error.status(), error.code()), (Some(code as i32 as u8), None));
        let words = if code == Code::OutOfRange { "words; raise max_receive_bytes" } else { "words" };
        assert_eq!(error.message(), words);
    }
}

#[test]
fn a_refused_connector_shows_the_reason_and_keeps_the_object() {
    let why = serde_json::json!({"result": false, "type": "CONFIG", "message": "\"host\" is missing"});
    let error = with_body(Code::FailedPrecondition, 604, "ConnectorCheckFailed", why.clone());
    assert!(error.to_string().contains("ConnectorCheckFailed (\"host\" is missing)"), "{error}");
    assert_eq!(error.extra(), Some(&why));
}

#[test]
fn bodies_are_read_and_refine_the_kind() {
    let error = with_body(Code::NotFound, 200, "StreamNotFound", "orders".into());
    assert_eq!((error.code(), error.message()), (Some(200), "StreamNotFound"));
    assert_eq!(error.extra_json().unwrap(), "\"orders\"");

    let routing = with_body(Code::FailedPrecondition, 800, "WrongServer", Value::Null);
    assert!(
        routing.kind() == ErrorKind::Routing && routing.is_retryable() && !routing.may_have_been_applied()
    );

    let gap = with_body(Code::Aborted, 0, producer_error::SEQUENCE_GAP, Value::Null);
    assert!(gap.is_retryable() && !gap.may_have_been_applied());
    let deleting = with_body(Code::Aborted, 0, "SubscriptionIsDeleting", "s".into());
    assert!(!deleting.may_have_been_applied());

    let said = with_body(Code::Unavailable, 0, "NotReady", Value::Null);
    assert!(said.is_retryable() && !said.may_have_been_applied() && !said.is_transport());
}

#[test]
fn transport_error_is_unavailable_and_retryable() {
    let io = std::io::Error::new(std::io::ErrorKind::BrokenPipe, "broken pipe");
    let error = Error::from_status("x", &Status::from_error(Box::new(io)));
    assert_eq!(error.kind(), ErrorKind::Unavailable);
    assert!(error.is_transport() && error.is_retryable() && error.may_have_been_applied());
    assert!(error.message().contains("broken pipe"), "{error}");
}

#[test]
fn display_is_one_line_with_resource_node_tries_and_advice() {
    let error = Error::new(ErrorKind::Unavailable, "append to")
        .with_resource("stream \"orders\" shard 7")
        .with_node("10.0.0.3:6570")
        .with_message("connection refused")
        .with_tries(5, Duration::from_millis(3210));
    assert_eq!(
        error.to_string(),
        "append to stream \"orders\" shard 7 at 10.0.0.3:6570: unavailable after 5 tries in 3.2 s: connection refused"
    );
    let open = error.with_kind(ErrorKind::OutcomeUnknown);
    assert!(open.to_string().ends_with("; it may have been applied, check before repeating it"));
    let said = open.clone().with_message("no answer in time; the change may have been applied");
    assert!(
        said.to_string().ends_with("; the change may have been applied; check before repeating it"),
        "{said}"
    );
    let quoting = open.clone().with_message(format!("the last failure was {open}"));
    assert_eq!(quoting.to_string().matches("check before repeating it").count(), 1);
    assert!(!open.is_retryable());
}

#[test]
fn a_resource_that_is_longer_than_any_name_is_shortened() {
    let name = format!("stream {:?} shard {}", "ü".repeat(255), u64::MAX);
    let error = Error::new(ErrorKind::NotFound, "read");
    assert_eq!(error.clone().with_resource(&name).resource(), Some(&*name));
    let text = error.with_resource("n".repeat(10_000_000)).to_string();
    assert!(text.contains("nnn…") && text.len() < 500, "{} bytes", text.len());
}

#[test]
fn names_and_numbers_of_kinds_are_stable_and_unique() {
    for (index, kind) in ErrorKind::ALL.iter().enumerate() {
        assert_eq!(usize::from(kind.number()), index + 1);
        assert_eq!(ErrorKind::from_name(kind.name()), Some(*kind));
        let camel: String =
            kind.name().split('_').map(|part| part[..1].to_uppercase() + &part[1..]).collect();
        assert_eq!(kind.class_name(), format!("{camel}Error"));
        assert_eq!(format!("{kind:?}"), camel);
    }
}

#[test]
fn unsent_call_keeps_its_local_cause() {
    let reason =
        Error::new(ErrorKind::Unauthenticated, "ask for a token").with_message("the vault is closed");
    let mut status = tonic::Status::unauthenticated("no token");
    status.set_source(std::sync::Arc::new(reason));
    let error = Error::from_status("echo", &status);
    assert_eq!((error.kind(), error.is_transport()), (ErrorKind::Unauthenticated, false));
    assert!(!error.may_have_been_applied());
    let source = std::error::Error::source(&error).and_then(|source| source.downcast_ref::<Error>());
    assert_eq!(source.map(Error::message), Some("the vault is closed"));
}

#[test]
fn debug_shows_the_message_the_advice_and_the_source() {
    let error = Error::new(ErrorKind::PermissionDenied, "append").with_message("no right");
    let text = format!("{:?}", error.with_source(std::io::Error::other("the cause")));
    assert!(text.contains("no right; use credentials") && text.contains("source: the cause"), "{text}");
}
