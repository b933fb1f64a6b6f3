//! Tests of clients whose node cannot reach the store.

use crate::cluster::lookups::clients;
use crate::cluster::node_status::{describe, states, usable};
use crate::cluster::support::{DEADLINE, builder, cluster};
use crate::support::{Client, append, create, payloads, poll, read_all, refusal, stamped};
use hstreamdb_proto::api::*;
use std::time::Duration;
use tonic::{Code, Streaming};

async fn follow(client: &mut Client, shard_id: u64) -> Streaming<ReadShardStreamResponse> {
    let request = ReadShardStreamRequest { shard_id, ..Default::default() };
    client.read_shard_stream(request).await.unwrap().into_inner()
}

#[tokio::test]
async fn node_without_the_store_ends_its_reads_and_is_omitted_from_lookups() {
    let cluster = cluster(3).await;
    let mut clients = clients(&cluster).await;
    let shard = create(&mut clients[0], "s", 1).await[0];
    let mut read = follow(&mut clients[0], shard).await;
    cluster.cut_off_store(1).await.unwrap();
    let end = tokio::time::timeout(DEADLINE, read.message()).await.expect("the read ends").unwrap_err();
    assert_eq!(end.code(), Code::Unavailable, "{end:?}");
    assert!(end.message().contains("does not reach its store"), "{end:?}");
    for (asked, client) in clients.iter_mut().enumerate() {
        poll("the node is shown as one that serves nothing", async || {
            states(&describe(client).await)[&1] == NodeState::Unavailable
        })
        .await;
        assert_eq!(usable(&describe(client).await).contains(&1), asked == 0, "who answers is listed");
        // The probability that 20 placements among 3 nodes miss a given node is (2/3)^20 < 0.001.
        for shard_id in 0..20 {
            let found = client.lookup_shard(LookupShardRequest { shard_id }).await.unwrap().into_inner();
            assert_ne!(found.server_node.unwrap().id, 1, "told by node {}", asked + 1);
        }
    }
    cluster.heal_store(1).await.unwrap();
    cluster.await_ready(DEADLINE).await.unwrap();
    let mut read = follow(&mut clients[0], shard).await;
    append(&mut clients[1], shard, "x").await;
    let read = tokio::time::timeout(DEADLINE, read.message()).await.expect("it serves again");
    assert_eq!(payloads(&read.unwrap().unwrap().received_records), ["x"]);
    cluster.shutdown().await;
}

#[tokio::test]
async fn reads_stay_open_while_all_nodes_lack_the_store() {
    // Leases expire up to one renewal interval apart. That must be less than the time a node waits for the others.
    let lease = Duration::from_secs(3);
    let cluster = builder().lease(lease).start().await.unwrap();
    let mut clients = clients(&cluster).await;
    let shard = create(&mut clients[0], "s", 1).await[0];
    let mut read = follow(&mut clients[0], shard).await;
    append(&mut clients[0], shard, "w").await;
    // Make sure that the read has started and is idle before its own node is cut off, last of the three.
    assert_eq!(payloads(&read.message().await.unwrap().unwrap().received_records), ["w"]);
    for node in [3, 2, 1] {
        cluster.cut_off_store(node).await.unwrap();
    }
    for client in &mut clients {
        poll("no node serves", async || {
            states(&describe(client).await).values().all(|state| *state == NodeState::Unavailable)
        })
        .await;
        assert_eq!(usable(&describe(client).await).len(), 3, "one is as good as any other");
    }
    // This is four times as long as a node waits for the others.
    let end = tokio::time::timeout(lease * 2, read.message()).await;
    assert!(end.is_err(), "there is no better place: {end:?}");
    for node in cluster.nodes() {
        cluster.heal_store(node).await.unwrap();
    }
    cluster.await_ready(DEADLINE).await.unwrap();
    append(&mut clients[1], shard, "x").await;
    let read = tokio::time::timeout(DEADLINE, read.message()).await.expect("the read goes on");
    assert_eq!(payloads(&read.unwrap().unwrap().received_records), ["x"]);
    cluster.shutdown().await;
}

#[tokio::test]
async fn node_without_the_store_tells_producers_to_retry_elsewhere() {
    let cluster = builder().lease(Duration::from_secs(1)).start().await.unwrap();
    let mut clients = clients(&cluster).await;
    let shard = create(&mut clients[1], "s", 1).await[0];
    // The append must be in flight when the lease expires. Retry, because on a slow machine the store may time out
    // first.
    poll("what may be sent again is sent elsewhere", async || {
        cluster.heal_store(1).await.unwrap();
        cluster.await_ready(DEADLINE).await.unwrap();
        cluster.cut_off_store(1).await.unwrap();
        let lost = clients[0].append(stamped(shard, 0, 0, "0")).await.unwrap_err();
        assert_eq!(lost.code(), Code::Unavailable, "{lost:?}");
        lost.message().contains("another node does; retry there")
    })
    .await;
    let (code, body) = refusal(clients[0].append(stamped(shard, 0, 0, "0")).await);
    let (_, class, detail) = body.expect("a body says that nothing was done");
    assert_eq!((code, class.as_str()), (Code::Unavailable, "ServerNotAvailable"));
    assert!(detail.to_string().contains("nothing was stored"), "{detail}");
    clients[1].append(stamped(shard, 0, 0, "0")).await.unwrap();
    cluster.heal_store(1).await.unwrap();
    cluster.await_ready(DEADLINE).await.unwrap();
    append(&mut clients[0], shard, "1").await;
    assert_eq!(payloads(&read_all(&mut clients[0], shard).await), ["0", "1"]);
    cluster.shutdown().await;
}
