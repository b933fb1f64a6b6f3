//! Tests of the lag that a node reports for records appended before its start.

use crate::support::fetch::subscribe;
use crate::support::{DEADLINE, append, append_request, batch, connect, create, record};
use hstream_testkit::nats::{Nats, NatsOptions};
use hstream_testkit::{ServerOptions, ServerProcess, Store, eventually, server_binary};
use hstreamdb::Client;
use hstreamdb::admin::{StreamStorage, SubscriptionLag};
use std::path::Path;
use std::process::Command;

fn start(store: &str, dir: &Path) -> ServerProcess {
    ServerProcess::start(&ServerOptions { store: Store::At(store.to_owned()), ..ServerOptions::new(dir) })
        .unwrap()
}

/// Returns the lag and the size once neither is an estimate. The counts must be right from the first call on.
async fn exact(server: &ServerProcess) -> (SubscriptionLag, StreamStorage) {
    let client = Client::connect(&server.url()).await.unwrap();
    eventually("exact values", DEADLINE, async || {
        let lag = client.subscription_lag("sub").await.unwrap();
        let storage = client.stream_storage("s").await.unwrap();
        assert_eq!((lag.records, storage.records), (10_001, 10_001));
        (!lag.is_estimate && !storage.is_estimate).then_some((lag, storage))
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_lag_and_the_size_are_unchanged_after_a_crash_and_after_a_restore() {
    let (nats, dir) = (Nats::start(NatsOptions::for_nodes()).unwrap(), tempfile::tempdir().unwrap());
    let (original, copy) = (nats.store_url("original"), nats.store_url("copy"));
    let server = start(&original, dir.path());
    let mut client = connect(server.port()).await;
    let shard = create(&mut client, "s", 1).await[0];
    subscribe(&mut client, "sub", "s").await;
    for _ in 0..100 {
        client.append(append_request(shard, batch(vec![record("", "x"); 100]))).await.unwrap();
    }
    append(&mut client, shard, "last").await;
    let before = exact(&server).await;
    assert!(before.0.oldest_ms.is_some() && before.1.bytes > 10_001, "{before:?}");

    server.kill().unwrap();
    let server = start(&original, dir.path());
    assert_eq!(exact(&server).await, before, "after a crash");
    server.stop().unwrap();

    for (command, store) in [("backup", &original), ("restore", &copy)] {
        let mut program = Command::new(server_binary());
        program.arg(command).arg(dir.path().join("backup")).args(["--store", store]);
        let output = tokio::task::spawn_blocking(move || program.output().unwrap()).await.unwrap();
        assert!(output.status.success(), "{output:?}");
    }
    let server = start(&copy, &dir.path().join("restored"));
    assert_eq!(exact(&server).await, before, "after a restore");
}
