//! The NATS servers that a restore writes to: requests, listing and deleting streams, and the stop signal.

use super::error::BackupError;
use super::part::connect;
use crate::JetStreamOptions;
use crate::connection::Connection;
use crate::inventory::Inventory;
use crate::log::api::JetStreamApi;
use crate::space::{Probe, SpaceError};
use hstream_store::StoreError;
use serde_json::{Map, Value, json};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

pub(super) use crate::space::{POLL_INTERVAL, REQUEST_TIMEOUT};

/// The servers of a restore.
pub(super) struct Target {
    pub connection: Arc<Connection>,
    pub jetstream: JetStreamApi,
    pub probe: Probe,
    /// Cancelled when the restore is to end early.
    pub stop: CancellationToken,
}

impl Target {
    pub async fn connect(
        options: &JetStreamOptions,
        stop: &CancellationToken,
    ) -> Result<Target, BackupError> {
        let connected = stop.run_until_cancelled(connect(options)).await;
        let (connection, mut jetstream) = connected.ok_or(BackupError::Interrupted)??;
        jetstream.timeout = REQUEST_TIMEOUT;
        let probe = Probe::new(&jetstream, connection.name(), stop);
        Ok(Target { connection, jetstream, probe, stop: stop.clone() })
    }

    /// The address, without a password.
    pub fn url(&self) -> String {
        self.connection.url().to_string()
    }

    /// Converts the outcome of a space check.
    pub fn checked<T>(&self, outcome: Result<T, SpaceError>) -> Result<T, BackupError> {
        outcome.map_err(|error| match error {
            SpaceError::NoSpace(reason) => BackupError::NoSpace { url: self.url(), reason },
            SpaceError::Store(error) => error.into(),
            SpaceError::Interrupted => BackupError::Interrupted,
        })
    }

    /// Sleeps, unless the restore is stopped.
    pub async fn pause(&self, time: Duration) -> Result<(), BackupError> {
        self.unless_stopped(sleep(time)).await
    }

    /// Drops `work` if the restore is stopped. Not for requests that create a stream: it could appear after the
    /// clean-up.
    pub async fn unless_stopped<T>(&self, work: impl Future<Output = T>) -> Result<T, BackupError> {
        self.stop.run_until_cancelled(work).await.ok_or(BackupError::Interrupted)
    }

    /// A request to the JetStream API, with retries. `what` names it in the error.
    pub async fn request(
        &self,
        what: &str,
        verb: &str,
        body: &Value,
    ) -> Result<Map<String, Value>, BackupError> {
        self.jetstream.api(verb, body).await.map_err(|failure| failure.into_error(what).into())
    }

    /// Configuration and state of a stream.
    pub async fn info(&self, stream: &str) -> Result<Value, BackupError> {
        let what = format!("asking for the stream {stream}");
        let verb = format!("STREAM.INFO.{stream}");
        self.request(&what, &verb, &json!({})).await.map(Value::Object)
    }

    /// Limits and usage of the account.
    pub async fn account(&self) -> Result<Map<String, Value>, BackupError> {
        self.request("asking for the limits of the account", "INFO", &json!({})).await
    }

    pub async fn inventory(&self) -> Result<Inventory, BackupError> {
        let deadline = Instant::now() + REQUEST_TIMEOUT;
        loop {
            match Inventory::read(&self.connection).await {
                Ok(found) => return Ok(found),
                Err(_) if Instant::now() < deadline => sleep(POLL_INTERVAL).await,
                Err(failure) => {
                    return Err(StoreError::Unreachable(format!("listing the streams: {failure}")).into());
                }
            }
        }
    }

    /// Deletes a stream of the store, if it exists.
    pub async fn delete(&self, stream: &str) -> Result<(), BackupError> {
        let deadline = Instant::now() + REQUEST_TIMEOUT;
        loop {
            let failure = match self.jetstream.api_once(&format!("STREAM.DELETE.{stream}"), &json!({})).await
            {
                Ok(_) => return Ok(()),
                Err(failure) if failure.is_no_stream() => return Ok(()),
                Err(failure) => failure,
            };
            // NATS deletes a stream that has no leader, and does not answer.
            if !self.inventory().await?.names().iter().any(|name| name == stream) {
                return Ok(());
            }
            if Instant::now() >= deadline {
                let what = format!(
                    "deleting the stream {stream}, which needs the permission $JS.API.STREAM.DELETE.*"
                );
                return Err(failure.into_error(&what).into());
            }
            sleep(POLL_INTERVAL).await;
        }
    }
}
