//! Lists the results of a replaced query with `CHANGE_COLUMN`, so that the new one withdraws those that it lacks.

use crate::cluster::ownership::Claim;
use crate::error::{Class, Result, ServerError};
use crate::query::definitions::definition::Definition;
use crate::query::definitions::statement::refused;
use crate::query::running::manager::Queries;
use hstream_query::engine::{FeatureNames, StatePolicy, Withdrawal, feature};
use hstream_query::{Failure, OldResults, QueryStats};
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::timeout;

/// Maximum time for listing the results.
const LISTING_TIMEOUT: Duration = Duration::from_secs(280);

impl Queries {
    /// Whether `after` computes all its results again, and withdraws the other results of `before`.
    pub(super) fn withdraws_results(&self, before: &Definition, after: &Definition) -> bool {
        self.withdrawals(before, after).is_some()
    }

    fn withdrawals(&self, before: &Definition, after: &Definition) -> Option<(Withdrawal, Withdrawal)> {
        let plan = |query: &Definition| {
            // The earlier results for the records of a stream are not computed again, so they stay.
            if query.is_view || query.named_sources().iter().any(|(_, is_view)| !is_view) {
                return None;
            }
            let (select, context) = self.stored(query).ok()?;
            self.context.engine().withdrawal(&select, &context)
        };
        Some((plan(before)?, plan(after)?)).filter(|(old, new)| old.column == new.column)
    }

    /// Lists the results of the stopped query `before`. If that is impossible, `after` gets a warning.
    ///
    /// # Errors
    /// A later attempt may succeed, or `policy` allows no loss. There is no error with [`StatePolicy::Discard`].
    pub(super) async fn old_results(
        &self,
        claim: &Claim,
        before: &Definition,
        after: &mut Definition,
        policy: Option<StatePolicy>,
    ) -> Result<OldResults> {
        let has_same_stream = before.result.stream == after.result.stream;
        let Some((old, new)) = self.withdrawals(before, after).filter(|_| has_same_stream) else {
            return Ok(OldResults::default());
        };
        let context = &self.context;
        let key = self.key_of_readers(before, &old, new);
        let listing = async move {
            let tables = context.followed_tables(&before.inputs());
            for (used, (table, _)) in tables.iter().zip(before.followed()) {
                // A remnant sends no rows while its followers are stopped.
                let is_dropped = context.original_of(table).is_none_or(|table| table.is_remnant());
                if is_dropped && old.needed_tables.contains(&used.initial) {
                    return Err(Failure::NoSource(used.shard));
                }
            }
            let start = context.journal_access(claim, before, QueryStats::default()).await?;
            OldResults::list(start, old, tables, key).await
        };
        let needed = FeatureNames::from([feature::WITHDRAWALS.0.to_owned()]);
        let (why, is_transient) = match context.ownership.check_features(&needed) {
            Err(shortfall) => (format!("it needs {shortfall}"), false),
            Ok(()) => match timeout(LISTING_TIMEOUT, Box::pin(listing)).await {
                Ok(Ok(results)) => return Ok(results),
                Ok(Err(Failure::NoSource(_))) => ("a table that it read was dropped".to_owned(), false),
                Ok(Err(failure)) => {
                    (failure.to_string(), matches!(failure, Failure::Lost | Failure::Store(_)))
                }
                Err(_) => ("listing them takes too long".to_owned(), true),
            },
        };
        let subject = before.reader_id();
        let stream = &before.result.name;
        let refusal = |remedy| {
            format!(
                "{subject} was not replaced, because it cannot withdraw its earlier results ({why}); {remedy}run \
                 the statement once WITH (STATE = DISCARD) to leave them in {stream}"
            )
        };
        match policy {
            Some(StatePolicy::Discard) => {}
            _ if is_transient => {
                return Err(ServerError::new(Class::ServerNotAvailable, refusal("try again, or ")));
            }
            Some(StatePolicy::Keep | StatePolicy::Rebuild) => return Err(refused(refusal(""))),
            Some(StatePolicy::Warn) | None => {}
        }
        let warning = format!(
            "the query cannot withdraw its earlier results ({why}), so the rows that it now lacks stay in {stream} \
             and its readers; delete them there"
        );
        after.notice = Some(match after.notice.take() {
            Some(notice) => format!("{notice}; {warning}"),
            None => warning,
        });
        Ok(OldResults::default())
    }

    /// Returns the columns by which any reader of a query identifies a row, or none if no reader's key is known.
    fn key_of_readers(&self, query: &Definition, old: &Withdrawal, new: Withdrawal) -> BTreeSet<String> {
        let catalog = self.context.catalog.read();
        let tables = catalog.definitions().filter(|one| one.is_table && one.reads(query.result.stream));
        let tables = Vec::from_iter(tables.cloned());
        drop(catalog);
        let tables = tables.iter().filter_map(|table| self.context.table_info(&table.sql));
        let mut key = BTreeSet::from_iter(tables.flat_map(|table| table.schema.primary_key));
        key.extend(old.change_key.iter().cloned().chain(new.change_key));
        // Further readers may use the key of the result.
        if !key.is_empty() {
            key.extend(old.result_key.iter().cloned());
        }
        key
    }
}
