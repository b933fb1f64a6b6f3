//! Tests of `/metrics` and of the metric names that other files refer to.

use super::{Answer, ask, with_http};
use crate::support::consumer::Consumer;
use crate::support::fetch::{subscribe, subscription};
use crate::support::management::{expire, manage, shard_lag};
use crate::support::worker::{Worker, create_with};
use crate::support::*;
use axum::http::Method;
use hstreamdb_proto::api::{
    GetStreamRequest, ReadShardStreamRequest, SpecialOffset, StreamOffset, TrimStreamRequest, stream_offset,
};
use hstreamdb_proto::directives::Directive;
use hstreamdb_proto::management::AlterStreamRequest;
use hstreamdb_proto::metadata::BACKOFF_BASE_MS;
use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::path::Path;

/// Files in this repository that refer to metrics by name.
const READERS: [&str; 2] = ["deploy/grafana/hstream.json", "deploy/helm/hstream/alerts.yaml"];

async fn scrape(address: SocketAddr) -> String {
    let Answer { status, headers, body } = ask(address, Method::GET, "/metrics", &[], "").await;
    assert_eq!(status, 200, "{body}");
    assert_eq!(headers["content-type"], "text/plain; version=0.0.4; charset=utf-8");
    body
}

/// Returns the value of a sample, given its exact name and labels.
fn value(text: &str, sample: &str) -> f64 {
    let found = text.lines().find_map(|line| line.strip_prefix(sample)?.strip_prefix(' '));
    found.unwrap_or_else(|| panic!("{sample} is in\n{text}")).parse().unwrap()
}

/// Returns the metric family names and the sample names that can be queried.
fn names(text: &str) -> (BTreeSet<String>, BTreeSet<String>) {
    let (mut families, mut samples) = (BTreeSet::new(), BTreeSet::new());
    for line in text.lines().filter_map(|line| line.strip_prefix("# TYPE ")) {
        let (name, kind) = line.split_once(' ').unwrap();
        assert!(families.insert(name.to_owned()), "{name} is there twice");
        match kind {
            "histogram" => samples.extend(["_bucket", "_sum", "_count"].map(|end| format!("{name}{end}"))),
            _ => _ = samples.insert(name.to_owned()),
        }
    }
    (families, samples)
}

/// Returns all metric names in a file of this repository.
fn named_in(path: &str) -> BTreeSet<String> {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(path);
    let text = std::fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()));
    let words = text.split(|letter: char| !letter.is_ascii_alphanumeric() && letter != '_');
    let named = words.filter(|word| ["hstream_", "process_"].iter().any(|start| word.starts_with(start)));
    named.map(str::to_owned).collect()
}

#[tokio::test]
async fn documented_metric_names_match_the_metrics_exported_at_startup() {
    let dir = tempfile::tempdir().unwrap();
    let node = TestNode::start_with(with_http(dir.path())).await;
    let (families, samples) = names(&scrape(node.node.http_address().unwrap()).await);
    for path in READERS {
        let named = named_in(path);
        assert!(named.len() >= 8, "{path}: {named:?}");
        let unknown: Vec<&String> = named.difference(&samples).collect();
        assert_eq!(unknown, [""; 0], "{path} names what no node tells");
    }
    let manual = named_in("docs/reference/server/metrics.md");
    assert_eq!(
        manual.difference(&families).collect::<Vec<_>>(),
        [""; 0],
        "docs/reference/server/metrics.md names what no node tells"
    );
    assert_eq!(
        families.difference(&manual).collect::<Vec<_>>(),
        [""; 0],
        "docs/reference/server/metrics.md leaves out"
    );
    node.stop().await;
}

