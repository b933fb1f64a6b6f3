//! An in-memory mirror of all stored queries, regardless of their owner.

use super::capability::{NODES, SqlCapability};
use super::cascade::{CASCADES, Cascade};
use super::definition::{DEFINITIONS, Definition};
use super::pending_holds::{PENDING_HOLDS, PendingHold};
use super::report::Report;
use crate::cluster::NodeId;
use crate::cluster::ownership::{Candidate, Fitness};
use crate::error::Result;
use crate::store::{MetaMirror, MirrorState, ShardId, StoreError, Versioned, now_ms};
use crate::stream::{StreamId, StreamReaders};
use crate::task::{DesiredState, TaskCatalog, TaskEntries};
use async_trait::async_trait;
use hstream_records::commit_log::Link;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Deref;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

/// Key prefix of the status reports that query owners write.
const REPORTS: &str = "query/status/";
/// Key prefix of the last-use times of temporary and push queries and of the change logs of tables, in milliseconds
/// since 1970.
const USES: &str = "query/used/";
/// Prefix of the markers of closed push queries. Any node writes a marker; the owner of the query then deletes the
/// query.
const CLOSED: &str = "query/closed/";
/// The key prefixes that the catalog mirrors. A definition must appear before its pending hold disappears.
pub(crate) const PREFIXES: [&str; 8] =
    [DEFINITIONS, REPORTS, NODES, USES, CLOSED, PENDING_HOLDS, CASCADES, Link::PREFIX];
/// Interval at which a node records that a temporary or push query is in use, in milliseconds.
const RENEW_USE_MS: u64 = 60_000;
/// Such a query expires this long after its last recorded use, so that all of it is gone within five minutes.
const EXPIRES_AFTER_MS: u64 = 240_000;

pub(crate) fn closed_key(id: &str) -> String {
    format!("{CLOSED}{id}")
}

pub(crate) fn report_key(id: &str) -> String {
    format!("{REPORTS}{id}")
}

pub(crate) fn use_key(id: &str) -> String {
    format!("{USES}{id}")
}

/// The definitions that views and tables will have after a statement, by their names. They hide those of the catalog.
pub(crate) type Planned = BTreeMap<String, Arc<Definition>>;

/// Definitions and reports by query name, and the capabilities of the nodes.
#[derive(Debug, Default)]
pub struct Catalog {
    entries: TaskEntries<Definition, Report>,
    nodes: BTreeMap<NodeId, SqlCapability>,
    uses: BTreeMap<String, u64>,
    closed: BTreeSet<String>,
    pending_holds: BTreeMap<String, PendingHold>,
    /// The unfinished cascades and their versions, by key.
    pub(crate) cascades: BTreeMap<String, (Arc<Cascade>, u64)>,
    /// The shards that tables read. It is computed at the first use after a definition has changed.
    table_shards: OnceLock<BTreeSet<ShardId>>,
    /// The queries of each view and table, in name order. It is computed like `table_shards`.
    views: OnceLock<BTreeMap<String, Vec<Arc<Definition>>>>,
    /// The queries that write their results to each stream. It is computed like `table_shards`.
    writers: OnceLock<BTreeMap<StreamId, Vec<Arc<Definition>>>>,
    /// The queries whose report says that their table is full.
    full_tables: BTreeSet<String>,
    /// The links of captured streams, by the stream and the commit log.
    links: BTreeMap<(u64, ShardId), Arc<Link>>,
}

impl Deref for Catalog {
    type Target = TaskEntries<Definition, Report>;

    fn deref(&self) -> &Self::Target {
        &self.entries
    }
}

impl MirrorState for Catalog {
    type Error = StoreError;

