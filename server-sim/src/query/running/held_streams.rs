//! Decides which streams a query holds, and describes the query as a reader of streams.
//!
//! | The stream | Is held by |
//! | --- | --- |
//! | belongs to a table | the table, and every query with a copy of it |
//! | is the change log of a table | every query that follows it |
//! | is a source of a query with `HOLD_RECORDS` | that query, every query with a copy of its view, and the tables that it follows |

use super::context::QueryContext;
use crate::cluster::ownership::Kind;
use crate::query::definitions::catalog::Catalog;
use crate::query::definitions::definition::{Definition, Source};
use crate::stream::StreamId;
use crate::stream::holds::{Reader, ReaderId, ReaderKind};
use crate::task::DesiredState;
use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::sync::Arc;

/// The views and tables with `HOLD_RECORDS`, by name. Copies have no option of their own, so they follow an `ALTER` at
/// once.
pub(crate) struct HoldingViews {
    views: BTreeMap<String, Arc<Definition>>,
    /// The tasks of the tables that read their stream on behalf of a query with the option.
    tables: BTreeSet<String>,
}

impl HoldingViews {
    pub fn of(catalog: &Catalog) -> HoldingViews {
        let holders = || catalog.definitions().filter(|one| one.holds_records && !one.is_deleted());
        HoldingViews {
            views: holders()
                .filter(|one| one.is_view)
                .map(|view| (view.result.name.clone(), view.clone()))
                .collect(),
            tables: holders().flat_map(|one| one.followed()).map(|(table, _)| table.task.clone()).collect(),
        }
    }

    fn held_by(&self, query: &Definition) -> Vec<StreamId> {
        let is_inherited = |source: &Source| {
            query
                .all_copies()
                .filter_map(|copy| self.views.get(&copy.name))
                .any(|view| view.reads(source.stream))
        };
        let holds_all = query.holds_records || self.tables.contains(&query.task);
        let read = query.sources.iter().filter(|source| !source.start.is_empty());
        let held = read.filter(|source| holds_all || query.is_table_stream(source) || is_inherited(source));
        held.chain(&query.followed_logs()).map(|source| source.stream).collect()
    }
}

impl Definition {
    /// Identifies the query among the readers of streams. A rebuilt view is a new reader, which has lost nothing.
    pub fn reader_id(&self) -> ReaderId {
        let (kind, name) = match (self.is_table, self.is_view) {
            (true, _) => (ReaderKind::Table, &self.result.name),
            (false, true) => (ReaderKind::View, &self.result.name),
            (false, false) => (ReaderKind::Query, &self.id),
        };
        ReaderId { kind, name: name.clone(), instance: self.producer() as u64 }
    }

    /// Returns a number that changes with the journal and the start positions.
    pub(super) fn reader_generation(&self) -> u64 {
        let mut hasher = DefaultHasher::new();
        self.journal.0.hash(&mut hasher);
        self.read_sources().iter().for_each(|source| source.start.hash(&mut hasher));
        hasher.finish()
    }

    /// Whether a source is the own stream of this table, or of a table that the query copies.
    pub(in crate::query) fn is_table_stream(&self, source: &Source) -> bool {
        self.own_stream().is_some() || self.all_copies().any(|copy| copy.is_table && copy.name == source.name)
    }

    pub(in crate::query) fn reads(&self, stream: StreamId) -> bool {
        self.sources.iter().any(|source| source.stream == stream)
    }
}

impl QueryContext {
    pub(super) fn holding_views(&self) -> HoldingViews {
        HoldingViews::of(&self.catalog.read())
    }

    /// Lists the streams that a query holds.
    pub(in crate::query) fn held_streams(&self, query: &Definition) -> Vec<StreamId> {
        self.holding_views().held_by(query)
    }

    /// The caller must not have locked the catalog, which placement reads.
    pub(in crate::query) fn reader(&self, query: &Definition, views: &HoldingViews) -> Reader {
        let held = views.held_by(query);
        // A terminated query would otherwise raise an alert for every record that expires.
        let is_resting = self.catalog.read().remnant_demand(query) == Some(DesiredState::Paused);
        let counts_losses = !(query.terminated || is_resting) || !held.is_empty();
        Reader {
            id: query.reader_id(),
            // A log loses no records, so its reads are not counted.
            streams: query
                .sources
                .iter()
                .filter(|source| !source.start.is_empty())
                .map(|source| source.stream)
                .collect(),
            held,
            generation: query.reader_generation(),
            is_here: counts_losses && self.ownership.is_here(Kind::Query, &query.id),
        }
    }
}
