//! Tests of a store outage and its recovery.

use crate::jetstream::replicas::one_copy;
use crate::support::*;
use hstream_testkit::nats::{Nats, NatsOptions};
use hstream_testkit::{ServerOptions, ServerProcess, Store, eventually, eventually_mut};
use hstreamdb_proto::api::*;
use std::path::Path;
use std::time::Duration;
use tonic::{Code, Status};

fn options(nats: &Nats, dir: &Path) -> ServerOptions {
    let (binary, store) = (env!("CARGO_BIN_EXE_hstream-server").into(), Store::At(nats.store_url("loss")));
    ServerOptions { binary, store, ..ServerOptions::new(dir) }
}

/// Retries an append until it succeeds and returns the number of failed attempts.
async fn until_it_works(client: &mut Client, shard: u64, payload: &str) -> usize {
    let mut refused = 0;
    eventually_mut(&format!("the append of {payload:?}"), DEADLINE, async || {
        let request = append_request(shard, batch(vec![record("", payload)]));
        client.append(request).await.inspect_err(|status| {
            assert_eq!(status.code(), Code::Unavailable, "{status}");
            refused += 1;
        })
    })
    .await;
    refused
}

/// Returns whether the error says that the failed append may have been stored.
fn may_be_stored(refused: &Status) -> bool {
    assert_eq!(refused.code(), Code::Unavailable, "{refused}");
    let text = refused.message();
    let says = ["it may have been stored", "nothing was stored"].map(|outcome| text.contains(outcome));
    assert!(says[0] != says[1], "a refusal says one or the other: {text}");
    says[0]
}

