//! The `ExecuteQuery` RPC: runs any SQL statement, forwarding it to the owning node if necessary.

use super::peer::{Peer, forward_as_client};
use super::query::{create_here, queries};
use super::structure::{json_of, structure};
use super::{connector, placement, query, stream, view};
use crate::auth::Right;
use crate::cluster::ownership::Kind as Owned;
use crate::error::{Class, Result, ServerError};
use crate::node::access::{Access, no_shard};
use crate::node::append::append;
use crate::query::{NewQuery, invalid_sql};
use crate::records::encoder::Batch;
use hstream_query::engine::{Kind, Options, Output, Query, Statement};
use hstream_streams::status::status;
use hstreamdb_proto::api::{self as wire, RecordId, TaskStatusPb};
use serde_json::{Value, json};
use tonic::{Request, Response, Status};

/// Default retention of a stream created by SQL, in seconds.
const DEFAULT_RETENTION_SECS: u32 = 7 * 24 * 3600;

pub(super) async fn execute(
    node: &Access,
    request: Request<wire::CommandQuery>,
) -> Result<Response<wire::CommandQueryResponse>, Status> {
    let text = request.get_ref().stmt_text.clone();
    let statement = read(node, &text).map_err(status)?;
    match elsewhere(node, &statement, &text).await.map_err(status)? {
        Some(to) => {
            forward_as_client(&to, request, |mut client, request| async move {
                client.execute_query(request).await
            })
            .await
        }
        None => {
            let rows = run(node, statement, text).await?;
            let result_set = rows.into_iter().filter_map(structure).collect();
            Ok(Response::new(wire::CommandQueryResponse { result_set }))
        }
    }
}

fn read(node: &Access, text: &str) -> Result<Statement> {
    let engine = queries(node)?.context().engine()?;
    if text.trim().is_empty() {
        return Err(ServerError::new(Class::InvalidQuerySql, "the statement is empty"));
    }
    engine.read(text).map_err(|error| invalid_sql(&error))
}

/// Returns the peer that owns the statement's target, or `None` if this node runs the statement.
async fn elsewhere(node: &Access, statement: &Statement, text: &str) -> Result<Option<Peer>> {
    let (kind, id) = match statement {
        Statement::Drop { kind: Kind::Query, name, .. }
        | Statement::Terminate(name)
        | Statement::Pause(Kind::Query, name)
        | Statement::Resume(Kind::Query, name) => (Owned::Query, name.clone()),
        Statement::CreateConnector { name, .. }
        | Statement::Drop { kind: Kind::Connector, name, .. }
        | Statement::Pause(Kind::Connector, name)
        | Statement::Resume(Kind::Connector, name) => (Owned::Connector, name.clone()),
        Statement::CreateStreamAs { or_replace: true, .. }
        | Statement::CreateView { or_replace: true, .. } => match queries(node)?.replaced_by(text, "") {
            Some(id) => (Owned::Query, id),
            None => return Ok(None),
        },
        Statement::Drop { kind: Kind::View, name, .. } => return of_view(node, name).await,
        Statement::Select { query, emits: false, .. } => return of_view(node, &query.sources.concat()).await,
        _ => return Ok(None),
    };
    let owner = placement::owner(node, kind, &id).await?;
    Ok(Peer::find(node, owner, "serves it").filter(|_| owner != node.me()))
}

/// Returns the peer that serves a view, if any. This node reports a missing view itself.
async fn of_view(node: &Access, name: &str) -> Result<Option<Peer>> {
    match view::node_of(node, name).await {
        Err(error) if error.class() == Some(Class::ViewNotFound) => Ok(None),
        found => found,
    }
}

