//! Restricts `ALTER TABLE` and replacements while a table or the store is full.

use crate::error::{Code, Result, ServerError};
use crate::query::definitions::definition::Definition;
use crate::query::definitions::statement::invalid_sql;
use crate::query::running::manager::Queries;
use hstream_query::engine::{ColumnSet, MAKE_SPACE, check_space};
use hstream_store::condition::Priority;

/// The room for the first steps of a new state, however small the old one is.
const FIRST_STEPS_BYTES: usize = 1 << 20;

impl Queries {
    /// Refuses to store the state of a query again, unless it fits outside the reserve.
    pub(super) fn check_state_fits(&self, query: &Definition) -> Result<()> {
        let journal = self.context.journal_of(query).ok();
        let Some(room) = journal.and_then(|shard| self.context.journals.room(shard, Priority::Normal)) else {
            return Ok(());
        };
        let [held, room] = [self.report_of(&query.id).held_bytes, room]
            .map(|bytes| usize::try_from(bytes).unwrap_or(usize::MAX));
        check_space(held.saturating_add(FIRST_STEPS_BYTES), room).map_err(|error| invalid_sql(&error))
    }

    /// Lets a full table only drop columns that no waiting change needs. It could not restore larger rows, and it would
    /// drop such a change. The table must have read all earlier changes.
    pub(super) fn check_alter_fits(&self, before: &Definition, after: &Definition) -> Result<()> {
        if before.own_stream().is_some() && self.waits_for_disk_space(before) {
            let text = format!(
                "table {} cannot be altered while its changes wait for space: {MAKE_SPACE}",
                before.result.name
            );
            return Err(ServerError::plain(Code::FailedPrecondition, text));
        }
        let Some((old, new)) = self.schema_of(before)?.zip(self.schema_of(after)?) else { return Ok(()) };
        let [old_fields, new_fields] =
            [&old, &new].map(|all| all.columns.iter().map(|one| (&one.name, &one.data_type)));
        if old_fields.ne(new_fields) {
            self.check_state_fits(before)?;
        }
        let Some(full) = self.report_of(&before.id).full else { return Ok(()) };
        let mut dropped = old.columns.iter().enumerate().filter(|(_, column)| !new.columns.contains(column));
        let why = if new.columns.iter().any(|column| !old.columns.contains(column)) {
            "it can only drop columns".to_owned()
        } else if let Some((_, column)) = dropped.find(|(index, _)| ColumnSet(full.named_columns).has(*index))
        {
            format!("a stored change that waits for room may need column {}", column.name)
        } else {
            return Ok(());
        };
        let text = format!("table {} is full, and {why}; delete rows first", before.result.name);
        Err(ServerError::plain(Code::FailedPrecondition, text))
    }
}
