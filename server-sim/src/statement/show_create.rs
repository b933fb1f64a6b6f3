//! `SHOW CREATE`: the statements that recreate a resource.

use super::outcome::Reply;
use crate::auth::Right;
use crate::error::{Class, Result, ServerError};
use crate::node_state::access::Access;
use crate::operations::query::queries;
use crate::query::Definition;
use crate::stream::{Stream, Streams, check_name};
use hstream_query::engine::{Kind, quoted_name};
use hstreamdb_proto::parse::sql::code;
use serde_json::{Value, json};

/// The units of `DURATION`, in seconds.
const UNITS: [(&str, u32); 3] = [("DAY", 86_400), ("HOUR", 3600), ("MINUTE", 60)];

/// Returns a row for each statement.
pub(super) async fn show_create(node: &Access, kind: Kind, name: &str) -> Result<Reply> {
    let id = match kind {
        Kind::Stream => return of_stream(node, name).await,
        Kind::Connector => return of_connector(node, name).await,
        Kind::View => queries(node)?.view(name).await?.id.clone(),
        Kind::Query => name.to_owned(),
    };
    of_query(node, &node.visible_query(&id).await?.definition)
}

fn statement(sql: String) -> Reply {
    Reply::row("create_statement", sql)
}

async fn of_stream(node: &Access, name: &str) -> Result<Reply> {
    check_name(Class::InvalidStreamName, name)?;
    let streams = &node.stream(Right::Describe, name)?.streams;
    let queries = queries(node)?;
    let schema = streams.current_schema(name).await?;
    let stream = streams.by_name(name).ok_or_else(|| ServerError::new(Class::StreamNotFound, name))?;
    if let Some(table) = queries.table_with_stream(name).await? {
        return of_query(node, &table);
    }
    let is_maker = |query: &&std::sync::Arc<Definition>| {
        query.result.stream == stream.id && query.result.made.is_some() && !query.is_deleted()
    };
    let maker = queries.context().catalog.read().definitions().find(is_maker).cloned();
    if let Some(maker) = maker.filter(|maker| maker.check_see(node.caller()).is_ok()) {
        let mut reply = of_query(node, &maker)?;
        if schema != queries.result_declaration(&maker) {
            let added =
                schema.map(|schema| format!(", ADD COLUMNS {}", schema.column_list())).unwrap_or_default();
            reply.values.insert(
                1,
                Value::from(format!("ALTER STREAM {} DROP ALL COLUMNS{added};", quoted_name(name))),
            );
        }
        return Ok(reply);
    }
    let columns = schema.map(|schema| format!(" {}", schema.column_list())).unwrap_or_default();
    let further = further_options(streams, &stream);
    Ok(statement(format!(
        "CREATE STREAM {}{columns} WITH (SHARDS = {}, REPLICATE = {}, DURATION = {}{further});",
        quoted_name(name),
        stream.shards.len(),
        stream.replication_factor,
        duration(stream.backlog_secs),
    )))
}

fn duration(secs: u32) -> String {
    let (unit, length) =
        UNITS.into_iter().find(|(_, length)| secs.is_multiple_of(*length)).unwrap_or(("SECOND", 1));
    if secs == 0 { "UNLIMITED".to_owned() } else { format!("INTERVAL {} {unit}", secs / length) }
}

/// Returns the options that a stream has only if they were set, each after a comma.
fn further_options(streams: &Streams, stream: &Stream) -> String {
    let bytes = Some(streams.retention_bytes(stream)).filter(|bytes| *bytes > 0);
    let size_limit = bytes.map(|bytes| format!(", RETENTION_BYTES = {bytes}"));
    let window =
        streams.chosen_window_secs(stream).map(|secs| format!(", IDEMPOTENCY_WINDOW = {}", duration(secs)));
    size_limit.into_iter().chain(window).collect()
}

/// Returns the statement that gives the stream of a table or a query its current settings, if they have changed.
fn changed_settings(node: &Access, query: &Definition) -> Option<String> {
    let (id, secs) = query.created_stream(queries(node).ok()?.context().engine())?;
    let streams = &node.as_server().streams;
    let stream = streams.by_id(id).filter(|stream| !stream.archived)?;
    let further = further_options(streams, &stream);
    (stream.backlog_secs != secs || !further.is_empty()).then(|| {
        let name = quoted_name(&stream.name);
        let duration = duration(stream.backlog_secs);
        format!("ALTER STREAM {name} SET (DURATION = {duration}{further});")
    })
}

fn of_query(node: &Access, query: &Definition) -> Result<Reply> {
    let queries = queries(node)?;
    let context = query.context();
    let last = code(&query.sql).filter(|token| !token.is(";")).last();
    let sql = last
        .and_then(|last| query.sql.get(..last.start + last.text.len()))
        .unwrap_or(&query.sql)
        .trim_start();
    let option = queries.dialect_option(&context);
    let hold = if query.holds_records { " WITH (HOLD_RECORDS = TRUE)" } else { "" };
    let strict = if query.is_strict() { " WITH (STRICT = TRUE)" } else { "" };
    let skips = if query.skips_errors() { " WITH (SKIP_ERRORS = TRUE)" } else { "" };
    let kept = if query.keeps_results() { " WITH (DURATION = UNLIMITED)" } else { "" };
    let mut reply = statement(format!("{sql}{kept}{hold}{strict}{skips}{option};"));
    reply.values.extend(changed_settings(node, query).map(Value::from));
    for index in query.indexes.iter().filter(|_| query.check_see_columns(node.caller()).is_ok()) {
        let name = quoted_name(&index.name);
        let view = quoted_name(&query.result.name);
        reply
            .values
            .push(format!("CREATE INDEX {name} ON {view} ({});", index.column_list(quoted_name)).into());
    }
    if !context.parameters.is_empty() {
        reply.warnings.push(format!("the statement ran with the parameters {}", context.parameters));
    }
    if !code(sql).filter_map(|token| token.name()).any(|name| name == query.result.name) {
        let text = format!("the statement ran in a namespace, which made its result {}", query.result.name);
        reply.warnings.push(text);
    }
    Ok(reply)
}

async fn of_connector(node: &Access, name: &str) -> Result<Reply> {
    let definition = node.connector(name).await?.connectors.get(name).await?.definition;
    let config = definition.shown();
    let settings = config.as_object().into_iter().flatten();
    let mut settings: Vec<String> =
        settings.map(|(name, value)| format!("{} = {}", quoted_name(name), constant(value))).collect();
    if settings.is_empty() {
        settings.push(format!("config = {}", constant(&json!({}))));
    }
    let kind = definition.kind.name();
    let mut reply = statement(format!(
        "CREATE {kind} CONNECTOR {} {} {} WITH ({});",
        quoted_name(name),
        if kind == "SOURCE" { "FROM" } else { "TO" },
        quoted_name(definition.type_name()),
        settings.join(", "),
    ));
    if config != definition.config.join() {
        reply
            .warnings
            .push("the secrets are masked: replace the asterisks before you run the statement".to_owned());
    }
    Ok(reply)
}

/// Formats a JSON value as a constant of any dialect.
fn constant(value: &Value) -> String {
    let string = |text: &str| format!("'{}'", text.replace('\'', "''"));
    match value {
        Value::String(text) => string(text),
        Value::Array(_) | Value::Object(_) => format!("CAST({} AS JSONB)", string(&value.to_string())),
        Value::Null | Value::Bool(_) | Value::Number(_) => value.to_string().to_uppercase(),
    }
}
