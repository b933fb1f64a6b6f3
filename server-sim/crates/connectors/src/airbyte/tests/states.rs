//! Tests of state tracking and of the `--state` file.

use super::*;

const USERS: &str = r#"{"type":"STREAM","stream":{"stream_descriptor":{"name":"users","namespace":"s"},"stream_state":{"at": 1.2500}},"sourceStats":{"recordCount":4.0}}"#;
const ORDERS: &str = r#"{"type":"STREAM","stream":{"stream_descriptor":{"name":"orders","namespace":null},"stream_state":{"at":7}}}"#;
const GLOBAL: &str = r#"{"type":"GLOBAL","global":{"shared_state":{"lsn": 1.0},"stream_states":[{"stream_descriptor":{"name":"a"},"stream_state":{"x":1.50}},{"stream_descriptor":{"name":"b","namespace":"s"},"stream_state":null}]}}"#;
const LEGACY: &str = r#"{"type":"LEGACY","data":{"users": {"at": 1.0}}}"#;

fn of_stream(name: &str, blob: &str) -> State {
    state(&format!(
        r#"{{"type":"STREAM","stream":{{"stream_descriptor":{{"name":"{name}"}},"stream_state":{blob}}}}}"#
    ))
}

fn file(states: &States) -> Option<String> {
    states.file().map(|file| String::from_utf8(file).unwrap())
}

