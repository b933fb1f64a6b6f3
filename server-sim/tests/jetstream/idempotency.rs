//! Tests that idempotency keys hold across nodes, kills, trims and restores.

use crate::jetstream::moving::{embedded, numbered, numbers, on_nats, run, start};
use crate::jetstream::named_producers::cluster;
use futures::future::join_all;
use hstream_testkit::nats::{Nats, NatsOptions};
use hstreamdb::{Client, Offset, StreamOptions};

async fn create(client: &Client) {
    client
        .create_stream("s", StreamOptions::new().shard_count(3).idempotency_window_secs(3600))
        .await
        .unwrap();
}

/// Appends the numbers below `end` in batches of this size, and returns those that were no duplicates.
async fn append(client: &Client, end: u64, batch: u32) -> Vec<u64> {
    let producer = client.producer("s").batch_max_records(batch).build().await.unwrap();
    let mut receipts = Vec::new();
    for number in 0..end {
        receipts.push(producer.append(numbered(number).with_idempotency_key("once")).await.unwrap());
    }
    let ids = join_all(receipts).await.into_iter().map(Result::unwrap);
    (0..).zip(ids).filter(|(_, id)| !id.is_duplicate()).map(|(number, _)| number).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn racing_producers_store_each_key_once_while_nodes_are_killed() {
    let (dir, nats) = (tempfile::tempdir().unwrap(), Nats::start(NatsOptions::for_nodes()).unwrap());
    let (_ports, options) = cluster(&nats, dir.path());
    let (mut nodes, clients): (Vec<_>, Vec<_>) =
        join_all(options.iter().map(start)).await.into_iter().unzip();
    let client = &clients[2];
    create(client).await;
    for end in [300, 600] {
        let reader = client.stream_reader("s").open().await.unwrap();
        let kill = async {
            reader.next_batch().await.unwrap();
            nodes.remove(0).kill().unwrap();
        };
        let (stored, ()) = tokio::join!(join_all([3, 7, 50].map(|batch| append(client, end, batch))), kill);
        assert_eq!(stored.concat().len(), 300);
        assert_eq!(numbers(client).await, Vec::from_iter(end - 300..end));
        client.trim_stream("s", Offset::Latest).await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn keys_of_stored_and_trimmed_records_survive_every_kind_of_restore() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    let mut options = embedded(folder, "first");
    let (mut server, mut client) = start(&options).await;
    create(&client).await;
    append(&client, 20, 5).await;
    let targets = [embedded(folder, "second"), on_nats(folder, "keys_a"), on_nats(folder, "keys_b")];
    for (end, target) in [40, 80, 120].into_iter().zip(targets) {
        client.trim_stream("s", Offset::Latest).await.unwrap();
        append(&client, end, 5).await;
        let backup = folder.join(format!("backup-{end}"));
        run("backup", &backup, &options).await.unwrap();
        // The backup lacks these records, so their keys must be free again.
        append(&client, end + 20, 5).await;
        server.kill().unwrap();
        options = target;
        run("restore", &backup, &options).await.unwrap();
        (server, client) = start(&options).await;
        assert_eq!(append(&client, end + 20, 5).await, Vec::from_iter(end..end + 20));
        assert_eq!(client.stream_storage("s").await.unwrap().idempotency_window_secs, Some(3600));
    }
}
