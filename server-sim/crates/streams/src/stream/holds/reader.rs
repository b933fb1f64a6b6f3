//! The readers that have a durable position, and the catalogs that list them.

use super::super::StreamId;
use super::removals::ReadCursor;
use crate::error::{Class, Result, ServerError};
use async_trait::async_trait;
use hstream_store::{Lsn, ShardId, concurrently};
use hstreamdb_proto::management::ScheduledHold;
use parking_lot::RwLock;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, Weak};

/// The type of a reader.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum ReaderKind {
    /// A subscription.
    Subscription,
    /// The query that maintains a table.
    Table,
    /// The query that maintains a view.
    View,
    /// A query that writes to a stream.
    Query,
    /// A sink connector.
    Connector,
}

impl ReaderKind {
    /// Returns the name for users, which stored keys also contain.
    pub fn as_str(self) -> &'static str {
        match self {
            ReaderKind::Subscription => "subscription",
            ReaderKind::Table => "table",
            ReaderKind::View => "view",
            ReaderKind::Query => "query",
            ReaderKind::Connector => "connector",
        }
    }
}

impl fmt::Display for ReaderKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// Identifies a reader.
#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct ReaderId {
    /// The type of the reader.
    pub kind: ReaderKind,
    /// The name of the reader.
    pub name: String,
    /// Distinguishes the reader from earlier ones of the same name.
    pub instance: u64,
}

impl fmt::Display for ReaderId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.kind, self.name)
    }
}

/// A reader, whether it is running or not.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Reader {
    /// The identity of the reader.
    pub id: ReaderId,
    /// The streams that it reads.
    pub streams: Vec<StreamId>,
    /// The streams whose records it holds.
    pub held: Vec<StreamId>,
    /// Changes when its position jumps, as in a seek.
    pub generation: u64,
    /// Whether this node owns it or would own it, and therefore counts its losses.
    pub is_here: bool,
}

/// The next LSN to read in each shard, and the number of records from there on that are already processed.
///
/// A missing shard is read from its oldest record.
pub type Positions = BTreeMap<ShardId, (Lsn, u32)>;

/// Returns the last LSN of a shard that is fully processed, or 0.
pub(in crate::stream) fn processed(positions: &Positions, shard: ShardId) -> Lsn {
    positions.get(&shard).map_or(0, |(next, _)| next.saturating_sub(1))
}

/// Returns the cursor of a reader that has read nothing since these positions.
pub(in crate::stream) fn cursor_at(positions: &Positions, shard: ShardId) -> ReadCursor {
    let acked = positions.get(&shard).map_or(0, |(_, done)| u64::from(*done));
    ReadCursor::at(shard, processed(positions, shard), acked)
}

/// The records after a reader's positions that it has not durably processed.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Unprocessed {
    /// The number of these records.
    pub records: u64,
    /// The scheduled record that keeps the most processed ones.
    pub scheduled: Option<ScheduledHold>,
}

/// The readers of one type.
#[async_trait]
pub trait ReaderCatalog: Send + Sync + 'static {
    /// Returns all readers that this node knows.
    fn readers(&self) -> Vec<Reader>;

    /// Waits until [`ReaderCatalog::readers`] reflects all earlier writes of any node.
    async fn catch_up(&self) -> Result<()>;

    /// Returns the positions at which a reader would resume after a crash, or earlier ones.
    ///
    /// This must work on any node, and while the store is full. The result is empty for a deleted reader.
    async fn positions(&self, reader: &ReaderId) -> Result<Positions>;

    /// Counts the unprocessed records of a reader that processes records out of order.
    async fn unprocessed(&self, _reader: &ReaderId) -> Result<Option<Unprocessed>> {
        Ok(None)
    }

    /// Asks a reader to store its positions soon, because a trim is waiting for them.
    fn request_checkpoint(&self, _reader: &ReaderId) {}

    /// Returns the positions after which a stopped reader has read nothing.
    async fn read_positions(&self, reader: &ReaderId) -> Result<Positions> {
        self.positions(reader).await
    }

    /// Returns the cursors of a reader that runs on this node and counts its own reads.
    fn cursors(&self, _reader: &Reader) -> Option<Vec<ReadCursor>> {
        None
    }

    /// Returns the number of records behind its cursors that a reader has lost since the last call.
    fn take_removed(&self, _reader: &ReaderId) -> u64 {
        0
    }
}

/// A reader with its catalog.
pub(in crate::stream) struct ListedReader {
    pub reader: Reader,
    pub catalog: Arc<dyn ReaderCatalog>,
}

/// The catalogs of all types of readers.
#[derive(Debug, Default)]
pub(in crate::stream) struct ReaderCatalogs(RwLock<Vec<Weak<dyn ReaderCatalog>>>);

impl ReaderCatalogs {
    pub fn add(&self, catalog: Weak<dyn ReaderCatalog>) {
        let mut catalogs = self.0.write();
        catalogs.retain(|catalog| catalog.strong_count() > 0);
        catalogs.push(catalog);
    }

    /// Returns the readers that this node knows.
    pub fn known(&self) -> Vec<ListedReader> {
        let catalogs: Vec<_> = self.0.read().iter().filter_map(Weak::upgrade).collect();
        list(&catalogs)
    }

    /// Returns all readers that any node has created before this call.
    pub async fn current(&self) -> Result<Vec<ListedReader>> {
        // The readers of a dropped catalog still hold their records.
        let catalogs: Option<Vec<_>> = self.0.read().iter().map(Weak::upgrade).collect();
        let catalogs =
            catalogs.ok_or_else(|| ServerError::new(Class::ServerNotAvailable, "the server is stopping"))?;
        let caught_up = concurrently::try_all(catalogs.iter().map(|catalog| catalog.catch_up()));
        caught_up.await?;
        Ok(list(&catalogs))
    }
}

fn list(catalogs: &[Arc<dyn ReaderCatalog>]) -> Vec<ListedReader> {
    let mut all = Vec::new();
    for catalog in catalogs {
        all.extend(
            catalog.readers().into_iter().map(|reader| ListedReader { reader, catalog: catalog.clone() }),
        );
    }
    all
}
