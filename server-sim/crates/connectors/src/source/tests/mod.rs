//! End-to-end tests of source runs, with a small script and a real store.

mod capture;
mod declarations;
mod deletions;
mod harness;

use super::*;
use crate::settings::Cursor;
use harness::Harness;
use hstream_store::{StampError, StoreError};
use hstream_testkit::{HANG_TIMEOUT, eventually};
use serde_json::{Value, json};
use std::sync::atomic::Ordering;

/// An incremental stream.
const USERS: &str = r#"{"name":"users","json_schema":{},"supported_sync_modes":["full_refresh","incremental"],"source_defined_cursor":true,"source_defined_primary_key":[["id"]]}"#;
/// A full-refresh stream.
const PLANS: &str = r#"{"name":"plans","json_schema":{},"supported_sync_modes":["full_refresh"]}"#;

fn why(ended: Result<End, Failure>) -> (String, bool) {
    let failure = ended.unwrap_err();
    (failure.why, failure.final_)
}

#[tokio::test]
async fn records_are_stored_verbatim_and_the_next_run_gets_the_state() {
    let mut harness = Harness::new().await;
    harness.settings.prefix = "people_".to_owned();
    let data = r#"{"id":"a b","price":1.2500, "big":9007199254740993,"far":1.8e308}"#;
    let read = format!(
        r#"record users '{data}'; status users COMPLETE; state users '{{"at":1}}' 1; echo "$STATE" > "$SHARED/state""#
    );
    assert_eq!(harness.run(USERS, &read).await, Ok(End::Completed));
    let records = harness.records("people_users").await;
    let header = records[0].header.clone().unwrap();
    assert_eq!((records.len(), records[0].payload.as_ref()), (1, data.as_bytes()));
    assert_eq!((header.flag, header.key.as_str()), (1, "a b"));
    let mut attributes: Vec<_> = header.attributes.into_iter().collect();
    attributes.sort();
    let expected = [
        ("airbyte_emitted_at", "1700000000000"),
        ("airbyte_generation_id", "1"),
        ("airbyte_stream", "users"),
        ("airbyte_sync_id", "1"),
    ];
    assert_eq!(attributes, expected.map(|(name, value)| (name.to_owned(), value.to_owned())));

    assert_eq!(harness.run(USERS, &read).await, Ok(End::Completed));
    let given: Value =
        serde_json::from_slice(&std::fs::read(harness.shared().join("state")).unwrap()).unwrap();
    let state = json!({"stream_descriptor": {"name": "users"}, "stream_state": {"at": 1}});
    assert_eq!(given, json!([{"type": "STREAM", "stream": state, "sourceStats": {"recordCount": 1}}]));
    assert_eq!(harness.texts("people_users").await, [data, data]);
    let asked = std::fs::read_to_string(harness.shared().join("discovered")).unwrap();
    assert_eq!(asked.lines().count(), 1, "it was asked once for its streams");
}

