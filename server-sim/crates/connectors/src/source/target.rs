//! Maps the streams of a source to their target streams.

use super::name::Names;
use crate::airbyte::{ConfiguredCatalog, ConfiguredStream, PrimaryKey, Status, StreamName, StreamRef, Tally};
use crate::run::{Failure, Run};
use crate::settings::Settings;
use hstream_records::encoder::Header;
use hstream_store::{ShardId, concurrently};
use hstream_streams::error::Class;
use hstream_streams::stream::{NewStream, Stream, Streams};
use std::collections::BTreeSet;
use std::sync::Arc;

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
    pub key: Option<PrimaryKey>,
    /// The record counts, for detecting missing records.
    pub tally: Tally,
    /// The last status that the source reported.
    pub status: Option<Status>,
}

impl Target {
    fn new(configured: &ConfiguredStream, stream: Arc<Stream>) -> Target {
        let name = configured.stream.name.clone();
        let mut header = Header::new().with("airbyte_stream", &name.name);
        if let Some(namespace) = &name.namespace {
            header = header.with("airbyte_namespace", namespace);
        }
        let (generation, sync) = (configured.generation_id, configured.sync_id);
        let header = header
            .with("airbyte_generation_id", &generation.to_string())
            .with("airbyte_sync_id", &sync.to_string());
        let key = PrimaryKey::new(configured.stream.primary_key.clone());
        let key = Some(key).filter(|key| *key != PrimaryKey::default());
        Target { name, stream, header, key, tally: Tally::default(), status: None }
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
    pub async fn open(run: &Run, catalog: &ConfiguredCatalog, names: &mut Names) -> Result<Targets, Failure> {
        let targets = catalog.streams.iter().map(|configured| {
            let name = names.name(&configured.stream.name);
            async move {
                open(&run.streams, &run.settings, &name).await.map(|stream| Target::new(configured, stream))
            }
        });
        let targets = concurrently::try_all(targets);
        Ok(Targets::new(targets.await?))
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

/// Opens a stream, and creates it if necessary.
async fn open(streams: &Streams, settings: &Settings, name: &str) -> Result<Arc<Stream>, Failure> {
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
            key: None,
            tally: Tally::default(),
            status: None,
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
