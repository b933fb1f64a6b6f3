//! `SHOW` and `DESCRIBE`.

use super::columns::columns_json;
use super::fields;
use super::outcome::Reply;
use crate::error::{Class, Result, ServerError};
use crate::io::ConnectorInfo;
use crate::node_state::access::Access;
use crate::operations::query::{self, queries};
use crate::operations::query_progress::{live_queries, live_query};
use crate::operations::{connector, stream, view};
use crate::query::{Definition, QueryDetails, invalid_sql};
use hstream_query::engine::{Context, Kind, Query, SchemaKind};
use hstreamdb_proto::api::{self as wire, TaskStatusPb};
use serde_json::{Value, json};

pub(super) async fn show(node: &Access, kind: Kind) -> Result<Reply> {
    let (label, all): (_, Vec<Value>) = match kind {
        Kind::Stream => {
            let streams = stream::list(node, wire::ListStreamsRequest {}).await?.streams;
            ("streams", streams.iter().map(stream_json).collect())
        }
        Kind::Query => ("queries", live_queries(node).await.iter().map(query::to_json).collect()),
        Kind::View => ("views", view::visible(node).await?.iter().map(view_json).collect()),
        Kind::Connector => {
            ("connectors", node.visible_connectors().await?.into_iter().map(connector_json).collect())
        }
    };
    Ok(Reply::row(label, all))
}

pub(super) fn functions(node: &Access) -> Result<Reply> {
    let functions = queries(node)?.context().engine().functions().into_iter().map(|function| {
        json!({
            "name": function.name,
            "category": function.category,
            "signature": function.signature,
            "description": function.description,
        })
    });
    Ok(Reply::row("functions", functions.collect::<Value>()))
}

/// Describes a resource. Without a kind, it is the first stream, view, query or connector of that name that the caller
/// may see.
pub(super) async fn describe(node: &Access, kind: Option<Kind>, name: &str) -> Result<Reply> {
    if let Some(kind) = kind {
        return describe_kind(node, kind, name).await;
    }
    // The stream of a table's changes has the name of the table.
    if node.can_see(name) && queries(node)?.table_with_stream(name).await?.is_some() {
        return describe_kind(node, Kind::View, name).await;
    }
    let mut refusal = None;
    for kind in [Kind::Stream, Kind::View, Kind::Query, Kind::Connector] {
        match describe_kind(node, kind, name).await {
            Err(error) if is_missing(&error) => {}
            Err(error) if error.class() == Some(Class::PermissionDenied) => refusal = refusal.or(Some(error)),
            outcome => return outcome,
        }
    }
    let text = format!("no stream, view, query or connector is named {name}");
    Err(refusal.unwrap_or_else(|| ServerError::explained(Class::StreamNotFound, text)))
}

async fn describe_kind(node: &Access, kind: Kind, name: &str) -> Result<Reply> {
    let description = match kind {
        Kind::Stream => {
            let found = stream::get(node, wire::GetStreamRequest { name: name.to_owned() }).await?.stream;
            let mut description =
                json!({"kind": "stream", "name": name, "settings": found.as_ref().map(stream_json)});
            let schema = node.as_server().streams.current_schema(name).await?;
            let schema = schema.filter(|schema| schema.kind == SchemaKind::Stream);
            if schema.is_some() {
                description["declaredColumns"] = columns_json(schema.as_deref());
            }
            if let Some(sample) = fields::sample(node, name, schema.as_ref()).await? {
                if let Some(warning) = sample.misfit_warning() {
                    description["warning"] = warning.into();
                }
                if schema.is_none()
                    && let Some(proposal) = sample.proposal(name)
                    && queries(node)?.table_with_stream(name).await?.is_none()
                {
                    description["proposedDeclaration"] = proposal.into();
                }
                description["fields"] = json!(sample.fields.into_values().collect::<Vec<_>>());
                description["sampledRecords"] = sample.records.into();
            }
            description
        }
        Kind::View => {
            let definition = queries(node)?.view(name).await?;
            let shown = view::shown(node, &definition.id).await?;
            let definition = if shown.definition.sql.is_empty() { &definition } else { &shown.definition };
            let mut description = describe_query(node, definition, "view", name)?;
            description["settings"] = view_json(&shown);
            description
        }
        Kind::Query => {
            let shown = live_query(node, name).await?;
            let mut description = describe_query(node, &shown.definition, "query", name)?;
            description["settings"] = query::to_json(&shown);
            description
        }
        Kind::Connector => {
            let found = node.connector(name).await?.connectors.get(name).await?;
            json!({"kind": "connector", "name": name, "settings": connector_json(found)})
        }
    };
    Ok(Reply::row("description", description))
}

