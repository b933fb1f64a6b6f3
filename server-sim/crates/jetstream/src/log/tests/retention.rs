//! Tests of changes of the retention.

use super::super::lsn;
use super::*;
use base64::Engine as _;
use serde_json::json;

/// Returns the NATS headers of the frame that holds an LSN of shard 1.
async fn headers(log: &JetStreamLog, at: u64) -> String {
    let lane = log.engine.directory.find(1).unwrap().lane.clone();
    let what = format!("STREAM.MSG.GET.{}", lane.stream);
    let stored = lane.jetstream.api(&what, &json!({ "seq": lsn::seq(at) })).await.unwrap();
    let encoded = stored["message"]["hdrs"].as_str().unwrap();
    String::from_utf8(base64::engine::general_purpose::STANDARD.decode(encoded).unwrap()).unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_longer_retention_reaches_every_node_and_applies_to_new_frames() {
    let mut world = World::on(Nats::shared().unwrap()).await;
    // The clock stays behind that of the server, so that it alone decides what has expired.
    let clock = Arc::new(AtomicU64::new(1_000_000));
    let now = Arc::clone(&clock);
    world.settings.clock = Arc::new(move || now.load(Ordering::Relaxed));
    let (one, other) = (world.node().await, world.node().await);
    one.create_shards(&[ShardSpec { retention_secs: 3600, ..spec(1) }]).await.unwrap();
    let old = one.append(1, batch("old")).await.unwrap().lsn;
    clock.store(2_000_000, Ordering::Relaxed);
    for _ in 0..2 {
        assert_eq!(one.set_retention(&[1], 0, 1).await, Ok(Some(3600)));
    }
    eventually("the other node knows", HANG_TIMEOUT, || async {
        (other.shards() == [spec(1)]).then_some(())
    })
    .await;
    let new = other.append(1, batch("new")).await.unwrap().lsn;
    assert!(headers(&one, old).await.contains("Nats-TTL: 4200s"));
    assert!(!headers(&one, new).await.contains("Nats-TTL"));

    // The TTL removes the old frame. That is not a loss, although the retention is now unlimited.
    clock.store(100_000_000, Ordering::Relaxed);
    let shard = one.engine.directory.find(1).unwrap();
    one.engine.jetstream.purge(&shard.lane.stream, &shard.subject(), Some(lsn::seq(new))).await.unwrap();
    let late = world.node().await;
    let (gaps, _) = read_all(&*late, 1).await;
    assert_eq!(gaps.iter().map(|gap| (gap.kind, gap.to)).collect::<Vec<_>>(), [(GapKind::Trimmed, old)]);
    late.engine.enforce_retention().await;
    assert_eq!(texts(&read_all(&*late, 1).await.1), ["new"]);
    assert_eq!(late.set_retention(&[1], 0, 2).await, Ok(None), "no earlier frame remains");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn expired_frames_without_a_ttl_are_found_by_the_slower_clock() {
    let mut world = World::on(Nats::shared().unwrap()).await;
    let clock = Arc::new(AtomicU64::new(0));
    let now = Arc::clone(&clock);
    world.settings.clock = Arc::new(move || now.load(Ordering::Relaxed));
    let log = world.node().await;
    log.create_shards(&[spec(1)]).await.unwrap();
    let append_at = async |ms| {
        clock.store(ms, Ordering::Relaxed);
        log.append(1, batch("record")).await.unwrap().lsn
    };
    let (first, second) = (append_at(1_000_000).await, append_at(2_000_000).await);
    clock.store(3_000_000, Ordering::Relaxed);
    for (secs, expired) in [(0, None), (2500, None), (1500, Some(first)), (500, Some(second))] {
        assert_eq!(log.find_expired(1, secs).await, Ok(expired), "{secs}");
    }
    append_at(hstream_store::now_ms()).await;
    clock.fetch_add(86_400_000, Ordering::Relaxed);
    assert_eq!(log.find_expired(1, 3600).await, Ok(Some(second)));
}
