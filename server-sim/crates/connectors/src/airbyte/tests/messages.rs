//! Parsing tests for each message type, as specified and as real connectors write it.

use super::*;
use hstreamdb_proto::api::RecordId;
use serde_json::json;
use tracing::Level;

#[test]
fn spec_message_is_parsed() {
    let line = r#"{"type":"SPEC","spec":{"connectionSpecification":{"type":"object","properties":{"b":{"airbyte_secret":true},"a":{}}},"documentationUrl":"https://docs","supportsIncremental":true,"supported_destination_sync_modes":["append","append_dedup"],"protocol_version":"0.2.0","advanced_auth":{}}}"#;
    let Some(Message::Spec(spec)) = parse(line) else { panic!() };
    assert_eq!(
        spec.schema,
        json!({"type": "object", "properties": {"a": {}, "b": {"airbyte_secret": true}}})
    );
    let text = r#"{"type":"object","properties":{"b":{"airbyte_secret":true},"a":{}}}"#;
    assert_eq!(spec.schema_text, text, "the order is the one for people");
    assert_eq!(spec.destination_sync_modes, ["append", "append_dedup"]);

    let Some(Message::Spec(least)) = parse(r#"{"type":"SPEC","spec":{"connectionSpecification":{}}}"#) else {
        panic!()
    };
    assert!(least.destination_sync_modes.is_empty());
}

