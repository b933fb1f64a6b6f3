//! Tests of a destination that writes to the store's volume.

use super::*;
use crate::included::SHARES_VOLUME;
use hstream_store::disk::FaultDisk;

#[tokio::test(flavor = "multi_thread")]
async fn a_destination_on_a_full_volume_waits_and_then_continues() {
    let (mut node, disk) = (Node::new().await, FaultDisk::new());
    let options = EmbeddedOptions::default();
    let reserve = options.reserve_bytes;
    node.store = EmbeddedStore::open(Arc::new(disk.clone()), options).await.unwrap();
    node.streams = Streams::open(node.store.log(), node.store.meta()).await.unwrap();
    let stream = node.stream("s", 1).await;
    node.fill(&stream, 0..100, 10).await;
    disk.set_capacity(Some(disk.used() + reserve / 4 * 3));
    let run = node.run_with(json!({}), json!({"stream": "s", "state_every": {"records": 50}}), |program| {
        program.environment.insert(SHARES_VOLUME.to_owned(), "1".to_owned());
    });
    let waits = async || run.progress.status().waits_for.filter(|(what, _)| what.contains("volume is full"));
    eventually("the sink waits", HANG_TIMEOUT, waits).await;
    assert_eq!((run.confirmed(), run.progress.health().warnings.len()), (0, 1));
    disk.set_capacity(None);
    run.confirms(100).await;
    assert!(run.progress.health().warnings.is_empty());
    run.stop().await;
    assert_eq!(node.numbers(), Vec::from_iter(0..100));
}
