//! Tests of included connectors in a cluster whose nodes have different registrations.

use super::included::registered_sink;
use super::io_node::TIMEOUT;
use crate::support::{connect, create};
use hstream_testkit::nats::{Nats, NatsOptions};
use hstream_testkit::{ServerOptions, ServerProcess, Store, eventually, free_port};
use hstreamdb::{
    Client,
    admin::{ConnectorKind, ConnectorState},
};
use serde_json::json;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn included_connectors_fail_over_and_registered_ones_wait_for_their_program() {
    let folder = tempfile::tempdir().unwrap();
    let nats = Nats::start(NatsOptions::for_nodes()).unwrap();
    let internal = [free_port(), free_port()];
    let seeds = internal.map(|port| format!("127.0.0.1:{port}")).join(",");
    let start = |id: usize| {
        let mut options = ServerOptions::new(folder.path().join(format!("node-{id}")));
        options.binary = env!("CARGO_BIN_EXE_hstream-server").into();
        options.store = Store::At(nats.store_url("included"));
        (options.port, options.internal_port) = (free_port(), internal[id - 1]);
        let tasks = folder.path().join(format!("tasks-{id}")).display().to_string();
        let flags = [
            "--server-id",
            &id.to_string(),
            "--seed-nodes",
            &seeds,
            "--auto-init",
            "--io-tasks-path",
            &tasks,
        ];
        options.flags = flags.map(str::to_owned).into();
        options.flags.extend((id == 2).then(|| registered_sink("blackhole")).into_iter().flatten());
        tokio::task::spawn_blocking(move || ServerProcess::start(&options).unwrap())
    };
    let (first, second) = tokio::try_join!(start(1), start(2)).unwrap();
    let client = Client::connect(&first.url()).await.unwrap();
    create(&mut connect(first.port()).await, "items", 1).await;
    eventually("the registration of node 2", TIMEOUT, async || {
        let spec = client.connector_spec(ConnectorKind::Sink, "blackhole").await.ok()?;
        (!spec.to_lowercase().contains("blackhole")).then_some(())
    })
    .await;

    let no_files = client
        .create_connector("f", ConnectorKind::Sink, "files", r#"{"stream": "items"}"#)
        .await
        .unwrap_err();
    assert!(no_files.to_string().contains("--io-export-path"), "a shared store has no default: {no_files}");
    // Names are placed by their hash, so several reach both nodes.
    let mut owners = Vec::new();
    for number in 0..4 {
        let config =
            json!({"stream": "items", "file": folder.path().join(format!("{number}.jsonl"))}).to_string();
        let sink = client
            .create_connector(&format!("sink{number}"), ConnectorKind::Sink, "blackhole", &config)
            .await;
        assert_eq!(sink.unwrap().node, "2");
        let source = client
            .create_connector(&format!("source{number}"), ConnectorKind::Source, "generator", "{}")
            .await;
        owners.push(source.unwrap().node);
    }
    assert!(owners.iter().any(|node| node == "2"), "{owners:?}");

    tokio::task::spawn_blocking(move || second.stop()).await.unwrap().unwrap();
    eventually("the takeover of the sources alone", TIMEOUT, async || {
        let all = client.list_connectors().await.map_err(|error| error.to_string())?;
        let is_settled = all.iter().all(|one| match one.kind {
            ConnectorKind::Source => one.state == ConnectorState::Running && one.node == "1",
            _ => one.docker_status.contains("no running node has the sink"),
        });
        if is_settled && all.len() == 8 { Ok(()) } else { Err(format!("{all:?}")) }
    })
    .await;
}
