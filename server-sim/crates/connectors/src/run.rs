//! What one run of a connector is given, and how it ends.

use super::fencing::Fencing;
use super::process::{Launcher, TaskFolder};
use super::registry::Program;
use super::settings::Settings;
use super::task_log::TaskLog;
use bytes::Bytes;
use hstream_cluster::ownership::Claim;
use hstream_store::{LogStore, StampError, StoreError};
use hstream_streams::stream::Streams;
use hstream_task::{CheckpointStore, Progress};
use std::fmt;
use std::sync::Arc;
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

/// What one run is given. Nothing of an earlier run is left when it begins. Dropping its future is how it is cut off, if it
/// does not end within a while after `stop`.
pub struct Run {
    /// Name of the connector.
    pub name: String,
    /// Grows with every run of the connector and is saved before it begins: the epoch of its appends.
    pub number: u32,
    /// What is run.
    pub program: Arc<Program>,
    /// The connector's own configuration, a JSON object as text, with its secrets.
    pub config: Bytes,
    /// Our settings around it.
    pub settings: Settings,
    /// Sinks: the ways in which the program can write, such as `append_dedup`, as its specification says.
    pub sync_modes: Vec<String>,
    /// Starts programs.
    pub launcher: Arc<Launcher>,
    /// The task's folder.
    pub folder: TaskFolder,
    /// The connector's log; it masks secrets.
    pub log: TaskLog,
    /// What the task keeps from run to run.
    pub saved: CheckpointStore,
    /// Id of its [`ProducerStamp`](hstream_store::ProducerStamp)s, the same for all runs.
    pub producer: u128,
    /// Once it is not valid any more nothing is appended.
    pub claim: Claim,
    /// The records of every stream.
    pub records: Arc<dyn LogStore>,
    /// The catalogue of streams.
    pub streams: Arc<Streams>,
    /// Largest encoded batch in bytes.
    pub max_record_size: usize,
    /// Cancelled when the run is to end in order: pause, change, move, shutdown.
    pub stop: CancellationToken,
    /// What others are told about the run.
    pub progress: Arc<Progress>,
    /// Takes new configurations of the program, JSON objects as text, and stores them.
    pub controls: mpsc::Sender<Bytes>,
}

/// Without its configuration.
impl fmt::Debug for Run {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Run")
            .field("name", &self.name)
            .field("number", &self.number)
            .field("program", &self.program)
            .finish_non_exhaustive()
    }
}

impl Run {
    /// Shuts all earlier runs out. To be called before anything is read that they could change.
    ///
    /// # Errors
    /// A later run has begun; what the stores report.
    pub(super) async fn take_over(&self) -> Result<Arc<Fencing>, Failure> {
        let (log, saved) = (self.records.clone(), self.saved.clone());
        Ok(Arc::new(Fencing::take_over(log, saved, self.producer, self.number).await?))
    }
}

/// How a run ended that did not fail.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum End {
    /// Everything there was has been moved, and the program says so.
    Completed,
    /// It was told to stop, and what it had confirmed is saved.
    Stopped,
}

/// Why a run failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{why}")]
pub struct Failure {
    /// One sentence that a user can act on, without secrets: what a program says is masked before it becomes a part of it.
    pub why: String,
    /// Whether another try makes no sense before a user changes something.
    pub final_: bool,
}

impl Failure {
    /// One that may pass: the run is tried again.
    pub fn passing(why: impl Into<String>) -> Failure {
        Failure { why: why.into(), final_: false }
    }

    /// Another node has the connector, or a later run of it has begun.
    pub fn lost() -> Failure {
        Failure::passing("another node has taken the connector over")
    }

    /// One that stays until the configuration or the other system is changed.
    pub fn lasting(why: impl Into<String>) -> Failure {
        Failure { why: why.into(), final_: true }
    }
}

impl From<StoreError> for Failure {
    fn from(error: StoreError) -> Self {
        match error {
            StoreError::Conflict { .. } | StoreError::Stamp(StampError::Fenced { .. }) => Failure::lost(),
            other => Failure::passing(format!("the store: {other}")),
        }
    }
}
