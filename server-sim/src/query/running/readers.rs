//! Tells the stream catalog which streams the queries read and hold, and up to where.

use super::held_streams::HoldingViews;
use super::manager::Queries;
use crate::async_method::async_method;
use crate::error::Result;
use crate::query::definitions::definition::Definition;
use crate::stream::holds::{Positions, Reader, ReaderCatalog, ReaderId, ReaderKind};
use std::sync::Arc;

impl Queries {
    /// Returns the query, view or table that a reader stands for.
    pub fn of_reader(&self, reader: &ReaderId) -> Option<Arc<Definition>> {
        let catalog = self.context.catalog.read();
        let mut named = catalog.definition(&reader.name).into_iter().chain(catalog.views(&reader.name));
        named.find(|query| query.reader_id() == *reader).cloned()
    }
}

impl ReaderCatalog for Queries {
    fn readers(&self) -> Vec<Reader> {
        let catalog = self.context.catalog.read();
        let pending = catalog.pending_holds().iter().filter(|(_, hold)| !hold.is_expired());
        let mut readers = Vec::from_iter(pending.map(|(id, hold)| Reader {
            id: ReaderId { kind: ReaderKind::Query, name: id.clone(), instance: hold.created_ms },
            streams: hold.streams.clone(),
            held: hold.streams.clone(),
            generation: 0,
            is_here: false,
        }));
        let queries = Vec::from_iter(catalog.definitions().cloned());
        let views = HoldingViews::of(&catalog);
        self.positions.retain(|id| catalog.definition(id).is_some());
        drop(catalog);
        // A push query that has stopped never continues.
        let is_over = |query: &Definition| {
            query.is_deleted() || (query.is_push() && (self.has_finished(query) || self.has_failed(query)))
        };
        readers.extend(
            queries.iter().filter(|query| !is_over(query)).map(|query| self.context.reader(query, &views)),
        );
        readers
    }

    async_method!(
        async fn catch_up(queries: &Queries) -> Result<()> {
            Ok(queries.context.catalog.catch_up().await?)
        }
    );

    async_method!(
        async fn positions<'a>(queries: &Queries, reader: &'a ReaderId) -> Result<Positions> {
            let Some(query) = queries.of_reader(reader) else {
                let catalog = queries.context.catalog.read();
                let pending =
                    catalog.pending_holds().get(&reader.name).into_iter().flat_map(|hold| &hold.positions);
                return Ok(pending.map(|(shard, next)| (*shard, (*next, 0))).collect());
            };
            if let Some(ends) = queries.context.released_logs(&query) {
                return Ok(ends);
            }
            let Ok(journal) = queries.context.journal_of(&query) else { return Ok(Positions::new()) };
            match queries.manager.known(&query.id).and_then(|handle| handle.journalled(journal)) {
                Some(positions) => Ok(positions),
                None => queries.positions.read(&queries.context, &query, journal).await,
            }
        }
    );
}