#[test]
fn stream_global_and_legacy_states_are_parsed() {
    let users = state(USERS);
    assert_eq!((users.kind(), users.stream()), (StateKind::Stream, Some(&stream(Some("s"), "users"))));
    assert_eq!((users.text.as_ref(), users.source_records), (USERS.as_bytes(), Some(4.0)));
    let part = StreamState { stream: stream(Some("s"), "users"), state: Some(r#"{"at": 1.2500}"#.into()) };
    assert_eq!(users.scope, Scope::Stream(part));

    let streams = vec![
        StreamState { stream: StreamName::new("a"), state: Some(r#"{"x":1.50}"#.into()) },
        StreamState { stream: stream(Some("s"), "b"), state: None },
    ];
    assert_eq!(state(GLOBAL).scope, Scope::Global { shared: Some(r#"{"lsn": 1.0}"#.into()), streams });

    let data = Scope::Legacy(Some(r#"{"users": {"at": 1.0}}"#.into()));
    assert_eq!(state(LEGACY).scope, data);
    assert_eq!(state(r#"{"data":{"users": {"at": 1.0}}}"#).scope, data, "there were no types then");

    let echo = r#"{"type":"STATE","state":{"type":"STREAM","stream":{"stream_descriptor":{"name":"a"},"stream_state":{}},"sourceStats":{"recordCount":4},"destinationStats":{"recordCount":3.0,"rejectedRecordCount":1.0}}}"#;
    let Some(Message::State(echo)) = parse(echo) else { panic!() };
    assert_eq!((echo.source_records, echo.rejected_records), (Some(4.0), Some(1.0)));
}

#[test]
fn state_without_a_message_envelope_is_parsed() {
    let bare = r#"{"type":"STREAM","stream":{"stream_state":{"n":1},"stream_descriptor":{"name":"a","namespace":null}},"global_":null,"data":null,"sourceStats":null,"destinationStats":null}"#;
    let Some(Message::State(found)) = parse(bare) else { panic!() };
    assert_eq!(found.scope, of_stream("a", r#"{"n":1}"#).scope);
    let Some(Message::State(global)) = parse(GLOBAL.replace(r#""global""#, r#""global_""#)) else { panic!() };
    assert_eq!(global.scope, state(GLOBAL).scope);
    assert!(matches!(parse(LEGACY), Some(Message::State(_))));
}

#[test]
fn state_file_has_the_newest_state_of_each_stream_verbatim() {
    let mut states = States::default();
    assert_eq!(file(&states), None);
    for text in [USERS.replace("1.2500", "1"), ORDERS.into(), USERS.into()] {
        let state = state(&text);
        assert_eq!(states.check(&state), Ok(StateUsability::Cursor));
        assert_eq!(states.put(&state).len(), 1);
    }
    assert_eq!(file(&states), Some(format!("[{ORDERS},\n{USERS}]")));
}

#[test]
fn states_round_trip_through_storage() {
    let mut stored = std::collections::BTreeMap::new();
    let mut states = States::default();
    let order = [USERS, ORDERS, LEGACY, USERS, GLOBAL, ORDERS, USERS, GLOBAL, LEGACY];
    for text in order {
        for (name, value) in states.put(&state(text)) {
            assert!(name.starts_with(States::PREFIX) && name.len() < 60, "{name}");
            stored.insert(name, value);
        }
        let restored = States::restore(stored.values().cloned());
        assert!(file(&states).is_some());
        assert_eq!(file(&restored), file(&states), "after {text}");
    }
    assert_eq!(file(&States::restore([Bytes::from_static(b"no state"), Bytes::new()])), None);
}

#[test]
fn global_or_legacy_state_replaces_the_previous_state() {
    let mut states = States::default();
    states.put(&state(&GLOBAL.replace("1.50", "1")));
    states.put(&state(GLOBAL));
    assert_eq!(file(&states), Some(format!("[{GLOBAL}]")));
    let mut states = States::default();
    states.put(&state(LEGACY));
    assert_eq!(file(&states).as_deref(), Some(r#"{"users": {"at": 1.0}}"#), "the bare data");
}

#[test]
fn empty_state_never_replaces_a_stored_state() {
    let mut states = States::default();
    let kept = of_stream("a", r#"{"at":1}"#);
    states.put(&kept);
    for (blob, worth) in [
        ("{}", StateUsability::Empty),
        ("{ }", StateUsability::Empty),
        ("null", StateUsability::Empty),
        (r#"{"__ab_no_cursor_state_message":true}"#, StateUsability::NoCursor),
    ] {
        let empty = of_stream("a", blob);
        assert_eq!(states.check(&empty), Ok(worth), "{blob}");
        assert_eq!(states.put(&empty), [], "{blob}");
        assert_eq!(states.put(&state(&format!(r#"{{"type":"LEGACY","data":{blob}}}"#))), [], "{blob}");
        let global = format!(
            r#"{{"type":"GLOBAL","global":{{"shared_state":null,"stream_states":[{{"stream_descriptor":{{"name":"a"}},"stream_state":{blob}}}]}}}}"#
        );
        assert_eq!(states.put(&state(&global)), [], "{blob}");
    }
    assert_eq!(states.put(&state(r#"{"type":"GLOBAL","global":{}}"#)), []);
    assert_eq!(states.file().unwrap(), [b"[", kept.text.as_ref(), b"]"].concat());
}

#[test]
fn kinds_are_not_mixed_within_a_run() {
    let mut states = States::restore([Bytes::from_static(LEGACY.as_bytes())]);
    assert_eq!(states.check(&state(USERS)), Ok(StateUsability::Cursor), "a new release of the connector");
    assert_eq!(states.check(&state(r#"{"type":"LEGACY","data":{}}"#)), Ok(StateUsability::Empty));
    let mixed = states.check(&state(GLOBAL)).unwrap_err();
    assert!(mixed.starts_with("the source sent a GLOBAL state after STREAM states in one run"));
    assert_eq!(states.check(&state(ORDERS)), Ok(StateUsability::Cursor));
}

#[test]
fn forgetting_a_stream_removes_only_its_state() {
    let mut states = States::default();
    states.put(&of_stream("a", r#"{"__ab_full_refresh_sync_complete":true}"#));
    let kept = of_stream("b", r#"{"at":1}"#);
    states.put(&kept);
    let changes = states.forget(&StreamName::new("a"));
    assert_eq!(changes.iter().map(|(_, value)| value.len()).collect::<Vec<_>>(), [0]);
    assert_eq!(states.file().unwrap(), [b"[", kept.text.as_ref(), b"]"].concat());
    assert_eq!(states.forget(&StreamName::new("a")), []);

    let mut states = States::default();
    states.put(&state(GLOBAL));
    let changes = states.forget(&StreamName::new("a"));
    let left = r#"{"type":"GLOBAL","global":{"shared_state":{"lsn": 1.0},"stream_states":[{"stream_descriptor":{"namespace":"s","name":"b"},"stream_state":null}]}}"#;
    assert_eq!(file(&states), Some(format!("[{left}]")));
    assert_eq!(changes.iter().map(|(_, value)| value.as_ref()).collect::<Vec<_>>(), [left.as_bytes()]);
    assert_eq!(states.forget(&StreamName::new("a")), []);
}
