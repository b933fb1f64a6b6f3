//! A node configured with the test source and destination.

use super::notes::{Notes, processes_below};
pub use crate::support::python::python;
use crate::support::*;
use hstream_testkit::{ServerOptions, ServerProcess, Store, eventually};
use hstreamdb_proto::api::*;
use prost::Message as _;
use serde_json::{Value, json, value::RawValue};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use std::{fs, thread};
use tempfile::TempDir;
use tonic::Status;

/// Timeout for each awaited event. Only a hang should exceed it.
pub const TIMEOUT: Duration = hstream_testkit::HANG_TIMEOUT;

/// The target name under which both fixture programs are registered.
pub const TARGET: &str = "fixture";

const FIXTURES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/connectors/fixtures");

/// A node and its client. The node is killed on drop.
pub struct IoNode {
    server: Option<ServerProcess>,
    options: ServerOptions,
    client: Client,
    /// The notes that the fixtures write.
    pub notes: Notes,
    folder: TempDir,
}

/// Returns the path of a file in the fixtures folder.
pub fn fixture(name: &str) -> PathBuf {
    Path::new(FIXTURES).join(name)
}

/// Returns the server flags that allow the fixtures and set the tasks folder. Use the test's own folder, because its
/// path in the programs' arguments identifies their processes.
pub fn allowed(tasks: &Path) -> Vec<String> {
    let command = |kind: &str, program: &str| {
        // Without `site`, Python starts in milliseconds.
        let command = format!("{kind} {TARGET} {} -S -E {}", python().display(), fixture(program).display());
        ["--io-connector".to_owned(), command]
    };
    let tasks = ["--io-tasks-path".to_owned(), tasks.display().to_string()];
    [command("source", "source.py"), command("sink", "destination.py"), tasks].concat()
}

/// One record of a stream.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Stored {
    pub key: String,
    pub data: String,
}

/// A record that the destination has written, with each field as its raw JSON text.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Delivered {
    /// The record's id in its stream.
    pub id: String,
    pub members: BTreeMap<String, String>,
}

impl IoNode {
    pub async fn start() -> IoNode {
        Self::start_with(Store::default(), &[]).await
    }

    /// Starts a node on this store with additional flags.
    pub async fn start_with(store: Store, flags: &[String]) -> IoNode {
        let folder = tempfile::tempdir().expect("a folder");
        let mut options = ServerOptions::new(folder.path().join("data"));
        options.binary = env!("CARGO_BIN_EXE_hstream-server").into();
        options.store = store;
        options.log = Some(folder.path().join("server.log"));
        options.flags = allowed(&folder.path().join("tasks"));
        options.flags.extend_from_slice(flags);
        let server = ServerProcess::start(&options).expect("the node starts");
        let client = connect(server.port()).await;
        IoNode { server: Some(server), options, client, notes: Notes::in_folder(folder.path()), folder }
    }

    /// Kills the node with SIGKILL and restarts it.
    pub async fn kill_and_start(&mut self) {
        self.kill();
        self.start_again().await;
    }

    pub fn kill(&mut self) {
        self.server.take().expect("it runs").kill().expect("it is killed");
    }

    pub fn stop(&mut self) {
        self.server.take().expect("it runs").stop().expect("it stops");
    }

    pub async fn start_again(&mut self) {
        let server = ServerProcess::start(&self.options).expect("the node starts again");
        self.client = connect(server.port()).await;
        self.server = Some(server);
    }

    /// Restarts the killed node on another store.
    pub async fn start_over(&mut self, store: Store) {
        self.options.store = store;
        self.start_again().await;
    }

    /// Adds a flag for later starts.
    pub fn add_flag(&mut self, flag: &str) {
        self.options.flags.push(flag.to_owned());
    }

    /// Removes a flag for later starts.
    pub fn remove_flag(&mut self, flag: &str) {
        self.options.flags.retain(|given| given != flag);
    }

    /// Removes the option with this value for later starts.
    pub fn remove_option(&mut self, value: &str) {
        let position = self.options.flags.iter().position(|given| given == value).expect("it is given");
        self.options.flags.drain(position - 1..=position);
    }

    pub fn url(&self) -> String {
        self.server.as_ref().expect("it runs").url()
    }

    pub fn client(&self) -> Client {
        self.client.clone()
    }

    /// Connects the client library, which has the extension calls.
    pub async fn library(&self) -> hstreamdb::Client {
        hstreamdb::Client::connect(&self.server.as_ref().expect("it runs").url()).await.expect("a client")
    }

    pub async fn sql(&self, statement: &str) {
        self.client().execute_query(CommandQuery { stmt_text: statement.to_owned() }).await.expect(statement);
    }

    /// Returns a folder for the test's files.
    pub fn folder(&self) -> &Path {
        self.folder.path()
    }

    /// Returns the server's log output.
    pub fn log(&self) -> String {
        fs::read_to_string(self.folder().join("server.log")).unwrap_or_default()
    }

