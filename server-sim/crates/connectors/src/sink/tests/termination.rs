//! Tests of graceful stops, and of destinations that violate the protocol.

use super::*;
use std::time::Instant;

#[tokio::test(flavor = "multi_thread")]
async fn a_destination_that_never_confirms_fails_at_the_end_of_its_input() {
    let node = Node::new().await;
    let stream = node.stream("s", 1).await;
    node.fill(&stream, 0..100, 10).await;
    let settings = json!({"stream": "s", "rotate_after": {"records": 50}});
    for times in 1..=2 {
        let failure = node.run(json!({"echo": "never"}), settings.clone()).fails().await;
        assert!(
            failure.why.contains("has not confirmed its last 50 records") && !failure.final_,
            "{failure}"
        );
        let expected: Vec<u64> = (0..50).flat_map(|n| std::iter::repeat_n(n, times)).collect();
        assert_eq!(sorted(node.numbers()), expected, "they come again");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_echo_of_a_state_that_was_never_sent_ends_the_run() {
    let node = Node::new().await;
    let stream = node.stream("s", 1).await;
    node.fill(&stream, 0..100, 10).await;
    let settings = json!({"stream": "s", "state_every": {"records": 50}});
    let run = node.run(json!({"echo": "wrong"}), settings);
    let progress = run.progress.clone();
    let failure = run.fails().await;
    assert!(failure.why.contains("a state that it was never sent"), "{failure}");
    assert_eq!(progress.delivered(), (0, 0));
}

#[tokio::test(flavor = "multi_thread")]
async fn destination_error_sets_the_failure_reason_and_retryability() {
    for (kind, final_) in [("config_error", true), ("system_error", false)] {
        let node = Node::new().await;
        let stream = node.stream("s", 1).await;
        node.fill(&stream, 0..100, 10).await;
        let event = json!({"at": 20, "do": "exit", "code": 1, "error": "the disk is gone", "kind": kind});
        let failure = node.run(json!({"events": [event]}), json!({"stream": "s"})).fails().await;
        let why = "the destination fails: the disk is gone".to_owned();
        assert_eq!(failure, Failure { why, final_ });
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn slow_destination_is_stopped_gracefully() {
    let node = Node::new().await;
    let stream = node.stream("s", 1).await;
    let text = "x".repeat(2000);
    let payloads: Vec<_> = (0..400).map(|n| format!("{{\"n\":{n},\"text\":\"{text}\"}}")).collect();
    node.append(&stream, 0, &payloads).await;
    let settings = json!({"stream": "s", "state_every": {"records": 5}});
    let run = node.run(json!({"per_second": 50}), settings.clone());
    run.confirms(10).await;
    run.stop.cancel();
    let at_stop = node.numbers().len();
    run.stop().await;
    let before = node.numbers().len();
    assert!(
        before < at_stop + 190,
        "{at_stop}, then {before}: the pipe holds 64 KiB, and little is written at once"
    );
    let run = node.run(json!({}), settings);
    run.confirms(400 - before as u64).await;
    run.stop().await;
    assert_eq!(node.numbers(), (0..400).collect::<Vec<_>>(), "all that was written was confirmed");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_destination_that_reads_nothing_has_stalled() {
    let node = Node::new().await;
    let stream = node.stream("s", 1).await;
    let payloads: Vec<_> =
        (0..3000).map(|n| format!("{{\"n\":{n},\"text\":\"{}\"}}", "x".repeat(1000))).collect();
    node.append(&stream, 0, &payloads).await;
    let config = json!({"events": [{"at": 1, "do": "sleep"}]});
    let began = Instant::now();
    let stall = |program: &mut Program| program.stall = Some(Duration::from_secs(2));
    let failure = node.run_with(config, json!({"stream": "s"}), stall).fails().await;
    assert!(failure.why.contains("has stalled"), "{failure}");
    assert!(began.elapsed() >= Duration::from_secs(2));
}

#[tokio::test(flavor = "multi_thread")]
async fn rejected_records_are_counted_and_noted() {
    let node = Node::new().await;
    let stream = node.stream("s", 1).await;
    node.fill(&stream, 0..20, 5).await;
    let state = json!({"type": "STATE", "state": {
        "type": "STREAM",
        "stream": {"stream_descriptor": {"name": "s"}, "stream_state": {"run": 1, "state": 1}},
        "destinationStats": {"recordCount": 8.0, "rejectedRecordCount": 2.0},
    }});
    let events =
        json!([{"at": 11, "do": "say", "message": state}, {"at": 12, "do": "say", "message": state}]);
    let settings = json!({"stream": "s", "state_every": {"records": 10}, "error_stream": "refused"});
    let run = node.run(json!({"echo": "late", "events": events}), settings);
    run.confirms(10).await;
    let notes = eventually("a note", HANG_TIMEOUT, async || {
        Some(run.progress.status().notes).filter(|notes| !notes.is_empty())
    });
    assert_eq!(notes.await, ["the destination has rejected 2 records of stream \"s\" in this run"]);
    let refused =
        eventually("the error stream", HANG_TIMEOUT, async || node.streams.by_name("refused")).await;
    eventually("a note in it", HANG_TIMEOUT, async || {
        (node.store.log().tail(refused.shards[0].id).unwrap() >= hstream_store::FIRST_LSN).then_some(())
    })
    .await;
    run.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rejected_record_goes_to_the_error_stream_without_blocking_the_sink() {
    let node = Node::new().await;
    let stream = node.stream("s", 1).await;
    let lsn = node.append(&stream, 0, &[0, 1, 2].map(|n| format!("{{\"n\":{n}}}"))).await;
    let id = format!("{}-{lsn}-1", stream.shards[0].id);
    let rejected = json!({"type": "REJECTED", "rejected": {"record_id": id, "reason": "n is no text"}});
    let config = json!({"events": [
        {"at": 2, "do": "say", "message": rejected},
        {"at": 3, "do": "kill", "runs": [2]},
    ]});
    let mut settings = json!({"stream": "s", "state_every": {"records": 3, "time": "1h"}});
    let failure = node.run(config.clone(), settings.clone()).fails().await;
    assert_eq!(failure, Failure::lasting("the destination fails: n is no text"));
    settings["error_stream"] = json!("refused");
    // A record that no state covers is sent again, and is reported then.
    assert!(node.run(config.clone(), settings.clone()).fails().await.why.contains("SIGKILL"));
    assert!(node.noted("refused").await.is_empty());
    let run = node.run(config, settings);
    run.confirms(3).await;
    let notes = run.progress.status().notes;
    run.stop().await;
    assert_eq!(notes, ["the destination has rejected 1 record of stream \"s\" in this run"]);
    let note = json!({
        "connector": "lake", "reason": "rejected", "stream": "s", "record": id, "detail": "n is no text",
        "text": "{\"n\":1}",
    });
    assert_eq!(node.noted("refused").await, [note]);
    let starts = node.starts();
    let reported = starts.iter().map(|start| start["environment"]["HSTREAM_REJECTED_RECORDS"].as_str());
    assert_eq!(reported.collect::<Vec<_>>(), [None, Some("report"), Some("report")]);
}

#[tokio::test(flavor = "multi_thread")]
async fn status_reports_unconfirmed_records() {
    let node = Node::new().await;
    let stream = node.stream("s", 1).await;
    node.fill(&stream, 0..50, 10).await;
    let run = node
        .run(json!({"echo": "late"}), json!({"stream": "s", "state_every": {"records": 50, "time": "1h"}}));
    let waits = async || run.progress.status().waits_for.filter(|(what, _)| what.contains("ends then"));
    let (waits_for, until) = eventually("the end of its input is known", HANG_TIMEOUT, waits).await;
    let what = "50 records were handed over and are not confirmed yet; the input of the program ends then";
    assert_eq!(waits_for, what);
    let left = until.unwrap().saturating_sub(hstream_store::now_ms());
    assert!(left <= 60_000, "{left} ms");
    let progress = run.progress.clone();
    run.stop().await;
    assert_eq!((progress.delivered().0, progress.status().waits_for), (50, None));
}

#[tokio::test(flavor = "multi_thread")]
async fn updated_config_is_forwarded_and_used_by_the_next_process() {
    let node = Node::new().await;
    let stream = node.stream("s", 1).await;
    node.fill(&stream, 0..20, 5).await;
    let new = json!({"file": node.path("out"), "notes": node.path("notes"), "token": "new"});
    let control = json!({"type": "CONTROL", "control": {
        "type": "CONNECTOR_CONFIG", "emitted_at": 1.5, "connectorConfig": {"config": new},
    }});
    let config = json!({"events": [{"at": 1, "do": "say", "message": control}]});
    let mut run = node.run(config, json!({"stream": "s", "rotate_after": {"records": 10}}));
    let received = run.controls.recv().await.unwrap();
    assert_eq!(serde_json::from_slice::<Value>(&received).unwrap(), new);
    run.confirms(20).await;
    run.stop().await;
    let tokens: Vec<_> = node.starts().iter().map(|start| start["config"]["token"].clone()).collect();
    assert_eq!(tokens[..2], [Value::Null, json!("new")]);
}
