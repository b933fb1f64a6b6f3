//! Property tests of the parser, with reordered, unknown and corrupted fields.

use super::*;
use proptest::option;
use proptest::prelude::*;
use proptest::sample::select;
use serde_json::json;

/// Builds an object with permuted fields and one unknown field.
fn object(order: usize, members: &[(&str, &str)]) -> String {
    let later = ("later", r#"{"type":"LOG","half a letter":"\ud800"}"#);
    let mut members = [members, &[later]].concat();
    let first = order % members.len();
    members.rotate_left(first);
    if order % 2 == 1 {
        members.reverse();
    }
    let members: Vec<String> = members.iter().map(|(name, value)| format!("\"{name}\" : {value}")).collect();
    format!("{{{}}}", members.join(", "))
}

const LINES: [&str; 7] = [
    r#"{"type":"RECORD","record":{"stream":"a","data":{"id":-1.5e-7,"is":true,"x":"\u00e4\""},"emitted_at":1}}"#,
    r#"{"type":"STATE","state":{"type":"STREAM","stream":{"stream_descriptor":{"name":"a"},"stream_state":{"n":1}}}}"#,
    r#"{"type":"STATE","state":{"type":"GLOBAL","global":{"shared_state":null,"stream_states":[]}}}"#,
    r#"{"type":"TRACE","trace":{"type":"ERROR","emitted_at":1.5,"error":{"message":"a","failure_type":"config_error"}}}"#,
    r#"{"type":"TRACE","trace":{"type":"STREAM_STATUS","stream_status":{"stream_descriptor":{"name":"a"},"status":"RUNNING"}}}"#,
    r#"{"type":"LOG","log":{"level":"INFO","message":"a"}}"#,
    r#"{"type":"CONTROL","control":{"type":"CONNECTOR_CONFIG","connectorConfig":{"config":{"token":"s3cret"}}}}"#,
];

proptest! {
    #![proptest_config(ProptestConfig::with_cases(hstream_testkit::sample::some_or_all(300, 10_000)))]

    #[test]
    fn state_is_parsed_in_any_field_order(
        name in any::<String>(),
        namespace in option::of(any::<String>()),
        blob in select(vec!["null", "{}", r#"{"at": 1.2500}"#, r#"["\ud800", 1e99]"#]),
        records in option::of(0..1000_u32),
        kind in select(vec![StateKind::Stream, StateKind::Global, StateKind::Legacy]),
        order in any::<[usize; 5]>(),
    ) {
        let descriptor = object(
            order[0],
            &[("name", &json!(name).to_string()), ("namespace", &json!(namespace).to_string())],
        );
        let part = object(order[1], &[("stream_descriptor", &descriptor), ("stream_state", blob)]);
        let global = object(order[2], &[("shared_state", blob), ("stream_states", &format!("[{part}, {part}]"))]);
        let state = Some(Bytes::from(blob)).filter(|blob| blob != "null");
        let one = StreamState { stream: stream(namespace.as_deref(), &name), state: state.clone() };
        let (member, scope) = match kind {
            StateKind::Stream => (("stream", &part[..]), Scope::Stream(one)),
            StateKind::Global => {
                (("global", &global[..]), Scope::Global { shared: state, streams: vec![one.clone(), one] })
            }
            StateKind::Legacy => (("data", blob), Scope::Legacy(state)),
        };
        let stats = format!("{{\"recordCount\": {}}}", json!(records));
        let kind = format!("{:?}", kind.name());
        let text = object(order[3], &[("type", &kind), member, ("sourceStats", &stats)]);
        let line = object(order[4], &[("type", "\"STATE\""), ("state", &text)]);
        let Some(Message::State(state)) = parse(&line) else { panic!("{line}") };
        prop_assert_eq!(&state.scope, &scope);
        prop_assert_eq!(&state.text, text.as_bytes());
        prop_assert_eq!(state.source_records, records.map(f64::from));
        // The form that some destinations echo, and that is stored.
        prop_assert_eq!(parse(&text), Some(Message::State(state.clone())));
        prop_assert_eq!(State::parse(&state.text), Ok(state));
    }

    #[test]
    fn trace_is_parsed_in_any_field_order(
        name in any::<String>(),
        message in option::of("[ a-z\"\\\\ä]{0,5}"),
        internal in option::of("[a-z\n]{1,5}"),
        cause in select(vec![Cause::Config, Cause::Transient, Cause::System]),
        status in select(vec![Status::Started, Status::Running, Status::Complete, Status::Incomplete]),
        resets in prop::collection::vec(option::of(0..i64::MAX), 0..4),
        order in any::<[usize; 3]>(),
    ) {
        let word = |word: &str| json!(word).to_string();
        let trace = |kind: &str, name: &str, body: &str| {
            let trace = object(order[1], &[("type", &word(kind)), (name, body)]);
            parse(object(order[2], &[("type", "\"TRACE\""), ("trace", &trace)]))
        };
        let descriptor = format!("{{\"name\":{}}}", word(&name));

        let reasons: Vec<_> =
            resets.iter().map(|reset| json!({"type": "RATE_LIMITED", "rate_limited": {"quota_reset": reset}})).collect();
        let body = object(order[0], &[
            ("stream_descriptor", &descriptor), ("status", &json!(status).to_string()), ("reasons", &json!(reasons).to_string()),
        ]);
        let quota_reset = resets.into_iter().flatten().max();
        let expected = StreamStatus { stream: StreamName::new(&*name), status, quota_reset };
        prop_assert_eq!(
            trace("STREAM_STATUS", "stream_status", &body),
            Some(Message::Trace(Trace::StreamStatus(expected)))
        );

        let failure = match cause {
            Cause::Config => "config_error",
            Cause::Transient => "transient_error",
            Cause::System => "a later one",
        };
        let body = object(order[0], &[
            ("message", &json!(message).to_string()), ("internal_message", &json!(internal).to_string()),
            ("failure_type", &word(failure)), ("stream_descriptor", &descriptor),
        ]);
        let Some(Message::Trace(Trace::Error(error))) = trace("ERROR", "error", &body) else { panic!("{body}") };
        let said = message.filter(|message| !message.trim().is_empty()).or(internal.clone());
        prop_assert_eq!(error.message, said.unwrap_or_else(|| "the connector gave no reason".to_owned()));
        prop_assert_eq!((error.internal_message, error.cause), (internal, cause));
        prop_assert_eq!(error.stream, Some(StreamName::new(&*name)));
    }

    #[test]
    fn corrupted_line_neither_panics_nor_leaks_the_config(
        line in select(LINES.to_vec()),
        edits in prop::collection::vec((any::<prop::sample::Index>(), option::of(any::<u8>()), any::<bool>()), 0..4),
        end in option::of(any::<prop::sample::Index>()),
    ) {
        let mut damaged = line.as_bytes().to_vec();
        for (position, byte, is_new) in edits {
            let position = position.index(damaged.len());
            match byte {
                Some(byte) if is_new => damaged.insert(position, byte),
                Some(byte) => damaged[position] = byte,
                None => drop(damaged.remove(position)),
            }
        }
        damaged.truncate(end.map_or(damaged.len(), |end| end.index(damaged.len())));
        let _ = Cut::of(&damaged);
        if let Some(Message::Damaged(why)) = parse(&damaged) {
            prop_assert!(!why.to_string().contains("s3cret"), "{}", why);
        }
    }
}

/// A killed program leaves a truncated line. It is logged unless it may hold a configuration.
#[test]
fn truncated_line_yields_no_message_and_leaks_no_config() {
    for cut in LINES.iter().flat_map(|line| (0..line.len()).map(|end| &line[..end])) {
        match parse(cut) {
            None => assert!(!cut.contains("s3"), "{cut}"),
            Some(Message::Damaged(damaged)) => assert_eq!(damaged.kind, "CONTROL", "{cut}"),
            Some(message) => panic!("{cut}: {message:?}"),
        }
    }
}
