//! End-to-end tests of sink runs, with a log on disk and the test destination as the program.

mod delivery;
mod readers;
mod schemas;
mod space;
mod termination;

use crate::process::{Launcher, TaskFolder};
use crate::run::{End, Failure, Run};
use crate::settings::{Members, Settings};
use crate::task_log::TaskLog;
use crate::{ConnectorKind, Program};
use bytes::Bytes;
use hstream_cluster::NodeId;
use hstream_cluster::ownership::{Claim, Kind, Ownership, Session};
use hstream_store::disk::LocalDisk;
use hstream_store::embedded::{Clock, EmbeddedOptions, EmbeddedStore};
use hstream_store::{Expect, FIRST_LSN, Lsn, NewBatch, ReadLimits};
use hstream_streams::stream::{NewStream, Stream, Streams};
use hstream_task::{CheckpointStore, Progress};
use hstream_testkit::{HANG_TIMEOUT, eventually};
use hstreamdb_proto::api::{
    BatchHStreamRecords, BatchedRecord, CompressionType, HStreamRecord, HStreamRecordHeader,
};
use hstreamdb_proto::compression::compress;
use prost::Message as _;
use serde_json::{Value, json};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;
use tempfile::TempDir;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

/// A node that owns a connector.
struct Node {
    store: EmbeddedStore,
    streams: Arc<Streams>,
    ownership: Arc<Ownership>,
    claim: Claim,
    folder: TaskFolder,
    log: TaskLog,
    launcher: Arc<Launcher>,
    runs: AtomicU32,
    root: TempDir,
}

/// A run in the background.
struct Running {
    end: JoinHandle<Result<End, Failure>>,
    stop: CancellationToken,
    progress: Arc<Progress>,
    controls: mpsc::Receiver<Bytes>,
}

impl Running {
    /// Stops the run gracefully.
    async fn stop(self) {
        self.stop.cancel();
        assert_eq!(self.end().await, Ok(End::Stopped));
    }

    async fn end(self) -> Result<End, Failure> {
        tokio::time::timeout(HANG_TIMEOUT, self.end).await.expect("the run ends").unwrap()
    }

    async fn fails(self) -> Failure {
        self.end().await.expect_err("the run fails")
    }

    /// Records that were confirmed since the connector was created.
    fn confirmed(&self) -> u64 {
        self.progress.delivered().0
    }

    async fn confirms(&self, records: u64) {
        eventually("the records are confirmed", HANG_TIMEOUT, async || {
            (self.confirmed() >= records).then_some(())
        })
        .await;
    }
}

impl Node {
    async fn new() -> Node {
        Node::over(tempfile::tempdir().unwrap()).await
    }

    /// Creates a node that shares its store, and so can lose claims.
    async fn among_others() -> Node {
        let mut node = Node::new().await;
        node.ownership = Ownership::sharing(node.store.meta(), NodeId(1)).await;
        node.claim = node.ownership.claim_here(Kind::Connector, "lake").await.unwrap();
        node
    }

    async fn over(root: TempDir) -> Node {
        Node::timed(root, EmbeddedOptions::default().clock).await
    }

    /// Creates a node whose append times come from `clock`.
    async fn timed(root: TempDir, clock: Clock) -> Node {
        let disk = Arc::new(LocalDisk::open(root.path().join("store")).unwrap());
        let options = EmbeddedOptions { reserve_bytes: 0, clock, ..EmbeddedOptions::default() };
        let store = EmbeddedStore::open(disk, options).await.unwrap();
        let streams = Streams::open(store.log(), store.meta()).await.unwrap();
        let ownership = Ownership::alone(Arc::new(Session::exclusive(NodeId(1))));
        let claim = ownership.claim(Kind::Connector, "lake").await.unwrap();
        let folder = TaskFolder::open(&root.path().join("tasks"), "task").await.unwrap();
        let log = TaskLog::open(&folder).await.unwrap();
        std::fs::create_dir_all(root.path().join("notes")).unwrap();
        let launcher = Launcher::start().unwrap();
        Node { store, streams, ownership, claim, folder, log, launcher, runs: AtomicU32::new(0), root }
    }

    async fn stream(&self, name: &str, shards: u32) -> Arc<Stream> {
        let new =
            NewStream { name: name.into(), replication_factor: None, backlog_secs: 0, shard_count: shards };
        self.streams.create(new).await.unwrap()
    }

    /// Appends a batch to the shard with this index.
    async fn append(&self, stream: &Stream, shard: usize, payloads: &[String]) -> Lsn {
        let header = HStreamRecordHeader { flag: 1, ..Default::default() };
        let record = |payload: &String| HStreamRecord {
            header: Some(header.clone()),
            payload: payload.clone().into(),
        };
        let records: Vec<_> = payloads.iter().map(record).collect();
        let batch_size = records.len() as u32;
        let kind = [CompressionType::None, CompressionType::Gzip, CompressionType::Zstd][records.len() % 3];
        let content = Bytes::from(BatchHStreamRecords { records }.encode_to_vec());
        let payload = compress(kind, None, content).unwrap();
        let record = BatchedRecord { compression_type: kind as i32, publish_time: None, batch_size, payload };
        let batch = NewBatch { bytes: record.encode_to_vec().into(), records: batch_size, producer: None };
        self.store.log().append(stream.shards[shard].id, batch).await.unwrap().lsn
    }