/// Describes the result of a `SELECT`. It lists no columns unless all sources are declared, and visible to the caller.
pub(super) fn describe_select(node: &Access, query: &Query, context: &Context) -> Result<Reply> {
    let schema = queries(node)?
        .context()
        .engine()
        .result_schema(query, context)
        .map_err(|error| invalid_sql(&error))?;
    let columns = columns_json(schema.as_ref().filter(|schema| schema.is_declared()));
    Ok(Reply::row("description", json!({"kind": "select", "columns": columns})))
}

fn describe_query(node: &Access, definition: &Definition, kind: &str, name: &str) -> Result<Value> {
    let queries = queries(node)?;
    let sees_plan = definition.check_see_columns(node.caller()).is_ok();
    if !sees_plan && !definition.is_granted_to(node.caller()) {
        return Ok(json!({"kind": kind, "name": name, "columns": []}));
    }
    let columns = queries.columns_of(definition)?.into_iter();
    let columns: Value =
        columns.map(|(name, expression)| json!({"name": name, "expression": if sees_plan { &expression } else { &name }})).collect();
    let mut description = json!({"kind": kind, "name": name, "columns": columns});
    let schema = queries.schema_of(definition)?.filter(|schema| schema.is_declared());
    if schema.is_some() {
        description["declaredColumns"] = columns_json(schema.as_deref());
    }
    if !definition.indexes.is_empty() {
        let indexes =
            definition.indexes.iter().map(|index| json!({"name": index.name, "columns": index.key()}));
        description["indexes"] = indexes.collect();
    }
    if let Some(table) = schema.filter(|schema| schema.kind == SchemaKind::Table) {
        (description["isTable"], description["primaryKey"]) = (true.into(), json!(table.primary_key));
        let (query, context) = queries.stored(definition)?;
        if let Some(table) = queries.context().engine().table(&query, &context) {
            description["defaultColumns"] = json!(table.default_columns);
            description["changeColumn"] = json!(table.change_column);
        }
    }
    Ok(description)
}

pub(super) fn is_missing(error: &ServerError) -> bool {
    let missing =
        [Class::StreamNotFound, Class::QueryNotFound, Class::ViewNotFound, Class::ConnectorNotFound];
    error.class().is_some_and(|class| missing.contains(&class))
}

pub(super) fn stream_json(stream: &wire::Stream) -> Value {
    json!({
        "streamName": stream.stream_name,
        "replicationFactor": stream.replication_factor,
        "backlogDuration": stream.backlog_duration,
        "shardCount": stream.shard_count,
        "creationTime": stream.creation_time.as_ref().map(ToString::to_string),
    })
}

fn view_json(shown: &QueryDetails) -> Value {
    let view = view::to_wire(shown);
    let status = TaskStatusPb::try_from(view.status).unwrap_or(TaskStatusPb::TaskUnknown);
    let mut settings = json!({
        "viewId": view.view_id,
        "status": status.as_str_name(),
        "createdTime": view.created_time.to_string(),
        "sql": view.sql,
        "schema": view.schema,
        "queryName": view.query_name,
        "owner": shown.definition.owner(),
        "dialect": shown.definition.dialect_number(),
    });
    if shown.definition.is_table() {
        settings["isTable"] = true.into();
    }
    settings
}

fn connector_json(shown: ConnectorInfo) -> Value {
    let owner = json!(shown.definition.owner());
    let connector = connector::to_wire(shown);
    json!({
        "name": connector.name,
        "type": connector.r#type,
        "target": connector.target,
        "creationTime": connector.creation_time.as_ref().map(ToString::to_string),
        "status": connector.status,
        "dockerStatus": connector.docker_status,
        "config": connector.config,
        "owner": owner,
    })
}
