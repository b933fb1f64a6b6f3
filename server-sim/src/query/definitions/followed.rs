//! The change logs that a query follows in place of copying their tables.
//!
//! A followed table is stored as a [`ViewCopy`], which gives the query the table's columns. The stream behind it stays
//! among [`Definition::sources`] without start positions: the query depends on it, and does not read it.

use super::definition::{Definition, Source};
use super::inputs::{Input, ViewCopy, flatten};
use crate::store::{Lsn, ShardId};
use crate::stream::StreamId;
use hstream_query::engine::FeatureNames;
use hstream_query::engine::feature::TABLE_LOG;
use serde::{Deserialize, Serialize};

/// One use of a table's log.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct LogInput {
    /// The name of the hidden stream.
    pub name: String,
    pub stream: StreamId,
    pub shard: ShardId,
    /// The LSN and the batch index of the first change to process.
    pub start: (Lsn, u32),
}

/// Whether a query with these features follows the tables that it names.
pub(crate) fn follows_tables(features: &FeatureNames) -> bool {
    features.contains(TABLE_LOG.0)
}

/// Lists the uses of followed tables, including those behind views. The journal numbers them in this order.
pub(crate) fn uses(inputs: &[Input]) -> impl Iterator<Item = (&ViewCopy, &LogInput)> {
    flatten(inputs)
        .into_iter()
        .filter_map(Input::as_view)
        .filter_map(|table| Some((table, table.log.as_ref()?)))
}

/// Lists the distinct logs, each with the earliest start that any use needs.
pub(crate) fn logs(inputs: &[Input]) -> Vec<Source> {
    let mut logs: Vec<Source> = Vec::new();
    for (_, used) in uses(inputs) {
        let start = vec![(used.shard, used.start.0)];
        match logs.iter_mut().find(|log| log.stream == used.stream) {
            Some(log) if start < log.start => log.start = start,
            Some(_) => {}
            None => logs.push(Source { name: used.name.clone(), stream: used.stream, start }),
        }
    }
    logs
}

/// Returns the source index for the initial rows of a use. No stream or log has such an index.
pub(crate) fn initial_source(number: usize) -> usize {
    (1 << u8::BITS) + number
}

/// Returns the streams behind a query, each also with the logs of the tables that read it. The query ends with any of
/// them.
pub(crate) fn with_logs_of_tables(mut sources: Vec<Source>, inputs: &[Input]) -> Vec<Source> {
    for (table, log) in uses(inputs) {
        let is_read = |source: &&mut Source| table.streams().any(|stream| stream.name == source.name);
        sources.iter_mut().filter(is_read).for_each(|source| source.start.push((log.shard, log.start.0)));
    }
    sources
}

impl Definition {
    /// Whether it has its own copy of a table, as queries of earlier releases can.
    pub(in crate::query) fn copies_tables(&self) -> bool {
        self.all_copies().any(|copy| copy.is_table && copy.log.is_none())
    }

    /// See [`uses`].
    pub(in crate::query) fn followed(&self) -> impl Iterator<Item = (&ViewCopy, &LogInput)> {
        uses(&self.inputs)
    }

    /// See [`logs`].
    pub(crate) fn followed_logs(&self) -> Vec<Source> {
        logs(&self.inputs)
    }

    /// Returns the streams and then the logs, with the shards that the query reads. This order gives each its index.
    pub(crate) fn read_sources(&self) -> Vec<Source> {
        self.sources.iter().cloned().chain(self.followed_logs()).collect()
    }
}
