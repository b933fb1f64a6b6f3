//! The stream that marks a store as being restored.
//!
//! It exists from before the first record until the metadata is stored, and gets a heartbeat from the restore that
//! created it. Nodes do not initialise a cluster while it exists. A second restore is refused while the heartbeat
//! lasts, and deletes the leftovers once it has ended.

use super::error::BackupError;
use super::target::{POLL_INTERVAL, Target};
use crate::failure::MAX_BYTES_REQUIRED;
use crate::inventory::{Inventory, marker_stream};
use crate::log::api::PublishError;
use crate::log::responses::ApiFailure;
use async_nats::HeaderMap;
use bytes::Bytes;
use hstream_store::StoreError;
use serde_json::{Value, json};
use std::time::Duration;
use tokio::time::{Instant, sleep};
use tokio_util::sync::{CancellationToken, DropGuard};

const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(500);
/// A restore without a heartbeat for this long counts as killed. If it was only paused, it finds another owner and
/// stops.
const HEARTBEAT_TIMEOUT: Duration = Duration::from_secs(5);
/// Key of the stream's metadata that holds a random id of the restore.
const OWNER: &str = "hstream.restore";
/// Error code of NATS for a stream that exists with another configuration.
const STREAM_EXISTS: u32 = 10058;

/// The marker of this restore. Dropping it ends the heartbeat and leaves the stream.
pub(super) struct Marker {
    stream: String,
    subject: String,
    owner: String,
    heartbeat: Option<DropGuard>,
}

impl Marker {
    pub fn new(target: &Target) -> Marker {
        let store = target.connection.name();
        let owner = format!("{:032x}", rand::random::<u128>());
        Marker { stream: marker_stream(store), subject: format!("{store}.restore"), owner, heartbeat: None }
    }

    pub fn stream(&self) -> &str {
        &self.stream
    }

    /// Whether [`Marker::create`] has succeeded. No other stream is created before that.
    pub fn is_created(&self) -> bool {
        self.heartbeat.is_some()
    }

    /// Creates the stream and starts the heartbeat.
    pub async fn create(&mut self, target: &Target, replicas: u32) -> Result<(), BackupError> {
        let config = json!({
            "name": self.stream,
            "description": "a restore of an HStream cluster is running, or was interrupted",
            "subjects": [self.subject],
            "storage": "file",
            "num_replicas": replicas,
            "max_msgs": 1,
            "metadata": { OWNER: self.owner },
        });
        match target.jetstream.api(&format!("STREAM.CREATE.{}", self.stream), &config).await {
            Ok(_) => {}
            Err(ApiFailure::Rejected(error)) if error.err_code == STREAM_EXISTS => {
                return Err(BackupError::Busy { url: target.url() });
            }
            Err(ApiFailure::Rejected(error)) if error.err_code == MAX_BYTES_REQUIRED => {
                return Err(BackupError::NotTaken { stream: self.stream.clone(), reason: error.to_string() });
            }
            Err(failure) => {
                return Err(BackupError::NoPeers {
                    url: target.url(),
                    replicas,
                    reason: failure.to_string(),
                });
            }
        }
        let jetstream = target.jetstream.clone();
        let subject = self.subject.clone();
        let end = CancellationToken::new();
        self.heartbeat = Some(end.clone().drop_guard());
        tokio::spawn(end.run_until_cancelled_owned(async move {
            loop {
                // `Marker::check` reports servers that accept no messages.
                let _ = jetstream.publish_unacked(&subject, HeaderMap::new(), Bytes::new()).await;
                sleep(HEARTBEAT_INTERVAL).await;
            }
        }));
        Ok(())
    }

    /// Whether the stream exists and belongs to this restore.
    pub async fn is_own(&self, target: &Target) -> Result<bool, BackupError> {
        match target.jetstream.api(&format!("STREAM.INFO.{}", self.stream), &json!({})).await {
            Ok(info) => {
                let owner =
                    info.get("config").and_then(|config| config.get("metadata")?.get(OWNER)?.as_str());
                Ok(owner == Some(&self.owner))
            }
            Err(failure) if failure.is_no_stream() => Ok(false),
            Err(failure) => Err(failure.into_error(&format!("asking for the stream {}", self.stream)).into()),
        }
    }

    /// Checks that this restore still owns the store, and that the servers are not over a storage limit.
    pub async fn check(&self, target: &Target) -> Result<(), BackupError> {
        if !self.is_own(target).await? {
            return Err(BackupError::Busy { url: target.url() });
        }
        let deadline = Instant::now() + target.jetstream.timeout();
        loop {
            match target.jetstream.publish(&self.subject, HeaderMap::new(), Bytes::new()).await {
                Ok(_) => return Ok(()),
                Err(PublishError::Full(reason) | PublishError::Unsaved(reason)) => {
                    let reason = format!("the servers have reached a storage limit: {reason}");
                    return Err(BackupError::NoSpace { url: target.url(), reason });
                }
                Err(error) => {
                    let reason = error.passing()?;
                    if Instant::now() >= deadline {
                        return Err(
                            StoreError::Unreachable(format!("writing to {}: {reason}", self.stream)).into()
                        );
                    }
                }
            }
            target.pause(POLL_INTERVAL).await?;
        }
    }

    pub async fn delete(self, target: &Target) -> Result<(), BackupError> {
        target.delete(&self.stream).await
    }
}

/// Whether these streams are the leftovers of a restore that was killed before it stored the metadata.
///
/// # Errors
/// [`BackupError::Busy`] if that restore is still running.
pub(super) async fn is_abandoned(target: &Target, found: &Inventory) -> Result<bool, BackupError> {
    let Some(marker) = &found.marker else { return Ok(false) };
    let last_seq = async |stream: &str| {
        let info = target.unless_stopped(target.info(stream)).await??;
        Ok::<_, BackupError>(info.pointer("/state/last_seq").and_then(Value::as_u64).unwrap_or(0))
    };
    let before = last_seq(marker).await?;
    let deadline = Instant::now() + HEARTBEAT_TIMEOUT;
    while Instant::now() < deadline {
        target.pause(HEARTBEAT_INTERVAL).await?;
        if last_seq(marker).await? != before {
            return Err(BackupError::Busy { url: target.url() });
        }
    }
    // Nodes may be serving a store whose metadata were stored.
    match target.inventory().await?.metadata {
        Some(bucket) => Ok(last_seq(&bucket).await? == 0),
        None => Ok(true),
    }
}
