//! A test harness with a shell script as the source, and the stores that it writes to.

use crate::airbyte::{Extension, States};
use crate::catalog::{Catalog, PREFIXES};
use crate::process::{Launcher, TaskFolder};
use crate::run::{End, Failure, Run};
use crate::settings::Settings;
use crate::source::{SourceContext, run_extended};
use crate::task_log::TaskLog;
use crate::{ConnectorKind, Program};
use bytes::Bytes;
use hstream_cluster::NodeId;
use hstream_cluster::ownership::{Claim, Kind, Ownership};
use hstream_jetstream::{JetStreamOptions, JetStreamStore};
use hstream_store::disk::{Disk, FaultDisk};
use hstream_store::embedded::{EmbeddedOptions, EmbeddedStore};
use hstream_store::{
    Appended, Expect, FIRST_LSN, LogStore, MetaStore, NewBatch, ReadLimits, Result, ShardId, StoreError,
};
use hstream_store::{Layer, Layered, MetaMirror};
use hstream_streams::stream::Streams;
use hstream_task::{CheckpointStore, Progress};
use hstream_testkit::{HANG_TIMEOUT, eventually, nats::Nats};
use hstreamdb_proto::api::{BatchHStreamRecords, BatchedRecord, HStreamRecord};
use prost::Message as _;
use std::any::Any;
use std::path::Path;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex};
use tempfile::TempDir;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

/// The source script, with placeholders for its catalog and output.
const SOURCE: &str = r#"
SHARED='@SHARED@'
say() { printf "$@"; echo; }
record() { say '{"type":"RECORD","record":{"stream":"%s","emitted_at":1700000000000,"data":%s}}' "$1" "$2"; }
state() {
    say '{"type":"STATE","state":{"type":"STREAM","stream":{"stream_descriptor":{"name":"%s"},"stream_state":%s},"sourceStats":{"recordCount":%s}}}' "$1" "$2" "$3"
}
status() {
    say '{"type":"TRACE","trace":{"type":"STREAM_STATUS","stream_status":{"stream_descriptor":{"name":"%s"},"status":"%s"}}}' "$1" "$2"
}
error() { say '{"type":"TRACE","trace":{"type":"ERROR","error":{"message":"%s","failure_type":"%s"}}}' "$1" "$2"; }
until_there() { while [ ! -e "$SHARED/$1" ]; do sleep 0.02; done; }
case $1 in
discover)
    say '{"type":"CATALOG","catalog":{"streams":[%s]}}' '@OFFERS@'
    echo asked >> "$SHARED/discovered";;
read)
    CATALOG=$(cat "$5")
    STATE=${7:+$(cat "$7")}
    @READ@
esac
"#;

/// The stores and directories for the runs of one connector.
pub(super) struct Harness {
    pub streams: Arc<Streams>,
    pub log: Arc<Layered<FaultyLog>>,
    pub saved: CheckpointStore,
    pub claim: Claim,
    pub settings: Settings,
    pub max_record_size: usize,
    /// Whether the source may send the messages of the extension.
    pub has_extension: bool,
    /// Whether it also declares `confirmations`.
    pub is_endless: bool,
    pub folder: TaskFolder,
    pub task_log: TaskLog,
    pub controls: mpsc::Receiver<Bytes>,
    control: mpsc::Sender<Bytes>,
    launcher: Arc<Launcher>,
    /// The number of the last run.
    pub runs: u32,
    root: TempDir,
    pub meta: Arc<dyn MetaStore>,
    ownership: Arc<Ownership>,
    _store: Box<dyn Any + Send>,
}

/// A run in the background.
pub(super) struct Started {
    pub stop: CancellationToken,
    pub progress: Arc<Progress>,
    run: JoinHandle<Result<End, Failure>>,
}

impl Started {
    pub async fn end(self) -> Result<End, Failure> {
        tokio::time::timeout(HANG_TIMEOUT, self.run).await.expect("the run ends").unwrap()
    }
}

impl Harness {
    pub async fn new() -> Harness {
        Harness::on(Arc::new(FaultDisk::new())).await
    }

