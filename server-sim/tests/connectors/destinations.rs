//! Tests of sink connectors: contents, schemas, offsets, and the handling of state messages.

use super::io_node::{Delivered, IoNode, append_items, append_texts, up_to};
use crate::support::create;
use hstream_testkit::Store;
use hstream_testkit::nats::Nats;
use hstreamdb_proto::api::{Connector, RecordId};
use serde_json::{Value, json};
use std::process::Command;
use std::str::FromStr as _;

/// Configures frequent state messages, so that tests need few records.
fn often() -> Value {
    json!({"state_every": {"records": 10, "time": "200ms"}})
}

fn ids(delivered: &[Delivered]) -> Vec<u64> {
    delivered.iter().map(|record| record.members["id"].parse().expect("a number")).collect()
}

/// Returns the record up to which the destination has confirmed a single-shard stream.
fn confirmed(sink: &Connector) -> Option<RecordId> {
    let offset = sink.offsets.first()?.fields.get("offset")?;
    match offset.kind.as_ref()? {
        prost_types::value::Kind::StringValue(text) => RecordId::from_str(text).ok(),
        other => panic!("{other:?} is no offset"),
    }
}

/// Waits until the destination has confirmed the last record that it was given.
async fn until_confirmed(node: &IoNode, name: &str) {
    let delivered = node.delivered(name);
    let last = delivered.iter().map(|record| RecordId::from_str(&record.id).expect("a record id"));
    let last = last.max_by_key(|id| (id.batch_id, id.batch_index));
    node.until(name, "confirmed to the last record", |now| confirmed(now) == last).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_destination_gets_the_text_of_every_record() {
    let node = IoNode::start().await;
    create(&mut node.client(), "items", 1).await;
    let texts = [
        r#"{"id": 1, "price": 1.2500, "large": 9007199254740993, "huge": 1.8e308}"#,
        r#"{"id":2,"nested":{"a":[1.0,null]},"text":"\u00e4 ä \" }"}"#,
        "{}",
    ];
    append_texts(&node, "items", texts.map(str::to_owned)).await;
    node.sink("lake", "items", json!({}), often()).await;
    let delivered = node.until_delivered("lake", 3).await;
    let members = |record: &Delivered| {
        let members = record.members.iter().map(|(name, value)| (name.clone(), value.clone()));
        members.collect::<Vec<_>>()
    };
    let of = |pairs: &[(&str, &str)]| {
        pairs.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect::<Vec<_>>()
    };
    let first = [("huge", "1.8e308"), ("id", "1"), ("large", "9007199254740993"), ("price", "1.2500")];
    let second = [("id", "2"), ("nested", r#"{"a":[1.0,null]}"#), ("text", r#""\u00e4 ä \" }""#)];
    assert_eq!(members(&delivered[0]), of(&first));
    assert_eq!(members(&delivered[1]), of(&second));
    assert_eq!(members(&delivered[2]), of(&[]));
    assert_eq!(node.notes.text("lake", "undeclared"), "");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn non_object_payloads_are_wrapped() {
    let node = IoNode::start().await;
    create(&mut node.client(), "items", 1).await;
    append_texts(&node, "items", ["plain text".to_owned(), "[1, 2]".to_owned()]).await;
    node.sink("lake", "items", json!({}), often()).await;
    let delivered = node.until_delivered("lake", 2).await;
    assert_eq!(delivered[0].members["_payload"], "\"plain text\"");
    assert_eq!(delivered[1].members["_payload"], "\"[1, 2]\"");
    assert_eq!(node.notes.text("lake", "undeclared"), "");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_field_widens_the_schema_and_loses_nothing() {
    let node = IoNode::start().await;
    create(&mut node.client(), "items", 1).await;
    append_items(&node, "items", 1..=20).await;
    node.sink("lake", "items", json!({}), often()).await;
    node.until_delivered("lake", 20).await;
    append_texts(&node, "items", (21..=40).map(|id| format!(r#"{{"id": {id}, "colour": "blue"}}"#))).await;
    let delivered = node.until_delivered("lake", 40).await;
    assert_eq!(ids(&delivered), up_to(40), "none is repeated");
    assert_eq!(delivered[20].members["colour"], "\"blue\"");
    // Upstream destinations would have dropped undeclared fields.
    assert_eq!(node.notes.text("lake", "undeclared"), "");
    let runs = node.notes.starts("lake", "write");
    let schema = |run: &Value| run["catalog"]["streams"][0]["stream"]["json_schema"]["properties"].clone();
    assert!(schema(&runs[0]).get("colour").is_none());
    assert!(schema(&runs[runs.len() - 1]).get("colour").is_some());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn records_before_and_after_a_pause_arrive_once() {
    let node = IoNode::start().await;
    create(&mut node.client(), "items", 1).await;
    append_items(&node, "items", 1..=95).await;
    node.sink("lake", "items", json!({"echo": "late"}), often()).await;
    node.until_delivered("lake", 95).await;
    node.pause("lake").await;
    node.reaches("lake", "STOPPED").await;
    until_confirmed(&node, "lake").await;
    append_items(&node, "items", 96..=120).await;
    node.resume("lake").await;
    assert_eq!(ids(&node.until_delivered("lake", 120).await), up_to(120));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn echoed_state_confirms_all_earlier_states() {
    let node = IoNode::start().await;
    create(&mut node.client(), "items", 1).await;
    append_items(&node, "items", 1..=95).await;
    node.sink("lake", "items", json!({"echo": "third"}), often()).await;
    node.until_delivered("lake", 95).await;
    node.until("lake", "confirmed", |now| confirmed(now).is_some()).await;
    node.pause("lake").await;
    node.resume("lake").await;
    append_items(&node, "items", 96..=100).await;
    // Records after the last echoed state are redelivered.
    let delivered = ids(&node.until_delivered("lake", 100).await);
    let again = delivered.len() - 100;
    assert!(again <= 35, "{again} records came again");
    assert_eq!(delivered[..95], up_to(95));
    assert_eq!(delivered[95..], (96 - again as u64..=100).collect::<Vec<_>>());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sink_from_latest_skips_existing_records() {
    let node = IoNode::start().await;
    create(&mut node.client(), "items", 1).await;
    append_items(&node, "items", 1..=20).await;
    let mut ours = often();
    ours["from"] = json!("latest");
    ours["schema"] = json!({"properties": {"id": {"type": "integer"}, "name": {"type": "string"}}});
    node.sink("lake", "items", json!({}), ours).await;
    append_items(&node, "items", 21..=40).await;
    let delivered = ids(&node.until_delivered("lake", 20).await);
    assert_eq!(delivered, (21..=40).collect::<Vec<_>>());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rotation_restarts_the_program_without_duplicates() {
    let node = IoNode::start().await;
    create(&mut node.client(), "items", 1).await;
    append_items(&node, "items", 1..=100).await;
    let ours = json!({"rotate_after": {"records": 25}});
    node.sink("lake", "items", json!({"echo": "last"}), ours).await;
    assert_eq!(ids(&node.until_delivered("lake", 100).await), up_to(100));
    assert!(node.notes.starts("lake", "write").len() >= 4);
}

mod system {
    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn sink_resumes_from_its_backed_up_offset_after_a_restore() {
        let nats = Nats::shared().unwrap();
        let [before, after] =
            ["before", "after"].map(|name| nats.store_url(&format!("{name}_{}", std::process::id())));
        let mut node = IoNode::start_with(Store::At(before.clone()), &[]).await;
        create(&mut node.client(), "items", 1).await;
        append_items(&node, "items", 1..=20).await;
        node.sink("lake", "items", json!({}), often()).await;
        node.until_delivered("lake", 20).await;
        until_confirmed(&node, "lake").await;
        let backup = node.folder().join("backup");
        let command = |command: &str, store: &str| {
            let mut program = Command::new(env!("CARGO_BIN_EXE_hstream-server"));
            let output = program.arg(command).arg(&backup).args(["--store", store]).output().unwrap();
            assert!(output.status.success(), "{output:?}");
        };
        command("backup", &before);
        append_items(&node, "items", 21..=30).await;
        node.until_delivered("lake", 30).await;
        node.kill();
        command("restore", &after);
        node.start_over(Store::At(after)).await;
        assert_eq!(node.ids("items").await, up_to(20));
        append_items(&node, "items", 31..=35).await;
        // The five new records get new ids: the restored store does not reuse ids.
        assert_eq!(ids(&node.until_delivered("lake", 35).await), up_to(35));
    }
}