    pub async fn create(
        &self,
        name: &str,
        r#type: &str,
        target: &str,
        config: &Value,
    ) -> Result<Connector, Status> {
        let request = CreateConnectorRequest {
            name: name.into(),
            r#type: r#type.into(),
            target: target.into(),
            config: config.to_string(),
        };
        self.client().create_connector(request).await.map(tonic::Response::into_inner)
    }

    /// Creates a fixture source. `own` is the program's configuration, and `ours` is the enclosing connector
    /// configuration.
    pub async fn source(&self, name: &str, own: Value, ours: Value) -> Connector {
        self.try_source(name, own, ours).await.expect("the source is created")
    }

    pub async fn try_source(&self, name: &str, own: Value, ours: Value) -> Result<Connector, Status> {
        self.create(name, "SOURCE", TARGET, &self.around(name, own, ours)).await
    }

    /// Creates a fixture sink for a stream. `delivered(name)` reads its output.
    pub async fn sink(&self, name: &str, stream: &str, mut own: Value, mut ours: Value) -> Connector {
        own["file"] = json!(self.folder().join(format!("{name}.jsonl")));
        ours["stream"] = json!(stream);
        let config = self.around(name, own, ours);
        self.create(name, "SINK", TARGET, &config).await.expect("the sink is created")
    }

    fn around(&self, name: &str, mut own: Value, mut ours: Value) -> Value {
        own["notes"] = json!(self.notes.folder(name));
        ours["config"] = own;
        ours
    }

    pub async fn get(&self, name: &str) -> Connector {
        self.try_get(name).await.expect("the connector is there")
    }

    pub async fn try_get(&self, name: &str) -> Result<Connector, Status> {
        let request = GetConnectorRequest { name: name.into() };
        self.client().get_connector(request).await.map(tonic::Response::into_inner)
    }

    pub async fn pause(&self, name: &str) {
        self.client().pause_connector(PauseConnectorRequest { name: name.into() }).await.expect("it pauses");
    }

    pub async fn resume(&self, name: &str) {
        self.client()
            .resume_connector(ResumeConnectorRequest { name: name.into() })
            .await
            .expect("it resumes");
    }

    pub async fn alter(&self, name: &str, config: &Value) -> Result<(), Status> {
        let request = AlterConnectorConfigRequest { name: name.into(), config: config.to_string() };
        self.client().alter_connector_config(request).await.map(|_| ())
    }

    pub async fn delete(&self, name: &str) {
        let request = DeleteConnectorRequest { name: name.into() };
        self.client().delete_connector(request).await.expect("it is deleted");
    }

    /// The connector's own log.
    pub async fn logs(&self, name: &str) -> String {
        let request = GetConnectorLogsRequest { name: name.into(), begin: 1, count: 10_000 };
        self.client().get_connector_logs(request).await.expect("it has a log").into_inner().logs
    }

    /// Waits until the connector's log, which is written in the background, contains a text.
    pub async fn until_logged(&self, name: &str, text: &str) {
        eventually(&format!("{text:?} in the log"), TIMEOUT, async || {
            let logs = self.logs(name).await;
            if logs.contains(text) { Ok(()) } else { Err(logs) }
        })
        .await;
    }

