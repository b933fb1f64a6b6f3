//! Maps the streams of a source to their target streams.

use super::name::Names;
use crate::airbyte::{
    ConfiguredCatalog, ConfiguredStream, PrimaryKey, Status, StreamName, StreamRef, SyncMode, Tally,
};
use crate::run::{Failure, Run};
use crate::settings::Settings;
use hstream_records::encoder::{Header, NewRecord};
use hstream_records::shard_batcher::{ShardBatcher, ShardQueueId, TooLarge};
use hstream_store::{ShardId, concurrently};
use hstream_streams::error::Class;
use hstream_streams::stream::{NewStream, Stream, Streams};
use std::collections::BTreeSet;
use std::ops::{Index, IndexMut};
use std::sync::Arc;

/// The attribute with the source's name of the stream.
pub(super) const STREAM_ATTRIBUTE: &str = "airbyte_stream";
/// The attribute with the stream's namespace in the source.
pub(super) const NAMESPACE_ATTRIBUTE: &str = "airbyte_namespace";
/// The attribute with the time at which the source read the record.
pub(super) const EMITTED_AT_ATTRIBUTE: &str = "airbyte_emitted_at";
/// Maximum number of unselected stream names that are remembered.
const MAX_UNKNOWN: usize = 1000;

/// A stream of the source and the target stream that receives its records.
#[derive(Debug)]
pub(super) struct Target {
    pub name: StreamName,
    pub stream: Arc<Stream>,
    /// The header attributes that all its records share.
    pub header: Header,
    /// The primary key. Without one, all records have the empty key.
    key: PrimaryKey,
    /// Whether every run reads the whole stream.
    pub is_full_refresh: bool,
    /// The stream's entry in the stored catalog.
    pub declaration: String,
    /// The record counts, for detecting missing records.
    pub tally: Tally,
    /// The last status that the source reported.
    pub status: Option<Status>,
    /// Its position in [`Targets`].
    pub position: usize,
    /// Whether this run has a record for the stream.
    pub has_records: bool,
    /// The queue of a stream with one shard, after its first record.
    only_queue: Option<ShardQueueId>,
}

/// A record of the source.
#[derive(Debug, Clone, Copy)]
pub(super) struct Row<'a> {
    pub data: &'a str,
    /// An empty text if the source gave no time.
    pub emitted_at: &'a str,
    pub meta: Option<&'a str>,
}

impl Target {
    fn new(configured: &ConfiguredStream, stream: Arc<Stream>, position: usize, is_endless: bool) -> Target {
        let name = configured.stream.name.clone();
        let mut header = Header::new().with(STREAM_ATTRIBUTE, &name.name);
        if let Some(namespace) = &name.namespace {
            header = header.with(NAMESPACE_ATTRIBUTE, namespace);
        }
        // An endless source has no syncs and generations, and their attributes would be a quarter of a small record.
        if !is_endless {
            header = header
                .with("airbyte_generation_id", &configured.generation_id.to_string())
                .with("airbyte_sync_id", &configured.sync_id.to_string());
        }
        let key = PrimaryKey::new(configured.stream.primary_key.clone());
        let tally = Tally::default();
        Target {
            name,
            stream,
            header,
            key,
            is_full_refresh: configured.sync_mode == SyncMode::FullRefresh,
            declaration: configured.stream.text.clone(),
            tally,
            status: None,
            position,
            has_records: false,
            only_queue: None,
        }
    }

    /// Returns the primary key.
    pub fn key(&self) -> &PrimaryKey {
        &self.key
    }

    /// Takes the partition key from a new declaration.
    pub fn set_key(&mut self, settings: &Settings, declared: &[Vec<String>]) {
        self.key = PrimaryKey::new(key_paths(settings, declared));
    }

    /// Replaces the contents of `key` with the partition key of a record.
    pub fn read_key(&self, data: &str, key: &mut String) {
        self.key.read(data, key);
    }

    /// Returns the shard of a partition key.
    pub fn shard(&self, key: &str) -> Result<ShardId, Failure> {
        let stream = &self.stream;
        let no_shard =
            || Failure::passing(format!("no shard of stream {:?} covers the key {key:?}", stream.name));
        match &stream.shards[..] {
            [only] => Ok(only.id),
            _ => Ok(stream.shard_of_key(key).ok_or_else(no_shard)?.id),
        }
    }

