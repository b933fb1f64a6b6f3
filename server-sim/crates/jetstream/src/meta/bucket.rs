//! Creates and checks the metadata bucket, a stream that keeps the newest message of each key.

use crate::attempt::AttemptError;
use crate::connection::Connection;
use crate::failure::{ApiFailure, NO_SUITABLE_PEERS, NOT_CLUSTERED};
use crate::inventory::metadata_stream;
use crate::log::LogSettings;
use crate::log::api::JetStreamApi;
use crate::log::replica_status::ReplicaStatus;
use crate::open_error::OpenError;
use crate::space::{Growth, Probe, SpaceError, check_growth};
use serde_json::{Map, Value, json};
use std::time::Duration;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

/// How long the servers deduplicate messages by id.
const DUPLICATE_WINDOW: Duration = Duration::from_secs(60);
/// Default number of replicas in a NATS cluster.
const DEFAULT_REPLICAS: usize = 3;
/// The stream metadata that identifies the bucket and its format version.
const FORMAT_KEY: &str = "hstream.form";
const FORMAT: &str = "1";

const STREAM_NOT_FOUND: u32 = 10059;
const STREAM_EXISTS: u32 = 10058;

/// Names of the bucket.
#[derive(Debug, Clone)]
pub(super) struct Bucket {
    /// The stream.
    pub(super) stream: String,
    /// The subject prefix of its keys.
    pub(super) prefix: String,
}

impl Bucket {
    pub(super) fn of(connection: &Connection) -> Bucket {
        Bucket::named(connection.name())
    }

    pub(super) fn named(name: &str) -> Bucket {
        Bucket { stream: metadata_stream(name), prefix: format!("$KV.{name}_meta.") }
    }

    /// Creates the bucket if it is missing, or raises its replica count if that is too low and the replicas fit.
    /// Returns the resulting count.
    pub(super) async fn ensure(
        &self,
        connection: &Connection,
        replicas: Option<usize>,
    ) -> Result<usize, AttemptError> {
        let deadline = Instant::now() + connection.timeout();
        let lone = if connection.is_clustered() { DEFAULT_REPLICAS } else { 1 };
        let wanted = replicas.unwrap_or(lone);
        let info = connection
            .api::<Map<String, Value>>(&format!("STREAM.INFO.{}", self.stream), &Value::Null, deadline)
            .await;
        let (config, status) = match info {
            Ok(info) => (info.get("config").cloned().unwrap_or_default(), ReplicaStatus::of(&info)),
            Err(ApiFailure::Refused(error)) if error.err_code == STREAM_NOT_FOUND => {
                let made = self.create(connection, wanted, deadline).await;
                let wanted = match made {
                    Ok(()) => wanted,
                    // The server routes messages to other servers but has no JetStream cluster, for example a leaf
                    // node.
                    Err(failure) if replicas.is_none() && is_single_replica_only(&failure) => {
                        let made = self.create(connection, 1, deadline).await;
                        made.map_err(|failure| self.refusal(connection, 1, failure))?;
                        1
                    }
                    Err(failure) => return Err(self.refusal(connection, wanted, failure)),
                };
                if wanted == 1 {
                    tracing::warn!(
                        "the metadata has ONE COPY, on one NATS server, and is lost if that server loses its data; run three servers as a cluster"
                    );
                }
                return Ok(wanted);
            }
            Err(failure) => return Err(self.refusal(connection, wanted, failure)),
        };
        self.check(connection, &config)?;
        let has = config.get("num_replicas").and_then(Value::as_u64);
        let has = has.and_then(|has| usize::try_from(has).ok()).unwrap_or(1);
        if has >= wanted {
            return Ok(has);
        }
        match check_space(connection, &status, wanted).await {
            Ok(()) => {}
            Err(error) if replicas.is_none() => {
                tracing::warn!(
                    "the metadata keeps fewer than {wanted} replicas after the space check: {error}"
                );
                return Ok(has);
            }
            Err(SpaceError::NoSpace(reason)) => {
                let url = connection.url().to_string();
                return Err(OpenError::NoSpace { url, found: has, replicas: wanted, reason }.into());
            }
            Err(error) => return Err(AttemptError::Again(error.to_string())),
        }
        let deadline = Instant::now() + connection.timeout();
        let mut more = config;
        if let Some(more) = more.as_object_mut() {
            more.insert("num_replicas".to_owned(), json!(wanted));
        }
        let verb = format!("STREAM.UPDATE.{}", self.stream);
        match connection.api::<Value>(&verb, &more, deadline).await {
            Ok(_) => {
                tracing::info!("the metadata gets {wanted} replicas");
                Ok(wanted)
            }
            Err(failure) if replicas.is_some() => Err(self.refusal(connection, wanted, failure)),
            Err(failure) if is_single_replica_only(&failure) => Ok(has),
            Err(failure) => {
                tracing::warn!("the metadata has fewer than {wanted} replicas: {failure}");
                Ok(has)
            }
        }
    }

