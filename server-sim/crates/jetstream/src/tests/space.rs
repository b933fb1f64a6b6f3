//! Tests of adding replicas to stores with little space, and of removing them.

use super::{ask, limited_account, options, streams};
use crate::{JetStreamOptions, JetStreamStore, OpenError};
use bytes::Bytes;
use hstream_store::contract::{batch, read_all, spec};
use hstream_store::{Expect, StoreError};
use hstream_testkit::nats::{Nats, NatsOptions};
use hstream_testkit::{HANG_TIMEOUT, eventually};
use serde_json::json;
use std::time::Duration;

const MIB: u64 = 1 << 20;

fn peers(max_file_store: Option<u64>, further: String) -> Nats {
    Nats::start(NatsOptions { peers: 3, max_file_store, further, ..NatsOptions::for_nodes() }).unwrap()
}

/// Opens a store whose shards 1, 2 and so on have one replica and these sizes in MiB.
async fn filled(nats: &Nats, sizes: &[u64]) -> (JetStreamStore, JetStreamOptions) {
    let options = JetStreamOptions { copies_interval: Duration::from_millis(200), ..options(nats, "x") };
    let store = JetStreamStore::open(options.clone()).await.unwrap();
    for (shard, size) in (1..).zip(sizes) {
        store.log().create_shards(&[spec(shard)]).await.unwrap();
        nats.only_peer_of(&format!("x_log_r1_{shard}")).await.unwrap();
        for _ in 0..size * 2 {
            store.log().append(shard, batch("x".repeat(512 << 10))).await.unwrap();
        }
    }
    (store, options)
}

async fn configured(options: &JetStreamOptions, stream: &str) -> u64 {
    let info = ask(options, &format!("STREAM.INFO.{stream}"), json!({})).await;
    info["config"]["num_replicas"].as_u64().unwrap()
}

async fn refusal(store: &JetStreamStore, shards: &[u64]) -> String {
    match store.log().raise_replicas(shards, 3).await {
        Err(StoreError::DiskFull(reason)) => reason,
        other => panic!("{other:?}"),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn replicas_that_do_not_fit_into_the_account_wait_until_others_are_removed() {
    let nats = peers(None, limited_account(18 * MIB));
    let (store, options) = filled(&nats, &[3, 3]).await;
    let log = store.log();
    let reason = refusal(&store, &[1, 2]).await;
    assert!(reason.starts_with("it needs 12.0 MiB more, and the account has 9.7 MiB free"), "{reason}");
    assert_eq!([configured(&options, "x_log_r1_1").await, configured(&options, "x_log_r1_2").await], [1, 1]);

    log.raise_replicas(&[1], 3).await.unwrap();
    assert!(refusal(&store, &[2]).await.starts_with("it needs 6.0 MiB more"));

    // A restored store has the recorded count without the replicas, and its nodes add them.
    store.meta().put("log/replicas/1-2", Bytes::from("3"), Expect::Any).await.unwrap();
    let is_reported = async || log.missing_copies().iter().any(|missing| missing.shards == [2]).then_some(());
    eventually("the missing replicas are reported", HANG_TIMEOUT, is_reported).await;
    assert!(refusal(&store, &[2]).await.starts_with("it needs 6.0 MiB more"));
    assert_eq!(configured(&options, "x_log_r1_2").await, 1);

    assert_eq!(log.lower_replicas(&[1], 1).await, Ok(vec![1]));
    assert_eq!(log.lower_replicas(&[1], 1).await, Ok(vec![]));
    let is_raised = async || (configured(&options, "x_log_r1_2").await == 3).then_some(());
    eventually("the replicas are added once they fit", HANG_TIMEOUT, is_raised).await;
    assert_eq!((log.replicas(1), configured(&options, "x_log_r1_1").await), (Some(1), 1));
    assert_eq!(read_all(&*log, 1).await.1.len(), 6);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_the_peers_that_gain_replicas_need_space_for_them() {
    let nats = peers(Some(8 * MIB), String::new());
    let (store, options) = filled(&nats, &[5, 3]).await;
    let reason = refusal(&store, &[1, 2]).await;
    assert!(reason.starts_with("it needs 9.0 MiB on peer-") && reason.contains("max_file_store"), "{reason}");
    assert_eq!(streams(&options).await, ["KV_x_meta", "x_log_r1_1", "x_log_r1_2", "x_producers"]);
    assert_eq!([configured(&options, "x_log_r1_1").await, configured(&options, "x_log_r1_2").await], [1, 1]);

    // The peer of shard 1 could not take it a second time.
    store.log().trim(2, u64::MAX).await.unwrap();
    let is_purged = async || {
        let info = ask(&options, "STREAM.INFO.x_log_r1_2", json!({})).await;
        (info["state"]["bytes"].as_u64() < Some(MIB / 4)).then_some(())
    };
    eventually("the space is free", HANG_TIMEOUT, is_purged).await;
    store.log().raise_replicas(&[1], 3).await.unwrap();
    assert_eq!(configured(&options, "x_log_r1_1").await, 3);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_user_that_may_not_delete_streams_adds_replicas_and_leaves_no_probe() {
    let user = r#"{ user: a, password: a, permissions: { publish: { deny: "$JS.API.STREAM.DELETE.*" } } }"#;
    let nats = peers(None, format!("authorization {{ users: [{user}] }}\nno_auth_user: a"));
    let (store, options) = filled(&nats, &[2]).await;
    store.log().raise_replicas(&[1], 3).await.unwrap();
    assert_eq!(streams(&options).await, ["KV_x_meta", "x_log_r1_1", "x_producers"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_start_does_not_add_replicas_of_the_metadata_that_do_not_fit() {
    let nats = peers(None, limited_account(8 * MIB));
    let with = |replicas| JetStreamOptions { replicas, ..options(&nats, "x") };
    let store = JetStreamStore::open(with(Some(1))).await.unwrap();
    for key in 0..12 {
        store.meta().put(&format!("k{key}"), vec![0; 256 << 10].into(), Expect::Any).await.unwrap();
    }
    store.close().await;

    let refused = JetStreamStore::open(with(Some(3))).await.unwrap_err();
    assert!(matches!(refused, OpenError::NoSpace { found: 1, replicas: 3, .. }), "{refused}");
    let store = JetStreamStore::open(with(None)).await.unwrap();
    assert_eq!((store.log().max_replicas(), configured(&with(None), "KV_x_meta").await), (1, 1));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_replica_is_added_to_a_peer_that_is_down() {
    let nats = peers(None, String::new());
    let (store, options) = filled(&nats, &[2]).await;
    let down = (nats.only_peer_of("x_log_r1_1").await.unwrap() + 1) % 3;
    nats.ready().await.unwrap();
    nats.stop(down).unwrap();
    nats.ready().await.unwrap();
    // Earlier attempts can fail because the metadata is electing a leader.
    let is_refused = async || {
        let error = store.log().raise_replicas(&[1], 3).await.unwrap_err().to_string();
        error.contains(&format!("the free storage of peer-{down} is unknown")).then_some(())
    };
    eventually("the refusal names the peer", HANG_TIMEOUT, is_refused).await;
    assert_eq!(configured(&options, "x_log_r1_1").await, 1);
}
