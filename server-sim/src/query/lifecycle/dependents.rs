//! Finds the queries and views that `DROP … CASCADE` removes together with a stream, a view or a table.

use crate::auth::Principal;
use crate::error::{Class, Result, ServerError};
use crate::query::definitions::definition::Definition;
use crate::query::running::manager::Queries;
use crate::stream::StreamId;
use std::collections::BTreeSet;
use std::sync::Arc;

/// A stream or a view that others can depend on. A table with its own stream is both.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Dependency<'a> {
    pub view: Option<&'a Definition>,
    pub stream: Option<StreamId>,
}

impl Dependency<'_> {
    /// Whether a query reads it, or writes its results to it.
    fn is_needed_by(&self, query: &Definition) -> bool {
        let reads_view = |view: &Definition| query.copies().any(|copy| copy.name == view.result.name);
        let uses_stream = |stream| {
            query.sources.iter().any(|source| source.stream == stream)
                || (!query.is_view && query.result.stream == stream)
        };
        self.view.is_none_or(|view| view.id != query.id)
            && (self.view.is_some_and(reads_view) || self.stream.is_some_and(uses_stream))
    }
}

impl Queries {
    /// Returns the table that keeps its changes in the stream with this name. Reflects all earlier writes of any node.
    ///
    /// # Errors
    /// Store errors.
    pub(crate) async fn table_with_stream(&self, name: &str) -> Result<Option<Arc<Definition>>> {
        self.context.catalog.catch_up().await?;
        Ok(self.context.catalog.read().view(name).filter(|view| view.own_stream().is_some()).cloned())
    }

    /// Lists the stored queries that depend on something directly or through views. Each precedes the views that it
    /// reads.
    ///
    /// Terminated queries are included, so that a repeated statement completes an interrupted one. The result stream of
    /// a query outlives it, so the readers of that stream are not included.
    ///
    /// # Errors
    /// [`Class::PermissionDenied`] if the caller may not drop one of them; store errors.
    pub(crate) async fn dependents(
        &self,
        caller: &Principal,
        of: Dependency<'_>,
    ) -> Result<Vec<Arc<Definition>>> {
        self.context.catalog.catch_up().await?;
        let mut all = self.manager.definitions();
        all.retain(|query| !query.is_push() && !query.is_deleted() && !query.is_remnant());
        let mut ordered = Vec::new();
        collect(of, &all, &mut BTreeSet::new(), &mut ordered);
        for query in &ordered {
            if query.check_see(caller).is_err() {
                let text = "a query or a view that this token cannot list depends on it; nothing was dropped or replaced";
                return Err(ServerError::new(Class::PermissionDenied, text));
            }
            query.check_change(caller)?;
        }
        Ok(ordered)
    }
}

fn collect<'a>(
    of: Dependency<'_>,
    all: &'a [Arc<Definition>],
    seen: &mut BTreeSet<&'a str>,
    ordered: &mut Vec<Arc<Definition>>,
) {
    for query in all {
        if of.is_needed_by(query) && seen.insert(&query.id) {
            if query.is_view {
                collect(Dependency { view: Some(query), stream: None }, all, seen, ordered);
            }
            ordered.push(query.clone());
        }
    }
}
