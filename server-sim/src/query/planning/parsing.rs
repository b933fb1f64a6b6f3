//! Parses a statement with the current columns of the streams, tables and views that it names.

use super::parsed::{Parsed, SqlText};
use super::schemas::KnownNames;
use super::stalling::in_place;
use crate::auth::Principal;
use crate::error::Result;
use crate::query::definitions::catalog::Planned;
use crate::query::definitions::rights::check_changed_name;
use crate::query::definitions::statement::invalid_sql;
use crate::query::running::manager::Queries;
use hstream_query::engine::{Action, Context, Outline};
use hstream_query::{Holder, StateMemory};
use std::sync::Arc;

/// A statement with more tokens counts towards the node's memory while it is parsed.
const MAX_UNCHARGED_TOKENS: usize = 64 << 10;
/// The memory of a token, with its share of the syntax tree and of the plan.
const BYTES_PER_TOKEN: usize = 1 << 10;

impl Queries {
    /// # Errors
    /// The statement's error.
    pub(crate) async fn parse(&self, caller: &Principal, sql: SqlText<'_>) -> Result<(Action, Parsed)> {
        // The parser does not know a table that the caller may not see, so its error would mislead.
        let or_denied = |error| check_changed_name(caller, sql.text, sql.namespace).err().unwrap_or(error);
        let outline = self.outline(sql).map_err(or_denied)?;
        let mut memory = (outline.tokens > MAX_UNCHARGED_TOKENS).then(|| StateMemory::new(Holder::Statement));
        if let Some(memory) = &mut memory {
            memory.resize(outline.tokens * BYTES_PER_TOKEN).await.map_err(|error| invalid_sql(&error))?;
        }
        let is_stored = outline.stores_query || outline.replaces || sql.settings.is_push;
        if is_stored {
            self.refresh_names().await;
        }
        let known = self.known_names(caller, &outline.words, sql.namespace);
        let mut parsed = self.parse_with(sql, &outline, &known);
        if !is_stored
            && parsed.as_ref().map_or(true, |(action, parsed)| {
                in_place(sql.text.len(), || self.needs_current_schemas(action, &parsed.context, sql))
            })
        {
            self.refresh_names().await;
            let current = self.known_names(caller, &outline.words, sql.namespace);
            if current != known {
                parsed = self.parse_with(sql, &outline, &current);
            }
        }
        let (action, parsed) = parsed.map_err(or_denied)?;
        Ok(self.with_stored_defaults(caller, action, parsed))
    }

    /// Like [`Queries::parse`], without a call to the store. It may miss a change that another node has just made.
    pub(crate) fn parse_cached(&self, caller: &Principal, sql: SqlText<'_>) -> Result<(Action, Parsed)> {
        self.parse_planned(caller, sql, &Planned::new())
    }

    /// Like [`Queries::parse_cached`], with the columns that some views and tables are about to get.
    pub(in crate::query) fn parse_planned(
        &self,
        caller: &Principal,
        sql: SqlText<'_>,
        planned: &Planned,
    ) -> Result<(Action, Parsed)> {
        let outline = self.outline(sql)?;
        let mut known = self.known_names(caller, &outline.words, sql.namespace);
        for (name, view) in planned {
            let word = name.strip_prefix(sql.namespace).filter(|word| outline.words.names.contains(*word));
            if let Some(word) = word.filter(|_| self.view_as_source(name).is_some()) {
                known.schemas.remove(word);
                known.schemas.extend(self.schema_of(view)?.map(|schema| (word.to_owned(), schema)));
            }
        }
        self.parse_with(sql, &outline, &known)
    }

    fn outline(&self, sql: SqlText<'_>) -> Result<Arc<Outline>> {
        let engine = self.context.engine();
        let mut outline =
            in_place(sql.text.len(), || engine.outline(sql.text)).map_err(|error| invalid_sql(&error))?;
        if sql.settings.is_push {
            Arc::make_mut(&mut outline).words.is_read = false;
        }
        Ok(outline)
    }

    fn parse_with(
        &self,
        sql: SqlText<'_>,
        outline: &Arc<Outline>,
        known: &KnownNames,
    ) -> Result<(Action, Parsed)> {
        self.parse_in_default_mode(sql.settings, outline, known, |settings| {
            let parsed = self.choose(SqlText { settings, ..sql }, outline, known)?;
            if settings.is_push { self.parse_push(parsed) } else { self.parse_in_dialect(parsed, known) }
        })
    }

    /// Whether a change of columns on another node can alter the meaning of a statement. A view read is exempt: the
    /// view's owner parses it, and has made every change to the view itself.
    fn needs_current_schemas(&self, action: &Action, context: &Context, sql: SqlText<'_>) -> bool {
        let is_view =
            |name: &str| self.context.catalog.read().view(&format!("{}{name}", sql.namespace)).is_some();
        match action {
            _ if !context.rules().knows_columns => false,
            Action::Select { query, emits: false, .. } => match &query.sources[..] {
                [] => false,
                [name] if is_view(name) => !self.context.engine().is_view_read(query, context),
                _ => true,
            },
            // The table's run refuses a statement that was bound with another definition.
            Action::ChangeTable(statement) => !statement.reads.is_empty(),
            Action::CreateStream(creation) => creation.schema.is_some(),
            Action::CreateTables(..)
            | Action::CreateIndex(_)
            | Action::AlterColumns(..)
            | Action::SetOwner { .. }
            | Action::DropCascade { .. }
            | Action::DropIndex(_)
            | Action::DescribeSelect(_)
            | Action::ShowCreate(..) => true,
            action => action.computes_rows(),
        }
    }
}
