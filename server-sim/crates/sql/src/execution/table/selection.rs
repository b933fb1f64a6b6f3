//! Runs the `SELECT` of a statement that changes a table.
//!
//! The server runs a `SELECT` that does not read that table. For any other, it fetches the other sources first, and the
//! owner adds the table's rows, so that no change comes between reading and writing them.

use super::draft::Limits;
use crate::binding::table::quoted;
use crate::execution::{stored_read, view_fetch};
use crate::logical::table_change::{ChangePlan, Selection, StreamInsert};
use crate::operators::current_rows::CurrentRows;
use crate::values::change::{fields_of, find};
use crate::values::{Value, record};
use bytes::Bytes;
use hstream_query::engine::{
    Action, Cause, ChangeError, FiniteQuery, Rows, SqlError, StatementRead, ViewFetch, ViewInput, state_of,
};
use hstreamdb_proto::sql_error::Fault;
use std::sync::Arc;

/// The size of the rows that the query gets, or returns, at once.
const PAGE_BYTES: usize = 256 << 10;
/// Memory for the joins and groups of the query. The node's limit applies too.
const MAX_STATE_BYTES: usize = 1 << 30;

type EachResult<'e> = dyn FnMut(&[Value<'_>]) -> Result<(), ChangeError> + 'e;

/// Adds the reads that the server must run to a statement that changes a table.
///
/// # Errors
/// Its `SELECT` cannot be planned.
pub(crate) fn with_reads(mut action: Action) -> Result<Action, SqlError> {
    if let Action::ChangeTable(statement) = &mut action
        && let Some(selection) = statement.bound.downcast_ref().and_then(ChangePlan::selection)
    {
        statement.reads = reads(selection)?;
    } else if let Action::AppendSelected(statement) = &mut action
        && let Some(StreamInsert { selection, .. }) = statement.bound.downcast_ref()
    {
        statement.reads = reads(selection)?;
    }
    Ok(action)
}

fn reads(Selection { query, context, target, .. }: &Selection) -> Result<Vec<StatementRead>, SqlError> {
    let is_strict = context.is_strict;
    let Some(target) = target else {
        return Ok(vec![StatementRead {
            sql: query.text.clone(),
            typed_parameters: context.typed_parameters.clone().map(|typed| (typed, context.session_rules)),
            is_strict,
            parameters: context.parameters.clone(),
        }]);
    };
    let sources = query.sources.iter().zip(view_fetch::fetches(query, context)?).enumerate();
    let reads = sources.filter(|(source, _)| source != target).map(|(_, (name, fetch))| {
        let ViewFetch { items, filter, parameters, .. } = fetch;
        StatementRead {
            sql: format!("SELECT {items} FROM {}{filter}", quoted(name)),
            parameters,
            typed_parameters: None,
            is_strict,
        }
    });
    Ok(reads.collect())
}

/// Passes the values of each result to `each`.
///
/// # Errors
/// An expression fails for any row, or the query exceeds a limit.
pub(super) fn each_result(
    selection: &Selection,
    rows: CurrentRows,
    limits: Limits<'_>,
    each: &mut EachResult<'_>,
) -> Result<(), ChangeError> {
    let mut take = |result: &Bytes| {
        limits.check_time()?;
        each(&decoded(&selection.columns, result).map_err(|why| limits.failure(why))?)
    };
    let Some(target) = selection.target else {
        return limits.execution.inputs.iter().flatten().try_for_each(take);
    };
    let mut context = selection.context.clone();
    let mut inputs = Vec::from_iter(limits.execution.inputs.iter().map(Vec::as_slice));
    context.streams_rows = true;
    inputs.insert(target, &[]);
    let mut query = stored_read::query(&selection.query, &context, MAX_STATE_BYTES)?;
    query.add_view(ViewInput { source: target, bytes: rows.rows.held_bytes(), rows: Some(Arc::new(rows)) });
    for (source, input) in inputs.iter().enumerate().filter(|(source, _)| *source != target) {
        query.add_view(ViewInput { source, bytes: input.iter().map(Bytes::len).sum(), rows: None });
    }
    while !query.is_finished() {
        limits.check_time()?;
        let page = advance(&mut *query, &mut inputs)?;
        page.iter().try_for_each(&mut take)?;
    }
    Ok(())
}

/// Takes the next results, or pushes the next rows of the source that the query asks for.
fn advance(query: &mut dyn FiniteQuery, inputs: &mut [&[Bytes]]) -> Result<Vec<Bytes>, SqlError> {
    let page = query.next_page(PAGE_BYTES)?;
    match query.wanted_view().map(|(source, _)| source) {
        _ if page.is_some() || query.is_finished() => {}
        None => return Err(Cause::Internal.error("the SELECT of the statement waits for an unknown source")),
        Some(source) if inputs[source].is_empty() => query.end_source(source),
        Some(source) => {
            let records = &take_records(&mut inputs[source]);
            query.push(&[Rows { source, shard: 0, lsn: 0, time_ms: 0, first: 0, records }], 0)?;
        }
    }
    match query.failures().into_iter().find(|(_, rows, _)| *rows > 0) {
        Some((reason, _, why)) => Err(Cause::Evaluation.error(Fault::new(state_of(reason), why))),
        None => Ok(page.unwrap_or_default()),
    }
}

fn take_records(rows: &mut &[Bytes]) -> Vec<Bytes> {
    let mut buffer = Vec::new();
    let mut lengths = Vec::new();
    while buffer.len() < PAGE_BYTES
        && let Some(fields) = rows.split_off_first()
    {
        let start = buffer.len();
        record::write(&mut buffer, "", |out| out.extend_from_slice(fields));
        lengths.push(buffer.len() - start);
    }
    let mut buffer = Bytes::from(buffer);
    lengths.into_iter().map(|length| buffer.split_to(length)).collect()
}

pub(super) fn decoded<'r>(columns: &[String], result: &'r [u8]) -> Result<Vec<Value<'r>>, Fault> {
    let fields = fields_of(result)?;
    columns
        .iter()
        .map(|name| find(&fields, name).map_or(Ok(Value::Null), |value| record::read_field(name, value)))
        .collect()
}
