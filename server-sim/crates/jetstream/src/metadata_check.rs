//! Keeps a node from creating a new cluster over records whose metadata is missing.
//!
//! The first node creates the bucket, writes the number of lanes into it, and only then creates other streams. This
//! check therefore lists the streams first and reads the metadata second. If the metadata is still missing, the streams
//! cannot belong to a cluster that another node is creating.

use crate::OpenError;
use crate::agreement::{Replicas, Selection, Start};
use crate::attempt::AttemptError;
use crate::connection::Connection;
use crate::failure::ApiFailure;
use crate::inventory::{Inventory, marker_stream, metadata_stream, producers_stream};
use crate::log::directory::LANES;
use crate::log::responses::NO_STREAM;
use hstream_store::MetaStore;
use serde_json::Value;
use tokio::time::Instant;

/// Checks a store before its bucket is created or written to.
pub(crate) async fn check_bucket(connection: &Connection) -> Result<(), AttemptError> {
    let bucket = metadata_stream(connection.name());
    if messages_in(connection, &bucket).await?.is_some_and(|messages| messages > 0) {
        return Ok(());
    }
    let found = inventory(connection).await?;
    let Some(refusal) = refusal(connection, &found) else { return Ok(()) };
    if found.metadata.is_none() {
        return Err(refusal.into());
    }
    match messages_in(connection, &bucket).await? {
        // A restore has created it and stored nothing, or it was purged.
        Some(0) if is_empty_everywhere(connection, &bucket).await? => Err(refusal.into()),
        Some(_) => Ok(()),
        None => Err(AttemptError::Again(format!("the stream {bucket} is being created"))),
    }
}

/// Whether no replica has a message. The leader's replica may be the only one that has lost them.
async fn is_empty_everywhere(connection: &Connection, bucket: &str) -> Result<bool, AttemptError> {
    let replicas = Replicas::new(connection.consumers.clone(), bucket.to_owned(), connection.timeout());
    let listing = replicas.last_of_each_on_all(&Selection::headers(">", Start::LastOfEachSubject)).await;
    let listing = listing.map_err(|error| AttemptError::Again(error.to_string()))?;
    Ok(listing.into_newest().is_empty())
}

/// Checks the content of a bucket. A purged bucket is not empty, because running nodes keep writing their leases.
pub(crate) async fn check_content(connection: &Connection, meta: &dyn MetaStore) -> Result<(), AttemptError> {
    let is_founded = async || {
        let lanes = meta.get(LANES).await;
        lanes.map(|lanes| lanes.is_some()).map_err(|error| AttemptError::Again(error.to_string()))
    };
    if is_founded().await? {
        return Ok(());
    }
    match refusal(connection, &inventory(connection).await?) {
        Some(refusal) if !is_founded().await? => Err(refusal.into()),
        _ => Ok(()),
    }
}

/// Returns the error for these streams without metadata, or `None` if a cluster may be created over them.
fn refusal(connection: &Connection, found: &Inventory) -> Option<OpenError> {
    let url = connection.url().to_string();
    let streams = found.names();
    if found.marker.is_some() {
        return Some(OpenError::Restoring { url });
    }
    let bucket = metadata_stream(connection.name());
    (!found.lanes.is_empty()).then_some(OpenError::NoMetadata { url, bucket, streams })
}

async fn inventory(connection: &Connection) -> Result<Inventory, AttemptError> {
    let failure = match Inventory::read(connection).await {
        Ok(found) => return Ok(found),
        Err(failure) => failure,
    };
    // The nodes' user may lack the permission to list streams. Every store that a node has opened has the producers'
    // stream.
    for stream in [producers_stream(connection.name()), marker_stream(connection.name())] {
        if messages_in(connection, &stream).await?.is_some() {
            return Err(AttemptError::Again(format!(
                "the stream {stream} exists without metadata, and the other streams cannot be listed ($JS.API.STREAM.NAMES): {failure}"
            )));
        }
    }
    Ok(Inventory::default())
}

/// Messages in a stream; `None` if it does not exist.
async fn messages_in(connection: &Connection, stream: &str) -> Result<Option<u64>, AttemptError> {
    let deadline = Instant::now() + connection.timeout();
    match connection.api::<Value>(&format!("STREAM.INFO.{stream}"), &Value::Null, deadline).await {
        Ok(info) => Ok(Some(info.pointer("/state/messages").and_then(Value::as_u64).unwrap_or(0))),
        Err(ApiFailure::Refused(error)) if error.err_code == NO_STREAM => Ok(None),
        Err(failure) => Err(AttemptError::Again(failure.to_string())),
    }
}