    pub async fn on(disk: Arc<dyn Disk>) -> Harness {
        let options = EmbeddedOptions { reserve_bytes: 0, ..EmbeddedOptions::default() };
        let store = EmbeddedStore::open(disk, options).await.unwrap();
        Harness::over(store.log(), store.meta(), store).await
    }

    /// Creates a harness on the shared NATS servers.
    pub async fn on_jetstream() -> Harness {
        let nats = Nats::shared().unwrap();
        let url = nats.store_url(&format!("source-{}", rand::random::<u32>()));
        let store = JetStreamStore::open(JetStreamOptions::new(url.parse().unwrap())).await.unwrap();
        Harness::over(store.log(), store.meta(), store).await
    }

    async fn over(log: Arc<dyn LogStore>, meta: Arc<dyn MetaStore>, store: impl Any + Send) -> Harness {
        let streams = Streams::open(log.clone(), meta.clone()).await.unwrap();
        let ownership = Ownership::sharing(meta.clone(), NodeId(1)).await;
        let claim = ownership.claim_here(Kind::Connector, "people").await.unwrap();
        let root = tempfile::tempdir().unwrap();
        let folder = TaskFolder::open(&root.path().join("tasks"), "task").await.unwrap();
        let (control, controls) = mpsc::channel(4);
        Harness {
            log: FaultyLog::over(log),
            saved: CheckpointStore::new(meta.clone(), ownership.clone(), claim.clone(), "task"),
            streams,
            claim,
            settings: Settings::default(),
            max_record_size: 100_000,
            has_extension: false,
            is_endless: false,
            task_log: TaskLog::open(&folder).await.unwrap(),
            folder,
            controls,
            control,
            launcher: Launcher::start().unwrap(),
            runs: 0,
            root,
            meta,
            ownership,
            _store: Box::new(store),
        }
    }

    /// Returns a directory through which the source and the test communicate.
    pub fn shared(&self) -> &Path {
        self.root.path()
    }

    /// Starts the next run of a source that offers the streams `offers`, as JSON objects, and runs
    /// the script `read`. The functions of [`SOURCE`] print messages. `$CATALOG` and `$STATE` hold
    /// the contents of its input files.
    pub fn start(&mut self, offers: &str, read: &str) -> Started {
        let shared = self.shared().display().to_string();
        let script = SOURCE.replace("@SHARED@", &shared).replace("@OFFERS@", offers).replace("@READ@", read);
        let mut program = Program::new(ConnectorKind::Source, "test", "/bin/sh");
        program.arguments = vec!["-c".to_owned(), script, "source".to_owned()];
        self.runs += 1;
        let (stop, progress) = (CancellationToken::new(), Arc::new(Progress::default()));
        let run = Run {
            name: "people".to_owned(),
            number: self.runs,
            program: Arc::new(program),
            config: Bytes::from_static(b"{}"),
            settings: self.settings.clone(),
            sync_modes: Vec::new(),
            launcher: self.launcher.clone(),
            folder: self.folder.clone(),
            log: self.task_log.clone(),
            saved: self.saved.clone(),
            producer: 7,
            claim: self.claim.clone(),
            records: self.log.clone(),
            streams: self.streams.clone(),
            max_record_size: self.max_record_size,
            stop: stop.clone(),
            progress: progress.clone(),
            controls: self.control.clone(),
        };
        let meta = self.meta.clone();
        let ownership = self.ownership.clone();
        let extension = serde_json::json!({"declared": self.has_extension, "confirmations": self.is_endless});
        let extension: Extension = serde_json::from_value(extension).unwrap();
        let run = tokio::spawn(async move {
            let catalog = MetaMirror::open(meta.clone(), &PREFIXES, Catalog::default()).await.unwrap();
            run_extended(run, &extension, Some(SourceContext { meta, catalog, ownership })).await
        });
        Started { stop, progress, run }
    }

    /// Runs a source to completion.
    pub async fn run(&mut self, offers: &str, read: &str) -> Result<End, Failure> {
        self.start(offers, read).end().await
    }

