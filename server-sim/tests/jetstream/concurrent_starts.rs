//! Tests of nodes that start concurrently on new NATS servers.

use crate::support::subscribing::subscribe;
use futures::StreamExt as _;
use hstream_server::store::jetstream::{JetStreamOptions, JetStreamStore};
use hstream_testkit::nats::{Nats, NatsOptions};
use serde_json::{Value, json};
use std::collections::BTreeMap;

const STREAMS: [&str; 2] = ["KV_x_meta", "x_producers"];

async fn ask(client: &async_nats::Client, verb: &str, request: &Value) -> Value {
    let answer = client.request(format!("$JS.API.{verb}"), request.to_string().into()).await.unwrap();
    serde_json::from_slice(&answer.payload).unwrap()
}

/// Answers stream info requests in place of NATS. The first `missing` replies for each stream are "not found".
async fn answer(client: async_nats::Client, missing: usize) {
    let mut left = BTreeMap::from(STREAMS.map(|stream| (stream.to_owned(), missing)));
    let mut asked = subscribe(&client, "info.*").await;
    while let Some(message) = asked.next().await {
        let name = message.subject.trim_start_matches("info.");
        let left = left.get_mut(name).unwrap();
        let streams = ask(&client, "STREAM.LIST", &json!({})).await;
        let mut found = streams["streams"].as_array().into_iter().flatten();
        let found = found.find(|found| found["config"]["name"] == name).filter(|_| *left == 0);
        *left = left.saturating_sub(1);
        let missing = json!({ "code": 404, "err_code": 10059, "description": "stream not found" });
        let answer = found.cloned().unwrap_or_else(|| json!({ "error": missing }));
        client.publish(message.reply.unwrap(), answer.to_string().into()).await.unwrap();
    }
}

/// A stream name is taken as soon as another node requests it, but NATS reports the stream as missing for a while.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn open_waits_for_a_nats_stream_that_another_node_is_creating() {
    let mappings = STREAMS.map(|stream| format!("\"$JS.API.STREAM.INFO.{stream}\": \"info.{stream}\""));
    let further = format!("mappings {{ {} }}", mappings.join(", "));
    let nats = Nats::start(NatsOptions { further, ..NatsOptions::for_nodes() }).unwrap();
    let client = async_nats::connect(nats.urls()).await.unwrap();
    let mut options = JetStreamOptions::new(nats.store_url("x").parse().unwrap());
    options.open_within = hstream_testkit::HANG_TIMEOUT;

    let honest = tokio::spawn(answer(client.clone(), 0));
    JetStreamStore::open(options.clone()).await.unwrap().close().await;
    honest.abort();
    let _ = honest.await;
    // The existing streams must differ from this node's configuration, so that NATS reports the names as taken.
    for stream in STREAMS {
        let streams = ask(&client, "STREAM.LIST", &json!({})).await;
        let found =
            streams["streams"].as_array().unwrap().iter().find(|found| found["config"]["name"] == stream);
        let mut config = found.unwrap()["config"].clone();
        config["description"] = json!("changed");
        let changed = ask(&client, &format!("STREAM.UPDATE.{stream}"), &config).await;
        assert_eq!(changed["config"]["description"], "changed", "{changed}");
    }
    let late = tokio::spawn(answer(client, 2));
    JetStreamStore::open(options).await.unwrap().close().await;
    late.abort();
}
