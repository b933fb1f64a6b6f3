//! Adds tables to the commit log, and stores their schemas in the links of their streams.

use super::Capture;
use super::condition::Condition;
use super::table::Table;
use crate::airbyte::{AirbyteStream, Catalog};
use crate::run::Failure;
use crate::source::output::Output;
use crate::source::target::Target;
use bytes::Bytes;
use hstream_records::commit_log::{Link, TableSchema};
use hstream_store::concurrently;
use hstreamdb_proto::change::Position;
use serde::Deserialize;
use serde_json::Value;

/// A larger link loses its oldest schemas.
const MAX_LINK_BYTES: usize = 256 << 10;

impl Capture<'_> {
    /// Handles a CATALOG message.
    pub async fn declare(&mut self, catalog: Catalog, output: &mut Output<'_>) -> Result<(), Failure> {
        let settings = &self.run.settings;
        for stream in &catalog.streams {
            let selects_all = settings.streams.is_empty() && settings.stream.is_none();
            if selects_all && output.targets.exact(stream.name.borrowed()).is_none() {
                self.add_table(stream, output).await?;
            }
            if let Some(target) = output.targets.exact(stream.name.borrowed()) {
                target.set_key(settings, &stream.primary_key);
                self.tables[target.position].is_redeclared = true;
            }
        }
        output.declare(catalog.streams);
        self.review(output).await
    }

    async fn add_table(&mut self, declared: &AirbyteStream, output: &mut Output<'_>) -> Result<(), Failure> {
        let index = output.add_target(declared).await?;
        let name = declared.name.to_string();
        let stream = output.targets[index].stream.clone();
        self.run.progress.resolve(&name);
        let earlier = self.tables.iter().position(|table| !table.is_captured && table.name == name);
        let mut earlier = earlier.map(|index| self.tables.remove(index));
        let kept = earlier.take_if(|table| table.stream.id == stream.id);
        self.unlink(earlier.map(|table| table.stream.id.0).into_iter().collect()).await?;
        let is_new = kept.is_none();
        let table = Table { is_captured: true, ..kept.unwrap_or_else(|| Table::new(name, stream)) };
        self.log.cover(table.shards().collect()).await?;
        self.tables.insert(index, table);
        if is_new {
            self.update(index, Condition::await_snapshot);
        }
        self.announce(index);
        self.link(index, output).await?;
        // The next run searches only the streams that an entry lists.
        self.add_due_entry(output).await?;
        self.log.flush(&mut output.appender).await?;
        self.uncaptured.remove(&declared.name);
        self.store_uncaptured().await
    }

    /// Stores the missing links of the targets from the position `first` on.
    ///
    /// A link keeps its schemas, because `discover` describes the present, and older changes may follow.
    pub(super) async fn link(&mut self, first: usize, output: &Output<'_>) -> Result<(), Failure> {
        let targets: Vec<&Target> = output.targets.iter().skip(first).collect();
        let meta = &*self.context.meta;
        let log = self.log.shard;
        let reads: Vec<_> = targets.iter().map(|target| Link::get(meta, target.stream.id.0, log)).collect();
        let mut values = Vec::new();
        for (target, link) in targets.into_iter().zip(concurrently::try_all(reads).await?) {
            let table = &mut self.tables[target.position];
            let newest = link.as_ref().filter(|link| link.table() == table.name).and_then(Link::latest);
            // After a restore, the link can be older than the last entry.
            match newest.filter(|schema| schema.version >= table.schema_version) {
                Some(schema) => table.schema_version = schema.version,
                None => {
                    values.push(self.extended_link(link, target));
                    self.tables[target.position].schema_version += 1;
                }
            }
        }
        self.context.write(self.run, values).await
    }

    /// Removes the links of streams that the log no longer lists.
    pub(super) async fn unlink(&self, streams: Vec<u64>) -> Result<(), Failure> {
        let keys = streams.into_iter().map(|stream| Link::key(stream, self.log.shard)).collect();
        Ok(concurrently::delete_all(&*self.context.meta, keys).await?)
    }

    /// Makes the declaration of a target its newest schema, if the two differ.
    ///
    /// A replay repeats old declarations. So this waits until the table has a new record, or the source is current.
    pub(super) async fn store_schema(
        &mut self,
        index: usize,
        output: &mut Output<'_>,
    ) -> Result<(), Failure> {
        if !std::mem::take(&mut self.tables[index].is_redeclared) {
            return Ok(());
        }
        let target = &output.targets[index];
        let link = Link::get(&*self.context.meta, target.stream.id.0, self.log.shard).await?;
        if link
            .as_ref()
            .and_then(Link::latest)
            .is_some_and(|old| *old == schema(target, old.version, old.after))
        {
            return Ok(());
        }
        self.add_due_entry(output).await?;
        // Otherwise a replay could write a record of the old schema after the new one is stored.
        output.appender.flush().await?;
        let value = self.extended_link(link, &output.targets[index]);
        self.context.write(self.run, vec![value]).await?;
        self.tables[index].schema_version += 1;
        self.is_due = true;
        Ok(())
    }

    /// Returns the key and the value of a link that has the target's declaration as its next version.
    fn extended_link(&self, earlier: Option<Link>, target: &Target) -> (String, Bytes) {
        let table = &self.tables[target.position];
        let mut link = Link {
            connector: self.run.name.clone(),
            log: self.log.shard,
            stream: target.stream.name.clone(),
            stream_id: target.stream.id.0,
            namespace: target.name.namespace.clone(),
            name: target.name.name.clone(),
            schemas: earlier.map(|link| link.schemas).unwrap_or_default(),
        };
        link.schemas.push(schema(target, table.schema_version + 1, table.newest().max(self.committed)));
        loop {
            // Serialising maps with string keys cannot fail.
            let value = serde_json::to_vec(&link).unwrap_or_default();
            if value.len() <= MAX_LINK_BYTES || link.schemas.len() == 1 {
                return (Link::key(link.stream_id, link.log), value.into());
            }
            link.schemas.remove(0);
        }
    }
}

fn schema(target: &Target, version: u32, after: Position) -> TableSchema {
    #[derive(Default, Deserialize)]
    #[serde(default)]
    struct Entry {
        json_schema: Value,
        source_defined_primary_key: Option<Vec<Vec<String>>>,
    }
    let entry: Entry = serde_json::from_str(&target.declaration).unwrap_or_default();
    let key =
        entry.source_defined_primary_key.into_iter().flatten().filter_map(|mut path| path.pop()).collect();
    TableSchema { version, after, key, json_schema: entry.json_schema }
}
