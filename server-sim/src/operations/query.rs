//! The query RPCs: validates names and converts messages.

use super::detached::run_detached;
use crate::routing::forwarded_identity::default_dialect;
use crate::routing::peer::{Peer, forward_as_client};
use crate::routing::placement;
use super::query_progress::live_query;
use crate::cluster::ownership::Kind;
use crate::error::{Class, Result, ServerError};
use crate::node_state::access::Access;
use crate::query::{Definition, NewQuery, Queries, QueryDetails};
use crate::store::now_ms;
use crate::stream::check_name;
use hstream_query::engine::{Command, Statement};
use hstream_streams::status::status;
use hstreamdb_proto::api::{self as wire, QueryType, TaskStatusPb};
use serde_json::Value;
use std::sync::Arc;
use tonic::{Request, Response, Status};

/// Returns the query manager, or an error if the server has no SQL engine.
pub(crate) fn queries(node: &Access) -> Result<&Arc<Queries>> {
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

pub(crate) async fn create(
    node: &Access,
    request: Request<wire::CreateQueryRequest>,
) -> Result<Response<wire::Query>, Status> {
    let wire::CreateQueryRequest { sql, query_name } = request.get_ref().clone();
    let new = new_query(node, &request, query_name, sql, String::new());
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

pub(crate) async fn create_in_namespace(
    node: &Access,
    request: Request<wire::CreateQueryWithNamespaceRequest>,
) -> Result<Response<wire::Query>, Status> {
    let wire::CreateQueryWithNamespaceRequest { sql, query_name, namespace } = request.get_ref().clone();
    let new = new_query(node, &request, query_name, sql, namespace);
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

fn new_query<T>(node: &Access, request: &Request<T>, id: String, sql: String, namespace: String) -> NewQuery {
    let default_dialect = default_dialect(node, request.metadata());
    NewQuery { id, sql, namespace, parameters: String::new(), default_dialect }
}

/// Returns the peer that must handle a `CREATE OR REPLACE`, if any. The statement applies to the query that
/// writes the stream, regardless of the requested query name, so that query's owner handles it.
async fn replaced_elsewhere(node: &Access, new: &NewQuery) -> Result<Option<Peer>> {
    let queries = queries(node)?;
    check_name(Class::InvalidQueryId, &new.id)?;
    if new.sql.trim().is_empty() {
        return Err(ServerError::new(Class::InvalidQuerySql, "the statement is empty"));
    }
    queries.refresh_names().await;
    let Some(replaced) = queries.replaced_by(node.caller(), new.text()) else {
        let outcome = placement::here(node, Kind::Query, &new.id).await;
        // The service forwards a call that is refused with this error.
        if outcome.as_ref().is_err_and(|error| error.class() == Some(Class::WrongServer)) {
            queries.check_forwarding(
                node.caller(),
                placement::owner(node, Kind::Query, &new.id).await?,
                new.text(),
            )?;
        }
        return outcome.map(|()| None);
    };
    let owner = owner_elsewhere(node, &replaced).await?;
    owner.iter().try_for_each(|owner| queries.check_forwarding(node.caller(), owner.id, new.text()))?;
    Ok(owner)
}

/// Returns the peer that serves a query, or `None` if this node does.
async fn owner_elsewhere(node: &Access, id: &str) -> Result<Option<Peer>> {
    let owner = placement::owner(node, Kind::Query, id).await?;
    Ok(Peer::find(node, owner, "serves the query").filter(|_| owner != node.me()))
}

/// Creates a query on this node, or replaces the statement of an existing one.
pub(crate) async fn create_here(node: &Access, new: NewQuery) -> Result<wire::Query> {
    create_or_replace(node, new).await.map(|shown| to_wire(&shown))
}

async fn create_or_replace(node: &Access, new: NewQuery) -> Result<QueryDetails> {
    let created = run_detached(node, async move |node| {
        let queries = queries(&node)?;
        let replaced = queries.replaced_by(node.caller(), new.text());
        queries.create(node.caller(), NewQuery { id: replaced.unwrap_or(new.id), ..new }).await
    });
    created.await
}

/// Like [`create_here`], for a query that is named after its result, `new.id`. The name gets a random suffix if it is taken.
pub(crate) async fn create_named(node: &Access, mut new: NewQuery) -> Result<QueryDetails> {
    let queries = queries(node)?;
    if queries.has_leftover(node.caller(), &new).await? {
        if let Err(error) = delete_leftover(node, &new.id).await {
            tracing::warn!(query = new.id, %error, "cannot delete the query of a dropped stream");
        }
        queries.context().catalog.catch_up().await?;
    }
    if queries.get(&new.id).await.is_ok() {
        new.id = format!("{}_{:06x}", new.id, rand::random::<u32>() & 0xff_ffff);
    }
    create_or_replace(node, new).await
}

/// Terminates and deletes a query on its owner. Termination fails if the query is already terminated.
pub(crate) async fn delete_leftover(node: &Access, id: &str) -> Result<(), Status> {
    let terminated = wire::TerminateQueryRequest { query_id: id.to_owned() };
    let deleted = wire::DeleteQueryRequest { id: id.to_owned() };
    let Some(to) = owner_elsewhere(node, id).await.map_err(status)? else {
        let _ = terminate(node, terminated).await;
        return delete(node, deleted).await.map_err(status);
    };
    let _ = forward_as_client(&to, Request::new(terminated), |mut client, request| async move {
        client.terminate_query(request).await
    })
    .await;
    let forwarded = forward_as_client(&to, Request::new(deleted), |mut client, request| async move {
        client.delete_query(request).await
    });
    forwarded.await.map(drop)
}

/// Lists queries in name order.
pub(crate) async fn list(node: &Access, _: wire::ListQueriesRequest) -> Result<wire::ListQueriesResponse> {
    queries(node)?;
    Ok(wire::ListQueriesResponse { queries: node.visible_queries().await.iter().map(to_wire).collect() })
}

pub(crate) async fn get(node: &Access, request: wire::GetQueryRequest) -> Result<wire::Query> {
    queries(node)?;
    check_name(Class::InvalidQueryId, &request.id)?;
    Ok(to_wire(&live_query(node, &request.id).await?))
}

pub(crate) async fn terminate(node: &Access, request: wire::TerminateQueryRequest) -> Result<()> {
    let id = request.query_id;
    to_change(node, &id).await?;
    run_detached(node, async move |node| node.query(&id).await?.terminate(&id).await).await
}

pub(crate) async fn pause(node: &Access, request: wire::PauseQueryRequest) -> Result<()> {
    let id = request.id;
    to_change(node, &id).await?;
    run_detached(node, async move |node| node.query(&id).await?.pause(&id).await).await
}

pub(crate) async fn resume(node: &Access, request: wire::ResumeQueryRequest) -> Result<()> {
    let id = request.id;
    to_change(node, &id).await?;
    run_detached(node, async move |node| node.query(&id).await?.resume(&id).await).await
}

pub(crate) async fn delete(node: &Access, request: wire::DeleteQueryRequest) -> Result<()> {
    let id = request.id;
    to_change(node, &id).await?;
    run_detached(node, async move |node| node.query(&id).await?.delete(&id).await).await
}

/// Returns the view that a SELECT reads, so that clients can look up its node.
pub(crate) async fn parse(node: &Access, request: wire::ParseSqlRequest) -> Result<wire::ParseSqlResponse> {
    match queries(node)?.parse(node.caller(), &request.sql, "").await?.0 {
        Command::Statement(Statement::Select { query, emits: false, .. }) if !query.sources.is_empty() => {
            let view = query.sources.into_iter().next().unwrap_or_default();
            let sql = wire::parse_sql_response::Sql::EvqSql(wire::ExecuteViewQuerySql { view });
            Ok(wire::ParseSqlResponse { sql: Some(sql) })
        }
        _ => Err(ServerError::new(Class::SqlNotSupportedByParseSql, request.sql)),
    }
}

pub(crate) fn state(shown: &QueryDetails) -> TaskStatusPb {
    shown.report.state(shown.definition.intent, shown.definition.terminated)
}

pub(crate) fn kind(definition: &Definition) -> QueryType {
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
pub(crate) fn to_json(shown: &QueryDetails) -> Value {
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
        "removedUnreadRecords": report.removed_unread.records,
        "holdRecords": shown.definition.holds_records,
        "trouble": report.trouble_or_wait(shown.definition.intent),
        "warnings": report.warning_messages(),
        "lagMs": u64::try_from(shown.behind.age(now_ms()).as_millis()).unwrap_or(u64::MAX),
        "lagIsEstimate": shown.is_estimate,
        "heldBytes": report.held_bytes,
        "dialect": shown.definition.dialect().0,
        "notice": shown.definition.notice,
    })
}
