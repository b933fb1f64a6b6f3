//! The calls that create, poll, list and delete server-side readers.

use crate::cluster::{Cluster, NodeAddress, SilencePolicy, Target, unary};
use crate::error::{Error, ErrorKind, Result};
use crate::lock::Mutex;
use crate::retry::Operation;
use crate::runtime::SideEffects;
use futures::future::join_all;
use hstreamdb_proto::api::shard_offset::Offset;
use hstreamdb_proto::api::{
    CreateShardReaderRequest, DeleteShardReaderRequest, ListShardReadersRequest, LookupShardReaderRequest,
    ReadShardRequest, ReceivedRecord,
};
use hstreamdb_proto::metadata::{EXACT_START, START_FOLLOWS_TAIL, START_WAS_READ};
use std::time::Duration;
use tonic::metadata::MetadataValue;

/// The error class, in a FAILED_PRECONDITION status, for an unknown reader id.
const NO_READER: &str = "EmptyShardReader";
/// Maximum number of owners to try while the reader moves between nodes.
const MAX_OWNER_ATTEMPTS: u32 = 3;
/// Maximum number of ids kept for deletion. Only a server that accepts creations but fails deletions causes
/// more.
const MAX_ORPHANS: usize = 100;
/// How much longer a poll may take while its connection receives data. A response of 4 MiB takes 17 s at 2 Mbit/s, and
/// those of other readers may precede it.
const MAX_TRANSFER_TIME: Duration = Duration::from_secs(300);

/// Whether the error says that the server has no such reader.
pub(crate) fn is_gone(error: &Error) -> bool {
    error.kind() == ErrorKind::FailedPrecondition && error.message() == NO_READER
}

/// Creates a reader. Set `repeatable` if an existing reader with this id can only come from an earlier
/// attempt.
pub(super) async fn create(
    cluster: &Cluster,
    request: &CreateShardReaderRequest,
    repeatable: bool,
) -> Result<()> {
    let name = "create shard reader";
    let operation = if repeatable { Operation::repeatable(name) } else { Operation::once(name) };
    // These indexes name no record: they ask the server to check the position.
    let start = request.shard_offset.and_then(|start| start.offset);
    let is_exact = !matches!(start, Some(Offset::RecordOffset(id)) if [START_WAS_READ, START_FOLLOWS_TAIL].contains(&id.batch_index));
    let created = cluster.call(operation, Some(&request.reader_id), Target::Any, |mut client| {
        let mut request = tonic::Request::new(request.clone());
        if is_exact {
            request.metadata_mut().insert(EXACT_START, MetadataValue::from_static("1"));
        }
        async move { client.create_shard_reader(request).await }
    });
    match created.await {
        Ok(_) => Ok(()),
        Err(error) if repeatable && error.kind() == ErrorKind::AlreadyExists => Ok(()),
        Err(error) => Err(error),
    }
}

/// Looks up the node that owns a reader. On any other node, the reader would restart and could not be
/// deleted.
pub(super) async fn owner(cluster: &Cluster, id: &str) -> Result<NodeAddress> {
    let request = LookupShardReaderRequest { reader_id: id.to_owned() };
    let answer =
        unary!(cluster, lookup_shard_reader(request), Operation::read("look up shard reader"), Some(id));
    let owner = cluster.address_of(answer.await?.server_node.as_ref())?;
    // A single node may be reachable only under another address.
    let forwarding_node = if cluster.has_other(&owner) { None } else { cluster.forwarding_node(&owner) };
    Ok(forwarding_node.unwrap_or(owner))
}

/// Polls once. A poll advances the reader, so it is never retried.
pub(super) async fn poll(
    cluster: &Cluster,
    node: &NodeAddress,
    id: &str,
    max_batches: u32,
    wait: Duration,
) -> Result<Vec<ReceivedRecord>> {
    let limit = wait.saturating_add(cluster.request_timeout());
    let request = ReadShardRequest { reader_id: id.to_owned(), max_records: max_batches };
    let longest = limit.saturating_add(MAX_TRANSFER_TIME);
    let call = async {
        let node_client =
            match tokio::time::timeout(limit, cluster.channel_with_deadline(node, longest)).await.ok()? {
                Ok(node_client) => node_client,
                Err(error) => return Some(Err(error)),
            };
        let mut client = node_client.client.clone();
        let answer =
            cluster.await_response(node, &node_client, SilencePolicy::FailOver, client.read_shard(request));
        Some(
            match node_client.state.download().await_response(wait, cluster.request_timeout(), answer).await?
            {
                Ok(answer) => answer.map_err(|status| Error::from_status("read", &status)),
                Err(silent) => Err(silent.with_operation("read")),
            },
        )
    };
    let error = match tokio::time::timeout(longest, call).await.ok().flatten() {
        Some(Ok(response)) => return Ok(response.into_inner().received_records),
        Some(Err(error)) => error,
        None => Error::new(ErrorKind::Timeout, "read")
            .with_message(format!("no answer within {limit:?}"))
            .with_transport(true),
    };
    cluster.note_failure(node, &error);
    // The session rereads undelivered records, wherever the server-side reader is now.
    Err(error.with_node(node).with_may_have_been_applied(false))
}