    async fn create(
        &self,
        connection: &Connection,
        replicas: usize,
        deadline: Instant,
    ) -> Result<(), ApiFailure> {
        let verb = format!("STREAM.CREATE.{}", self.stream);
        connection.api::<Value>(&verb, &self.config(replicas), deadline).await.map(|_| ())
    }

    pub(super) fn config(&self, replicas: usize) -> Value {
        json!({
            "name": self.stream,
            "description": "metadata of an HStream cluster",
            "subjects": [format!("{}>", self.prefix)],
            "retention": "limits",
            "storage": "file",
            "num_replicas": replicas,
            "max_msgs_per_subject": 1,
            "max_consumers": -1,
            "max_msgs": -1,
            "max_bytes": -1,
            "max_age": 0,
            "discard": "new",
            "allow_rollup_hdrs": true,
            "deny_delete": true,
            "allow_direct": true,
            "allow_msg_ttl": true,
            "duplicate_window": nanos(DUPLICATE_WINDOW),
            "metadata": { FORMAT_KEY: FORMAT },
        })
    }

    /// Checks that an existing stream is an HStream bucket in a supported format.
    fn check(&self, connection: &Connection, config: &Value) -> Result<(), OpenError> {
        let form =
            config.get("metadata").and_then(|metadata| metadata.get(FORMAT_KEY)).and_then(Value::as_str);
        let reason = match form {
            Some(FORMAT) => return Ok(()),
            Some(other) => format!("its format is {other:?}, and this server supports the format {FORMAT:?}"),
            None => "another program has created it".to_owned(),
        };
        Err(OpenError::Foreign { url: connection.url().to_string(), stream: self.stream.clone(), reason })
    }

    fn refusal(&self, connection: &Connection, replicas: usize, failure: ApiFailure) -> AttemptError {
        let error = match failure {
            ApiFailure::Lost(lost) => return lost.into(),
            ApiFailure::Refused(error) => error,
        };
        let url = connection.url().to_string();
        let too_few = OpenError::TooFewPeers { url: url.clone(), replicas, reason: error.to_string() };
        match error.err_code {
            NOT_CLUSTERED => AttemptError::Final(too_few),
            // Other servers may still be starting.
            NO_SUITABLE_PEERS => AttemptError::Later(too_few),
            // Another node has just created it.
            STREAM_EXISTS => AttemptError::Again(error.to_string()),
            _ if error.is_transient() => AttemptError::Again(error.to_string()),
            _ => {
                let what = format!("keep the stream {}", self.stream);
                AttemptError::Final(OpenError::Denied { url, what, reason: error.to_string() })
            }
        }
    }
}

/// Checks that the bucket can have `wanted` replicas.
async fn check_space(
    connection: &Connection,
    status: &ReplicaStatus,
    wanted: usize,
) -> Result<(), SpaceError> {
    let jetstream = JetStreamApi::new(connection.log(), &LogSettings::new(connection.name()));
    let probe = Probe::new(&jetstream, connection.name(), &CancellationToken::new());
    let streams = [Growth { status, wanted: u32::try_from(wanted).unwrap_or(u32::MAX) }];
    // Boxed, because it would enlarge the future of every caller that opens a store.
    Box::pin(check_growth(&probe, &streams)).await
}

/// Whether the server reported that it supports only one replica.
fn is_single_replica_only(failure: &ApiFailure) -> bool {
    matches!(failure, ApiFailure::Refused(error) if error.err_code == NOT_CLUSTERED)
}

pub(super) fn nanos(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)
}