    /// The records of a stream in the order of its shards.
    pub async fn records(&self, stream: &str) -> Vec<HStreamRecord> {
        let stream = self.streams.by_name(stream).expect("the stream exists");
        let limits = ReadLimits { max_batches: usize::MAX, max_bytes: usize::MAX };
        let mut records = Vec::new();
        for shard in &stream.shards {
            for batch in self.log.read(shard.id, FIRST_LSN, limits).await.unwrap().batches {
                let payload = BatchedRecord::decode(batch.bytes).unwrap().payload;
                records.extend(BatchHStreamRecords::decode(payload).unwrap().records);
            }
        }
        records
    }

    /// Returns the payloads of a stream's records.
    pub async fn texts(&self, stream: &str) -> Vec<String> {
        let text = |record: HStreamRecord| String::from_utf8(record.payload.to_vec()).unwrap();
        self.records(stream).await.into_iter().map(text).collect()
    }

    /// Returns the state file that the next run would get.
    pub async fn state(&self) -> Option<String> {
        let stored = self.saved.list(States::PREFIX).await.unwrap();
        let states = States::restore(stored.into_iter().map(|(_, state)| state));
        states.file().map(|file| String::from_utf8(file).unwrap())
    }

    /// Waits until the connector's log has this text.
    pub async fn logged(&self, text: &str) {
        eventually(&format!("{text:?} in the log"), HANG_TIMEOUT, || async {
            self.task_log.read(1, 10_000).await.unwrap().contains(text).then_some(())
        })
        .await;
    }

    /// Makes this node lose the claim.
    pub async fn lose(&self) {
        self.meta.delete("owner/connector/people", Expect::Any).await.unwrap();
        self.claim.lost().cancelled().await;
    }

    /// Claims the connector again after [`Harness::lose`], as a new owner.
    pub async fn claim(&mut self) {
        self.claim = self.ownership.claim_here(Kind::Connector, "people").await.unwrap();
        let ownership = self.ownership.clone();
        self.saved = CheckpointStore::new(self.meta.clone(), ownership, self.claim.clone(), "task");
    }

    pub fn touch(&self, name: &str) {
        std::fs::write(self.shared().join(name), "").unwrap();
    }
}

/// A log that can delay appends or drop their responses.
#[derive(Debug)]
pub(super) struct FaultyLog {
    log: Arc<dyn LogStore>,
    pub open: watch::Sender<bool>,
    /// Number of appends whose response is dropped.
    pub unanswered: AtomicU32,
    /// The delayed batches, or `None` if appends are not delayed.
    held_up: Mutex<Option<Vec<(ShardId, NewBatch)>>>,
}

impl FaultyLog {
    fn over(log: Arc<dyn LogStore>) -> Arc<Layered<FaultyLog>> {
        Arc::new(Layered(FaultyLog {
            log,
            open: watch::Sender::new(true),
            unanswered: AtomicU32::new(0),
            held_up: Mutex::default(),
        }))
    }

    /// Delays all further appends, without a response.
    pub fn hold_up(&self) {
        *self.held_up.lock().unwrap() = Some(Vec::new());
    }

    pub fn has_held_up(&self) -> bool {
        self.held_up.lock().unwrap().as_ref().is_some_and(|batches| !batches.is_empty())
    }

    /// Applies the delayed appends, ends the delay, and returns their results.
    pub async fn let_arrive(&self) -> Vec<Result<Appended>> {
        let held_up = self.held_up.lock().unwrap().take().unwrap_or_default();
        let mut outcomes = Vec::new();
        for (shard, batch) in held_up {
            outcomes.push(self.log.append(shard, batch).await);
        }
        outcomes
    }
}

impl Layer for FaultyLog {
    fn log(&self) -> &Arc<dyn LogStore> {
        &self.log
    }

    async fn append(&self, shard: ShardId, batch: NewBatch) -> Result<Appended> {
        self.open.subscribe().wait_for(|open| *open).await.unwrap();
        let is_held_up =
            self.held_up.lock().unwrap().as_mut().map(|held_up| held_up.push((shard, batch.clone())));
        if is_held_up.is_some() {
            std::future::pending::<()>().await;
        }
        let appended = self.log.append(shard, batch).await?;
        let lose = |left: u32| left.checked_sub(1);
        match self.unanswered.fetch_update(Ordering::Relaxed, Ordering::Relaxed, lose) {
            Ok(_) => Err(StoreError::Unreachable("no answer came".to_owned())),
            Err(_) => Ok(appended),
        }
    }
}
