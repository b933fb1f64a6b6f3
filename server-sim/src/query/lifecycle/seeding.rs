//! Fills a new journal before its query runs: with a copy of the previous journal, or with the state of views.
//!
//! The definition names a journal only when that journal is complete, so a crash leaves at most an orphan.

use crate::cluster::ownership::Claim;
use crate::error::{Class, Result, ServerError};
use crate::query::definitions::definition::Definition;
use crate::query::running::context::QueryContext;
use hstream_query::{Failure, Positions, QueryStats, Seed};
use std::time::Duration;
use tokio::time::timeout;

/// Maximum time for one copy. Two of them take less than the age at which a journal without a query is removed.
const COPY_TIMEOUT: Duration = Duration::from_secs(280);

/// Appends the initial state to the new journal of a query.
pub(crate) async fn write_seed(
    context: &QueryContext,
    claim: &Claim,
    definition: &Definition,
    mut seed: Seed,
) -> Result<()> {
    seed.generation = definition.generation;
    let written =
        async { seed.write(context.journal_access(claim, definition, QueryStats::default()).await?).await };
    bounded(definition, written).await
}

/// Copies the journal of the stopped query `from` into the empty journal of `to`.
pub(crate) async fn copy_journal(
    context: &QueryContext,
    claim: &Claim,
    from: &Definition,
    to: &Definition,
) -> Result<()> {
    let copied = async {
        let start = context.journal_access(claim, from, QueryStats::default()).await?;
        hstream_query::copy_journal(start, context.journal_of(to)?).await
    };
    bounded(from, copied).await
}

/// Like [`copy_journal`], without the operator's state and the positions. Returns those positions.
pub(crate) async fn copy_journal_without_state(
    context: &QueryContext,
    claim: &Claim,
    from: &Definition,
    to: &Definition,
) -> Result<Positions> {
    let copied = async {
        let start = context.journal_access(claim, from, QueryStats::default()).await?;
        hstream_query::copy_journal_without_state(start, context.journal_of(to)?).await
    };
    bounded(from, copied).await
}

async fn bounded<T>(query: &Definition, copy: impl Future<Output = Result<T, Failure>>) -> Result<T> {
    let why = match timeout(COPY_TIMEOUT, copy).await {
        Ok(Ok(copied)) => return Ok(copied),
        Ok(Err(failure)) => failure.to_string(),
        Err(_) => "the store is too slow".to_owned(),
    };
    let text =
        format!("cannot write the new journal of query {}: {why}; the statement had no effect", query.id);
    Err(ServerError::new(Class::ServerNotAvailable, text))
}
