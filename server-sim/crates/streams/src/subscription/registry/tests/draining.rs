//! Tests of subscriptions that drain a deleted stream.

use super::*;
use crate::subscription::state::Progress;
use std::collections::HashSet;

#[tokio::test]
async fn stream_deletion_does_not_wait_for_subscriptions_of_other_streams() {
    let store = open_store().await;
    let side = Side::open(&store, FailpointStore::over(store.meta())).await;
    let mut deleted = Vec::new();
    for (stream, id) in [("s", "left"), ("t", "done")] {
        side.create(stream).await.unwrap();
        side.subscribe(id, stream).await.unwrap();
        deleted.push(side.delete(stream, true).await.unwrap());
    }
    let left = side.subscriptions.get("left").unwrap();
    let mut slow = side.staged.stop(When::Before, Call::List, &left.checkpoints());
    let look = tokio::spawn({
        let subscriptions = side.subscriptions.clone();
        async move { subscriptions.end_finished_of(&HashSet::from([left.stream])).await }
    });
    slow.reached().await;
    side.subscriptions.end_finished_of(&HashSet::from([deleted[1]])).await;
    assert!(side.subscriptions.exists("left") && !side.subscriptions.exists("done"));
    slow.go();
    look.await.unwrap();
    assert_eq!(side.subscriptions.count(), 0);
}

#[tokio::test]
async fn a_lost_batch_does_not_hide_open_ones_before_it() {
    let store = open_store().await;
    let side = Side::open(&store, FailpointStore::over(store.meta())).await;
    let stream = side.create("s").await.unwrap();
    assert!(append(&store, &stream).await);
    let (log, shard) = (store.log(), stream.shards[0].id);
    let lost = log.tail(shard).unwrap() + 1;
    log.outgrow(&[(shard, lost)]).await.unwrap();
    // Both batches are in flight to a consumer.
    let progress = Progress {
        shard,
        committed: lost - 2,
        delivered: lost,
        unacked: 2,
        open: Some(lost),
        ..Progress::default()
    };
    assert_eq!(side.subscriptions.is_open(&progress, None).await, Ok(true));
    log.trim(shard, lost).await.unwrap();
    assert_eq!(side.subscriptions.is_open(&progress, None).await, Ok(false));
}
