//! Tests of sources whose command names a manifest. The fixture source takes the place of the runner, and the guide to
//! Airbyte runs the real one.

use super::io_node::{IoNode, fixture, python};
use hstream_testkit::Store;
use hstreamdb::admin::ConnectorKind;
use hstreamdb_proto::api::Connector;
use serde_json::{Value, json};
use std::path::Path;

const MASK: &str = "**********";

/// Writes a manifest that marks one field as secret.
pub fn write_manifest(path: &Path, secret: &str) {
    let fields = format!("{{site: {{}}, api_key: {{}}, {secret}: {{airbyte_secret: true}}}}");
    let text = format!("spec:\n  connection_specification:\n    properties: {fields}\n");
    std::fs::write(path, text).expect("a manifest");
}

/// Returns the value of `--io-connector` for the source `api`, with further arguments.
pub fn runner(arguments: &str) -> String {
    format!(
        "source api {} -S -E {} {{}} --runner yes {arguments}",
        python().display(),
        fixture("source.py").display()
    )
}

async fn node_with(manifest: &Path) -> IoNode {
    let command = runner(&format!("--manifest-path {}", manifest.display()));
    IoNode::start_with(Store::default(), &["--io-connector".to_owned(), command]).await
}

fn own_config(connector: &Connector) -> Value {
    serde_json::from_str::<Value>(&connector.config).expect("JSON")["config"].take()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_specification_and_the_secrets_come_from_the_manifest() {
    let folder = tempfile::tempdir().unwrap();
    let manifest = folder.path().join("manifest.yaml");
    let node = node_with(&manifest).await;
    let client = node.library().await;
    let missing = client.connector_spec(ConnectorKind::Source, "api").await.unwrap_err().to_string();
    assert!(missing.contains(manifest.to_str().unwrap()), "{missing}");

    write_manifest(&manifest, "pin");
    let spec = format!("{:?}", client.connector_spec(ConnectorKind::Source, "api").await.unwrap());
    assert!(spec.contains("site") && !spec.contains("__injected"), "{spec}");
    let log = json!({"type": "LOG", "log": {"level": "INFO", "message": "GET /?pin=hunter2 answered"}});
    let events = json!([{"at": 1, "do": "say", "message": log}]);
    let own =
        json!({"site": "eu", "pin": "hunter2", "api_key": "hunter3", "code": "hunter4", "events": events});
    node.create("people", "SOURCE", "api", &json!({"config": own})).await.unwrap();
    let shown = own_config(&node.reaches("people", "COMPLETED").await);
    assert_eq!(
        [&shown["site"], &shown["pin"], &shown["api_key"], &shown["code"]],
        ["eu", MASK, MASK, "hunter4"]
    );
    node.until_logged("people", &format!("pin={MASK} answered")).await;

    // The secret has another name in the next version of the manifest.
    write_manifest(&manifest, "code");
    let shown = node.until("people", "masked", |now| own_config(now)["code"] == MASK).await;
    assert_eq!(own_config(&shown)["pin"], MASK);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn injected_fields_are_neither_accepted_from_users_nor_stored_from_the_runner() {
    let folder = tempfile::tempdir().unwrap();
    let manifest = folder.path().join("manifest.yaml");
    write_manifest(&manifest, "pin");
    let node = node_with(&manifest).await;
    let client = node.library().await;
    let update = |command: &str, pin: &str| {
        let config = json!({"pin": pin, "__injected_declarative_manifest": {}});
        let control =
            json!({"type": "CONNECTOR_CONFIG", "emitted_at": 1, "connectorConfig": {"config": config}});
        json!({"at": 0, "command": command, "do": "say", "message": {"type": "CONTROL", "control": control}})
    };
    let own = json!({"notes": node.notes.folder("people"), "events": [update("check", "second"), update("read", "third")]});
    node.create("people", "SOURCE", "api", &json!({"config": own})).await.unwrap();
    let shown = own_config(&node.reaches("people", "COMPLETED").await);
    assert_eq!((&shown["pin"], shown.get("__injected_declarative_manifest")), (&json!(MASK), None));
    assert_eq!(node.notes.starts("people", "read")[0]["config"]["pin"], "second");

    for field in ["__injected_components_py", "__injected_declarative_manifest"] {
        let config =
            json!({"config": {"notes": node.notes.folder("refused"), "pin": "first", field: "text"}});
        let listed = client.discover_source_streams("api", &config.to_string()).await;
        let refusals = [
            node.create("refused", "SOURCE", "api", &config).await.unwrap_err().to_string(),
            node.alter("people", &config).await.unwrap_err().to_string(),
            listed.unwrap_err().to_string(),
        ];
        assert!(refusals.iter().all(|text| text.contains(field)), "{refusals:?}");
    }
    assert!(
        node.notes.starts("refused", "check").is_empty()
            && node.notes.starts("refused", "discover").is_empty()
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn connectors_that_were_stored_with_the_runners_specification_follow_the_manifest() {
    let before = runner("");
    let mut node = IoNode::start_with(Store::default(), &["--io-connector".to_owned(), before.clone()]).await;
    for (name, field) in
        [("refreshed", "__injected_declarative_manifest"), ("with_code", "__injected_components_py")]
    {
        let own = json!({"notes": node.notes.folder(name), "site": "eu", "pin": "hunter2", field: {"version": "1"}});
        node.create(name, "SOURCE", "api", &json!({"config": own})).await.unwrap();
        assert_eq!(own_config(&node.reaches(name, "COMPLETED").await)["pin"], MASK);
    }
    node.stop();
    let manifest = node.folder().join("manifest.yaml");
    write_manifest(&manifest, "pin");
    node.remove_option(&before);
    node.add_flag("--io-connector");
    node.add_flag(&runner(&format!("--manifest-path={}", manifest.display())));
    node.start_again().await;
    let shown = own_config(&node.until("refreshed", "updated", |now| own_config(now)["site"] == "eu").await);
    assert_eq!((&shown["pin"], shown.get("__injected_declarative_manifest")), (&json!(MASK), None));

    node.resume("with_code").await;
    let failed = format!("{:?}", node.reaches("with_code", "FAILED").await);
    assert!(failed.contains("must not have the field") && !failed.contains("hunter2"), "{failed}");
    assert_eq!(node.notes.starts("with_code", "read").len(), 1);
    node.alter("with_code", &json!({"config": {"pin": "hunter2", "__injected_components_py": null}}))
        .await
        .unwrap();
    node.reaches("with_code", "COMPLETED").await;
}
