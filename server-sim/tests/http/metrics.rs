//! Tests of `/metrics` and of the metric names that other files refer to.

use super::{Answer, ask, with_http};
use crate::support::consumer::Consumer;
use crate::support::fetch::subscribe;
use crate::support::*;
use axum::http::Method;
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
async fn every_name_is_there_from_the_start_and_what_others_are_told_of_exists() {
    let dir = tempfile::tempdir().unwrap();
    let node = TestNode::start_with(with_http(dir.path())).await;
    let (families, samples) = names(&scrape(node.node.http_address().unwrap()).await);
    for path in READERS {
        let named = named_in(path);
        assert!(named.len() >= 8, "{path}: {named:?}");
        let unknown: Vec<&String> = named.difference(&samples).collect();
        assert_eq!(unknown, [""; 0], "{path} names what no node tells");
    }
    let manual = named_in("docs/metrics.md");
    assert_eq!(
        manual.difference(&families).collect::<Vec<_>>(),
        [""; 0],
        "docs/metrics.md names what no node tells"
    );
    assert_eq!(families.difference(&manual).collect::<Vec<_>>(), [""; 0], "docs/metrics.md leaves out");
    node.stop().await;
}

#[tokio::test]
async fn what_happens_is_in_the_next_answer() {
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
