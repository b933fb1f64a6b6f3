//! Tests of connectors in a cluster on NATS: owners die, stop or freeze, and some nodes lack a program.

use super::io_node::{TARGET, TIMEOUT, allowed, id_of, up_to};
use super::kills::{check, endless, plan};
use super::notes::{Notes, processes_below};
use crate::support::{Client as Wire, connect};
use hstream_testkit::nats::{Nats, NatsOptions};
use hstream_testkit::{ServerOptions, ServerProcess, Store, eventually, free_port};
use hstreamdb::{
    Client, Offset,
    admin::{ConnectorInfo, ConnectorKind, ConnectorState},
};
use hstreamdb_proto::api::*;
use hstreamdb_proto::extension::{InspectConnectorRequest, LIST_SOURCE_STREAMS, ListSourceStreamsResponse};
use rand::Rng as _;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Instant;
use tempfile::TempDir;
use tonic::Code;

/// A node and its start options.
struct NodeSlot {
    options: ServerOptions,
    process: Option<ServerProcess>,
}

/// The connector programs that a node may run.
#[derive(Clone, Copy, PartialEq)]
pub enum AllowedPrograms {
    Nothing,
    Source,
    Both,
}

pub struct Cluster {
    seats: Vec<NodeSlot>,
    pub client: Client,
    notes: Notes,
    folder: TempDir,
    _nats: Nats,
}

fn flags(has: AllowedPrograms, tasks: &Path) -> Vec<String> {
    let mut flags = allowed(tasks);
    match has {
        AllowedPrograms::Nothing => drop(flags.drain(..4)),
        AllowedPrograms::Source => drop(flags.drain(2..4)),
        AllowedPrograms::Both => {}
    }
    flags
}

async fn start(options: ServerOptions) -> ServerProcess {
    let start = tokio::task::spawn_blocking(move || ServerProcess::start(&options));
    start.await.expect("no panic").expect("the node starts")
}

impl Cluster {
    /// Starts nodes 1, 2, … with these programs and short leases, and a client of all of them.
    pub async fn start(nodes: &[AllowedPrograms]) -> Cluster {
        Cluster::with_lease(nodes, "3000").await
    }

    pub async fn with_lease(nodes: &[AllowedPrograms], lease_ms: &str) -> Cluster {
        let folder = tempfile::tempdir().expect("a folder");
        let nats = Nats::start(NatsOptions::for_nodes()).expect("a NATS server");
        let internal: Vec<u16> = nodes.iter().map(|_| free_port()).collect();
        let seeds: Vec<String> = internal.iter().map(|port| format!("127.0.0.1:{port}")).collect();
        let options = |at: usize| {
            let (id, seeds) = ((at + 1).to_string(), seeds.join(","));
            let mut options = ServerOptions::new(folder.path().join(format!("node-{id}")));
            options.binary = env!("CARGO_BIN_EXE_hstream-server").into();
            options.store = Store::At(nats.store_url("connectors"));
            (options.port, options.internal_port) = (free_port(), internal[at]);
            options.log = Some(folder.path().join(format!("node-{id}.log")));
            options.flags = flags(nodes[at], &folder.path().join(format!("tasks-{id}")));
            let more = ["--server-id", &id, "--seed-nodes", &seeds, "--auto-init", "--lease-ms", lease_ms];
            options.flags.extend(more.map(str::to_owned));
            options
        };
        let options: Vec<ServerOptions> = (0..nodes.len()).map(options).collect();
        // Start the nodes concurrently, because they wait for each other.
        let processes = futures::future::join_all(options.iter().cloned().map(start)).await;
        let addresses: Vec<String> = options.iter().map(|node| format!("127.0.0.1:{}", node.port)).collect();
        let client = Client::connect(&format!("hstream://{}", addresses.join(","))).await.expect("a client");
        let seats = options.into_iter().zip(processes);
        let seats = seats.map(|(options, process)| NodeSlot { options, process: Some(process) }).collect();
        Cluster { seats, client, notes: Notes::in_folder(folder.path()), folder, _nats: nats }
    }

