//! The warnings of `CREATE`: the ways in which a query differs from its `SELECT` over stored records, and names that
//! are already in use.

use crate::auth::{Principal, Right};
use crate::error::{Code, Result, ServerError};
use crate::query::definitions::definition::Definition;
use crate::query::definitions::inputs::Input;
use crate::query::running::manager::Queries;
use crate::store::FIRST_LSN;
use hstream_query::engine::{Context, QueryCreation, quoted_name};
use std::collections::BTreeSet;

fn shared_name(name: &str) -> String {
    format!(
        "{name} is both a stream and a view: a continuous query reads the stream, and a SELECT that ends reads the view; \
         give one of them another name"
    )
}

impl Queries {
    /// Returns the warnings for a query that was just created or replaced.
    pub async fn advice(&self, query: &Definition) -> Vec<String> {
        let mut warnings = Vec::from_iter(query.notice.clone());
        warnings.extend(self.prepare_holds(query).await.unwrap_or_default());
        if !query.rules().warns_of_surprises {
            return warnings;
        }
        if query.is_view && query.notice.is_none() && !self.chose_latest(query) {
            warnings.extend(self.skipped_records(&query.inputs()));
        }
        warnings.extend(self.binding(query).unwrap_or_default().warnings);
        warnings.extend(self.context.outdated_copies(query).map(|warning| warning.message));
        warnings.extend(self.stopped_tables(query).into_iter().map(|warning| warning.message));
        warnings.extend(self.unordered_copies(query));
        warnings.extend(self.shared_names(query));
        warnings.extend(self.view_instead_of_copy(query));
        warnings.extend(self.filling_warning(query));
        warnings.extend(self.ignored_deletions(query));
        warnings.extend(self.changing_key(query));
        warnings.extend(self.source_warnings(query).await.unwrap_or_default());
        warnings.extend(self.sampled_warnings(query).await);
        warnings
    }

    /// Whether the statement has `START = LATEST`.
    fn chose_latest(&self, query: &Definition) -> bool {
        let outline = self.context.engine().outline(&query.sql);
        outline.is_ok_and(|outline| outline.has_start && !outline.words.has("EARLIEST"))
    }

    /// Returns the warning for a new query that writes to a stream, and starts after stored records.
    pub(crate) fn skipped_by_stream_query(&self, query: &Definition) -> Option<String> {
        let inputs = query.inputs();
        let names = self.skipping_streams(&inputs);
        (!names.is_empty() && !query.is_view && self.context.filled_table(query).is_none()).then(|| {
            format!(
                "the query ignores the records that were already in {}; to include them, create it WITH (START = EARLIEST)",
                names.join(" and ")
            )
        })
    }

    /// Returns the warning for a view that begins to read streams from their start, if they have lost records.
    pub(crate) fn trimmed_before_view(
        &self,
        view: &Definition,
        replaced: Option<&Definition>,
    ) -> Option<String> {
        let inputs = view.inputs();
        let earlier_inputs = replaced.map(Definition::inputs);
        let is_new = |input: &&Input| {
            earlier_inputs.iter().flat_map(|all| all.iter()).all(|known| !known.is_same_stream(input))
        };
        let streams = inputs.iter().filter(is_new).filter_map(Input::as_stream);
        let trimmed = streams.filter(|stream| stream.start.iter().any(|(_, start, _)| *start > FIRST_LSN));
        let names = Vec::from_iter(trimmed.map(|stream| stream.name.as_str()));
        (view.is_view && !names.is_empty() && self.is_from_earliest(view)).then(|| {
            format!(
                "the view lacks the records that a trim or the retention has removed from {}, so it can have smaller \
                 totals than an older view",
                names.join(" and ")
            )
        })
    }

    /// Returns the warning for a continuous `INSERT … SELECT`, if a name and its position select different columns.
    pub(crate) fn filled_by_name(&self, query: &Definition) -> Option<String> {
        let streams = &self.context.streams;
        let target = streams.schema(&*streams.by_id(query.result.stream)?)?;
        let results = self.schema_of(query).ok()??;
        let mut pairs = results.columns.iter().zip(&target.columns);
        let (result, at_position) = pairs
            .find(|(result, column)| target.clash(result).is_some_and(|named| named.name != column.name))?;
        Some(format!(
            "a continuous INSERT fills columns by name, so its value {0} goes to the column {0}, and not by its \
             position to {1}; use AS to name another column, or add EMIT CHANGES to end this warning",
            result.name, at_position.name
        ))
    }

