//! Tests of opening new stores and stores whose metadata is missing.

use super::{ask, options, streams};
use crate::JetStreamStore;
use bytes::Bytes;
use hstream_store::Expect;
use hstream_store::contract::{batch, spec};
use hstream_testkit::nats::{Nats, NatsOptions};
use hstream_testkit::{HANG_TIMEOUT, eventually};
use serde_json::json;

async fn with_records(nats: &Nats) -> JetStreamStore {
    let store = JetStreamStore::open(options(nats, "x")).await.unwrap();
    store.log().create_shards(&[spec(1)]).await.unwrap();
    store.log().append(1, batch("record")).await.unwrap();
    store
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_deleted_bucket_is_reported_and_not_created_again() {
    for peers in [1, 3] {
        let nats = Nats::start(NatsOptions { peers, ..NatsOptions::for_nodes() }).unwrap();
        let (running, options) = (with_records(&nats).await, options(&nats, "x"));
        ask(&options, "STREAM.DELETE.KV_x_meta", json!({})).await;

        let refused = JetStreamStore::open(options.clone()).await.unwrap_err().to_string();
        for part in
            ["records and no metadata", "restore was interrupted", "KV_x_meta was deleted", "x_log_r1_1"]
        {
            assert!(refused.contains(part), "{part}: {refused}");
        }
        eventually("the running node names the bucket", HANG_TIMEOUT, async || {
            let error = running.meta().get("key").await.unwrap_err().to_string();
            error.contains("the metadata bucket KV_x_meta was deleted").then_some(())
        })
        .await;
        assert_eq!(streams(&options).await, ["x_log_r1_1", "x_producers"]);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_purged_bucket_is_refused_also_after_a_running_node_has_written_to_it() {
    let nats = Nats::start(NatsOptions::for_nodes()).unwrap();
    let (running, options) = (with_records(&nats).await, options(&nats, "x"));
    ask(&options, "STREAM.PURGE.KV_x_meta", json!({})).await;
    for _ in 0..2 {
        let refused = JetStreamStore::open(options.clone()).await.unwrap_err().to_string();
        assert!(refused.contains("records and no metadata"), "{refused}");
        running.meta().put("lease", Bytes::new(), Expect::Any).await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nodes_found_a_cluster_together_while_the_first_ones_create_shards() {
    let nats = Nats::start(NatsOptions { peers: 3, ..NatsOptions::for_nodes() }).unwrap();
    for name in ["a", "a_log", "b"] {
        let nodes = (1..=5).map(|shard| {
            let options = options(&nats, name);
            async move {
                let store = JetStreamStore::open(options).await.unwrap();
                // Other tests cover lanes that are created on a busy machine.
                let _ = store.log().create_shards(&[spec(shard * 8)]).await;
                store.close().await;
            }
        });
        futures::future::join_all(nodes).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_user_that_may_not_list_streams_founds_a_cluster() {
    let user = r#"{ user: a, password: a, permissions: { publish: { deny: "$JS.API.STREAM.NAMES" } } }"#;
    let further = format!("authorization {{ users: [{user}] }}\nno_auth_user: a");
    let nats = Nats::start(NatsOptions { further, ..NatsOptions::for_nodes() }).unwrap();
    with_records(&nats).await.close().await;
}