    /// Returns the queue for the next record of a shard.
    pub fn queue(&mut self, batcher: &mut ShardBatcher<Arc<Stream>>, shard: ShardId) -> ShardQueueId {
        let queue = self.only_queue.unwrap_or_else(|| batcher.queue(&self.stream, shard));
        (self.has_records, self.only_queue) = (true, (self.stream.shards.len() == 1).then_some(queue));
        queue
    }

    /// Adds a record to the batch of its shard, and leaves its partition key in `key`.
    pub fn push(
        &mut self,
        batcher: &mut ShardBatcher<Arc<Stream>>,
        row: Row<'_>,
        key: &mut String,
    ) -> Result<Result<(), TooLarge>, Failure> {
        self.read_key(row.data, key);
        let queue = self.queue(batcher, self.shard(key)?);
        let emitted_at = Some(row.emitted_at).filter(|time| !time.is_empty());
        let attributes = [(EMITTED_AT_ATTRIBUTE, emitted_at), ("airbyte_meta", row.meta)];
        Ok(batcher
            .push(queue, &NewRecord { header: &self.header, attributes, key, payload: row.data.as_bytes() }))
    }

    /// Adds a record without a key to the batch of every shard.
    pub fn push_everywhere(
        &mut self,
        batcher: &mut ShardBatcher<Arc<Stream>>,
        payload: &[u8],
    ) -> Result<(), TooLarge> {
        self.has_records = true;
        let record = NewRecord { header: &self.header, attributes: [("", None); 2], key: "", payload };
        self.stream.shards.iter().try_for_each(|shard| {
            let queue = batcher.queue(&self.stream, shard.id);
            batcher.push(queue, &record)
        })
    }
}

/// The streams of a run.
#[derive(Debug)]
pub(super) struct Targets {
    all: Vec<Target>,
    /// Indexes into `all`, sorted by the source's names. `None` marks an unselected stream.
    known: Vec<(StreamName, Option<usize>)>,
    /// The last hit in `known`. Records of one stream usually arrive consecutively.
    last: usize,
}

impl Targets {
    /// Opens or creates the target streams, as named by `names`.
    pub async fn open(
        run: &Run,
        catalog: &ConfiguredCatalog,
        names: &mut Names,
        is_endless: bool,
    ) -> Result<Targets, Failure> {
        let targets = catalog.streams.iter().enumerate().map(|(position, configured)| {
            let name = names.name(&configured.stream.name);
            async move {
                open(&run.streams, &run.settings, &name)
                    .await
                    .map(|stream| Target::new(configured, stream, position, is_endless))
            }
        });
        let targets = concurrently::try_all(targets);
        Ok(Targets::new(targets.await?))
    }

    /// Opens or creates the stream `name` as a further target of an endless source.
    pub async fn add(
        &mut self,
        run: &Run,
        configured: &ConfiguredStream,
        name: &str,
    ) -> Result<&Target, Failure> {
        let stream = open(&run.streams, &run.settings, name).await?;
        let position = self.all.len();
        self.all.push(Target::new(configured, stream, position, true));
        *self = Targets::new(std::mem::take(&mut self.all));
        Ok(&self[position])
    }

    fn new(all: Vec<Target>) -> Targets {
        let positions = all.iter().enumerate();
        let mut known: Vec<_> =
            positions.map(|(position, target)| (target.name.clone(), Some(position))).collect();
        known.sort();
        Targets { all, known, last: 0 }
    }

    /// Returns the target of a stream. The flag is true the first time that an unselected stream is
    /// seen.
    pub fn find(&mut self, stream: StreamRef<'_>) -> (Option<&mut Target>, bool) {
        let mut is_new = false;
        if self.known.get(self.last).is_none_or(|(name, _)| stream != *name) {
            match self.known.binary_search_by(|(name, _)| name.borrowed().cmp(&stream)) {
                Ok(position) => self.last = position,
                Err(position) => {
                    let found = self.by_name(stream.name);
                    is_new = found.is_none();
                    if self.known.len() >= self.all.len() + MAX_UNKNOWN {
                        return (found.and_then(|position| self.all.get_mut(position)), false);
                    }
                    self.known.insert(position, (stream.to_owned(), found));
                    self.last = position;
                }
            }
        }
        let position = self.known.get(self.last).and_then(|(_, position)| *position);
        (position.and_then(|position| self.all.get_mut(position)), is_new)
    }

    /// Returns the target with exactly this name and namespace.
    pub fn exact(&mut self, stream: StreamRef<'_>) -> Option<&mut Target> {
        self.find(stream).0.filter(|target| target.name.namespace.as_deref() == stream.namespace)
    }