    pub fn process(&mut self, node: usize) -> ServerProcess {
        self.seats[node - 1].process.take().expect("it runs")
    }

    async fn start_again(&mut self, node: usize) {
        let process = start(self.seats[node - 1].options.clone()).await;
        self.seats[node - 1].process = Some(process);
    }

    /// A connection to one node.
    pub async fn wire(&self, node: usize) -> Wire {
        connect(self.seats[node - 1].options.port).await
    }

    /// Looks up a connector's node through node `asked`.
    pub async fn looked_up(&self, asked: usize, name: &str) -> usize {
        let request =
            LookupResourceRequest { res_type: ResourceType::ResConnector as i32, res_id: name.into() };
        let named = self.wire(asked).await.lookup_resource(request).await.expect("there is one");
        named.into_inner().id as usize
    }

    /// Creates a fixture source with this name.
    async fn source(&self, name: &str, mut own: Value) {
        own["notes"] = json!(self.notes.folder(name));
        let config = json!({"config": own}).to_string();
        let created = self.client.create_connector(name, ConnectorKind::Source, TARGET, &config).await;
        created.expect("it is created");
    }

    /// Creates a fixture sink whose output `delivered(name)` reads.
    async fn sink(&self, name: &str, stream: &str) {
        let own = json!({"notes": self.notes.folder(name), "file": self.file(name)});
        let often = json!({"records": 9, "time": "200ms"});
        let config = json!({"config": own, "stream": stream, "state_every": often}).to_string();
        let created = self.client.create_connector(name, ConnectorKind::Sink, TARGET, &config).await;
        created.expect("it is created");
    }

    fn file(&self, name: &str) -> PathBuf {
        self.folder.path().join(format!("{name}.jsonl"))
    }

    /// Returns the `id` field of each record that a destination has written, in order.
    fn delivered(&self, name: &str) -> Vec<u64> {
        let text = std::fs::read_to_string(self.file(name)).unwrap_or_default();
        // The last line may be incomplete.
        let whole = text.rfind('\n').map_or("", |end| &text[..end]);
        let data = |line: &str| line.parse::<Value>().expect("a record")["record"]["data"].to_string();
        whole.lines().map(|line| id_of(&data(line))).collect()
    }

    /// Returns all records of a stream, in order.
    async fn records(&self, stream: &str) -> Vec<Value> {
        let reader = self.client.stream_reader(stream).from(Offset::Earliest).until(Offset::Latest);
        let Ok(reader) = reader.open().await else { return Vec::new() };
        let mut records = Vec::new();
        while let Some(batch) = reader.next_batch().await.expect("the stream can be read") {
            let batch = batch.records().expect("records");
            let values = batch.iter().map(|record| serde_json::from_slice::<Value>(&record.payload));
            records.extend(values.map(|value| value.expect("JSON")));
        }
        records
    }

    async fn until_records(&self, stream: &str, count: usize) -> usize {
        eventually("further records", TIMEOUT, || async {
            Some(self.records(stream).await.len()).filter(|len| *len >= count)
        })
        .await
    }

    /// The node that runs a connector.
    pub async fn owner(&self, name: &str) -> Option<usize> {
        self.client.get_connector(name).await.ok()?.node.parse().ok()
    }

    async fn until(&self, name: &str, what: &str, holds: impl Fn(&ConnectorInfo) -> bool) -> ConnectorInfo {
        eventually(what, TIMEOUT, || async {
            self.client.get_connector(name).await.ok().filter(|now| holds(now))
        })
        .await
    }

    /// Counts the running connector programs.
    fn programs(&self) -> usize {
        let nodes = self.seats.iter().filter_map(|seat| seat.process.as_ref());
        let nodes: Vec<u32> = nodes.map(ServerProcess::id).collect();
        processes_below(self.folder.path()).into_iter().filter(|pid| !nodes.contains(pid)).count()
    }