#[tokio::test]
async fn no_state_is_saved_ahead_of_its_records() {
    let mut harness = Harness::new().await;
    harness.log.0.open.send_replace(false);
    let read = r#"record users '{"id":1}'; state users '{"at":1}' 1; echo all is said"#;
    let run = harness.start(USERS, read);
    harness.logged("all is said").await;
    assert_eq!(harness.state().await, None);
    harness.log.0.open.send_replace(true);
    assert_eq!(run.end().await, Ok(End::Completed));
    assert!(harness.state().await.unwrap().contains(r#"{"at":1}"#));
}

#[tokio::test]
async fn a_batch_whose_answer_was_lost_is_stored_once() {
    let mut harness = Harness::new().await;
    harness.log.0.unanswered.store(3, Ordering::Relaxed);
    let read = r#"for id in 1 2 3 4 5; do record users "{\"id\":$id}"; done"#;
    assert_eq!(harness.run(USERS, read).await, Ok(End::Completed));
    let expected = [1, 2, 3, 4, 5].map(|id| format!(r#"{{"id":{id}}}"#));
    assert_eq!(harness.texts("users").await, expected);
    assert_eq!(harness.log.0.unanswered.load(Ordering::Relaxed), 0);
}

#[tokio::test]
async fn a_stream_that_is_deleted_ends_the_run_and_no_later_state_is_saved() {
    let mut harness = Harness::new().await;
    let read = r#"record users '{"id":1}'; state users '{"at":1}' 1; until_there go
        record users '{"id":2}'; state users '{"at":2}' 1; sleep 600"#;
    let run = harness.start(USERS, read);
    eventually("the first state", HANG_TIMEOUT, || harness.state()).await;
    harness.streams.delete("users", true, |_| Box::pin(async { Ok(false) })).await.unwrap();
    harness.touch("go");
    let (why, final_) = why(run.end().await);
    assert!(why.contains(r#"stream "users" was deleted"#) && !final_, "{why}");
    assert!(harness.state().await.unwrap().contains(r#"{"at":1}"#));
    // The next run recreates the stream and resumes.
    assert_eq!(harness.run(USERS, r#"record users "$STATE""#).await, Ok(End::Completed));
    assert!(harness.texts("users").await[0].contains(r#"{"at":1}"#));
}

#[tokio::test]
async fn a_record_that_is_too_large_ends_the_run_or_leaves_a_note() {
    let mut harness = Harness::new().await;
    let read = r#"record users '{"id":1}'
        record users '{"id":2,"text":"'"$(head -c 120000 /dev/zero | tr '\0' x)"'"}'
        record users '{"id":3}'; state users '{"at":3}' 3"#;
    let (why, final_) = why(harness.run(USERS, read).await);
    assert!(why.contains(r#"stream users with the key "2" takes 1201"#) && final_, "{why}");
    assert!(
        why.contains("100000") && why.contains("max-record-size") && why.contains("error_stream"),
        "{why}"
    );
    assert_eq!((harness.texts("users").await.len(), harness.state().await), (1, None));

    harness.settings.error_stream = Some("refused".to_owned());
    assert_eq!(harness.run(USERS, read).await, Ok(End::Completed));
    assert_eq!(harness.texts("users").await, [1, 1, 3].map(|id| format!(r#"{{"id":{id}}}"#)));
    let note: Value = serde_json::from_str(&harness.texts("refused").await[0]).unwrap();
    assert_eq!(
        (&note["stream"], &note["key"], &note["namespace"]),
        (&json!("users"), &json!("2"), &Value::Null)
    );
    let text = note["text"].as_str().unwrap();
    assert!(text.starts_with(r#"{"id":2,"text":"xxx"#) && text.len() == 120_018, "{} bytes", text.len());
}

#[tokio::test]
async fn file_transfer_records_fail_the_source_permanently() {
    let mut harness = Harness::new().await;
    let read = r#"say '{"type":"RECORD","record":{"stream":"users","data":{"id":1},"file_reference":{"staging_file_url":"/f"}}}'"#;
    let (why, final_) = why(harness.run(USERS, read).await);
    assert!(why.contains("copies the files of stream users") && final_, "{why}");
    assert_eq!(harness.texts("users").await, [""; 0]);
}

/// A script that emits the configuration of the stream `plans` and the state that it received.
const TELL: &str = r#"mode=$(echo "$CATALOG" | sed 's/.*"sync_mode":"\([a-z_]*\)".*/\1/')
    cursor=$(echo "$CATALOG" | sed 's/.*"cursor_field":\(\[[^]]*\]\).*/\1/')
    at=$(echo "$STATE" | sed 's/.*"at":\([0-9]*\).*/\1/')
    record plans '{"mode":"'$mode'","cursor":'"$cursor"',"at":"'$at'"}'; state plans '{"at":7}' 1"#;

#[tokio::test]
async fn stream_without_a_default_cursor_uses_the_configured_cursor() {
    const TABLE: &str =
        r#"{"name":"plans","json_schema":{},"supported_sync_modes":["full_refresh","incremental"]}"#;
    let mut harness = Harness::new().await;
    let reported =
        |mode: &str, cursor: &str, at: &str| format!(r#"{{"mode":"{mode}","cursor":{cursor},"at":"{at}"}}"#);
    let each = |name: &str| Cursor::Each([(name.to_owned(), "id".to_owned())].into());
    let mut expected = Vec::new();
    for (cursor, then) in [
        (Cursor::default(), reported("full_refresh", "[]", "")),
        // The full-refresh state is invalid for this cursor.
        (Cursor::All("changed".to_owned()), reported("incremental", r#"["changed"]"#, "")),
        (Cursor::All("changed".to_owned()), reported("incremental", r#"["changed"]"#, "7")),
        (each("plans"), reported("incremental", r#"["id"]"#, "")),
    ] {
        harness.settings.cursor = cursor;
        assert_eq!(harness.run(TABLE, TELL).await, Ok(End::Completed));
        expected.push(then);
    }
    assert_eq!(harness.texts("plans").await, expected);
    harness.settings.cursor = each("plasn");
    let (why, _) = why(harness.run(TABLE, TELL).await);
    assert!(
        why.contains(r#""cursor" names the stream "plasn", which is not read; there are plans"#),
        "{why}"
    );
}

#[tokio::test]
async fn a_line_that_is_too_long_leaves_a_note_that_counts_as_its_record() {
    let mut harness = Harness::new().await;
    harness.settings.error_stream = Some("refused".to_owned());
    let read = r#"printf '{"type":"RECORD","record":{"stream":"users","data":{"id":1,"text":"'
        head -c 34000000 /dev/zero | tr '\0' x; echo '"}}}'; record users '{"id":2}'; state users '{"at":2}' 2"#;
    assert_eq!(harness.run(USERS, read).await, Ok(End::Completed));
    let note: Value = serde_json::from_str(&harness.texts("refused").await[0]).unwrap();
    assert_eq!((&note["stream"], &note["bytes"]), (&json!("users"), &json!(34_000_071)));
    assert!(note["text"].as_str().unwrap().starts_with(r#"{"id":1,"text":"xxx"#) && note["is_cut"] == true);
    assert_eq!(harness.texts("users").await, [r#"{"id":2}"#]);
    assert!(harness.state().await.is_some());
}

#[tokio::test]
async fn a_state_that_counts_records_that_never_came_is_not_saved() {
    let mut harness = Harness::new().await;
    let read = r#"record users '{"id":1}'; state users '{"at":1}' 1; record users '{"id":2}'
        state users '{"at":3}' 2; status users COMPLETE"#;
    let (why, final_) = why(harness.run(USERS, read).await);
    assert!(why.contains("records are missing: stream users: ") && !final_, "{why}");
    assert!(harness.state().await.unwrap().contains(r#"{"at":1}"#));
    assert_eq!(harness.texts("users").await.len(), 2, "what came is kept");
}

#[tokio::test]
async fn stopped_run_saves_records_and_states_sent_during_shutdown() {
    let mut harness = Harness::new().await;
    let read = r#"trap 'record users "{\"id\":2}"; state users "{\"at\":\"the end\"}" 1; exit 0' TERM
        record users '{"id":1}'; state users '{"at":1}' 1; until_there never"#;
    let run = harness.start(USERS, read);
    eventually("a state", HANG_TIMEOUT, || harness.state()).await;
    run.stop.cancel();
    assert_eq!(run.end().await, Ok(End::Stopped));
    // Messages sent during shutdown count, too.
    assert!(harness.state().await.unwrap().contains("the end"));
    assert_eq!(harness.texts("users").await, [1, 2].map(|id| format!(r#"{{"id":{id}}}"#)));
}

#[tokio::test]
async fn slow_store_applies_backpressure_to_the_source() {
    let mut harness = Harness::new().await;
    harness.log.0.open.send_replace(false);
    let text = "x".repeat(500);
    let read = format!(r#"yes "$(record users '{{"id":1,"text":"{text}"}}')" | head -n 60000"#);
    let run = harness.start(USERS, &read);
    let slow = |(what, _): &(String, Option<u64>)| what.contains("more slowly");
    eventually("the source is held back", HANG_TIMEOUT, || async {
        run.progress.status().waits_for.filter(slow)
    })
    .await;
    assert_eq!(run.progress.delivered().0, 0);
    harness.log.0.open.send_replace(true);
    let progress = run.progress.clone();
    assert_eq!(run.end().await, Ok(End::Completed));
    assert_eq!((progress.delivered().0, harness.records("users").await.len()), (60_000, 60_000));
}

#[tokio::test]
async fn full_refresh_streams_restart_only_after_a_completed_run() {
    let mut harness = Harness::new().await;
    let ends = |code: u8| {
        format!(
            r#"record plans '{{"given":"'"$(echo $STATE | tr -d '"')"'"}}'
            state plans '{{"__ab_full_refresh_sync_complete":true}}' 1; exit {code}"#
        )
    };
    assert!(harness.run(PLANS, &ends(1)).await.is_err());
    assert_eq!(harness.run(PLANS, &ends(0)).await, Ok(End::Completed));
    assert_eq!(harness.run(PLANS, &ends(0)).await, Ok(End::Completed));
    let records = harness.records("plans").await;
    let seen = records.into_iter().map(|record| {
        let given = String::from_utf8(record.payload.to_vec()).unwrap().contains("sync_complete");
        (given, record.header.unwrap().attributes["airbyte_generation_id"].clone())
    });
    let expected = [(false, "1"), (true, "1"), (false, "2")];
    assert_eq!(seen.collect::<Vec<_>>(), expected.map(|(given, generation)| (given, generation.to_owned())));
}

/// Sources built with older Airbyte CDKs skip a stream whose parent is empty.
#[tokio::test]
async fn a_source_that_skips_a_stream_and_exits_with_0_has_completed() {
    let mut harness = Harness::new().await;
    let read = r#"record plans '{"id":1}'; state plans '{"__ab_full_refresh_sync_complete":true}' 1
        status plans COMPLETE; status users INCOMPLETE; echo "given $STATE""#;
    for runs in 1..=2 {
        let run = harness.start(&format!("{PLANS},{USERS}"), read);
        let progress = run.progress.clone();
        assert_eq!(run.end().await, Ok(End::Completed));
        let notes = progress.status().notes;
        assert!(notes.len() == 1 && notes[0].contains("skipped stream users"), "{notes:?}");
        assert_eq!(harness.records("plans").await.len(), runs, "each run reads it as a whole");
    }
    let log = harness.task_log.read(1, 10_000).await.unwrap();
    assert!(!log.contains("sync_complete"), "the source got the state of a stream that it had read: {log}");
    let asked = std::fs::read_to_string(harness.shared().join("discovered")).unwrap();
    assert_eq!(asked.lines().count(), 2, "it may have skipped a stream that it offers no more");
}

#[tokio::test]
async fn source_output_and_exit_code_determine_the_failure() {
    let mut harness = Harness::new().await;
    for (read, expected, is_final) in [
        (r#"status users COMPLETE; exit 3"#, "exit code 3", false),
        (r#"status users INCOMPLETE; error "no page came" transient_error"#, "no page came", false),
        (r#"error "the token is wrong" config_error; exit 1"#, "the token is wrong", true),
        (r#"echo "Error: no space" >&2; exit 1"#, "exit code 1: Error: no space", false),
        (r#"say '{"type":"RECORD","record":{"stream":"users"}}'"#, "has no data", false),
        (r#"state users '{"a":1}' 0; say '{"type":"STATE","state":{"data":{"a":1}}}'"#, "LEGACY", false),
    ] {
        let (why, final_) = why(harness.run(USERS, read).await);
        assert!(why.contains(expected) && final_ == is_final, "{read}: {why}");
    }
    harness.settings.streams = vec!["usres".to_owned()];
    let (why, final_) = why(harness.run(USERS, "").await);
    assert!(why.contains("users") && !final_, "a stream that was there may come back: {why}");
}

#[tokio::test]
async fn updated_config_is_forwarded_before_the_run_ends() {
    let mut harness = Harness::new().await;
    let read = r#"say '{"type":"CONTROL","control":{"type":"CONNECTOR_CONFIG","connectorConfig":{"config":{"token":"new"}}}}'
        until_there go"#;
    let run = harness.start(USERS, read);
    let config = tokio::time::timeout(HANG_TIMEOUT, harness.controls.recv()).await.unwrap().unwrap();
    assert_eq!(config.as_ref(), br#"{"token":"new"}"#);
    harness.touch("go");
    assert_eq!(run.end().await, Ok(End::Completed));
}

#[tokio::test]
async fn node_that_lost_the_connector_stops_writing() {
    let mut harness = Harness::new().await;
    harness.log.0.open.send_replace(false);
    let run =
        harness.start(USERS, r#"record users '{"id":1}'; state users '{"at":1}' 1; echo said; sleep 600"#);
    harness.logged("said").await;
    harness.lose().await;
    let (why, _) = why(run.end().await);
    assert!(why.contains("another node"), "{why}");
    harness.log.0.open.send_replace(true);
    assert_eq!((harness.texts("users").await.len(), harness.state().await), (0, None));
}

/// Covers an owner that freezes between checking its claim and appending, or whose append is
/// delayed.
async fn nothing_lands_late(mut harness: Harness) {
    let run = harness.start(USERS, r#"record users '{"id":1}'; state users '{"at":1}' 1; until_there first"#);
    harness.touch("first");
    assert_eq!(run.end().await, Ok(End::Completed));
    harness.log.0.hold_up();
    let stale = harness.start(USERS, r#"record users '{"id":2,"name":"old"}'; sleep 600"#);
    eventually("a batch is under way", HANG_TIMEOUT, || async { harness.log.0.has_held_up().then_some(()) })
        .await;
    harness.lose().await;
    assert!(why(stale.end().await).0.contains("another node"));

    harness.claim().await;
    let next =
        harness.start(USERS, r#"echo began; until_there second; record users '{"id":2,"name":"new"}'"#);
    harness.logged("began").await;
    let late = harness.log.0.let_arrive().await;
    let fenced = StoreError::Stamp(StampError::Fenced { current: 3, got: 2 });
    assert_eq!(late, [Err(fenced)], "the next run has written nothing yet");
    harness.touch("second");
    assert_eq!(next.end().await, Ok(End::Completed));
    assert_eq!(harness.texts("users").await, [r#"{"id":1}"#, r#"{"id":2,"name":"new"}"#]);
}

#[tokio::test]
async fn late_batch_of_an_earlier_owner_is_fenced() {
    nothing_lands_late(Harness::new().await).await;
}

/// Needs NATS.
mod system {
    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn late_batch_of_an_earlier_owner_is_fenced_on_jetstream() {
        nothing_lands_late(Harness::on_jetstream().await).await;
    }
}
