//! `INSERT` that appends records to a stream.

use super::audit;
use super::change_reads::read_inputs;
use super::outcome::Reply;
use super::row_batches::RowBatches;
use crate::auth::Right;
use crate::error::{Class, Result, ServerError};
use crate::node_state::access::Access;
use crate::operations::query::queries;
use crate::query::invalid_value;
use crate::stream::Stream;
use hstream_query::engine::{ChangeClass, Context, Output, Schema, SchemaKind, TableStatement};
use hstream_store::condition::Priority;
use hstream_store::now_ms;
use hstreamdb_proto::api::RecordId;
use hstreamdb_proto::parse::sql::{RowChange, code};
use std::sync::Arc;

/// A stream or a table to which the caller may add rows.
pub(crate) struct InsertTarget {
    pub stream: Arc<Stream>,
    pub schema: Option<Arc<Schema>>,
}

impl InsertTarget {
    /// `relation` is SQL text. A refusal is audited like that of an `INSERT`.
    pub(crate) async fn find(node: &Access, relation: &str) -> Result<InsertTarget> {
        let queries = queries(node)?;
        let sql = format!("INSERT INTO {relation}");
        let is_public = code(relation).nth(1).is_none()
            || code(relation).next().and_then(|first| first.name()).is_some_and(|schema| schema == "public");
        let change = RowChange::of(&sql).filter(|_| is_public && code(relation).count() <= 3);
        let name =
            change.ok_or_else(|| ServerError::new(Class::StreamNotFound, relation.replace('"', "")))?.target;
        queries.refresh_names().await;
        let stream =
            session_target(node, &name).await.inspect_err(|error| audit::refused(node, &sql, error))?;
        let schema = match queries.table_of_stream(&name) {
            Some(table) => queries.schema_of(&table)?,
            None => node.stream(Right::Write, &name)?.streams.schema(&stream),
        };
        Ok(InsertTarget { stream, schema })
    }
}

async fn writable(node: &Access, name: &str) -> Result<Arc<Stream>> {
    let found = node.stream(Right::Write, name)?.streams.find(name).await?;
    found.ok_or_else(|| ServerError::new(Class::StreamNotFound, name))
}

/// Like [`writable`], with a separate error for a view.
async fn session_target(node: &Access, name: &str) -> Result<Arc<Stream>> {
    let queries = queries(node)?;
    writable(node, name).await.map_err(|error| queries.explain_missing_target(node.caller(), name, error))
}

/// Appends the rows of `VALUES`. Returns their record ids in statement order, or only their number to a PostgreSQL
/// session.
pub(super) async fn insert(node: &Access, name: &str, rows: &[Output], context: &Context) -> Result<Reply> {
    let streams = &node.stream(Right::Write, name)?.streams;
    let stream = writable(node, name).await?;
    // The first dialect knows no columns, so the engine has not checked the values.
    if !context.rules().knows_columns
        && let Some(schema) = streams.schema(&stream).filter(|schema| schema.kind == SchemaKind::Stream)
    {
        let engine = queries(node)?.context().engine();
        let checked = rows.iter().try_for_each(|row| engine.check_record(&schema, &row.record));
        checked.map_err(|why| invalid_value(&why))?;
    }
    queries(node)?.check_copies_can_apply(node.caller(), name, rows)?;
    let mut batches = RowBatches::new(node, stream);
    rows.iter().try_for_each(|Output { key, record }| batches.push(key, record))?;
    let is_full =
        batches.room(node).is_some_and(|room| room < batches.bytes() + node.config.max_record_size as usize);
    if is_full && are_deletions(node, name, rows)? {
        batches.priority = Priority::Progress;
    }
    let stored = batches.append(node).await.complete()?;
    let reply = match context.rules().session.row_counts {
        true => Reply::applied(Some(rows.len() as u64), None),
        false => Reply {
            // A table may still drop its changes.
            row_count: queries(node)?.table_of_stream(name).is_none().then_some(rows.len() as u64),
            ..Reply::rows("record_id", stored.ids().values().map(RecordId::to_string))
        },
    };
    Ok(reply.with_warnings(queries(node)?.unapplied_warning(name)))
}

/// Whether all rows are deletions from a table.
fn are_deletions(node: &Access, name: &str, rows: &[Output]) -> Result<bool> {
    let queries = queries(node)?;
    let classifier = queries.table_of_stream(name).and_then(|table| queries.context().classifier(&table));
    Ok(classifier.is_some_and(|classify| {
        let mut classes = rows.iter().flat_map(|row| classify(std::slice::from_ref(&row.record), now_ms()));
        classes.all(|class| matches!(class, ChangeClass::Deletion | ChangeClass::ConditionalDeletion(..)))
    }))
}

/// Appends the results of a `SELECT`, once all of them are known to fit.
pub(super) async fn insert_selected(node: &Access, statement: &TableStatement) -> Result<Reply> {
    let queries = queries(node)?;
    let mut batches = RowBatches::new(node, session_target(node, &statement.table).await?);
    let engine = queries.context().engine();
    let mut read = read_inputs(node, statement, true).await?;
    let mut fields = Vec::new();
    for result in std::mem::take(&mut read.rows).into_iter().flatten() {
        fields.clear();
        let key = engine
            .write_selected(statement, &result, &mut fields)
            .map_err(|error| queries.sql_error(&error))?;
        batches.push_fields(&key, &fields)?;
        // The record replaces the result in memory.
        read.grow(fields.len().saturating_sub(result.len())).await?;
        tokio::task::consume_budget().await;
    }
    let count = batches.append(node).await.complete()?.count();
    Ok(Reply::applied(Some(count as u64), None).with_warnings(read.warnings))
}