    /// Skips a definition that this release cannot read, so that the other queries still run.
    fn apply(&mut self, key: &str, value: Option<&Versioned>) -> Result<(), StoreError> {
        if let Some(id) = key.strip_prefix(REPORTS) {
            self.entries.set_status(id, value.map(|found| Report::decode(&found.value)));
            match self.report(id).is_some_and(|report| report.full.is_some()) {
                true => self.full_tables.insert(id.to_owned()),
                false => self.full_tables.remove(id),
            };
        } else if let Some(id) = key.strip_prefix(USES) {
            match value.and_then(|found| std::str::from_utf8(&found.value).ok()?.parse().ok()) {
                Some(time_ms) => self.uses.insert(id.to_owned(), time_ms),
                None => self.uses.remove(id),
            };
        } else if let Some(id) = key.strip_prefix(CLOSED) {
            match value {
                Some(_) => self.closed.insert(id.to_owned()),
                None => self.closed.remove(id),
            };
        } else if let Some(id) = key.strip_prefix(PENDING_HOLDS) {
            match value.and_then(|found| serde_json::from_slice(&found.value).ok()) {
                Some(hold) => self.pending_holds.insert(id.to_owned(), hold),
                None => self.pending_holds.remove(id),
            };
        } else if key.starts_with(CASCADES) {
            match value
                .and_then(|found| Some((Arc::new(serde_json::from_slice(&found.value).ok()?), found.version)))
            {
                Some(cascade) => self.cascades.insert(key.to_owned(), cascade),
                None => self.cascades.remove(key),
            };
        } else if let Some((stream, log)) = key.strip_prefix(Link::PREFIX).and_then(|ids| ids.split_once('/'))
        {
            let (Ok(stream), Ok(log)) = (stream.parse(), log.parse()) else { return Ok(()) };
            match value.and_then(|found| serde_json::from_slice(&found.value).ok()) {
                Some(link) => self.links.insert((stream, log), Arc::new(link)),
                None => self.links.remove(&(stream, log)),
            };
        } else if let Some(node) = key.strip_prefix(NODES) {
            let Ok(node) = node.parse().map(NodeId) else { return Ok(()) };
            match value.and_then(|found| serde_json::from_slice(&found.value).ok()) {
                Some(capability) => self.nodes.insert(node, capability),
                None => self.nodes.remove(&node),
            };
        } else if let Some(id) = key.strip_prefix(DEFINITIONS) {
            self.table_shards.take();
            self.views.take();
            self.writers.take();
            let decoded = value.map(|found| Definition::decode(key, &found.value));
            if let Err(error) = self.entries.set_definition(id, decoded) {
                tracing::error!(query = id, %error, "a query cannot be run here");
            }
        }
        Ok(())
    }
}

impl TaskCatalog for Catalog {
    type Definition = Definition;

    fn by_name(&self) -> &BTreeMap<String, Arc<Definition>> {
        self.entries.by_name()
    }
}

impl Catalog {
    /// Returns whether a table applies the records of this shard as changes.
    pub fn is_table_shard(&self, shard: ShardId) -> bool {
        let sources = self.definitions().filter(|one| one.is_table).flat_map(|table| &table.sources);
        self.table_shards
            .get_or_init(|| sources.flat_map(|source| source.shards()).collect())
            .contains(&shard)
    }

    /// Returns the full table whose own stream has this shard.
    pub fn full_table_of(&self, shard: ShardId) -> Option<&Arc<Definition>> {
        let mut tables = self.full_tables.iter().filter_map(|id| self.definition(id));
        tables.find(|table| table.own_stream().is_some_and(|own| own.shards().any(|one| one == shard)))
    }

    /// Lists the links of all captured streams.
    pub fn links(&self) -> impl Iterator<Item = &Arc<Link>> {
        self.links.values()
    }

    /// Returns a link for each source that captures a table into this stream.
    pub fn links_of(&self, StreamId(stream): StreamId) -> impl Iterator<Item = &Arc<Link>> {
        self.links.range((stream, 0)..=(stream, ShardId::MAX)).map(|(_, link)| link)
    }

    /// Returns the link of a stream, if it has exactly one.
    pub fn link(&self, stream: StreamId) -> Option<&Arc<Link>> {
        let mut links = self.links_of(stream);
        links.next().filter(|_| links.next().is_none())
    }

    /// Returns the query that maintains this view.
    pub fn view(&self, name: &str) -> Option<&Arc<Definition>> {
        self.views(name).next()
    }

    /// Returns all queries that maintain this view. There are several only during concurrent creation.
    pub(in crate::query) fn views(&self, name: &str) -> impl Iterator<Item = &Arc<Definition>> {
        let by_name = self.views.get_or_init(|| {
            let mut by_name: BTreeMap<_, Vec<_>> = BTreeMap::new();
            for view in self.definitions().filter(|one| one.is_view && !one.is_deleted()) {
                by_name.entry(view.result.name.clone()).or_default().push(view.clone());
            }
            by_name
        });
        by_name.get(name).into_iter().flatten()
    }

    /// Returns the queries whose results a table applies, except terminated ones.
    pub(in crate::query) fn writers_of(&self, table: &Definition) -> &[Arc<Definition>] {
        let by_stream = self.writers.get_or_init(|| {
            let mut by_stream: BTreeMap<_, Vec<_>> = BTreeMap::new();
            for query in self.definitions().filter(|one| !one.is_view && !one.terminated && !one.is_deleted())
            {
                by_stream.entry(query.result.stream).or_default().push(query.clone());
            }
            by_stream
        });
        table
            .sources
            .first()
            .and_then(|source| by_stream.get(&source.stream))
            .map(Vec::as_slice)
            .unwrap_or_default()
    }

    /// Returns the last report that the query's owner wrote.
    pub fn report(&self, id: &str) -> Option<&Arc<Report>> {
        self.status(id)
    }

    /// Milliseconds since the last recorded use of a temporary or push query.
    fn unused_ms(&self, definition: &Definition) -> u64 {
        now_ms()
            .saturating_sub(self.uses.get(&definition.id).copied().unwrap_or(0).max(definition.created_ms))
    }

    /// Whether a node has recently asked for the change log of a table.
    pub(in crate::query) fn is_used_within(&self, id: &str, time: Duration) -> bool {
        self.uses
            .get(id)
            .is_some_and(|used_ms| Duration::from_millis(now_ms().saturating_sub(*used_ms)) < time)
    }

