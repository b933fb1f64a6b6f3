//! Checks the queries whose results a table applies, and warns where the table will differ from their `SELECT`.

use crate::query::definitions::definition::Definition;
use crate::query::running::manager::Queries;
use hstream_query::engine::{feature, quoted_name};
use std::sync::Arc;

/// The keywords with which a query over streams can withdraw a result.
const WITHDRAWING_WORDS: [&str; 3] = ["HAVING", "QUALIFY", "EXCEPT"];

impl Queries {
    /// Enters the feature of a query that writes deletions for a table without its `CHANGE_COLUMN`.
    pub(super) fn require_deletions(&self, query: &mut Definition) {
        let table = self.context.filled_table(query);
        if table.is_some_and(|table| self.context.unknown_change_column(query, &table).is_some()) {
            query.features.insert(feature::TABLE_DELETIONS.0.to_owned());
        }
    }

    /// Returns the warning for a new query that fills a table.
    pub(super) fn filling_warning(&self, query: &Definition) -> Option<String> {
        self.context.filled_table(query)?;
        let engine = self.context.engine();
        let name = &query.result.name;
        let inputs = query.inputs();
        let words = engine.words(&query.sql);
        let has_no_stream = inputs.iter().all(|input| input.as_view().is_some());
        let skipped = self.skipping_streams(&inputs);
        let has_deletions = self.context.change_column(query).is_some();
        let mut warnings = Vec::new();
        if !has_deletions && (has_no_stream || WITHDRAWING_WORDS.iter().any(|word| words.has(word))) {
            warnings.push(format!(
                "a row that leaves the result of the SELECT stays in table {name}; to delete it there, give the SELECT the option \
                 WITH (CHANGE_COLUMN = 'op')"
            ));
        }
        let effect = match &skipped[..] {
            // The user has asked for a continuous query.
            _ if words.has("EMIT") || words.has("START") => None,
            [] => (has_no_stream && !has_deletions)
                .then(|| format!("later changes of its sources overwrite rows of table {name}")),
            _ => Some(format!(
                "it ignores the records that were already in {} unless it has START = EARLIEST",
                skipped.join(" and ")
            )),
        };
        warnings.extend(effect.map(|effect| {
            format!(
                "the statement has started a continuous query, so {effect}; to copy the rows once, run TERMINATE QUERY {} and \
                 repeat it WITH (WAIT = TRUE)",
                quoted_name(&query.id)
            )
        }));
        warnings.into_iter().reduce(|deletions, effect| format!("{effect}; also, {deletions}"))
    }

    /// Returns the warning for a new table or query, if a table follows the query's results without its
    /// `CHANGE_COLUMN`. It names only the stream, because the caller may not see the other of the two.
    pub(super) fn ignored_deletions(&self, new: &Definition) -> Option<String> {
        let follows = |table: &Definition, query: &Definition| {
            table.is_table
                && table.own_stream().is_none()
                && !query.is_view
                && table.reads(query.result.stream)
        };
        let is_related =
            |other: &&Arc<Definition>| !other.is_deleted() && (follows(new, other) || follows(other, new));
        let others: Vec<_> = self.context.catalog.read().definitions().filter(is_related).cloned().collect();
        others.iter().find_map(|other| {
            let (table, query) = if new.is_table { (new, &**other) } else { (&**other, new) };
            let column = self.context.unknown_change_column(query, table)?;
            Some(format!(
                "a query marks deletions in the field {column} of {}, and a table that follows this stream keeps the deleted rows; \
                 create the table WITH (CHANGE_COLUMN = '{column}')",
                query.result.name
            ))
        })
    }
}
