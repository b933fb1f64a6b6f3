//! `ALTER STREAM` of declared columns, and their form in result rows.

use super::fields;
use super::outcome::Reply;
use crate::auth::Right;
use crate::error::{Class, Result, ServerError};
use crate::io::ConnectorKind;
use crate::node_state::access::Access;
use crate::stream::check_name;
use hstream_query::engine::{ColumnChange, Schema, SchemaKind, changed_schema};
use parking_lot::Mutex;
use serde_json::{Value, json};
use std::sync::Arc;

/// Maximum number of names in a warning.
const MAX_NAMED: usize = 5;

pub(super) fn columns_json(schema: Option<&Schema>) -> Value {
    let columns = schema.iter().flat_map(|schema| &schema.columns);
    let data_type = |name: &str| (!name.is_empty()).then(|| name.to_owned());
    columns
        .map(|column| json!({"name": column.name, "type": data_type(&column.data_type), "notNull": column.not_null, "isQuoted": column.is_quoted}))
        .collect()
}

/// Changes the declaration of a stream. It warns about records that do not fit, and about readers of the earlier
/// columns.
pub(super) async fn alter_columns(
    node: &Access,
    name: &str,
    changes: &[ColumnChange],
    refreshes_readers: bool,
) -> Result<Reply> {
    check_name(Class::InvalidStreamName, name)?;
    let streams = &node.stream(Right::Manage, name)?.streams;
    let refused = |why: String| ServerError::new(Class::InvalidQuerySql, format!("stream {name}: {why}"));
    // The declaration that the last attempt found, and its warnings.
    let outcome = Mutex::new((None, Vec::new()));
    let declared = streams.declare(name, |old| {
        if old.is_some_and(|old| old.kind == SchemaKind::Table) {
            return Err(refused("it holds the changes of a table: use ALTER TABLE".to_owned()));
        }
        let (new, warnings) = changed_schema(old, changes).map_err(refused)?;
        *outcome.lock() = (old.cloned(), warnings);
        Ok(new)
    });
    let schema = declared.await?;
    let (old, mut warnings) = outcome.into_inner();
    if old.as_ref() != schema.as_deref() {
        // The change is stored, so a failure to look for problems must not fail the statement.
        match consequences(node, name, schema.as_ref(), old.is_some(), refreshes_readers).await {
            Ok(found) => warnings.extend(found),
            Err(error) => {
                warnings.push(format!("the stored records and the readers could not be checked: {error}"))
            }
        }
    }
    let row = json!({"streamName": name, "columns": columns_json(schema.as_deref())});
    Ok(Reply::row("altered_stream", row).with_warnings(warnings))
}

async fn consequences(
    node: &Access,
    name: &str,
    schema: Option<&Arc<Schema>>,
    was_declared: bool,
    refreshes_readers: bool,
) -> Result<Vec<String>> {
    let resources = node.as_server();
    let Some(stream) = resources.streams.by_name(name) else { return Ok(Vec::new()) };
    let mut warnings = Vec::new();
    if schema.is_some() {
        warnings.extend(fields::sample(node, name, schema).await?.and_then(|sample| sample.misfit_warning()));
    }
    let catalog = &resources.queries.context().catalog;
    catalog.catch_up().await?;
    let readers: Vec<_> = catalog.read().readers_of(stream.id).cloned().collect();
    for (is_table, remedy) in [(false, "REFRESH VIEW or REFRESH QUERY"), (true, "ALTER TABLE")] {
        let names = readers
            .iter()
            .filter(|reader| reader.is_table() == is_table && !reader.is_push() && !reader.is_deleted())
            .map(|reader| reader.check_see(node.caller()).ok().map(|()| reader.reader_id().to_string()));
        warnings.extend(listed(names).filter(|_| !refreshes_readers).map(|names| {
            format!("the stream is read as before by {names}; to apply the change, run {remedy}")
        }));
    }
    // A sink that began with declared columns follows their changes.
    if was_declared {
        return Ok(warnings);
    }
    let connectors = resources.connectors.list().await?;
    let sinks = connectors.iter().map(|connector| &connector.definition).filter(|connector| {
        connector.kind == ConnectorKind::Sink
            && connector.settings().is_ok_and(|settings| settings.streams.contains(&stream.name))
    });
    let sinks =
        sinks.map(|sink| sink.check_rights(node.caller()).ok().map(|()| format!("connector {}", sink.name)));
    warnings.extend(listed(sinks).map(|sinks| {
        format!("columns that were inferred by {sinks} stay as they are; to apply the declaration, drop the sink and create it again")
    }));
    Ok(warnings)
}

/// Lists a few names and counts the rest. `None` is a resource that the caller may not see.
fn listed(names: impl Iterator<Item = Option<String>>) -> Option<String> {
    let all: Vec<_> = names.collect();
    let named: Vec<&str> = all.iter().flatten().map(String::as_str).take(MAX_NAMED).collect();
    match (named.len(), all.len() - named.len()) {
        (0, 0) => None,
        (0, _) => Some("readers that this token cannot list".to_owned()),
        (_, 0) => Some(named.join(", ")),
        (_, more) => Some(format!("{} and {more} more", named.join(", "))),
    }
}
