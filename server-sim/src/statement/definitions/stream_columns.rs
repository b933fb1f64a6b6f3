//! Keeps `ALTER STREAM` from breaking the reads of the stream and the queries over it.

use super::refusal::refusal;
use crate::error::{Class, Code, Result, ServerError};
use crate::node_state::access::Access;
use crate::query::{Action, AffectedReader, Definition, Queries, Settings, SqlText};
use crate::routing::call::Call;
use crate::statement::cascade::RunStep;
use crate::statement::outcome::Reply;
use crate::statement::select::{ReadOrigin, Selection, Streams};
use hstream_query::engine::{ColumnChange, Schema, SchemaColumn, SchemaKind, changed_schema, quoted_name};
use hstreamdb_proto::sql_error::SqlState;
use hstreamdb_proto::sql_value::declared::{ColumnType, Scalar};
use std::sync::Arc;

/// Refuses changes that a stored record or a reader does not fit. Returns the readers to [`refresh`].
pub(super) async fn check(
    node: &Access,
    queries: &Queries,
    name: &str,
    changes: &[ColumnChange],
) -> Result<Vec<Arc<Definition>>> {
    let streams = &node.as_server().streams;
    // The statement itself reports a missing stream, a table, and an invalid change.
    let Some(stream) = streams.by_name(name) else { return Ok(Vec::new()) };
    let old = streams.schema(&stream);
    let is_table = old.as_ref().is_some_and(|old| old.kind == SchemaKind::Table);
    let (Ok((new, _)), false) = (changed_schema(old.as_deref(), changes), is_table) else {
        return Ok(Vec::new());
    };
    let readers = queries.affected_readers(name, old.as_deref(), new.as_ref())?;
    let obstacle =
        readers.iter().find(|reader| !reader.can_follow || reader.query.check_create(node.caller()).is_err());
    if let Some(AffectedReader { query, column, .. }) = obstacle {
        let reader = match query.check_see(node.caller()) {
            Ok(()) => query.reader_id().to_string(),
            Err(_) => "a query that this token cannot list".to_owned(),
        };
        let message =
            format!("cannot change column {column} of stream \"{name}\", because {reader} depends on it");
        return Err(refusal(SqlState::DependentObjects, message).with_hint(
            "Drop that reader first. Or run TERMINATE QUERY for it, and CREATE OR REPLACE after the change.",
        ));
    }
    let is_stricter = |column: &SchemaColumn| {
        let before = old.as_ref().and_then(|old| old.clash(column));
        before.is_none_or(|before| {
            before.data_type != column.data_type || (column.not_null && !before.not_null)
        })
    };
    // A `SELECT` cannot read a stream that has the name of a view.
    let is_hidden = queries.context().catalog.read().view(name).is_some();
    if let Some(mut checked) = new.filter(|new| !is_hidden && new.columns.iter().any(is_stricter)) {
        checked.columns.retain(is_stricter);
        Box::pin(read_all(node, queries, name, checked)).await.map_err(|error| {
            let message = error.sentence();
            refusal(
                error.diagnosis().state,
                format!(
                    "stream \"{name}\" was not altered, because the check of its records failed: {message}"
                ),
            )
        })?;
    }
    Ok(readers.into_iter().map(|reader| reader.query).collect())
}

/// Whether a statement changes the type of a stream's column so that another zone would give other values.
pub(in crate::statement) fn converts_in_utc(node: &Access, action: &Action) -> bool {
    let Action::AlterColumns(name, changes) = action else { return false };
    let streams = &node.as_server().streams;
    let Some(old) = streams.by_name(name).and_then(|stream| streams.schema(&stream)) else { return false };
    let Ok((Some(new), _)) = changed_schema(Some(&old), changes) else { return false };
    let scalar = |column: &SchemaColumn| ColumnType::parse(&column.data_type).ok().map(|known| known.scalar);
    let is_local = |scalar: Scalar| matches!(scalar, Scalar::Date | Scalar::Time | Scalar::Timestamp);
    new.columns.iter().filter_map(|column| scalar(old.clash(column)?).zip(scalar(column))).any(
        |(from, to)| {
            (from == Scalar::TimestampTz) != (to == Scalar::TimestampTz) || (is_local(to) && !is_local(from))
        },
    )
}

/// Converts every stored record to these columns.
async fn read_all(node: &Access, queries: &Queries, name: &str, schema: Schema) -> Result<()> {
    let sql = format!("SELECT COUNT(*) FROM \"{}\"", name.replace('"', "\"\""));
    let text = SqlText::new(&sql, Settings::new(None).with_defaults(true, false));
    let (Action::Select { query, .. }, mut parsed) = queries.parse_cached(node.caller(), text)? else {
        return Err(ServerError::new(Class::StreamNotFound, name));
    };
    parsed.context.schemas.insert(name.to_owned(), Arc::new(schema));
    let selection = Selection { query, parsed };
    let origin = ReadOrigin::new(&Call::default(), None);
    if let (_, Some(mut pages)) = selection.open(node, &origin, Streams::Scan).await? {
        while !pages.next().await?.end {}
    }
    Ok(())
}

/// Gives the readers the new declaration. They keep their state.
pub(in crate::statement) async fn refresh(
    node: &Access,
    readers: &[Arc<Definition>],
    mut reply: Reply,
    run_step: RunStep,
) -> Result<Reply> {
    let mut failures = Vec::new();
    for reader in readers {
        let step = format!("REFRESH QUERY {} WITH (STATE = KEEP)", quoted_name(&reader.id));
        match run_step(node, step.clone()).await {
            Ok(refreshed) => reply.warnings.extend(refreshed.warnings),
            Err(error) => failures.push(format!("{step} failed: {}", error.detail())),
        }
    }
    if failures.is_empty() {
        return Ok(reply);
    }
    let message = format!("the stream was altered, but {}", failures.join("; "));
    Err(ServerError::plain(Code::FailedPrecondition, message)
        .with_hint("Refresh or replace that query, because new records can abort it.")
        .after_write())
}