/// Polls a reader by id, at its owner.
///
/// # Errors
/// `NotFound` if the reader does not exist. `may_have_been_applied` is true if the reader may have advanced.
pub(crate) async fn read(
    cluster: &Cluster,
    id: &str,
    max_batches: u32,
    wait: Duration,
) -> Result<Vec<ReceivedRecord>> {
    let mut asked = 0;
    loop {
        asked += 1;
        let node = owner(cluster, id).await?;
        SideEffects::begin();
        let error = match poll(cluster, &node, id, max_batches, wait).await {
            Ok(received) => return Ok(received),
            Err(error) => error.with_resource(id),
        };
        if !error.is_transport() {
            SideEffects::fail();
        }
        // The reader has moved to another node and was not advanced.
        if error.kind() == ErrorKind::Routing && asked < MAX_OWNER_ATTEMPTS {
            continue;
        }
        let unclear = error.is_transport();
        return Err(if is_gone(&error) { error.with_kind(ErrorKind::NotFound) } else { error }
            .with_may_have_been_applied(unclear));
    }
}

/// Lists the ids of all server-side readers.
pub(crate) async fn list(cluster: &Cluster) -> Result<Vec<String>> {
    let answer = unary!(
        cluster,
        list_shard_readers(ListShardReadersRequest {}),
        Operation::read("list shard readers"),
        None
    );
    let mut ids = answer.await?.reader_id;
    ids.sort_unstable();
    Ok(ids)
}

/// Deletes a reader at its owner.
///
/// # Errors
/// `NotFound` if the reader does not exist.
pub(crate) async fn delete(cluster: &Cluster, id: &str) -> Result<()> {
    let operation = Operation::repeatable("delete shard reader");
    let request = DeleteShardReaderRequest { reader_id: id.to_owned() };
    let mut asked = 0;
    let mut unclear = false;
    let mut last = None;
    loop {
        asked += 1;
        let owner = match owner(cluster, id).await {
            Ok(owner) => owner,
            // Prefer the deletion's error, which says whether it may have been applied.
            Err(error) => return Err(last.unwrap_or(error)),
        };
        let deleted =
            unary!(cluster, delete_shard_reader(request.clone()), operation, Some(id), Target::Node(owner));
        let error = match deleted.await {
            Ok(_) => return Ok(()),
            Err(error) => error,
        };
        // An earlier attempt may have deleted the reader and lost its response.
        if is_gone(&error) && (unclear || error.tries() > 1) {
            return Ok(());
        }
        unclear |= error.may_have_been_applied();
        let error = error.with_may_have_been_applied(unclear);
        let moved = error.kind() == ErrorKind::Routing || error.is_transport();
        if !moved || asked == MAX_OWNER_ATTEMPTS {
            return Err(if is_gone(&error) { error.with_kind(ErrorKind::NotFound) } else { error });
        }
        last = Some(error);
    }
}

/// The server-side readers that this client may have created, oldest first.
#[derive(Debug, Default)]
pub(super) struct OrphanedReaders(Mutex<Vec<String>>);

impl OrphanedReaders {
    pub fn add(&self, id: &str) {
        let mut ids = self.0.lock();
        if ids.iter().any(|known| known == id) {
            return;
        }
        if ids.len() >= MAX_ORPHANS {
            let id = ids.remove(0);
            tracing::warn!(id, "a polled reader is left on the server: too many could not be deleted");
        }
        ids.push(id.to_owned());
    }

    pub fn remove(&self, id: &str) {
        self.0.lock().retain(|known| known != id);
    }

    pub fn is_empty(&self) -> bool {
        self.0.lock().is_empty()
    }

    pub fn newest(&self) -> Option<String> {
        self.0.lock().last().cloned()
    }

    fn all(&self) -> Vec<String> {
        self.0.lock().clone()
    }

    /// Returns all ids except `in_use`.
    pub fn abandoned(&self, in_use: &str) -> Vec<String> {
        self.0.lock().iter().filter(|id| *id != in_use).cloned().collect()
    }
}

/// Deletes these readers. Ids whose deletion fails stay in `orphans`.
pub(super) async fn delete_these(cluster: &Cluster, orphans: &OrphanedReaders, ids: &[String]) -> Result<()> {
    let deletions = ids.iter().map(|id| async move {
        match delete(cluster, id).await {
            Ok(()) => orphans.remove(id),
            Err(error) if error.kind() == ErrorKind::NotFound => orphans.remove(id),
            Err(error) => return Err(error),
        }
        Ok(())
    });
    join_all(deletions).await.into_iter().collect()
}

/// Deletes all readers in `orphans` within `timeout`.
pub(super) async fn delete_all(
    cluster: Cluster,
    orphans: std::sync::Arc<OrphanedReaders>,
    timeout: Duration,
) -> Result<()> {
    let ids = orphans.all();
    match tokio::time::timeout(timeout, delete_these(&cluster, &orphans, &ids)).await {
        Ok(result) => result,
        Err(_) => Err(Error::new(ErrorKind::Timeout, "delete shard reader")
            .with_resource(orphans.all().join(", "))
            .with_message(format!("not done within {timeout:?}; delete_shard_reader can do it later"))
            .with_may_have_been_applied(true)),
    }
}
