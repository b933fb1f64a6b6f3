//! The query RPCs: validates names and converts messages.

use super::detached::run_detached;
use super::peer::{Peer, forward_as_client};
use super::placement;
use crate::cluster::ownership::Kind;
use crate::error::{Class, Result, ServerError};
use crate::node::access::Access;
use crate::query::{Definition, NewQuery, Queries, QueryDetails, invalid_sql};
use crate::stream::check_name;
use hstream_query::engine::Statement;
use hstream_streams::status::status;
use hstreamdb_proto::api::{self as wire, QueryType, TaskStatusPb};
use serde_json::Value;
use std::sync::Arc;
use tonic::{Request, Response, Status};

/// Returns the query manager, or an error if the server has no SQL engine.
pub(super) fn queries(node: &Access) -> Result<&Arc<Queries>> {
    node.cluster()?;
    let queries = &node.as_server().queries;
    queries.context().engine()?;
    Ok(queries)
}

/// Refuses invalid names, and queries that another node serves.
async fn to_change(node: &Access, id: &str) -> Result<()> {
    queries(node)?;
    check_name(Class::InvalidQueryId, id)?;
    node.query(id).await?;
    placement::here(node, Kind::Query, id).await
}

pub(super) async fn create(
    node: &Access,
    request: Request<wire::CreateQueryRequest>,
) -> Result<Response<wire::Query>, Status> {
    let wire::CreateQueryRequest { sql, query_name } = request.get_ref().clone();
    let new = NewQuery { id: query_name, sql, namespace: String::new() };
    match replaced_elsewhere(node, &new).await.map_err(status)? {
        Some(to) => {
            forward_as_client(&to, request, |mut client, request| async move {
                client.create_query(request).await
            })
            .await
        }
        None => create_here(node, new).await.map(Response::new).map_err(status),
    }
}

pub(super) async fn create_in_namespace(
    node: &Access,
    request: Request<wire::CreateQueryWithNamespaceRequest>,
) -> Result<Response<wire::Query>, Status> {
    let wire::CreateQueryWithNamespaceRequest { sql, query_name, namespace } = request.get_ref().clone();
    let new = NewQuery { id: query_name, sql, namespace };
    match replaced_elsewhere(node, &new).await.map_err(status)? {
        Some(to) => {
            let call = |mut client: wire::h_stream_api_client::HStreamApiClient<_>, request| async move {
                client.create_query_with_namespace(request).await
            };
            forward_as_client(&to, request, call).await
        }
        None => create_here(node, new).await.map(Response::new).map_err(status),
    }
}

/// Returns the peer that must handle a `CREATE OR REPLACE`, if any. The statement applies to the query that
/// writes the stream, regardless of the requested query name, so that query's owner handles it.
async fn replaced_elsewhere(node: &Access, new: &NewQuery) -> Result<Option<Peer>> {
    let queries = queries(node)?;
    check_name(Class::InvalidQueryId, &new.id)?;
    if new.sql.trim().is_empty() {
        return Err(ServerError::new(Class::InvalidQuerySql, "the statement is empty"));
    }
    let Some(replaced) = queries.replaced_by(&new.sql, &new.namespace) else {
        placement::here(node, Kind::Query, &new.id).await?;
        return Ok(None);
    };
    let owner = placement::owner(node, Kind::Query, &replaced).await?;
    match Peer::find(node, owner, "serves the query") {
        Some(other) if owner != node.me() => Ok(Some(other)),
        _ => Ok(None),
    }
}

/// Creates a query on this node, or replaces the statement of an existing one.
pub(super) async fn create_here(node: &Access, new: NewQuery) -> Result<wire::Query> {
    let shown = run_detached(node, async move |node| {
        let queries = queries(&node)?;
        let id = queries.replaced_by(&new.sql, &new.namespace).unwrap_or_else(|| new.id.clone());
        queries.create(node.caller(), NewQuery { id, ..new }).await
    });
    shown.await.map(|shown| to_wire(&shown))
}

