//! Decides which streams a query holds, and describes the query as a reader of streams.
//!
//! | The stream | Is held by |
//! | --- | --- |
//! | belongs to a table | the table, and every query with a copy of it |
//! | is a source of a query with `HOLD_RECORDS` | that query, and every query with a copy of its view |

use super::context::QueryContext;
use crate::cluster::ownership::Kind;
use crate::query::definitions::catalog::Catalog;
use crate::query::definitions::definition::{Definition, Source};
use crate::stream::StreamId;
use crate::stream::holds::{Reader, ReaderId, ReaderKind};
use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::sync::Arc;

/// The views and tables with `HOLD_RECORDS`, by name. Copies have no option of their own, so they follow an `ALTER` at once.
pub(crate) struct HoldingViews(BTreeMap<String, Arc<Definition>>);

impl HoldingViews {
    pub fn of(catalog: &Catalog) -> HoldingViews {
        let views = catalog.definitions().filter(|one| one.is_view && one.holds_records && !one.is_deleted());
        HoldingViews(views.map(|view| (view.result.name.clone(), view.clone())).collect())
    }

    fn held_by(&self, query: &Definition) -> Vec<StreamId> {
        let is_inherited = |source: &Source| {
            query.all_copies().filter_map(|copy| self.0.get(&copy.name)).any(|view| view.reads(source.stream))
        };
        let held = query
            .sources
            .iter()
            .filter(|source| query.holds_records || query.is_table_stream(source) || is_inherited(source));
        held.map(|source| source.stream).collect()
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
        self.sources.iter().for_each(|source| source.start.hash(&mut hasher));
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
        let counts_losses = !query.terminated || !held.is_empty();
        Reader {
            id: query.reader_id(),
            streams: query.sources.iter().map(|source| source.stream).collect(),
            held,
            generation: query.reader_generation(),
            is_here: counts_losses && self.ownership.is_here(Kind::Query, &query.id),
        }
    }
}
