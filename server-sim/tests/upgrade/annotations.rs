//! Tests of idempotency keys and scheduled delivery with nodes of a release that lacks them.

use crate::support::{connect, create, payloads, read_all};
use crate::upgrade::release::{Feature, old_server_that};
use hstream_testkit::{ServerOptions, ServerProcess, Store, server_binary};
use hstreamdb::{AlterStreamOptions, Client, ErrorKind, Record, StreamOptions};
use std::time::Duration;

async fn client_at(port: u16) -> Client {
    Client::connect(&format!("hstream://127.0.0.1:{port}")).await.unwrap()
}

/// Appends a record, and returns whether it was a duplicate.
async fn append(port: u16, record: Record) -> hstreamdb::Result<bool> {
    let client = client_at(port).await;
    let producer = client.producer("s").build().await?;
    Ok(producer.append(record).await?.await?.is_duplicate())
}

fn keyed(key: &'static str) -> Record {
    Record::raw(key).with_idempotency_key(key)
}

async fn assert_refused(port: u16) {
    let client = client_at(port).await;
    for error in [
        append(port, keyed("refused")).await.unwrap_err(),
        append(port, Record::raw("refused").with_delay(Duration::from_secs(1))).await.unwrap_err(),
        client.create_stream("new", StreamOptions::new().idempotency_window_secs(5)).await.unwrap_err(),
        client.alter_stream("s", AlterStreamOptions::new().idempotency_window_secs(5)).await.unwrap_err(),
    ] {
        assert_eq!(error.kind(), ErrorKind::Unimplemented, "{error}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "run by dev/upgrade.sh"]
async fn the_earlier_release_reads_keyed_records_and_keeps_their_keys() {
    let old = old_server_that(&[Feature::Sql], &[Feature::Annotations]).await;
    let dir = tempfile::tempdir().unwrap();
    let start = |binary| {
        ServerProcess::start(&ServerOptions {
            binary,
            store: Store::Embedded,
            ..ServerOptions::new(dir.path())
        })
        .unwrap()
    };
    let server = start(server_binary());
    let shard = create(&mut connect(server.port()).await, "s", 1).await[0];
    assert!(!append(server.port(), keyed("a")).await.unwrap());
    server.kill().unwrap();

    let server = start(old);
    assert_refused(server.port()).await;
    assert_eq!(payloads(&read_all(&mut connect(server.port()).await, shard).await), ["a"]);
    server.stop().unwrap();
    let server = start(server_binary());
    assert!(append(server.port(), keyed("a")).await.unwrap());
}