/// Runs a statement. As on upstream servers, each result row has one field, whose name identifies the
/// content.
async fn run(node: &Access, statement: Statement, text: String) -> Result<Vec<Value>, Status> {
    let done = |outcome: Result<()>| outcome.map(|()| Vec::new()).map_err(status);
    match statement {
        Statement::CreateStream { name, options } => {
            let created = stream::create_chosen(node, stream_of(name, &options), options.replicate.is_some());
            let created = created.await.map_err(status)?;
            Ok(vec![json!({"created_stream": stream_json(&created)})])
        }
        Statement::CreateStreamAs { name, .. } | Statement::InsertSelect { stream: name, .. } => {
            created(node, text, name, "stream_query_id").await.map_err(status)
        }
        Statement::CreateView { name, .. } => {
            created(node, text, name, "view_query_id").await.map_err(status)
        }
        Statement::Insert { stream, record } => insert(node, &stream, record).await.map_err(status),
        Statement::CreateConnector { name, is_source, target, if_not_exists, config } => {
            let r#type = if is_source { "SOURCE" } else { "SINK" }.to_owned();
            let request = wire::CreateConnectorRequest { name, r#type, target, config };
            match connector::create(node, Request::new(request)).await {
                Err(refused) if if_not_exists && refused.code() == tonic::Code::AlreadyExists => {
                    Ok(Vec::new())
                }
                created => created.map(|_| Vec::new()),
            }
        }
        Statement::Show(kind) => show(node, kind).await.map_err(status),
        Statement::Drop { kind, name, if_exists } => done(match drop_resource(node, kind, name).await {
            Err(error) if if_exists && is_missing(&error) => Ok(()),
            dropped => dropped,
        }),
        Statement::Terminate(id) => {
            query::terminate(node, wire::TerminateQueryRequest { query_id: id.clone() })
                .await
                .map_err(status)?;
            Ok(vec![json!({"terminated": [id]})])
        }
        Statement::Pause(Kind::Connector, name) => {
            done(connector::pause(node, wire::PauseConnectorRequest { name }).await)
        }
        Statement::Resume(Kind::Connector, name) => {
            done(connector::resume(node, wire::ResumeConnectorRequest { name }).await)
        }
        Statement::Pause(_, id) => done(query::pause(node, wire::PauseQueryRequest { id }).await),
        Statement::Resume(_, id) => done(query::resume(node, wire::ResumeQueryRequest { id }).await),
        Statement::Explain(query) => {
            let engine = queries(node).and_then(|queries| queries.context().engine()).map_err(status)?;
            let text = engine.explain(&query).map_err(|error| status(invalid_sql(&error)))?;
            Ok(vec![json!({"explain": text})])
        }
        Statement::Select { emits: true, .. } => {
            let text =
                "SELECT … EMIT CHANGES never ends: run it with `hstream sql`, client.query or POST /v1/sql";
            Err(status(ServerError::new(Class::InvalidSqlStatement, text)))
        }
        Statement::Select { query, .. } => selected(node, &query).await.map_err(status),
    }
}

/// Name of the single field of each row that a `SELECT` from a view returns, as on upstream servers.
pub(crate) const VIEW_ROW: &str = "SELECTVIEW";

/// Reads the rows of a view.
async fn selected(node: &Access, query: &Query) -> Result<Vec<Value>> {
    let name = query.sources.concat();
    match view::rows(node, &name, query).await {
        Err(error) if error.class() == Some(Class::ViewNotFound) => {
            let is_stream = node.as_server().streams.by_name(&name).is_some() && node.can_see(&name);
            if !is_stream {
                return Err(error);
            }
            let text = format!("{name} is a stream: end the statement with EMIT CHANGES to read new records");
            Err(ServerError::new(Class::InvalidSqlStatement, text))
        }
        rows => Ok(rows?.into_iter().map(|row| json!({VIEW_ROW: json_of(row)})).collect()),
    }
}

fn stream_of(name: String, options: &Options) -> wire::Stream {
    let kept = options
        .duration
        .map_or(DEFAULT_RETENTION_SECS, |kept| u32::try_from(kept.as_secs().max(1)).unwrap_or(u32::MAX));
    wire::Stream {
        stream_name: name,
        replication_factor: options.replicate.unwrap_or(1),
        backlog_duration: kept,
        shard_count: options.shards.unwrap_or(1),
        creation_time: None,
    }
}

/// Creates a query named after its result stream, with a random suffix if that name is taken.
async fn created(node: &Access, sql: String, result: String, label: &str) -> Result<Vec<Value>> {
    let id = match queries(node)?.get(&result).await {
        Ok(_) => format!("{result}_{:06x}", rand::random::<u32>() & 0xff_ffff),
        Err(_) => result,
    };
    let query = create_here(node, NewQuery { id, sql, namespace: String::new() }).await?;
    Ok(vec![json!({label: query.id})])
}

async fn insert(node: &Access, name: &str, Output { key, record }: Output) -> Result<Vec<Value>> {
    let resources = node.stream(Right::Write, name)?;
    let Some(stream) = resources.streams.find(name).await? else {
        return Err(ServerError::new(Class::StreamNotFound, name));
    };
    let Some(shard) = stream.shard_of_key(&key).map(|shard| shard.id) else { return Err(no_shard(0)) };
    let mut batch = Batch::default();
    batch.push(&record.as_ref());
    let appended = append(node, shard, Some(batch.finish().bytes), Ok(None)).await?;
    let id = RecordId { shard_id: shard, batch_id: appended.lsn, batch_index: 0 };
    Ok(vec![json!({"record_id": id.to_string()})])
}

async fn show(node: &Access, kind: Kind) -> Result<Vec<Value>> {
    let (label, all): (_, Vec<Value>) = match kind {
        Kind::Stream => {
            let streams = stream::list(node, wire::ListStreamsRequest {}).await?.streams;
            ("streams", streams.iter().map(stream_json).collect())
        }
        Kind::Query => ("queries", node.visible_queries().await.iter().map(query::to_json).collect()),
        Kind::View => {
            let views = view::list(node, wire::ListViewsRequest {}).await?.views;
            ("views", views.iter().map(view_json).collect())
        }
        Kind::Connector => {
            let connectors = connector::list(node, wire::ListConnectorsRequest {}).await?.connectors;
            ("connectors", connectors.iter().map(connector_json).collect())
        }
    };
    Ok(vec![json!({label: all})])
}

async fn drop_resource(node: &Access, kind: Kind, name: String) -> Result<()> {
    match kind {
        Kind::Stream => {
            let (ignore_non_exist, force) = (false, false);
            stream::delete(node, wire::DeleteStreamRequest { stream_name: name, ignore_non_exist, force })
                .await
        }
        Kind::Query => query::delete(node, wire::DeleteQueryRequest { id: name }).await,
        Kind::View => {
            let id = queries(node)?.view(&name).await?.id.clone();
            view::delete_here(node, id, true).await
        }
        Kind::Connector => connector::delete(node, wire::DeleteConnectorRequest { name }).await,
    }
}

fn is_missing(error: &ServerError) -> bool {
    let missing =
        [Class::StreamNotFound, Class::QueryNotFound, Class::ViewNotFound, Class::ConnectorNotFound];
    error.class().is_some_and(|class| missing.contains(&class))
}

fn stream_json(stream: &wire::Stream) -> Value {
    json!({
        "streamName": stream.stream_name,
        "replicationFactor": stream.replication_factor,
        "backlogDuration": stream.backlog_duration,
        "shardCount": stream.shard_count,
        "creationTime": stream.creation_time.as_ref().map(ToString::to_string),
    })
}

fn view_json(view: &wire::View) -> Value {
    let status = TaskStatusPb::try_from(view.status).unwrap_or(TaskStatusPb::TaskUnknown);
    json!({
        "viewId": view.view_id,
        "status": status.as_str_name(),
        "createdTime": view.created_time.to_string(),
        "sql": view.sql,
        "schema": view.schema,
        "queryName": view.query_name,
    })
}

fn connector_json(connector: &wire::Connector) -> Value {
    json!({
        "name": connector.name,
        "type": connector.r#type,
        "target": connector.target,
        "creationTime": connector.creation_time.as_ref().map(ToString::to_string),
        "status": connector.status,
        "config": connector.config,
    })
}
