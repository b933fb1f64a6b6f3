//! Tests of trimming against a real node, including one limited to the upstream protocol.

use crate::node_under_test::{TestNode, connect_to, soon};
use hstream_testkit::{Fault, RpcProxy, simulated_test};
use hstreamdb::{Client, ErrorKind, Offset, RecordId};

/// The records that can be read, with their times, shard by shard.
async fn stored(client: &Client, shards: &[u64]) -> Vec<(RecordId, i64)> {
    let mut stored = Vec::new();
    for shard in shards {
        let reader = client.shard_reader("s", *shard).until(Offset::Latest).open().await.unwrap();
        while let Some(batch) = soon(reader.next_batch()).await.unwrap() {
            stored.extend(batch.ids().iter().map(|id| (*id, batch.publish_time_ms())));
        }
    }
    stored
}

/// Returns clients for this server with and without its protocol extensions.
async fn clients(node: &TestNode) -> (RpcProxy, [Client; 2]) {
    let proxy = RpcProxy::start_broken(node.address().port(), Fault::Published).await.unwrap();
    let published = connect_to(&proxy.url()).await.unwrap();
    (proxy, [node.client().await, published])
}

#[simulated_test]
async fn trim_by_time_is_idempotent_and_keeps_newer_records() {
    let mut node = TestNode::start().await;
    let (_proxy, clients) = clients(&node).await;
    // The last shard stays empty, and the second one has old records only.
    let shards = node.stream("s", 3).await;
    for client in clients {
        let mut old = Vec::new();
        for shard in &shards[..2] {
            old.extend(node.append_batches("s", *shard, 3, 2).await);
        }
        let newest = stored(&client, &shards).await.iter().map(|(_, time)| *time).max().unwrap();
        tokio::time::sleep(std::time::Duration::from_millis(1)).await;
        node.append_batches("s", shards[0], 1, 2).await;
        let (first, time) =
            stored(&client, &shards[..1]).await.into_iter().find(|(_, time)| *time > newest).unwrap();
        node.append_batches("s", shards[0], 2, 2).await;
        let expected: Vec<_> =
            stored(&client, &shards).await.into_iter().filter(|(_, at)| *at >= time).collect();
        assert_eq!(expected[0].0, first);

        for _ in 0..2 {
            client.trim_shard("s", shards[0], Offset::Timestamp(time)).await.unwrap();
            assert_eq!(stored(&client, &shards[..1]).await, expected);
        }
        assert_eq!(stored(&client, &shards[1..]).await.len(), 6, "a trim of one shard leaves the others");
        for _ in 0..3 {
            client.trim_stream("s", Offset::Timestamp(time)).await.unwrap();
            assert_eq!(stored(&client, &shards).await, expected);
        }
        client.trim_stream("s", Offset::Timestamp(1_000_000_000_000)).await.unwrap();
        assert_eq!(stored(&client, &shards).await, expected, "everything is newer");
        // A future timestamp trims all existing records.
        client.trim_stream("s", Offset::Timestamp(i64::MAX)).await.unwrap();
        assert_eq!(stored(&client, &shards).await, []);
        let later = node.append_batches("s", shards[1], 1, 2).await;
        assert_eq!(stored(&client, &shards).await.iter().map(|(id, _)| *id).collect::<Vec<_>>(), later);
        client.trim_stream("s", Offset::Latest).await.unwrap();
    }
}

#[simulated_test]
async fn trim_before_a_record_keeps_that_record() {
    let mut node = TestNode::start().await;
    let shards = node.stream("s", 2).await;
    let shard = shards[0];
    let (_proxy, clients) = clients(&node).await;
    for client in clients {
        let ids = node.append_batches("s", shard, 4, 3).await;
        let left = async || stored(&client, &[shard]).await.into_iter().map(|(id, _)| id).collect::<Vec<_>>();
        client.trim_shard("s", shard, Offset::Earliest).await.unwrap();
        client.trim_shard("s", shard, Offset::Record(ids[0])).await.unwrap();
        assert_eq!(left().await, ids);
        client.trim_shard("s", shard, Offset::Record(ids[3])).await.unwrap();
        assert_eq!(left().await, ids[3..]);
        // The batch that contains the record is kept whole.
        client.trim_shard("s", shard, Offset::Record(ids[8])).await.unwrap();
        assert_eq!(left().await, ids[6..]);
        let points = client.trim_shards("s", &[ids[11], ids[9]]).await.unwrap();
        assert_eq!(points, [(shard, ids[9])]);
        assert_eq!(left().await, ids[9..]);

        let error = client.trim_shard("s", shards[1], Offset::Record(ids[11])).await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::InvalidArgument, "{error}");
        let error = client.trim_stream("s", Offset::Record(ids[0])).await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::InvalidArgument);
        client.trim_shard("s", shard, Offset::Latest).await.unwrap();
        assert_eq!(left().await, []);
    }
}

#[simulated_test]
async fn trims_of_missing_streams_and_shards_are_not_found() {
    let mut node = TestNode::start().await;
    let shard = node.stream("s", 1).await[0];
    let (_proxy, clients) = clients(&node).await;
    let id = node.append_batches("s", shard, 1, 1).await[0];
    for client in clients {
        for before in [Offset::Latest, Offset::Timestamp(1_700_000_000_000)] {
            let error = soon(client.trim_stream("missing", before)).await.unwrap_err();
            assert_eq!((error.kind(), error.code()), (ErrorKind::NotFound, Some(200)), "{error}");
            let error = soon(client.trim_shard("s", 1, before)).await.unwrap_err();
            assert_eq!(error.kind(), ErrorKind::NotFound, "{error}");
        }
        let error = soon(client.trim_shards("missing", &[id])).await.unwrap_err();
        assert_eq!((error.kind(), error.code()), (ErrorKind::NotFound, Some(200)), "{error}");
    }
}