/// Lists queries in name order.
pub(super) async fn list(node: &Access, _: wire::ListQueriesRequest) -> Result<wire::ListQueriesResponse> {
    queries(node)?;
    Ok(wire::ListQueriesResponse { queries: node.visible_queries().await.iter().map(to_wire).collect() })
}

pub(super) async fn get(node: &Access, request: wire::GetQueryRequest) -> Result<wire::Query> {
    queries(node)?;
    check_name(Class::InvalidQueryId, &request.id)?;
    Ok(to_wire(&node.visible_query(&request.id).await?))
}

pub(super) async fn terminate(node: &Access, request: wire::TerminateQueryRequest) -> Result<()> {
    let id = request.query_id;
    to_change(node, &id).await?;
    run_detached(node, async move |node| node.query(&id).await?.terminate(&id).await).await
}

pub(super) async fn pause(node: &Access, request: wire::PauseQueryRequest) -> Result<()> {
    let id = request.id;
    to_change(node, &id).await?;
    run_detached(node, async move |node| node.query(&id).await?.pause(&id).await).await
}

pub(super) async fn resume(node: &Access, request: wire::ResumeQueryRequest) -> Result<()> {
    let id = request.id;
    to_change(node, &id).await?;
    run_detached(node, async move |node| node.query(&id).await?.resume(&id).await).await
}

pub(super) async fn delete(node: &Access, request: wire::DeleteQueryRequest) -> Result<()> {
    let id = request.id;
    to_change(node, &id).await?;
    run_detached(node, async move |node| node.query(&id).await?.delete(&id).await).await
}

/// Returns the view that a SELECT reads, so that clients can look up its node.
pub(super) async fn parse(node: &Access, request: wire::ParseSqlRequest) -> Result<wire::ParseSqlResponse> {
    let engine = queries(node)?.context().engine()?;
    match engine.read(&request.sql).map_err(|error| invalid_sql(&error))? {
        Statement::Select { query, emits: false, .. } => {
            let view = query.sources.into_iter().next().unwrap_or_default();
            let sql = wire::parse_sql_response::Sql::EvqSql(wire::ExecuteViewQuerySql { view });
            Ok(wire::ParseSqlResponse { sql: Some(sql) })
        }
        _ => Err(ServerError::new(Class::SqlNotSupportedByParseSql, request.sql)),
    }
}

pub(super) fn state(shown: &QueryDetails) -> TaskStatusPb {
    shown.report.state(shown.definition.intent, shown.definition.terminated)
}

pub(super) fn kind(definition: &Definition) -> QueryType {
    if definition.is_view { QueryType::CreateViewAs } else { QueryType::CreateStreamAs }
}

fn to_wire(shown: &QueryDetails) -> wire::Query {
    let definition = &shown.definition;
    wire::Query {
        id: definition.id.clone(),
        status: state(shown) as i32,
        created_time: i64::try_from(definition.created_ms / 1000).unwrap_or(i64::MAX),
        query_text: definition.sql.clone(),
        sources: definition.sources.iter().map(|source| source.name.clone()).collect(),
        result_name: definition.result.name.clone(),
        r#type: kind(definition) as i32,
        node_id: shown.node.map_or(0, |node| node.0),
    }
}

/// Converts a query to JSON, with progress fields that the protobuf message lacks.
pub(super) fn to_json(shown: &QueryDetails) -> Value {
    let (query, report) = (to_wire(shown), &shown.report);
    let dropped = report.dropped.iter().map(|(reason, dropped)| {
        serde_json::json!({"reason": reason, "rows": dropped.rows, "last": dropped.last, "why": dropped.why})
    });
    serde_json::json!({
        "id": query.id,
        "status": state(shown).as_str_name(),
        // The protobuf JSON mapping encodes 64-bit integers as strings.
        "createdTime": query.created_time.to_string(),
        "queryText": query.query_text,
        "sources": query.sources,
        "resultName": query.result_name,
        "type": kind(&shown.definition).as_str_name(),
        "nodeId": query.node_id,
        "rowsRead": report.read,
        "rowsWritten": report.written,
        "rowsBehind": shown.behind.records,
        "rowsDropped": dropped.collect::<Vec<_>>(),
        "trouble": report.trouble(),
    })
}