    /// Whether the use of a temporary or push query has to be recorded again.
    pub(in crate::query) fn is_renewal_due(&self, definition: &Definition) -> bool {
        self.unused_ms(definition) >= RENEW_USE_MS
    }

    /// Whether a temporary or push query was closed or has expired.
    pub(in crate::query) fn is_over(&self, definition: &Definition) -> bool {
        self.closed.contains(&definition.id) || self.unused_ms(definition) >= EXPIRES_AFTER_MS
    }

    /// The holds of the queries that are being created or replaced, by query name.
    pub(in crate::query) fn pending_holds(&self) -> &BTreeMap<String, PendingHold> {
        &self.pending_holds
    }

    /// Keys of uses and markers whose query is gone. A node may write them while the owner deletes the query.
    /// Also those of expired pending holds.
    pub(in crate::query) fn orphaned_keys(&self) -> Vec<String> {
        let is_orphan = |id: &&String| self.definition(id).is_none();
        let uses = self.uses.keys().filter(is_orphan).map(|id| use_key(id));
        let expired = self
            .pending_holds
            .iter()
            .filter(|(_, hold)| hold.is_expired())
            .map(|(id, _)| PendingHold::key(id));
        uses.chain(expired).chain(self.closed.iter().filter(is_orphan).map(|id| closed_key(id))).collect()
    }

    /// Returns the capabilities that a node published in its latest session.
    pub(in crate::query) fn capability(
        &self,
        Candidate { node, session }: Candidate,
    ) -> Option<&SqlCapability> {
        self.nodes.get(&node).filter(|capability| Some(capability.session) >= session)
    }

    /// Returns whether a node can run a query, only answer calls about it, or neither.
    pub(in crate::query) fn fitness(&self, id: &str, node: Candidate) -> Fitness {
        match self.capability(node) {
            None => Fitness::Useless,
            Some(capability)
                if self.definition(id).is_some_and(|query| !query.is_supported_by(capability)) =>
            {
                Fitness::Useless
            }
            Some(SqlCapability { sql: false, .. }) => Fitness::Answers,
            Some(SqlCapability { sql: true, .. }) => Fitness::Serves,
        }
    }

    /// Returns a query that keeps a stream from being deleted. A terminated query has released its sources.
    fn reader_of(&self, stream: StreamId) -> Option<&Arc<Definition>> {
        self.readers_of(stream).next()
    }

    /// Returns the queries that keep a source stream from being deleted without force.
    pub fn readers_of(&self, stream: StreamId) -> impl Iterator<Item = &Arc<Definition>> {
        self.definitions().filter(move |one| {
            !one.terminated && !one.is_remnant() && one.sources.iter().any(|from| from.stream == stream)
        })
    }

    /// Returns the queries that have this dead-letter stream, except terminated ones, in name order.
    pub fn with_dead_letter_stream(&self, stream: StreamId) -> Vec<Arc<Definition>> {
        let running =
            self.definitions().filter(|one| !one.terminated && one.intent.wanted != DesiredState::Deleted);
        running
            .filter(|one| one.dead_letters.as_ref().is_some_and(|to| to.stream == stream))
            .cloned()
            .collect()
    }

    /// Returns a query through which writes to `written` flow back to one of `sources`, if there is one.
    pub(in crate::query) fn cycle(&self, written: Vec<StreamId>, sources: &[StreamId]) -> Option<&str> {
        let mut reached = BTreeSet::from_iter(written.iter().copied());
        let mut next = written;
        while let Some(stream) = next.pop() {
            let readers =
                self.definitions().filter(|one| one.sources.iter().any(|from| from.stream == stream));
            for reader in readers {
                for written in reader.written() {
                    if sources.contains(&written) {
                        return Some(&reader.id);
                    }
                    if reached.insert(written) {
                        next.push(written);
                    }
                }
            }
        }
        None
    }
}

/// Tells the stream catalog which streams a query reads.
#[derive(Debug)]
pub struct QueryReaders(pub Arc<MetaMirror<Catalog>>);

#[async_trait]
impl StreamReaders for QueryReaders {
    async fn reader_of(&self, stream: StreamId) -> Result<Option<String>> {
        self.0.catch_up().await?;
        let name = |definition: &Arc<Definition>| match definition.is_push() {
            true => "an open push query".to_owned(),
            false => format!("query {}", definition.id),
        };
        Ok(self.0.read().reader_of(stream).map(name))
    }

    fn advice(&self, stream: StreamId) -> Option<String> {
        self.0.read().reader_of(stream).map(|definition| match definition.is_push() {
            true => "close it first, or delete the stream with force".to_owned(),
            false if definition.is_table => format!("run DROP TABLE {} first", definition.result.name),
            false => format!("run TERMINATE QUERY {} first, or use DROP STREAM … CASCADE", definition.id),
        })
    }
}
