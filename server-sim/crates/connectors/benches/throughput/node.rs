//! The parts of a node that a connector's run needs, with a store on disk.

use bytes::Bytes;
use hstream_cluster::NodeId;
use hstream_cluster::ownership::{Claim, Kind, Ownership, Session};
use hstream_connectors::Program;
use hstream_connectors::process::{Launcher, TaskFolder};
use hstream_connectors::run::Run;
use hstream_connectors::settings::Settings;
use hstream_connectors::task_log::TaskLog;
use hstream_store::disk::LocalDisk;
use hstream_store::embedded::{EmbeddedOptions, EmbeddedStore};
use hstream_streams::stream::Streams;
use hstream_task::CheckpointStore;
use std::sync::Arc;
use std::time::Duration;
use tempfile::TempDir;
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

/// A timeout that only a hang exceeds.
pub const TIMEOUT: Duration = Duration::from_secs(60);

/// A node that owns one connector.
pub struct Node {
    pub store: EmbeddedStore,
    pub streams: Arc<Streams>,
    ownership: Arc<Ownership>,
    claim: Claim,
    folder: TaskFolder,
    log: TaskLog,
    launcher: Arc<Launcher>,
    runs: u32,
    pub root: TempDir,
}

impl Node {
    pub async fn start() -> Node {
        let root = tempfile::tempdir().unwrap();
        let disk = Arc::new(LocalDisk::open(root.path().join("store")).unwrap());
        let options = EmbeddedOptions { reserve_bytes: 0, ..EmbeddedOptions::default() };
        let store = EmbeddedStore::open(disk, options).await.unwrap();
        let streams = Streams::open(store.log(), store.meta()).await.unwrap();
        let ownership = Ownership::alone(Arc::new(Session::exclusive(NodeId(1))));
        let claim = ownership.claim(Kind::Connector, "bench").await.unwrap();
        let folder = TaskFolder::open(&root.path().join("tasks"), "task").await.unwrap();
        let log = TaskLog::open(&folder).await.unwrap();
        Node {
            store,
            streams,
            ownership,
            claim,
            folder,
            log,
            launcher: Launcher::start().unwrap(),
            runs: 0,
            root,
        }
    }

    /// Returns the inputs of the connector's next run.
    pub fn next_run(&mut self, program: Program, settings: Settings) -> Run {
        self.runs += 1;
        Run {
            name: "bench".into(),
            number: self.runs,
            program: Arc::new(program),
            config: Bytes::from_static(b"{}"),
            settings,
            sync_modes: vec!["append".into()],
            launcher: self.launcher.clone(),
            folder: self.folder.clone(),
            log: self.log.clone(),
            saved: CheckpointStore::new(
                self.store.meta(),
                self.ownership.clone(),
                self.claim.clone(),
                "task",
            ),
            producer: 1,
            claim: self.claim.clone(),
            records: self.store.log(),
            streams: self.streams.clone(),
            max_record_size: 1 << 20,
            stop: CancellationToken::new(),
            progress: Arc::default(),
            // These programs send no configuration updates.
            controls: mpsc::channel(1).0,
        }
    }
}
