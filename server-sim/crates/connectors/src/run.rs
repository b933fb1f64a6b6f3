//! The inputs and the outcome of one run of a connector.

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

/// The inputs of one run.
///
/// All earlier runs have ended when it starts. If the run does not end soon enough after `stop`,
/// the run loop aborts it by dropping its future.
pub struct Run {
    /// Name of the connector.
    pub name: String,
    /// The run number, which is also the producer epoch. It increases with every run and is stored
    /// before the run starts.
    pub number: u32,
    /// The program to run.
    pub program: Arc<Program>,
    /// The program's configuration as JSON text, including secrets.
    pub config: Bytes,
    /// The server's settings for the connector.
    pub settings: Settings,
    /// Sinks: the sync modes in the program's specification, such as `append_dedup`.
    pub sync_modes: Vec<String>,
    /// Starts programs.
    pub launcher: Arc<Launcher>,
    /// The task's directory.
    pub folder: TaskFolder,
    /// The connector's log, which masks secrets.
    pub log: TaskLog,
    /// The task's checkpoints.
    pub saved: CheckpointStore,
    /// The id in its [`ProducerStamp`](hstream_store::ProducerStamp)s, the same for all runs.
    pub producer: u128,
    /// The claim on the connector. The run stops appending once the claim is invalid.
    pub claim: Claim,
    /// The log store.
    pub records: Arc<dyn LogStore>,
    /// The catalog of streams.
    pub streams: Arc<Streams>,
    /// Largest encoded batch in bytes.
    pub max_record_size: usize,
    /// Cancelled to request a graceful stop on pause, alter, move or shutdown.
    pub stop: CancellationToken,
    /// The live status, which the run updates.
    pub progress: Arc<Progress>,
    /// Sends the program's configuration updates, as JSON text, to be stored.
    pub controls: mpsc::Sender<Bytes>,
}

/// Omits the configuration, which holds secrets.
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
    /// Fences all earlier runs. Call it before reading anything that they could change.
    ///
    /// # Errors
    /// A later run has started, or a store fails.
    pub(super) async fn take_over(&self) -> Result<Arc<Fencing>, Failure> {
        let log = self.records.clone();
        let saved = self.saved.clone();
        Ok(Arc::new(Fencing::take_over(log, saved, self.producer, self.number).await?))
    }
}

/// The outcome of a successful run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum End {
    /// The program reported that it has moved all records.
    Completed,
    /// The run stopped on request, and its confirmed progress is stored.
    Stopped,
}

/// The reason why a run failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{why}")]
pub struct Failure {
    /// One sentence that a user can act on. Secrets in the program's output are already masked.
    pub why: String,
    /// Whether the failure is permanent, so that a retry cannot succeed without a user's change.
    pub final_: bool,
}

impl Failure {
    /// Creates a transient failure. The run is retried.
    pub fn passing(why: impl Into<String>) -> Failure {
        Failure { why: why.into(), final_: false }
    }

    /// Creates the failure for a run that was fenced by another node or a later run.
    pub fn lost() -> Failure {
        Failure::passing("another node has taken the connector over")
    }

    /// Creates a permanent failure, which needs a change to the configuration or the other system.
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