    /// Returns the warning for `CREATE TABLE … AS` over a table, which makes a copy in other databases.
    fn view_instead_of_copy(&self, query: &Definition) -> Option<String> {
        query.all_copies().find(|copy| query.is_view && copy.is_table)?;
        let outline = self.context.engine().outline(&query.sql).ok()?;
        outline.names_table.then(|| {
            format!(
                "{} is a view, not a copy: it follows every change of its tables, including DELETE and TRUNCATE; to copy the rows, \
                 create a table with columns and run INSERT INTO … SELECT … WITH (WAIT = TRUE)",
                query.result.name
            )
        })
    }

    /// Returns a warning for each name in a statement that both a stream and a view have.
    fn shared_names(&self, query: &Definition) -> Vec<String> {
        let inputs = query.inputs();
        let streams = inputs.iter().filter_map(Input::as_stream).map(|stream| stream.name.as_str());
        let is_new = query.is_view || query.result.made.is_some();
        let names: BTreeSet<&str> = streams.chain(is_new.then_some(query.result.name.as_str())).collect();
        let is_shared = |name: &&str| {
            let is_view = self.context.catalog.read().view(name).is_some_and(|view| !view.is_table);
            is_view && self.context.streams.by_name(name).is_some()
        };
        names.into_iter().filter(is_shared).map(shared_name).collect()
    }

    /// Checks the name of a new stream. Returns a warning if a view has it.
    ///
    /// # Errors
    /// `ALREADY_EXISTS` if a table that follows another stream has it.
    pub fn check_stream_name(&self, caller: &Principal, name: &str) -> Result<Option<String>> {
        let view = self.context.catalog.read().view(name).cloned();
        // The creation reports a missing right.
        let Some(view) = view.filter(|_| caller.check(Right::Manage, name).is_ok()) else { return Ok(None) };
        if view.is_table && view.own_stream().is_none() {
            let text =
                format!("{name} is a table, which would hide the stream; give the stream another name");
            return Err(ServerError::plain(Code::AlreadyExists, text));
        }
        Ok((!view.is_table).then(|| shared_name(name)))
    }

    /// Returns the warning for `CREATE TABLE IF NOT EXISTS`, if the name has other columns, another key or is a view.
    pub fn other_table(
        &self,
        caller: &Principal,
        QueryCreation { name, query, .. }: &QueryCreation,
        context: &Context,
    ) -> Option<String> {
        let wanted = self.context.engine().table(query, context)?.schema;
        let existing = self.context.catalog.read().view(name).cloned()?;
        existing.check_see(caller).ok()?;
        if !existing.is_table {
            return Some(format!("{name} already exists as a view, so no table was created"));
        }
        (*self.schema_of(&existing).ok()?? != wanted).then(|| {
            format!(
                "table {name} already exists with other columns or another key; SHOW CREATE TABLE has them"
            )
        })
    }

    /// Returns the warning for a paused or terminated query that suspends the retention of a stream, or for a table
    /// that does not.
    pub fn stop_warning(&self, id: &str) -> Option<String> {
        let query = self.manager.definition(id)?;
        let streams = &self.context.streams;
        let has_retention = |stream| {
            streams
                .by_id(stream)
                .is_some_and(|stream| stream.backlog_secs > 0 || streams.retention_bytes(&stream) > 0)
        };
        let subject = query.reader_id();
        let held = self.context.held_streams(&query);
        if held.iter().copied().any(has_retention) {
            return Some(format!(
                "{subject} holds its unread records beyond their retention, until it is resumed or dropped"
            ));
        }
        if let Some((table, _)) = query.followed().next() {
            return Some(format!(
                "{subject} holds its unread changes of table {}, until it is resumed or dropped",
                table.name
            ));
        }
        let remedy =
            format!("ALTER TABLE {} SET (HOLD_RECORDS = TRUE) keeps them", quoted_name(&query.result.name));
        (query.is_table && has_retention(query.sources.first()?.stream)).then(|| {
            format!("{subject} loses the changes that the retention of its stream removes before RESUME QUERY {id}; {remedy}")
        })
    }
}
