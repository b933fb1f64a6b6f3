//! Creates and drops the indexes of the tables and views that this node serves, without interrupting them.

use crate::auth::{Principal, Right};
use crate::error::{Class, Result, ServerError};
use crate::query::definitions::definition::Definition;
use crate::query::definitions::statement::invalid_sql;
use crate::query::running::manager::Queries;
use hstream_query::engine::{Cause, CreateIndex, IndexColumn, IndexDefinition};
use hstreamdb_proto::sql_error::SqlState;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;

/// Maximum number of indexes of one table or view. Each slows its changes.
const MAX_INDEXES: usize = 32;
/// A chosen name has at most this many characters before its suffix.
const MAX_STEM_CHARS: usize = 56;
/// After this time, the build continues without its statement. It is below the default timeout of our client.
const BUILD_WAIT: Duration = Duration::from_secs(4);

impl Queries {
    /// Lists the tables and views that the caller sees, and that have an index of this name. Names are not unique
    /// beyond that, so that no token can discover or occupy those of another.
    pub(crate) fn with_index(&self, caller: &Principal, name: &str) -> Vec<Arc<Definition>> {
        let mut views = self.manager.definitions();
        views.retain(|view| {
            view.indexes.iter().any(|index| index.name == name)
                && !view.is_deleted()
                && !view.is_remnant()
                && view.check_see(caller).is_ok()
        });
        views
    }

    /// Whether the caller sees a stream, a table, a view or an index of this name.
    pub(crate) fn is_relation_name(&self, caller: &Principal, name: &str) -> bool {
        let view = |name| {
            self.context.catalog.read().view(name).filter(|view| view.check_see(caller).is_ok()).cloned()
        };
        view(name).is_some()
            || name.strip_suffix("_pkey").and_then(view).is_some_and(|view| view.is_table)
            || (self.context.streams.by_name(name).is_some() && caller.check(Right::Describe, name).is_ok())
            || !self.with_index(caller, name).is_empty()
    }

    /// Stores an index, and waits for its build. Returns its name and a warning, or `None` if the name is taken.
    ///
    /// # Errors
    /// The caller lacks a right, a column cannot be indexed, or the index does not fit; store errors.
    pub(crate) async fn create_index(
        &self,
        caller: &Principal,
        id: &str,
        new: &CreateIndex,
    ) -> Result<Option<(String, Option<String>)>> {
        let mut created = None;
        let stored = self.change_indexes(caller, id, |view| {
            if new.name.as_ref().is_none_or(|name| !self.is_relation_name(caller, name)) {
                let index = self.new_index(caller, view, new)?;
                view.indexes.push(created.insert(index).clone());
            }
            Ok(())
        });
        stored.await?;
        let Some(index) = created else { return Ok(None) };
        let name = &index.name;
        let relation = &new.relation;
        let built = match self.manager.known(id).and_then(|query| query.stats()) {
            Some(stats) => timeout(BUILD_WAIT, stats.indexes().built(&index.key())).await.ok(),
            None => None,
        };
        if built == Some(false) {
            self.drop_index(caller, id, name).await?;
            let text = format!(
                "index {name} was not created, because it does not fit in memory beside the rows of {relation}; index fewer \
                 columns, or raise --memory-limit or --max-state-size"
            );
            return Err(ServerError::new(Class::QueryOutOfMemory, text));
        }
        let warning = built.is_none().then(|| {
            format!(
                "index {name} is not complete yet; {relation} builds it while it runs, and reads scan until then"
            )
        });
        Ok(Some((index.name, warning)))
    }

    fn new_index(&self, caller: &Principal, view: &Definition, new: &CreateIndex) -> Result<IndexDefinition> {
        view.check_see_columns(caller)?;
        let refused = |fault| invalid_sql(&Cause::Bind.error(fault));
        if view.indexes.len() >= MAX_INDEXES {
            let text = format!("{} has the maximum of {MAX_INDEXES} indexes; drop one first", new.relation);
            return Err(refused(SqlState::LimitExceeded.fault(text)));
        }
        let known = self.context.indexable_columns(view)?;
        let columns = new.columns.iter().map(|(column, is_quoted)| {
            Ok(IndexColumn { name: known.resolve(&column.name, *is_quoted).map_err(refused)?, ..*column })
        });
        let mut index = IndexDefinition { name: String::new(), columns: columns.collect::<Result<_>>()? };
        let stem =
            format!("{:.MAX_STEM_CHARS$}_idx", [new.relation.clone(), index.key().join("_")].join("_"));
        let mut names =
            [stem.clone()].into_iter().chain((1..u32::MAX).map(|number| format!("{stem}{number}")));
        index.name = new
            .name
            .clone()
            .or_else(|| names.find(|name| !self.is_relation_name(caller, name)))
            .unwrap_or_default();
        Ok(index)
    }

    /// # Errors
    /// The caller lacks a right; store errors.
    pub(crate) async fn drop_index(&self, caller: &Principal, id: &str, name: &str) -> Result<()> {
        let dropped = self.change_indexes(caller, id, |view| {
            view.indexes.retain(|index| index.name != name);
            Ok(())
        });
        dropped.await
    }

    async fn change_indexes(
        &self,
        caller: &Principal,
        id: &str,
        change: impl FnOnce(&mut Definition) -> Result<()>,
    ) -> Result<()> {
        self.named(id).await?.check_change(caller)?;
        let query = self.manager.entry(id);
        let _turn = query.turn.lock().await;
        let claim = self.manager.claim(id).await?;
        query.change(&claim, |view| view.check_change(caller).and_then(|()| change(view))).await.map(drop)
    }
}