#[tokio::test]
async fn next_scrape_reflects_appends_and_acks() {
    let dir = tempfile::tempdir().unwrap();
    let mut node = TestNode::start_with(with_http(dir.path())).await;
    let address = node.node.http_address().unwrap();
    let shards = create(&mut node.client, "s", 2).await;
    subscribe(&mut node.client, "sub", "s").await;
    let records = || batch(vec![record("", "a"), record("", "b"), record("", "c")]);
    for shard in &shards {
        node.client.append(append_request(*shard, records())).await.unwrap();
    }
    let text = scrape(address).await;
    let lag = r#"hstream_subscription_lag_records{subscription="sub",stream="s"}"#;
    let published = r#"hstream_exporter_stream_append_in_records{stream="s",server_host="127.0.0.1"}"#;
    assert_eq!((value(&text, lag), value(&text, published)), (6.0, 6.0));
    assert!(value(&text, r#"hstream_subscription_lag_seconds{subscription="sub",stream="s"}"#) > 0.0);
    assert_eq!(value(&text, r#"hstream_node_phase{phase="running"}"#), 1.0);
    assert_eq!(value(&text, r#"hstream_cluster_members{state="alive"}"#), 1.0);
    assert_eq!((value(&text, "hstream_shards"), value(&text, "hstream_lease_valid")), (2.0, 1.0));
    assert_eq!(value(&text, "hstream_append_seconds_count"), 2.0);
    assert!(value(&text, "hstream_append_seconds_sum") > 0.0);
    assert!(value(&text, r#"hstream_limit_used{limit="connections"}"#) >= 1.0);
    assert!(value(&text, "process_resident_memory_bytes") > 1e6);

    let mut consumer = Consumer::attach(&node.client, "sub", "c").await.unwrap();
    consumer.take().await;
    consumer.take().await;
    poll("the lag goes", async || value(&scrape(address).await, lag) == 0.0).await;
    let text = scrape(address).await;
    assert_eq!(value(&text, r#"hstream_subscription_lag_seconds{subscription="sub",stream="s"}"#), 0.0);
    assert_eq!(value(&text, r#"hstream_subscription_consumers{subscription="sub",stream="s"}"#), 1.0);
    consumer.finish().await;

    let open = ask(
        address,
        Method::GET,
        "/metrics",
        &[("accept", "application/openmetrics-text;version=1.0.0")],
        "",
    )
    .await;
    assert_eq!(open.headers["content-type"], "application/openmetrics-text; version=1.0.0; charset=utf-8");
    assert!(open.body.ends_with("# EOF\n"));
    assert_eq!(value(&open.body, published), 6.0, "names do not depend on the format");
    node.stop().await;
}

const LAG: &str = r#"hstream_subscription_lag_records{subscription="sub",stream="s"}"#;

/// Scrapes until the lag of `sub` is no estimate.
async fn exact_scrape(address: SocketAddr) -> String {
    let mut text = String::new();
    poll("the lag is exact", async || {
        text = scrape(address).await;
        value(&text, r#"hstream_subscription_lag_is_estimate{subscription="sub",stream="s"}"#) == 0.0
    })
    .await;
    text
}

#[tokio::test]
async fn the_lag_of_uneven_batches_is_exact_after_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    let mut node = TestNode::start_with(with_http(dir.path())).await;
    let shard = create(&mut node.client, "s", 1).await[0];
    subscribe(&mut node.client, "sub", "s").await;
    for _ in 0..100 {
        node.client.append(append_request(shard, batch(vec![record("", "x"); 100]))).await.unwrap();
    }
    append(&mut node.client, shard, "last").await;
    let before = shard_lag(node.node.address(), "sub").await;
    assert_eq!((before.records, before.is_estimate), (10_001, false));
    node.stop().await;

    let node = TestNode::start_with(with_http(dir.path())).await;
    let address = node.node.http_address().unwrap();
    assert_eq!(value(&scrape(address).await, LAG), 10_001.0, "in the first scrape");
    exact_scrape(address).await;
    assert_eq!(shard_lag(node.node.address(), "sub").await, before);
    for (path, field) in [
        ("/v1/subscriptions/sub/lag", "records"),
        ("/console/subscriptions/sub", "records_behind"),
        ("/console/streams/s", "records"),
    ] {
        poll(path, async || {
            let body = ask(address, Method::GET, path, &[], "").await.body;
            let answer: serde_json::Value = serde_json::from_str(&body).unwrap();
            assert_eq!(answer[field], 10_001, "{answer}");
            answer["is_estimate"] == false
        })
        .await;
    }
    node.stop().await;
}

#[tokio::test]
async fn stored_acknowledgements_after_a_delayed_record_are_not_in_the_lag() {
    let dir = tempfile::tempdir().unwrap();
    let mut node = TestNode::start_with(with_http(dir.path())).await;
    let shard = create(&mut node.client, "s", 1).await[0];
    let backoff = [(BACKOFF_BASE_MS, "3600000")];
    create_with(&mut node.client, subscription("sub", "s", 600), &backoff, None).await.unwrap();
    let mut worker = Worker::attach(&node.client, "sub").await.unwrap();
    let delayed = append(&mut node.client, shard, "delayed").await;
    worker.expect(&["delayed"], 1).await;
    worker.report(Directive::Nack(None), delayed, "").await;
    for payload in ["a", "b", "c"] {
        append(&mut node.client, shard, payload).await;
        let ids = worker.expect(&[payload], 1).await;
        worker.consumer.ack(ids).await;
    }
    worker.finish().await;
    append(&mut node.client, shard, "new").await;
    node.stop().await;

    // The subscription does not run now, so the metric comes from its checkpoint and its snapshot.
    let node = TestNode::start_with(with_http(dir.path())).await;
    assert_eq!(value(&exact_scrape(node.node.http_address().unwrap()).await, LAG), 2.0);
    node.stop().await;
}

#[tokio::test]
async fn calls_and_requests_are_counted_by_method_and_status() {
    let dir = tempfile::tempdir().unwrap();
    let mut node = TestNode::start_with(with_http(dir.path())).await;
    let address = node.node.http_address().unwrap();
    let shard_id = create(&mut node.client, "s", 1).await[0];
    for payload in ["a", "b"] {
        append(&mut node.client, shard_id, payload).await;
    }
    node.client.get_stream(GetStreamRequest { name: "missing".into() }).await.unwrap_err();
    node.extension::<(), ()>("/hstream.server.HStreamApi/Invented", ()).await.unwrap_err();
    let follow = ReadShardStreamRequest { shard_id, ..Default::default() };
    drop(node.client.read_shard_stream(follow).await.unwrap());
    for path in ["/v1/subscriptions/one", "/v1/subscriptions/other", "/invented"] {
        assert_eq!(ask(address, Method::GET, path, &[], "").await.status, 404);
    }
    let cancelled = r#"hstream_calls_total{method="ReadShardStream",status="CANCELLED"} 1"#;
    poll("the read has ended", async || scrape(address).await.contains(cancelled)).await;
    let text = scrape(address).await;
    for (sample, count) in [
        (r#"hstream_calls_total{method="Append",status="OK"}"#, 2.0),
        (r#"hstream_calls_total{method="GetStream",status="NOT_FOUND"}"#, 1.0),
        (r#"hstream_calls_total{method="other",status="UNIMPLEMENTED"}"#, 1.0),
        (
            r#"hstream_http_requests_total{method="GET",route="/v1/subscriptions/{subscription}",status="404"}"#,
            2.0,
        ),
        (r#"hstream_http_requests_total{method="GET",route="other",status="404"}"#, 1.0),
    ] {
        assert_eq!(value(&text, sample), count, "{sample}");
    }
    assert!(!text.to_lowercase().contains("invented"), "{text}");
    node.stop().await;
}

#[tokio::test]
async fn records_that_a_trim_or_a_limit_removes_unread_are_counted() {
    let dir = tempfile::tempdir().unwrap();
    let mut node = TestNode::start_with(with_http(dir.path())).await;
    let (address, client) = (node.node.http_address().unwrap(), &mut node.client);
    let name = |id| {
        format!(r#"hstream_subscription_removed_unread_records_total{{subscription="{id}",stream="{id}"}}"#)
    };
    let streams = ["trimmed", "limited", "expired", "consumed"];
    let mut shards = Vec::new();
    for stream in streams {
        shards.push(create(client, stream, 1).await[0]);
        subscribe(client, stream, stream).await;
        poll("the node counts", async || scrape(address).await.contains(&name(stream))).await;
    }
    let mut consumer = Consumer::attach(client, "consumed", "c").await.unwrap();
    for _ in 0..4 {
        for shard in &shards {
            client.append(append_request(*shard, batch(vec![record("", "a"); 3]))).await.unwrap();
        }
        consumer.take().await;
    }
    for stream in ["consumed", "trimmed"] {
        let latest = stream_offset::Offset::SpecialOffset(SpecialOffset::Latest as i32);
        let trim_point = Some(StreamOffset { offset: Some(latest) });
        client.trim_stream(TrimStreamRequest { stream_name: stream.into(), trim_point }).await.unwrap();
    }
    // A size limit keeps the newest batch.
    let limit =
        AlterStreamRequest { stream_name: "limited".into(), retention_bytes: Some(1), ..Default::default() };
    manage(node.node.address(), limit).await.unwrap();
    poll("the records expire", async || expire(node.node.address(), "expired").await == 0).await;
    poll("they are counted", async || {
        let text = scrape(address).await;
        streams.map(|stream| value(&text, &name(stream))) == [12.0, 9.0, 12.0, 0.0]
    })
    .await;
    consumer.finish().await;
    node.stop().await;
}
