//! Tests of appends that time out before their frames reach the servers.

use super::*;
use futures::future::join_all;

/// The NATS client buffers unsent messages and sends them after reconnecting.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_frame_that_is_sent_after_its_append_was_given_up_lands_once_at_most() {
    const SHARDS: u64 = 8;
    // Enough to overflow the socket buffers and the client's buffer.
    const BYTES: usize = 900_000;
    let nats = alone();
    let mut world = World::on(&nats).await;
    // Leave time to resend each frame.
    world.settings.timeout = Duration::from_millis(2500);
    let link = Link::start(nats.port(0), 7).await.unwrap();
    let log = world.node_at(vec![format!("nats://127.0.0.1:{}", link.port())]).await;
    let specs: Vec<ShardSpec> = (1..=SHARDS).map(spec).collect();
    log.create_shards(&specs).await.unwrap();
    let given_up = |shard: u64| vec![u8::try_from(shard).unwrap(); BYTES];
    // The first append to a shard looks up its tail.
    for shard in 1..=SHARDS {
        log.append(shard, batch("before")).await.unwrap();
    }

    link.freeze();
    let refused = join_all((1..=SHARDS).map(|shard| log.append(shard, batch(given_up(shard))))).await;
    for refused in refused {
        let Err(StoreError::Unreachable(text)) = refused else { panic!("{refused:?}") };
        assert!(text.ends_with("it may have been stored"), "{text}");
    }
    link.cut(Ending::Reset);
    link.resume();
    let mut late = 0;
    for shard in 1..=SHARDS {
        eventually("appends again", HANG_TIMEOUT, || async { log.append(shard, batch("after")).await.ok() })
            .await;
        let (gaps, found) = read_all(&*log, shard).await;
        assert_eq!((gaps, &found[0].bytes[..]), (vec![], &b"before"[..]));
        // A retried append has no stamp, so it may be stored twice.
        let landed: Vec<_> = found[1..].iter().filter(|stored| stored.bytes != "after").collect();
        assert!(landed.len() <= 1 && landed.iter().all(|stored| stored.bytes == given_up(shard)), "{shard}");
        late += landed.len();
    }
    eprintln!("{late} of {SHARDS} landed late");
}