    /// Matches by name alone, if that is unique. Some sources omit the namespace in records, or use
    /// a different one than in their catalog.
    fn by_name(&self, name: &str) -> Option<usize> {
        let mut found = self.all.iter().enumerate().filter(|(_, target)| target.name.name == name);
        match (found.next(), found.next()) {
            (Some((position, _)), None) => Some(position),
            _ => None,
        }
    }

    /// The shards of all streams.
    pub fn shards(&self) -> BTreeSet<ShardId> {
        self.all.iter().flat_map(|target| &target.stream.shards).map(|shard| shard.id).collect()
    }

    /// All streams, in the order of the catalog.
    pub fn iter(&self) -> impl Iterator<Item = &Target> {
        self.all.iter()
    }
}

/// The index is a [`Target::position`].
impl Index<usize> for Targets {
    type Output = Target;

    fn index(&self, position: usize) -> &Target {
        &self.all[position]
    }
}

impl IndexMut<usize> for Targets {
    fn index_mut(&mut self, position: usize) -> &mut Target {
        &mut self.all[position]
    }
}

/// Returns the paths of a stream's partition key: the setting `primary_key`, or else the declared key.
pub(super) fn key_paths(settings: &Settings, declared: &[Vec<String>]) -> Vec<Vec<String>> {
    match &settings.primary_key[..] {
        [] => declared.to_vec(),
        chosen => chosen.iter().map(|name| vec![name.clone()]).collect(),
    }
}

/// Opens a stream, and creates it if necessary.
pub(crate) async fn open(streams: &Streams, settings: &Settings, name: &str) -> Result<Arc<Stream>, Failure> {
    let failed = |error| Failure::passing(format!("the stream {name:?} cannot be opened: {error}"));
    if let Some(stream) = streams.find(name).await.map_err(failed)? {
        return Ok(stream);
    }
    let new = NewStream {
        name: name.to_owned(),
        replication_factor: settings.replication,
        backlog_secs: settings
            .backlog
            .map_or(0, |backlog| u32::try_from(backlog.as_secs()).unwrap_or(u32::MAX)),
        shard_count: settings.shards,
    };
    match streams.create(new).await {
        // Another writer created the stream concurrently.
        Err(error) if error.class() == Some(Class::StreamExists) => {
            let found = streams.find(name).await.map_err(failed)?;
            found.ok_or_else(|| {
                Failure::passing(format!("the stream {name:?} is created and deleted at the same time"))
            })
        }
        created => created.map_err(failed),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use hstream_streams::stream::StreamId;

    fn target(namespace: Option<&str>, name: &str) -> Target {
        let stream = Arc::new(Stream {
            id: StreamId(1),
            name: name.to_owned(),
            replication_factor: 1,
            backlog_secs: 0,
            created_ms: 0,
            shards: Vec::new(),
            archived: false,
        });
        Target {
            name: StreamName { namespace: namespace.map(Into::into), name: name.into() },
            stream,
            header: Header::new(),
            key: PrimaryKey::default(),
            is_full_refresh: false,
            declaration: String::new(),
            tally: Tally::default(),
            status: None,
            position: 0,
            has_records: false,
            only_queue: None,
        }
    }

    #[test]
    fn record_is_matched_to_its_stream_without_a_namespace() {
        let names = [(Some("a"), "users"), (Some("b"), "users"), (Some("a"), "orders"), (None, "plain")];
        let all = names.map(|(namespace, name)| target(namespace, name));
        let mut targets = Targets::new(all.into());
        let mut find = |namespace: Option<&str>, name: &str| {
            let (found, is_new) = targets.find(StreamRef { namespace, name });
            (found.map(|target| target.name.to_string()), is_new)
        };
        for _ in 0..2 {
            assert_eq!(find(Some("b"), "users"), (Some("b.users".into()), false));
            assert_eq!(find(None, "orders"), (Some("a.orders".into()), false));
            assert_eq!(find(Some("x"), "plain"), (Some("plain".into()), false));
        }
        assert_eq!(find(None, "users"), (None, true), "it could be one of two");
        assert_eq!(find(None, "users"), (None, false));
        assert_eq!(find(None, "other"), (None, true));
        assert_eq!(find(None, "plain"), (Some("plain".into()), false));
        for number in 0..2 * MAX_UNKNOWN {
            let name = number.to_string();
            assert_eq!(find(None, &name).0, None);
        }
        assert_eq!(find(Some("b"), "users"), (Some("b.users".into()), false));
        assert!(targets.known.len() < 2 * MAX_UNKNOWN);
    }
}
