//! Warns of the failures behind a query that writes to a stream, and behind the tables that apply its results.

use super::manager::Queries;
use crate::query::definitions::definition::Definition;
use hstream_query::engine::Warning;

const REASON: &str = "failed input";

impl Queries {
    /// Returns the warning for a query while a row of one of its views fails. The query counts only later failures.
    pub(super) fn failing_view(&self, query: &Definition) -> Option<Warning> {
        query.all_copies().filter(|copy| !copy.is_table).find_map(|copy| {
            let view = self.context.original_of(copy)?;
            let why = self.report_of(&view.id).failing.into_values().next()?.why;
            let message = format!(
                "the results may lack rows or values, because a row of view {} fails: {why}; correct or delete the row",
                copy.name
            );
            // A replaced view has other rows, and can quote streams that the reader has no right to.
            self.context.change_of(copy).is_none().then(|| Warning::new(REASON, message))
        })
    }

    /// Returns the warning for a table that is fed from views or tables. It has neither their names nor their values,
    /// because the right to the table does not cover them.
    pub(in crate::query) fn failing_writer(&self, table: &Definition) -> Option<Warning> {
        let writers = self.context.catalog.read().writers_of(table).to_vec();
        let cause = writers.iter().filter(|query| query.copies().next().is_some()).find_map(|query| {
            match self.has_failed(query) {
                true => Some("is aborted"),
                false => self.failing_view(query).map(|_| "reads a view with a failed row"),
            }
        })?;
        let message = format!(
            "{} may be wrong, because a query that feeds it {cause}; SHOW QUERIES has the details",
            table.reader_id()
        );
        Some(Warning::new(REASON, message).about(&table.result.name))
    }
}
