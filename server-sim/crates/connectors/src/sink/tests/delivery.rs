//! Tests that every record is delivered, however the destination echoes states.

use super::*;
use crate::sink::generations::Generation;
use std::collections::BTreeSet;
use std::sync::atomic::AtomicU64;

/// Returns settings that request a confirmation every hundred records.
fn settings() -> Value {
    json!({"stream": "s", "state_every": {"records": 100, "time": "100ms"}})
}

#[tokio::test(flavor = "multi_thread")]
async fn every_record_arrives_once_in_every_echo_mode() {
    let deliver = async |echo: &str| {
        let node = Node::new().await;
        let stream = node.stream("s", 3).await;
        node.fill(&stream, 0..1500, 70).await;
        let run = node.run(json!({"echo": echo}), settings());
        eventually("the records arrive", HANG_TIMEOUT, async || (node.numbers().len() >= 1500).then_some(()))
            .await;
        run.stop().await;
        // The next run resumes after them.
        node.fill(&stream, 1500..1600, 7).await;
        let run = node.run(json!({"echo": echo}), settings());
        eventually("the rest arrives", HANG_TIMEOUT, async || (node.numbers().len() >= 1600).then_some(()))
            .await;
        run.stop().await;
        assert_eq!(sorted(node.numbers()), (0..1600).collect::<Vec<_>>(), "{echo}");
        assert_eq!((node.starts().len(), node.undeclared()), (2, String::new()), "{echo}");
    };
    for echoes in [&["each", "twice", "back"][..], &["bare", "late", "last"]] {
        futures::future::join_all(echoes.iter().map(|echo| deliver(echo))).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn records_have_their_ids_and_arrive_in_the_order_of_their_shard() {
    let node = Node::new().await;
    let stream = node.stream("s", 1).await;
    let lsn = node.append(&stream, 0, &["{\"a\":1.2500}".into(), "no object".into()]).await;
    let run = node.run(json!({}), settings());
    run.confirms(2).await;
    let position = run.progress.status().positions["s"][&stream.shards[0].id].clone();
    run.stop().await;
    let id = |index: u32| format!("{}-{lsn}-{index}", stream.shards[0].id);
    assert_eq!((position.records, position.offset), (2, Some(id(1))));
    let text = std::fs::read_to_string(node.path("out")).unwrap();
    assert!(text.contains(&format!(r#""data":{{"_hstream_record_id":"{}","a":1.2500}}"#, id(0))), "{text}");
    assert_eq!(node.data()[1], json!({"_hstream_record_id": id(1), "_payload": "no object"}));
    assert_eq!(node.undeclared(), "");
}

/// The destination keeps the record with the highest `_hstream_order`.
#[tokio::test(flavor = "multi_thread")]
async fn record_order_keeps_increasing_after_a_clock_was_ahead() {
    const NOW: u64 = 1_800_000_000_000;
    let now = Arc::new(AtomicU64::new(NOW));
    let clock = now.clone();
    let clock = Arc::new(move || clock.load(Ordering::Relaxed));
    let node = Node::timed(tempfile::tempdir().unwrap(), clock).await;
    let stream = node.stream("s", 1).await;
    let settings = json!({"stream": "s", "primary_key": "n", "state_every": "100ms"});
    for (ahead_ms, run) in [(0, 1), (1 << 38, 2), (1_000, 3), (2_000, 4)] {
        now.store(NOW + ahead_ms, Ordering::Relaxed);
        node.fill(&stream, 7..8, 1).await;
        if run == 3 {
            // The format of release 0.6 Connectors.
            let kept = node.saved().get("offsets/s").await.unwrap().expect("it was kept");
            let mut kept: Value = serde_json::from_slice(&kept).unwrap();
            kept.as_object_mut().unwrap().values_mut().for_each(|shard| {
                shard.as_object_mut().unwrap().remove("latest_ms").expect("it was kept, too");
            });
            node.saved().put(vec![("offsets/s".into(), kept.to_string().into())]).await.unwrap();
        }
        let running = node.run(json!({}), settings.clone());
        running.confirms(1).await;
        running.stop().await;
    }
    let data = node.data();
    let orders: Vec<&str> = data.iter().filter_map(|data| data["_hstream_order"].as_str()).collect();
    assert!(orders.len() == 4 && orders.is_sorted_by(|one, next| one < next), "{orders:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn unconfirmed_records_are_resent_after_a_crash() {
    let node = Node::new().await;
    let stream = node.stream("s", 2).await;
    node.fill(&stream, 0..1000, 30).await;
    let config = json!({"events": [{"at": 550, "do": "kill", "runs": [1]}]});
    let failure = node.run(config.clone(), settings()).fails().await;
    assert!(failure.why.contains("killed by SIGKILL") && !failure.final_, "{failure}");
    let before = node.numbers().len();
    let run = node.run(config, settings());
    let distinct = || BTreeSet::from_iter(node.numbers());
    eventually("the rest arrives", HANG_TIMEOUT, async || distinct().len() >= 1000).await;
    run.confirms(1).await;
    run.stop().await;
    assert_eq!(distinct(), BTreeSet::from_iter(0..1000));
    let again = node.numbers().len() - 1000;
    assert!(again < 550 && before < 550, "{again} of {before} came again");
}

#[tokio::test(flavor = "multi_thread")]
async fn batch_can_span_several_process_rotations() {
    let node = Node::new().await;
    let stream = node.stream("s", 1).await;
    node.fill(&stream, 0..500, 500).await;
    let settings = json!({"stream": "s", "state_every": {"records": 50}, "rotate_after": {"records": 200}});
    let run = node.run(json!({"echo": "last"}), settings);
    eventually("the records arrive", HANG_TIMEOUT, async || (node.numbers().len() >= 500).then_some(()))
        .await;
    run.stop().await;
    assert_eq!(node.numbers(), (0..500).collect::<Vec<_>>());
    assert_eq!(node.starts().len(), 3);
}

#[tokio::test(flavor = "multi_thread")]
async fn latest_starts_at_creation_time_even_if_the_first_run_fails() {
    let node = Node::new().await;
    let stream = node.stream("s", 2).await;
    node.fill(&stream, 0..10, 2).await;
    let settings = json!({"streams": ["s", "later"], "from": "latest", "state_every": "100ms"});
    let read = Settings::read(ConnectorKind::Sink, settings.as_object().unwrap()).unwrap();
    let begin =
        async || super::super::begin(&node.saved(), &*node.store.log(), &node.streams, &read).await.unwrap();
    begin().await;
    let later = node.stream("later", 1).await;
    node.fill(&later, 100..110, 5).await;
    node.fill(&stream, 10..20, 2).await;
    // A second call changes nothing.
    begin().await;
    let config = json!({"events": [{"at": 0, "do": "exit", "code": 3, "runs": [1]}]});
    assert!(node.run(config.clone(), settings.clone()).fails().await.why.contains("exit code 3"));
    node.fill(&stream, 20..30, 2).await;
    let run = node.run(config, settings);
    let delivered = || {
        let mut numbers = sorted(node.numbers());
        numbers.dedup();
        numbers
    };
    eventually("the records arrive", HANG_TIMEOUT, async || (delivered().len() >= 30).then_some(())).await;
    run.stop().await;
    assert_eq!(delivered(), (10..30).chain(100..110).collect::<Vec<_>>());
}

#[tokio::test(flavor = "multi_thread")]
async fn program_starts_only_after_the_first_record() {
    let node = Node::new().await;
    let stream = node.stream("s", 2).await;
    let run = node.run(json!({}), settings());
    let (what, _) = eventually("it waits", HANG_TIMEOUT, async || run.progress.status().waits_for).await;
    assert_eq!((what.as_str(), node.starts().len()), ("there are no new records", 0));
    node.fill(&stream, 0..1, 1).await;
    run.confirms(1).await;
    run.stop().await;
    assert_eq!(node.starts().len(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn each_stream_gets_a_process_and_a_missing_stream_fails_the_run() {
    let node = Node::new().await;
    for (name, numbers) in [("a", 0..300), ("b", 300..600)] {
        let stream = node.stream(name, 1).await;
        node.fill(&stream, numbers, 50).await;
    }
    let settings = json!({"streams": ["a", "b"], "state_every": "100ms"});
    let run = node.run(json!({"events": [{"at": 0, "do": "sleep", "seconds": 0}]}), settings.clone());
    run.confirms(600).await;
    run.stop().await;
    assert_eq!(sorted(node.numbers()), (0..600).collect::<Vec<_>>());
    assert_eq!(node.starts().len(), 2);
    node.streams.delete("b", false, |_| Box::pin(async { Ok(false) })).await.unwrap();
    let failure = node.run(json!({}), settings).fails().await;
    assert!(failure.why.contains("there is no stream \"b\""), "{failure}");
    node.stream("people_users", 1).await;
    let failure = node.run(json!({}), json!({"stream": "people_usres"})).fails().await;
    let why = "there is no stream \"people_usres\"; create it; similar names: people_users";
    assert_eq!(failure, Failure::passing(why));
}

#[tokio::test(flavor = "multi_thread")]
async fn node_that_loses_the_connector_stops_saving_offsets() {
    let mut node = Node::among_others().await;
    let stream = node.stream("s", 1).await;
    node.fill(&stream, 0..10, 5).await;
    let settings = json!({"stream": "s", "state_every": {"records": 10}});
    let run = node.run(json!({}), settings.clone());
    run.confirms(10).await;
    node.lose_and_claim().await;
    let offsets = async || node.saved().get("offsets/s").await.unwrap().expect("some are confirmed");
    let kept = offsets().await;
    node.fill(&stream, 10..100, 5).await;
    let failure = run.fails().await;
    assert_eq!(failure, Failure::passing("another node has taken the connector over"));
    assert_eq!(offsets().await, kept);
    // The next owner resumes from there.
    let before = node.numbers().len();
    node.fill(&stream, 100..300, 5).await;
    let run = node.run(json!({}), settings);
    eventually("the rest", HANG_TIMEOUT, async || (node.numbers().last() == Some(&299)).then_some(())).await;
    run.stop().await;
    let numbers = node.numbers();
    let (first, next) = numbers.split_at(before);
    assert!(first.iter().copied().eq(0..before as u64));
    assert!(next[0] as usize <= before && next.iter().copied().eq(next[0]..300), "from {}", next[0]);
}

#[tokio::test(flavor = "multi_thread")]
async fn trimmed_records_are_reported() {
    let node = Node::new().await;
    let stream = node.stream("s", 1).await;
    let shard = stream.shards[0].id;
    let settings = json!({"stream": "s", "error_stream": "refused", "state_every": "100ms"});
    let mut lsns = Vec::new();
    for n in 0..3 {
        lsns.push(node.append(&stream, 0, &[format!("{{\"n\":{n}}}")]).await);
    }
    // Records trimmed before the sink existed are not reported as missing.
    node.store.log().trim(shard, lsns[0]).await.unwrap();
    let run = node.run(json!({}), settings.clone());
    run.confirms(2).await;
    assert_eq!(run.progress.status().notes, [""; 0]);
    run.stop().await;
    for n in 3..6 {
        lsns.push(node.append(&stream, 0, &[format!("{{\"n\":{n}}}")]).await);
    }
    node.store.log().trim(shard, lsns[3]).await.unwrap();
    let run = node.run(json!({}), settings);
    run.confirms(2).await;
    let notes = run.progress.status().notes;
    run.stop().await;
    assert_eq!(node.numbers(), [1, 2, 4, 5]);
    assert!(notes.len() == 1 && notes[0].contains("were removed from the stream"), "{notes:?}");
    assert!(node.logged().await.contains("were removed from the stream"));
    let refused = node.streams.by_name("refused").unwrap();
    assert!(node.store.log().tail(refused.shards[0].id).unwrap() >= hstream_store::FIRST_LSN);
}

#[tokio::test(flavor = "multi_thread")]
async fn lost_records_are_reported() {
    let node = Node::new().await;
    let stream = node.stream("s", 1).await;
    for n in 0..3 {
        // Three records are not compressed.
        let payloads = [0, 1, 2].map(|i| format!("{{\"n\":{},\"text\":\"text {n}\"}}", 3 * n + i));
        node.append(&stream, 0, &payloads).await;
    }
    let node = node.damaged("text 1").await;
    let run = node.run(json!({}), json!({"stream": "s", "error_stream": "refused", "state_every": "100ms"}));
    run.confirms(6).await;
    let notes = run.progress.status().notes;
    run.stop().await;
    assert_eq!(node.numbers(), [0, 1, 2, 6, 7, 8]);
    assert!(notes.len() == 1 && notes[0].contains("are lost"), "{notes:?}");
    assert!(node.streams.by_name("refused").is_some());
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unreachable_table_fails_the_sink_only_once_it_has_records() {
    let node = Node::new().await;
    let stream = node.stream("s", 1).await;
    node.fill(&stream, 0..1, 1).await;
    let run = node.run(json!({}), settings());
    run.confirms(1).await;
    run.stop().await;
    let watched = Generation { timeline: Some("1".to_owned()), ..Generation::default() };
    watched.save(&node.saved(), "s").await.unwrap();
    let event = json!({"at": 0, "do": "exit", "code": 1, "error": "no login", "kind": "config_error"});
    let run = node.run(json!({"events": [event]}), settings());
    eventually("a warning", HANG_TIMEOUT, async || {
        run.progress.health().warnings.into_values().find(|text| text.contains("no login"))
    })
    .await;
    node.fill(&stream, 1..2, 1).await;
    assert!(run.fails().await.final_);
}