    /// Appends records `{"n": N}` in batches of this size, to all shards in turn.
    async fn fill(&self, stream: &Stream, numbers: std::ops::Range<u32>, batch: usize) {
        let payloads: Vec<_> = numbers.map(|n| format!("{{\"n\":{n}}}")).collect();
        for (position, payloads) in payloads.chunks(batch).enumerate() {
            self.append(stream, position % stream.shards.len(), payloads).await;
        }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.root.path().join(name)
    }

    fn saved(&self) -> CheckpointStore {
        CheckpointStore::new(self.store.meta(), self.ownership.clone(), self.claim.clone(), "task")
    }

    /// Loses the connector to another node and claims it again.
    async fn lose_and_claim(&mut self) {
        self.store.meta().delete("owner/connector/lake", Expect::Any).await.unwrap();
        self.claim.lost().cancelled().await;
        self.claim = self.ownership.claim_here(Kind::Connector, "lake").await.unwrap();
    }

    /// Reopens the node with a corrupted log: the first byte of `text` is changed.
    async fn damaged(self, text: &str) -> Node {
        let Node { store, root, .. } = self;
        store.close().await;
        drop(store);
        let found = std::fs::read_dir(root.path().join("store")).unwrap().find_map(|file| {
            let path = file.unwrap().path();
            let content = std::fs::read(&path).ok()?;
            let at = content.windows(text.len()).position(|part| part == text.as_bytes())?;
            Some((path, content, at))
        });
        let (path, mut content, at) = found.expect("the text is in a file of the store");
        content[at] ^= 1;
        std::fs::write(path, content).unwrap();
        Node::over(root).await
    }

    /// Starts a run. `config` configures the destination, which writes its input to `out`.
    fn run(&self, config: Value, settings: Value) -> Running {
        self.run_with(config, settings, |_| {})
    }

    fn run_with(&self, mut config: Value, settings: Value, change: impl FnOnce(&mut Program)) -> Running {
        config["file"] = json!(self.path("out"));
        config["notes"] = json!(self.path("notes"));
        let script =
            Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/connectors/fixtures/destination.py");
        let python = crate::registry::find(Path::new("python3")).unwrap();
        let mut program = Program::new(ConnectorKind::Sink, "fixture", python);
        program.arguments = ["-S", "-E", script.to_str().unwrap()].map(str::to_owned).into();
        change(&mut program);
        let members: Members = settings.as_object().unwrap().clone();
        let (controls, received) = mpsc::channel(1);
        let (stop, progress) = (CancellationToken::new(), Arc::new(Progress::default()));
        let run = Run {
            name: "lake".into(),
            number: self.runs.fetch_add(1, Ordering::Relaxed) + 1,
            program: Arc::new(program),
            config: config.to_string().into(),
            settings: Settings::read(ConnectorKind::Sink, &members).unwrap(),
            sync_modes: vec!["append".into(), "append_dedup".into()],
            launcher: self.launcher.clone(),
            folder: self.folder.clone(),
            log: self.log.clone(),
            saved: self.saved(),
            producer: 1,
            claim: self.claim.clone(),
            records: self.store.log(),
            streams: self.streams.clone(),
            max_record_size: 1 << 20,
            stop: stop.clone(),
            progress: progress.clone(),
            controls,
        };
        Running { end: tokio::spawn(super::run(run)), stop, progress, controls: received }
    }

    /// Returns the messages that the destination has recorded.
    fn messages(&self) -> Vec<Value> {
        self.lines("out")
    }

    fn lines(&self, name: &str) -> Vec<Value> {
        let text = std::fs::read_to_string(self.path(name)).unwrap_or_default();
        // The last line may be incomplete.
        let whole = text.rfind('\n').map_or("", |end| &text[..end]);
        whole.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
    }

    /// Returns the data of the records that the destination received.
    fn data(&self) -> Vec<Value> {
        self.messages().into_iter().map(|mut message| message["record"]["data"].take()).collect()
    }

    /// Returns the `n` field of each received record, in order.
    fn numbers(&self) -> Vec<u64> {
        self.data().iter().filter_map(|data| data["n"].as_u64()).collect()
    }

    /// Returns the record of each start of the destination.
    fn starts(&self) -> Vec<Value> {
        self.lines("notes/write.jsonl")
    }

    /// Returns the fields that the destination received without a declaration.
    fn undeclared(&self) -> String {
        std::fs::read_to_string(self.path("notes/undeclared")).unwrap_or_default()
    }

    /// Returns the entries of an error stream.
    async fn noted(&self, stream: &str) -> Vec<Value> {
        let Some(stream) = self.streams.by_name(stream) else { return Vec::new() };
        let limits = ReadLimits { max_batches: 1000, max_bytes: 1 << 20 };
        let chunk = self.store.log().read(stream.shards[0].id, FIRST_LSN, limits).await.unwrap();
        let records = chunk.batches.into_iter().flat_map(|batch| {
            let payload = BatchedRecord::decode(batch.bytes).unwrap().payload;
            BatchHStreamRecords::decode(payload).unwrap().records
        });
        records.map(|record| serde_json::from_slice(&record.payload).unwrap()).collect()
    }

    async fn logged(&self) -> String {
        self.log.read(1, 10_000).await.unwrap()
    }
}

fn sorted(mut numbers: Vec<u64>) -> Vec<u64> {
    numbers.sort_unstable();
    numbers
}