#[test]
fn connection_status_message_is_parsed() {
    for (status, expected) in [
        (r#"{"status":"SUCCEEDED"}"#, ConnectionStatus::Succeeded),
        (r#"{"status":"SUCCEEDED","message":null}"#, ConnectionStatus::Succeeded),
        (r#"{"message":"no such host","status":"FAILED"}"#, ConnectionStatus::Failed("no such host".into())),
        (r#"{"status":"FAILED"}"#, ConnectionStatus::Failed(String::new())),
    ] {
        let line = format!(r#"{{"type":"CONNECTION_STATUS","connectionStatus":{status}}}"#);
        assert_eq!(parse(&line), Some(Message::ConnectionStatus(expected)), "{line}");
    }
}

#[test]
fn control_message_is_parsed() {
    let line = r#"{"type":"CONTROL","control":{"type":"CONNECTOR_CONFIG","emitted_at":1.5,"connectorConfig":{"config":{"token": "new","n":1.0}}}}"#;
    let Some(Message::Control(control)) = parse(line) else { panic!() };
    assert_eq!(control.config, r#"{"token": "new","n":1.0}"#);
    assert!(!format!("{control:?}").contains("new"), "a configuration holds secrets");
    assert_eq!(parse(r#"{"type":"CONTROL","control":{"type":"LATER","x":1}}"#), Some(Message::Other));
}

#[test]
fn rejected_message_is_parsed_or_reported_as_damaged() {
    let line =
        r#"{"type":"REJECTED","rejected":{"record_id":"7-1000000000000000004-41","reason":"no number"}}"#;
    let record = RecordId { shard_id: 7, batch_id: 1_000_000_000_000_000_004, batch_index: 41 };
    assert_eq!(parse(line), Some(Message::Rejected(Rejected { record, reason: "no number".into() })));
    for line in [line.replace("7-", "x-"), line.replace("record_id", "id"), line.replace("rejected", "r")] {
        let Some(Message::Damaged(damaged)) = parse(&line) else { panic!("{line} would be passed over") };
        assert_eq!(damaged.kind, "REJECTED");
    }
}

#[test]
fn a_configuration_never_gets_into_the_log() {
    let line = r#"{"type":"CONTROL","control":{"type":"CONNECTOR_CONFIG","connectorConfig":{"config":{"token":"new"}}}}"#;
    for line in [
        &line[..90],
        &line.replace("{\"config\"", "{config"),
        &line.replace(r#"{"config":{"token":"new"}}"#, r#""new""#),
    ] {
        let Some(Message::Damaged(damaged)) = parse(line) else { panic!("{line} would be logged") };
        assert!(damaged.kind == "CONTROL" && !damaged.why.contains("new"), "{damaged}");
    }
}

#[test]
fn log_message_is_parsed_with_its_level() {
    for (log, level, message) in [
        (r#"{"level":"INFO","message":"a"}"#, Level::INFO, "a"),
        (r#"{"level":"FATAL","message":"a","stack_trace":"at b"}"#, Level::ERROR, "a\nat b"),
        (r#"{"level":"WARN","message":"a","stack_trace":null}"#, Level::WARN, "a"),
        (r#"{"level":"DEBUG","message":"a"}"#, Level::DEBUG, "a"),
        (r#"{"level":"TRACE","message":"a"}"#, Level::TRACE, "a"),
        (r#"{"level":"NOTICE","message":"a"}"#, Level::INFO, "a"),
        (r#"{"message":"a"}"#, Level::INFO, "a"),
    ] {
        let expected = Message::Log(Log { level, message: message.into() });
        assert_eq!(parse(format!(r#"{{"type":"LOG","log":{log}}}"#)), Some(expected), "{log}");
    }
}

#[test]
fn trace_error_is_parsed_with_its_cause() {
    let line = r#"{"type":"TRACE","trace":{"type":"ERROR","emitted_at":1795395870715.13,"error":{"message":"the key is wrong","internal_message":"401","stack_trace":"…","failure_type":"config_error","stream_descriptor":{"name":"a"}}}}"#;
    let error = TraceError {
        message: "the key is wrong".into(),
        internal_message: Some("401".into()),
        cause: Cause::Config,
        stream: Some(StreamName::new("a")),
    };
    assert_eq!(parse(line), Some(Message::Trace(Trace::Error(error))));
    for (text, message, cause) in [
        (r#"{"message":"a","failure_type":"transient_error"}"#, "a", Cause::Transient),
        (r#"{"message":"a","failure_type":"system_error","stream_descriptor":null}"#, "a", Cause::System),
        (r#"{"message":"","internal_message":"b"}"#, "b", Cause::System),
        (r#"{"message":null}"#, "the connector gave no reason", Cause::System),
    ] {
        let line = format!(r#"{{"type":"TRACE","trace":{{"type":"ERROR","error":{text}}}}}"#);
        let Some(Message::Trace(Trace::Error(error))) = parse(&line) else { panic!("{line}") };
        assert_eq!((error.message.as_str(), error.cause, error.stream), (message, cause, None), "{line}");
    }
}

#[test]
fn trace_stream_status_is_parsed() {
    let status = |text: &str| {
        let text =
            format!(r#""stream_status":{{"stream_descriptor":{{"name":"a","namespace":null}},{text}}}"#);
        match parse(format!(
            r#"{{"type":"TRACE","trace":{{"type":"STREAM_STATUS","emitted_at":1.0,{text}}}}}"#
        )) {
            Some(Message::Trace(Trace::StreamStatus(status))) if status.stream == StreamName::new("a") => {
                Some((status.status, status.quota_reset))
            }
            _ => None,
        }
    };
    assert_eq!(status(r#""status":"STARTED""#), Some((Status::Started, None)));
    assert_eq!(status(r#""status":"COMPLETE","reasons":null"#), Some((Status::Complete, None)));
    assert_eq!(status(r#""status":"INCOMPLETE","reasons":[]"#), Some((Status::Incomplete, None)));
    let limited =
        r#""status":"RUNNING","reasons":[{"type":"RATE_LIMITED","rate_limited":{"quota_reset":RESET}}]"#;
    for (reset, expected) in
        [("1700000000000", Some(1_700_000_000_000)), ("1.7e12", Some(1_700_000_000_000)), ("null", None)]
    {
        assert_eq!(status(&limited.replace("RESET", reset)), Some((Status::Running, expected)), "{reset}");
    }
    assert_eq!(status(r#""status":"PAUSED""#), None);
}

#[test]
fn unused_message_types_are_parsed_as_other() {
    for trace in [
        r#"{"type":"ESTIMATE","emitted_at":1.0,"estimate":{"type":"STREAM","name":"a","row_estimate":100,"byte_estimate":18000}}"#,
        r#"{"type":"ANALYTICS","analytics":{"type":"t","value":"v"}}"#,
    ] {
        assert_eq!(
            parse(format!(r#"{{"type":"TRACE","trace":{trace}}}"#)),
            Some(Message::Trace(Trace::Other))
        );
    }
    let line = r#"{"type":"DESTINATION_CATALOG","destination_catalog":{"operations":[]}}"#;
    assert_eq!(parse(line), Some(Message::Other));
}

#[test]
fn non_protocol_lines_are_not_parsed_as_messages() {
    for line in [
        "",
        "   ",
        "Thank you for using this connector!",
        "7",
        "null",
        "[]",
        "{}",
        r#"{"level":"info","msg":"\"type\":\"RECORD\""}"#,
        r#"{"type":"WHATEVER","record":{"stream":"a","data":{}}}"#,
        r#"{"type":"record","record":{"stream":"a","data":{}}}"#,
        r#"{"type":7}"#,
        r#"{"record":"users/7","level":"info"}"#,
        r#"{"record":{"stream":7},"text":"x"}"#,
        r#"{"record":{"stream":7},"type":"EVENT"}"#,
        r#"{"type":null}"#,
        r#"{"type":"STREAM"}"#,
        r#"{"type":"LOG","log":{"level":"INFO"}}"#,
        r#"{"type":"TRACE","trace":7}"#,
        "{'type': 'RECORD'}",
        r#"DEBUG {"type":"RECORD","record":{"stream":"a","data":{}}}"#,
    ] {
        assert_eq!(parse(line), None, "{line}");
    }
    assert_eq!(parse(b"\xff\xfe\x00garbage"), None);
    assert_eq!(parse(b"{\"type\":\"LOG\",\"log\":{\"message\":\"Ren\xe9\"}}"), None);
}

#[test]
fn malformed_messages_are_reported_with_the_reason() {
    for (line, expected) in [
        (
            r#"{"type":"SPEC","spec":{}}"#,
            "a SPEC message that cannot be read: missing field `connectionSpecification`",
        ),
        (
            r#"{"type":"SPEC","spec":{"connectionSpecification":[]}}"#,
            "its connectionSpecification is not an object",
        ),
        (
            r#"{"type":"CONNECTION_STATUS","connectionStatus":{"status":"MAYBE"}}"#,
            "neither SUCCEEDED nor FAILED",
        ),
        (r#"{"type":"CATALOG","catalogue":{}}"#, "it has no `catalog`"),
        (
            r#"{"type":"CATALOG","catalog":{"streams":[{"title":"users"}]}}"#,
            r#"in a stream that begins with {"title":"users"}"#,
        ),
        (
            r#"{"type":"CONTROL","control":{"connectorConfig":{"config":null}}}"#,
            "its configuration is not an object",
        ),
        (r#"{"type":"STATE"}"#, "a STATE message that cannot be read: it has no `state`"),
        (r#"{"type":"STATE","state":{"type":"STREAM"}}"#, "names no stream"),
        (r#"{"type":"STATE","state":{"type":"GLOBAL"}}"#, "no global state"),
        (r#"{"type":"STATE","state":{"type":"MODERN"}}"#, r#"its type "MODERN" is unknown"#),
        (
            r#"{"type":"STATE","state":{"data":{"a":NaN}}}"#,
            "a STATE message that cannot be read: expected value",
        ),
    ] {
        let Some(Message::Damaged(damaged)) = parse(line) else { panic!("{line}") };
        assert!(damaged.to_string().contains(expected), "{line}: {damaged}");
    }
}

#[test]
fn messages_for_destinations_are_written_as_single_lines() {
    let mut out = Vec::new();
    let spaced = "{\r\n\t\"shards\": {\"7\": \"7-5-\\n\"}\n}";
    write::state(&mut out, &stream(Some("s"), "a\"b"), write::Json::parse(spaced.as_bytes()).unwrap());
    write::stream_status(&mut out, &StreamName::new("a"), Status::Complete, 1_700_000_000_000);
    let text = String::from_utf8(out).unwrap();
    let (first, second) = text.trim_end_matches('\n').split_once('\n').unwrap();
    assert_eq!(
        first,
        "{\"type\":\"STATE\",\"state\":{\"type\":\"STREAM\",\"stream\":{\"stream_descriptor\":{\"namespace\":\"s\",\"name\":\"a\\\"b\"},\
         \"stream_state\":{  \t\"shards\": {\"7\": \"7-5-\\n\"} }}}}"
    );
    assert_eq!(
        second,
        r#"{"type":"TRACE","trace":{"type":"STREAM_STATUS","emitted_at":1700000000000,"stream_status":{"stream_descriptor":{"name":"a"},"status":"COMPLETE"}}}"#
    );
    assert!(
        matches!(parse(first), Some(Message::State(_))) && matches!(parse(second), Some(Message::Trace(_)))
    );
    assert!(write::Json::parse(b"{\"a\":}").is_none());
}
