//! Tests a manifest source and the setting `delete_missing_rows` with the preceding release.

use crate::connectors::manifests::{runner, write_manifest};
use crate::support::connect;
use crate::upgrade::release::preceding_server;
use crate::upgrade::{DEADLINE, NodeSlot, single_seat};
use hstream_testkit::nats::{Nats, NatsOptions};
use hstream_testkit::{eventually, server_binary};
use hstreamdb_proto::api::{AlterConnectorConfigRequest, CreateConnectorRequest, GetConnectorRequest};
use serde_json::json;

/// Waits until the description of the connector has a text, and returns it.
async fn until_shown(seat: &NodeSlot, text: &str) -> String {
    eventually(text, DEADLINE, async || {
        let request = GetConnectorRequest { name: "people".into() };
        let shown = format!("{:?}", connect(seat.options.port).await.get_connector(request).await);
        if shown.contains(text) { Ok(shown) } else { Err(shown) }
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "run by dev/upgrade.sh"]
async fn the_preceding_release_keeps_the_new_masks_and_does_not_run_a_source_that_deletes() {
    let old = preceding_server();
    let folder = tempfile::tempdir().unwrap();
    let nats = Nats::start(NatsOptions::for_nodes()).unwrap();
    let manifest = folder.path().join("manifest.yaml");
    write_manifest(&manifest, "pin");
    let mut seat = single_seat(&nats, folder.path());
    seat.options.flags =
        vec!["--io-connector".to_owned(), runner(&format!("--manifest-path {}", manifest.display()))];
    seat.options
        .flags
        .extend(["--io-tasks-path".to_owned(), folder.path().join("tasks").display().to_string()]);
    seat.start(&old);
    let config = json!({"config": {"site": "europe", "pin": "hunter2"}, "interval": "1h"}).to_string();
    let request = CreateConnectorRequest {
        name: "people".into(),
        r#type: "SOURCE".into(),
        target: "api".into(),
        config,
    };
    connect(seat.options.port).await.create_connector(request).await.unwrap();

    seat.replace(&server_binary());
    assert!(!until_shown(&seat, "europe").await.contains("hunter2"));
    let config = json!({"config": {}, "delete_missing_rows": true}).to_string();
    let request = AlterConnectorConfigRequest { name: "people".into(), config };
    connect(seat.options.port).await.alter_connector_config(request).await.unwrap();

    seat.replace(&old);
    assert!(!until_shown(&seat, "the source setting delete_missing_rows").await.contains("hunter2"));
}
