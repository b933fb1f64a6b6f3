//! Tests of appends with idempotency keys through several nodes.

use super::*;
use futures::future::join_all;
use hstream_store::contract::{is_conflict, unused_after};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn racing_nodes_store_a_key_once_even_if_its_frame_cannot_list_it() {
    let nats = alone();
    let world = World::on(&nats).await;
    let first = world.node().await;
    first.create_shards(&[spec(1)]).await.unwrap();
    let nodes = [first, world.node().await, world.node().await];
    let mut checked = nodes[0].append(1, batch("start")).await.unwrap().lsn;
    // The second count fills a header, and the third exceeds it.
    for count in [1, 10_200, 20_000].repeat(4) {
        let condition = unused_after(checked, &Vec::from_iter(0..count));
        let outcomes =
            join_all(nodes.iter().map(|node| node.append_if(1, batch("a"), condition.clone()))).await;
        assert_eq!(outcomes.iter().filter(|outcome| is_conflict(outcome)).count(), 2, "{outcomes:?}");
        checked = outcomes.into_iter().flatten().next().unwrap().lsn;
    }
    let late = world.node().await;
    assert!(is_conflict(&late.append_if(1, batch("a"), unused_after(checked - 1, &[0])).await));
    assert_eq!(read_all(&*late, 1).await.1.len(), 13);
}