    /// Waits until the connector satisfies the predicate. On timeout, panics with its status and log output.
    pub async fn until(
        &self,
        name: &str,
        what: &str,
        mut holds: impl FnMut(&Connector) -> bool,
    ) -> Connector {
        let end = Instant::now() + TIMEOUT;
        loop {
            let now = self.get(name).await;
            if holds(&now) {
                return now;
            }
            if Instant::now() > end {
                let logs = self.logs(name).await;
                panic!("{name} did not become {what}; it is {now:?}, its log:\n{logs}");
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }

    pub async fn reaches(&self, name: &str, status: &str) -> Connector {
        self.until(name, status, |now| now.status == status).await
    }

    /// Returns a stream's records, shard by shard, or none if the stream does not exist.
    pub async fn stored(&self, stream: &str) -> Vec<Stored> {
        let mut client = self.client();
        if client.list_shards(ListShardsRequest { stream_name: stream.into() }).await.is_err() {
            return Vec::new();
        }
        let mut stored = Vec::new();
        for shard in shards(&mut client, stream).await {
            for received in read_all(&mut client, shard).await {
                let batch = received.record.expect("a batch");
                let records = BatchHStreamRecords::decode(batch.payload).expect("records").records;
                stored.extend(records.into_iter().map(|record| Stored {
                    key: record.header.unwrap_or_default().key,
                    data: String::from_utf8(record.payload.to_vec()).expect("text"),
                }));
            }
        }
        stored
    }

    /// Returns the `id` field of each record in a stream, in order.
    pub async fn ids(&self, stream: &str) -> Vec<u64> {
        self.stored(stream).await.iter().map(|record| id_of(&record.data)).collect()
    }

    /// Waits until a stream has at least `count` records and returns their ids.
    pub async fn until_ids(&self, stream: &str, count: usize) -> Vec<u64> {
        eventually(&format!("the arrival of {count} records in {stream}"), TIMEOUT, async || {
            let ids = self.ids(stream).await;
            if ids.len() >= count { Ok(ids) } else { Err(format!("it has {}", ids.len())) }
        })
        .await
    }

    /// Returns the records that the named destination has written, in order.
    pub fn delivered(&self, name: &str) -> Vec<Delivered> {
        #[derive(serde::Deserialize)]
        struct Line {
            record: Written,
        }
        #[derive(serde::Deserialize)]
        struct Written {
            data: BTreeMap<String, Box<RawValue>>,
        }
        let text = fs::read_to_string(self.folder().join(format!("{name}.jsonl"))).unwrap_or_default();
        // The last line may be incomplete.
        let whole = text.rfind('\n').map_or("", |end| &text[..end]);
        whole
            .lines()
            .map(|line| {
                let line: Line = serde_json::from_str(line).expect("a record");
                let members = line.record.data.into_iter();
                let mut members: BTreeMap<String, String> =
                    members.map(|(name, value)| (name, value.get().to_owned())).collect();
                let id = members.remove("_hstream_record_id").expect("a record id");
                Delivered { id: id.trim_matches('"').to_owned(), members }
            })
            .collect()
    }

    /// Waits until the destination has written `count` distinct records, and returns all of its records.
    pub async fn until_delivered(&self, name: &str, count: usize) -> Vec<Delivered> {
        let end = Instant::now() + TIMEOUT;
        loop {
            let delivered = self.delivered(name);
            let ids: std::collections::BTreeSet<&String> =
                delivered.iter().map(|record| &record.id).collect();
            if ids.len() >= count {
                return delivered;
            }
            if Instant::now() > end {
                let (now, logs) = (self.get(name).await, self.logs(name).await);
                panic!(
                    "{name} has written {} records, not {count}; it is {now:?}, its log:\n{logs}",
                    ids.len()
                );
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }

    /// Returns the ids of the running connector processes.
    pub fn processes(&self) -> Vec<u32> {
        processes_below(self.folder()).into_iter().filter(|pid| *pid != self.id()).collect()
    }

    /// Returns the node's process id, or 0 if it is not running.
    fn id(&self) -> u32 {
        self.server.as_ref().map_or(0, ServerProcess::id)
    }

    /// Returns the node's resident memory in bytes.
    pub fn memory(&self) -> u64 {
        let process = procfs::process::Process::new(self.id().try_into().expect("a pid")).expect("it runs");
        process.status().expect("it runs").vmrss.expect("a size") << 10
    }

    pub async fn until_no_process_is_left(&self) {
        eventually("the end of all processes of connectors", TIMEOUT, || async {
            self.processes().is_empty().then_some(())
        })
        .await;
    }
}

impl Drop for IoNode {
    /// Connectors exit with their node. Their leftover processes exit shortly after the folder is removed.
    fn drop(&mut self) {
        self.server = None;
        if thread::panicking() {
            eprintln!("the server's log:\n{}", self.log());
        }
    }
}

/// Returns the rows of a finite `SELECT`, without type labels.
pub async fn select(client: &hstreamdb::Client, sql: &str) -> hstreamdb::Result<Vec<Value>> {
    let rows = client.execute(sql, ()).await?.all().await?;
    Ok(rows.into_iter().map(Value::Object).collect())
}

/// Returns the number of delivered records that a connector reports.
pub fn counted(connector: &Connector) -> u64 {
    let counts =
        connector.offsets.iter().filter_map(|position| position.fields.get("records")?.kind.as_ref());
    counts
        .map(|count| match count {
            prost_types::value::Kind::NumberValue(count) => *count as u64,
            other => panic!("{other:?} is no count"),
        })
        .sum()
}

/// Returns the `id` field of a record.
pub fn id_of(data: &str) -> u64 {
    let record: Value = serde_json::from_str(data).expect("a JSON object");
    record["id"].as_u64().expect("a number")
}

/// 1, 2, …, `last`.
pub fn up_to(last: u64) -> Vec<u64> {
    (1..=last).collect()
}

/// Appends records `{"id": N, "name": "item N"}` to an existing stream, five per batch.
pub async fn append_items(node: &IoNode, stream: &str, ids: std::ops::RangeInclusive<u64>) {
    let texts: Vec<String> = ids.map(|id| format!(r#"{{"id": {id}, "name": "item {id}"}}"#)).collect();
    for batch in texts.chunks(5) {
        append_texts(node, stream, batch.to_vec()).await;
    }
}

pub async fn append_texts(node: &IoNode, stream: &str, texts: impl IntoIterator<Item = String>) {
    let mut client = node.client();
    let shard = shards(&mut client, stream).await[0];
    let records = texts.into_iter().map(|text| record("", &text)).collect();
    client.append(append_request(shard, batch(records))).await.expect("the records are stored");
}