/// Creates a shard with the record "0" and attaches a consumer to its subscription "sub".
async fn consumed(client: &mut Client) -> (u64, consumer::Consumer) {
    client.create_stream(one_copy("s", 1)).await.unwrap();
    let shard = shards(client, "s").await[0];
    let subscription = Subscription {
        subscription_id: "sub".into(),
        stream_name: "s".into(),
        ack_timeout_seconds: 600,
        max_unacked_records: 1000,
        offset: SpecialOffset::Earliest as i32,
        ..Default::default()
    };
    client.create_subscription(subscription).await.unwrap();
    append(client, shard, "0").await;
    let consumer = consumer::Consumer::attach(client, "sub", "c").await.unwrap();
    (shard, consumer)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn appends_are_unavailable_during_a_store_outage_and_then_recover() {
    let dir = tempfile::tempdir().unwrap();
    let nats = Nats::start(NatsOptions::for_nodes()).unwrap();
    let server = ServerProcess::start(&options(&nats, dir.path())).unwrap();
    let mut client = connect(server.port()).await;
    let shard = create(&mut client, "s", 1).await[0];
    append(&mut client, shard, "before").await;

    nats.kill(0).unwrap();
    let attempts = (0..20).map(|number| {
        let (mut client, payload) = (client.clone(), format!("lost {number}"));
        async move { client.append(append_request(shard, batch(vec![record("", &payload)]))).await }
    });
    let outcomes = tokio::time::timeout(DEADLINE, futures::future::join_all(attempts)).await;
    // Until the node detects the outage, it treats some appends as sent. These may be stored when the store returns.
    let open: Vec<bool> = outcomes
        .expect("every append ends in time")
        .into_iter()
        .map(|outcome| may_be_stored(&outcome.expect_err("there is no store")))
        .collect();
    nats.restart(0).unwrap();
    nats.ready().await.unwrap();
    until_it_works(&mut client, shard, "after").await;
    let read = payloads(&read_all(&mut client, shard).await);
    assert_eq!((read.first().unwrap().as_str(), read.last().unwrap().as_str()), ("before", "after"));
    for (number, open) in open.into_iter().enumerate() {
        let found = read.iter().filter(|payload| **payload == format!("lost {number}")).count();
        assert!(
            found <= usize::from(open),
            "{number} is there {found} times, may be there: {open}: {read:?}"
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn appends_to_a_frozen_store_fail_in_time_and_are_not_duplicated() {
    let dir = tempfile::tempdir().unwrap();
    let nats = Nats::start(NatsOptions::for_nodes()).unwrap();
    let server = ServerProcess::start(&options(&nats, dir.path())).unwrap();
    let mut client = connect(server.port()).await;
    let shard = create(&mut client, "s", 1).await[0];
    client.append(stamped(shard, 0, 0, "0")).await.unwrap();
    nats.pause(0).unwrap();
    // Use the timeout of upstream Java clients, which retry only on UNAVAILABLE.
    let time_limit = Duration::from_secs(5);
    let mut appended = stamped(shard, 0, 1, "1");
    let mut created = tonic::Request::new(stream("t", 1));
    appended.set_timeout(time_limit);
    created.set_timeout(time_limit);
    let mut other = client.clone();
    let (appended, created) = tokio::join!(client.append(appended), other.create_stream(created));
    assert_eq!((refusal(appended).0, refusal(created).0), (Code::Unavailable, Code::Unavailable));
    nats.resume(0).unwrap();
    for sequence in 1..=3 {
        eventually("the producer's next batch is stored", DEADLINE, || {
            let mut client = client.clone();
            async move { client.append(stamped(shard, 0, sequence, &sequence.to_string())).await.ok() }
        })
        .await;
    }
    assert_eq!(payloads(&read_all(&mut client, shard).await), ["0", "1", "2", "3"]);
}

/// Copies the records of an older snapshot into a newer one and keeps the newer metadata.
fn with_older_log(newer: &Path, older: &Path) {
    let streams = |copy: &Path| copy.join("jetstream/$G/streams");
    let found = std::fs::read_dir(streams(newer)).unwrap().map(|entry| entry.unwrap());
    let logs: Vec<_> = found.filter(|entry| entry.file_name().to_string_lossy().contains("_log_")).collect();
    assert!(!logs.is_empty());
    for log in logs {
        std::fs::remove_dir_all(log.path()).unwrap();
        std::fs::rename(streams(older).join(log.file_name()), log.path()).unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn new_records_are_delivered_after_the_log_lost_acknowledged_records() {
    let dir = tempfile::tempdir().unwrap();
    let nats = Nats::start(NatsOptions::for_nodes()).unwrap();
    let server = ServerProcess::start(&options(&nats, dir.path())).unwrap();
    let mut client = connect(server.port()).await;
    let (shard, mut consumer) = consumed(&mut client).await;
    let id = consumer.next_id().await;
    consumer.ack(vec![id]).await;
    consumer.finish().await;
    server.kill().unwrap();
    let older = nats.back_up(0).unwrap();
    nats.ready().await.unwrap();

    let server = ServerProcess::start(&options(&nats, dir.path())).unwrap();
    let mut client = connect(server.port()).await;
    let mut consumer = consumer::Consumer::attach(&client, "sub", "c").await.unwrap();
    for n in 1..=20 {
        append(&mut client, shard, &n.to_string()).await;
        let id = consumer.next_id().await;
        consumer.ack(vec![id]).await;
    }
    consumer.finish().await;
    server.kill().unwrap();
    let newer = nats.back_up(0).unwrap();
    with_older_log(newer.path(), older.path());
    nats.put_back(0, &newer).unwrap();
    nats.ready().await.unwrap();

    let server = ServerProcess::start(&options(&nats, dir.path())).unwrap();
    let mut client = connect(server.port()).await;
    append(&mut client, shard, "new").await;
    let mut consumer = consumer::Consumer::attach(&client, "sub", "c").await.unwrap();
    assert_eq!(consumer.take().await, ["new"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn consumer_continues_after_a_store_restart() {
    let dir = tempfile::tempdir().unwrap();
    let nats = Nats::start(NatsOptions::for_nodes()).unwrap();
    let server = ServerProcess::start(&options(&nats, dir.path())).unwrap();
    let mut client = connect(server.port()).await;
    let (shard, mut consumer) = consumed(&mut client).await;
    assert_eq!(consumer.take().await, ["0"]);
    nats.kill(0).unwrap();
    nats.restart(0).unwrap();
    nats.ready().await.unwrap();
    until_it_works(&mut client, shard, "1").await;
    // The outage may have ended the consumer's call. In that case, reattach as clients do.
    let deadline = tokio::time::Instant::now() + DEADLINE;
    loop {
        assert!(tokio::time::Instant::now() < deadline, "the record comes");
        match tokio::time::timeout(DEADLINE, consumer.responses.message()).await.expect("something comes") {
            Ok(Some(message)) => {
                let received = message.received_records.unwrap();
                consumer.ack(received.record_ids.clone()).await;
                if payloads(&[received]).contains(&"1".to_owned()) {
                    break;
                }
            }
            ended => {
                assert!(
                    ended.is_err_and(|status| status.code() == Code::Unavailable),
                    "clients attach again"
                );
                consumer = eventually("it can attach again", DEADLINE, || {
                    let client = client.clone();
                    async move { consumer::Consumer::attach(&client, "sub", "c").await.ok() }
                })
                .await;
            }
        }
    }
    consumer.finish().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn restarted_node_does_not_wait_for_its_own_lease() {
    let dir = tempfile::tempdir().unwrap();
    let nats = Nats::start(NatsOptions::for_nodes()).unwrap();
    let mut options = options(&nats, dir.path());
    options.flags = vec!["--lease-ms".into(), "300000".into()];
    let server = ServerProcess::start(&options).unwrap();
    let mut client = connect(server.port()).await;
    let (_, mut consumer) = consumed(&mut client).await;
    consumer.next().await;
    server.kill().unwrap();
    // Restart on another port, so that the address cannot identify the node.
    let server = ServerProcess::start(&options).unwrap();
    let client = connect(server.port()).await;
    let attached = tokio::time::timeout(DEADLINE, consumer::Consumer::attach(&client, "sub", "c"));
    let mut consumer = attached.await.expect("no lease is waited for").unwrap();
    assert_eq!(consumer.take().await, ["0"]);
    consumer.finish().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn node_starts_with_one_peer_down_and_serves_replicated_streams() {
    let dir = tempfile::tempdir().unwrap();
    let nats = Nats::start(NatsOptions { peers: 3, ..NatsOptions::for_nodes() }).unwrap();
    let server = ServerProcess::start(&options(&nats, dir.path())).unwrap();
    let mut client = connect(server.port()).await;
    client.create_stream(Stream { replication_factor: 3, ..stream("copied", 1) }).await.unwrap();
    let copied = shards(&mut client, "copied").await[0];
    let (single, consumer) = consumed(&mut client).await;
    consumer.finish().await;
    let peer = nats.only_peer_of(&format!("loss_log_r1_{}", single % 8)).await.unwrap();
    server.kill().unwrap();
    nats.kill(peer).unwrap();

    let server = ServerProcess::start(&options(&nats, dir.path())).unwrap();
    let mut client = connect(server.port()).await;
    until_it_works(&mut client, copied, "copied").await;
    let refused = client.append(append_request(single, batch(vec![record("", "lost")]))).await;
    assert!(!may_be_stored(&refused.unwrap_err()));
    let mut consumer = consumer::Consumer::attach(&client, "sub", "c").await.unwrap();
    nats.restart(peer).unwrap();
    until_it_works(&mut client, single, "1").await;
    assert_eq!([consumer.take().await, consumer.take().await].concat(), ["0", "1"]);
    consumer.finish().await;
}