    async fn until_programs(&self, count: usize) {
        eventually("the right number of programs", TIMEOUT, || async {
            (self.programs() == count).then_some(())
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn inspections_are_forwarded_and_resets_and_view_sinks_survive_failover() {
    let mut cluster =
        Cluster::start(&[AllowedPrograms::Nothing, AllowedPrograms::Both, AllowedPrograms::Both]).await;
    let client = cluster.client.clone();
    cluster.source("people", json!({"streams": [{"name": "items", "records": 5}]})).await;
    cluster.until("people", "completed", |now| now.state == ConnectorState::Completed).await;
    // A client may call any node, so this one names the node without programs.
    let channel =
        tonic::transport::Channel::from_shared(format!("http://127.0.0.1:{}", cluster.seats[0].options.port));
    let mut calls = tonic::client::Grpc::new(channel.expect("a URL").connect().await.expect("it accepts"));
    calls.ready().await.expect("it is ready");
    let request =
        InspectConnectorRequest { r#type: "SOURCE".into(), target: TARGET.into(), ..Default::default() };
    let (path, codec) = (LIST_SOURCE_STREAMS.parse().expect("a path"), tonic_prost::ProstCodec::default());
    let listed: ListSourceStreamsResponse =
        calls.unary(tonic::Request::new(request), path, codec).await.expect("it is forwarded").into_inner();
    assert_eq!(listed.streams[0].name, "items");

    let view =
        "CREATE VIEW seen AS SELECT id, COUNT(*) AS n FROM people_items GROUP BY id WITH (START = EARLIEST);";
    client.execute(view, ()).await.expect("it is created");
    let own = json!({"notes": cluster.notes.folder("lake"), "file": cluster.file("lake")});
    let config = json!({"config": own, "view": "seen", "state_every": "200ms"}).to_string();
    client.create_connector("lake", ConnectorKind::Sink, TARGET, &config).await.expect("it is created");
    eventually("the rows of the view", TIMEOUT, || async {
        (cluster.delivered("lake").len() >= 5).then_some(())
    })
    .await;

    // The sink's node dies. The source may run there too.
    let owner = eventually("an owner", TIMEOUT, || cluster.owner("lake")).await;
    cluster.process(owner).kill().expect("it is killed");
    eventually("a reset", TIMEOUT, || async { client.reset_connector_stream("people", "items").await.ok() })
        .await;
    cluster.until_records("people_items", 10).await;
    eventually("an update of each row", TIMEOUT, || async {
        let text = std::fs::read_to_string(cluster.file("lake")).unwrap_or_default();
        let rows = text
            .lines()
            .filter_map(|line| line.parse::<Value>().ok())
            .map(|line| line["record"]["data"].clone());
        let updated: BTreeSet<_> =
            rows.filter(|row| row["_hstream_change"] == "update").map(|row| row["id"].as_u64()).collect();
        (updated.len() == 5).then_some(())
    })
    .await;
    client.delete_connector("lake").await.expect("it is deleted");
    eventually("the end of its query and stream", TIMEOUT, || async {
        let is_gone = client.list_queries().await.ok()?.len() == 1
            && !client.stream_exists("lake_changes").await.ok()?;
        is_gone.then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn connectors_fail_over_when_their_owner_is_killed_or_paused() {
    let (rounds, mut random) = plan();
    let rounds = rounds.min(20).div_ceil(2);
    let mut cluster = Cluster::start(&[AllowedPrograms::Both; 3]).await;
    cluster.source("people", endless()).await;
    cluster.until_records("people_items", 1).await;

    for round in 0..rounds {
        let before = cluster.records("people_items").await.len();
        let before = cluster.until_records("people_items", before + random.random_range(1..60)).await;
        let at = eventually("an owner", TIMEOUT, || cluster.owner("people")).await;
        let pauses = random.random_bool(0.5);
        println!("round {round}: node {at} {}", if pauses { "stands still" } else { "is killed" });
        let node = cluster.process(at);
        let gone = Instant::now();
        let node = if pauses {
            node.pause().expect("it stands still");
            Some(node)
        } else {
            node.kill().expect("it is killed");
            None
        };
        eventually("another owner", TIMEOUT, || async {
            cluster.owner("people").await.filter(|now| *now != at)
        })
        .await;
        let runs = cluster.notes.starts("people", "read").len();
        println!("another node has it after {:.1?}, {runs} runs so far", gone.elapsed());
        cluster.until_records("people_items", before + 30).await;
        println!("30 further records after {:.1?}", gone.elapsed());
        match node {
            Some(node) => {
                node.resume().expect("it goes on");
                cluster.seats[at - 1].process = Some(node);
            }
            None => cluster.start_again(at).await,
        }
    }
    let kept = cluster.records("people_items").await.len();
    cluster.until_records("people_items", kept + 30).await;
    // Only one program remains, even if the resumed nodes were running their own.
    cluster.until_programs(1).await;
    cluster.client.delete_connector("people").await.expect("it is deleted");
    cluster.until_programs(0).await;
    check(&cluster.records("people_items").await, &cluster.notes, rounds);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn graceful_stop_moves_connectors_with_their_saved_state() {
    let mut cluster = Cluster::start(&[AllowedPrograms::Both; 2]).await;
    cluster.source("people", endless()).await;
    cluster.until_records("people_items", 1).await;
    cluster.sink("lake", "people_items").await;
    for _ in 0..2 {
        let before = cluster.until_records("people_items", 50).await;
        let at = eventually("an owner", TIMEOUT, || cluster.owner("people")).await;
        let node = cluster.process(at);
        tokio::task::spawn_blocking(move || node.stop()).await.expect("no panic").expect("it stops");
        cluster.until_records("people_items", before + 50).await;
        cluster.start_again(at).await;
    }
    cluster.client.pause_connector("people").await.expect("it is paused");
    let records = cluster.records("people_items").await;
    check(&records, &cluster.notes, 2);
    let ids: BTreeSet<u64> = records.iter().map(|record| record["id"].as_u64().expect("a number")).collect();
    // The source emits its state after every seventh record, and each run resumes from the last state.
    let again = records.len() - ids.len();
    assert!(again <= 2 * 6, "{again} records are there again: a state was not saved");
    let delivered = eventually("all records in the lake", TIMEOUT, || async {
        Some(cluster.delivered("lake")).filter(|ids| ids.len() >= records.len())
    })
    .await;
    assert_eq!(delivered.len(), records.len(), "a destination that ends in order has each record once");
    cluster.until_programs(1).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_nodes_with_the_program_run_a_connector() {
    let mut cluster =
        Cluster::start(&[AllowedPrograms::Nothing, AllowedPrograms::Source, AllowedPrograms::Both]).await;
    // A lookup does not know which program the connector needs, and every node has the included connectors.
    for node in 1..=3 {
        let mut wire = cluster.wire(node).await;
        for number in 0..8 {
            let name = format!("new{number}");
            assert_eq!(
                cluster.looked_up(node, &name).await,
                cluster.looked_up(1, &name).await,
                "node {node}, {name}"
            );
        }
        let request = GetConnectorSpecRequest { r#type: "SINK".into(), target: TARGET.into() };
        let spec = wire.get_connector_spec(request).await.expect("another node has it").into_inner().spec;
        assert!(spec.parse::<Value>().expect("a schema").is_object(), "{spec}");
        let request = GetConnectorSpecRequest { r#type: "SINK".into(), target: "oracle".into() };
        let none = wire.get_connector_spec(request).await.expect_err("no node has it");
        assert_eq!(none.code(), Code::Unimplemented, "{none}");
    }
    cluster.source("once", json!({"streams": [{"name": "items", "records": 20}]})).await;
    cluster.until("once", "all records", |now| now.state == ConnectorState::Completed).await;
    for number in 0..4 {
        let name = format!("lake{number}");
        cluster.sink(&name, "once_items").await;
        assert_eq!(cluster.owner(&name).await, Some(3), "only node 3 has the program of {name}");
    }
    eventually("all records", TIMEOUT, || async { (cluster.delivered("lake0").len() == 20).then_some(()) })
        .await;

    // All nodes give the same answer.
    let mut reported = BTreeSet::new();
    for node in 1..=3 {
        let mut wire = cluster.wire(node).await;
        let all =
            wire.list_connectors(ListConnectorsRequest {}).await.expect("a list").into_inner().connectors;
        let nodes: Vec<(String, String)> = all.into_iter().map(|one| (one.name, one.node)).collect();
        let request = GetConnectorLogsRequest { name: "lake0".into(), begin: 1, count: 1 };
        let logs = wire.get_connector_logs(request).await.expect("a log").into_inner().logs;
        assert!(logs.contains("run 1 begins"), "{logs}");
        reported.insert((nodes, logs));
    }
    assert_eq!(reported.len(), 1, "{reported:?}");

    cluster.process(3).kill().expect("it is killed");
    let lacks = |now: &ConnectorInfo| now.state == ConnectorState::Failed;
    let stranded = cluster.until("lake0", "without a node", lacks).await;
    assert!(
        stranded.docker_status.contains(r#"no running node has the sink "fixture""#)
            && stranded.docker_status.contains("--io-connector"),
        "{stranded:?}"
    );
    let left = cluster.client.connector_logs("lake0", 1, 10).await.expect("an answer");
    assert_eq!(left, "[the log of the last run is on node 3, which is gone]\n");
    // A completed connector needs no node. A connector can be deleted even if no node has its program.
    let once = cluster.client.get_connector("once").await.expect("it is there");
    assert_eq!(once.state, ConnectorState::Completed);
    cluster.client.delete_connector("lake1").await.expect("it is deleted");
    cluster.start_again(3).await;
    cluster
        .until("lake0", "running again", |now| now.state == ConnectorState::Running && now.node == "3")
        .await;
    assert_eq!(cluster.notes.starts("once", "read").len(), 1, "what has ended does not begin again");
    let delivered: BTreeSet<u64> = cluster.delivered("lake0").into_iter().collect();
    assert!(delivered.into_iter().eq(up_to(20)));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn connector_calls_work_through_every_node() {
    let cluster = Cluster::start(&[AllowedPrograms::Both; 2]).await;
    for entrance in &cluster.seats {
        let to = format!("127.0.0.1:{}", entrance.options.port);
        let mut builder = Client::builder().url(format!("hstream://{to}"));
        for node in &cluster.seats {
            builder = builder.host_mapping(format!("127.0.0.1:{}", node.options.port), &to);
        }
        let client = builder.connect().await.unwrap();
        // A finite source could complete before the pause, and would keep that state.
        let mut own = endless();
        own["notes"] = json!(cluster.notes.folder("c"));
        let config = json!({"config": own}).to_string();
        client.create_connector("c", ConnectorKind::Source, TARGET, &config).await.unwrap();
        client.test_connector("c").await.unwrap();
        let streams = client.list_connector_streams("c").await.unwrap();
        client.run_connector("c").await.unwrap();
        client.pause_connector("c").await.unwrap();
        assert_eq!(client.get_connector("c").await.unwrap().state, ConnectorState::Stopped);
        client.reset_connector_stream("c", &streams[0].name).await.unwrap();
        client.admin_command("server connector resume --id c").await.unwrap();
        client.delete_connector("c").await.unwrap();
    }
}
