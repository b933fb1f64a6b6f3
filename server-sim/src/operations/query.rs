//! Creates, describes, changes and deletes queries.

use super::detached::run_detached;
use super::query_progress::live_query;
use crate::cluster::ownership::Kind;
use crate::error::{Class, Result, ServerError};
use crate::node_state::access::Access;
use crate::query::{Action, SqlText};
use crate::query::{Definition, NewQuery, Queries, QueryDetails};
use crate::routing::call::Call;
use crate::routing::{paths, placement};
use crate::store::now_ms;
use crate::stream::check_name;
use hstreamdb_proto::api::{self as wire, QueryType, TaskStatusPb};
use hstreamdb_proto::partition::key_hash;
use serde_json::Value;
use std::sync::Arc;

/// Returns the query manager, if the caller has any rights.
pub(crate) fn queries(node: &Access) -> Result<&Arc<Queries>> {
    node.cluster()?;
    Ok(&node.as_server().queries)
}

/// Refuses invalid names, and queries that another node serves.
async fn to_change(node: &Access, id: &str) -> Result<()> {
    queries(node)?;
    check_name(Class::InvalidQueryId, id)?;
    node.query(id).await?;
    placement::here(node, Kind::Query, id).await
}

/// Creates a query on its owner. `CREATE OR REPLACE` applies to the query that writes the result, whatever name `new`
/// has.
pub(crate) async fn create(
    node: &Access,
    call: &Call,
    new: NewQuery,
    text: SqlText<'_>,
) -> Result<wire::Query> {
    let queries = queries(node)?;
    check_name(Class::InvalidQueryId, &new.id)?;
    if text.text.trim().is_empty() {
        return Err(ServerError::new(Class::InvalidQuerySql, "the statement is empty"));
    }
    let options = new.statement.as_ref().map(|statement| statement.server_options).unwrap_or_default();
    for (option, value) in [("CASCADE", options.cascade), ("ONLINE", options.online)] {
        if value == Some(true) {
            let text = format!(
                "this call creates one query, so it takes no {option}: run the text as a SQL statement"
            );
            return Err(ServerError::new(Class::InvalidQuerySql, text));
        }
    }
    let id = id_of(queries, &new);
    let owner = match call.other_owner(node, Kind::Query, &id).await? {
        Some(owner) => owner,
        None => match create_or_replace(node, new.clone()).await {
            // Another node has claimed the name first.
            Err(error) if error.class() == Some(Class::WrongServer) => {
                call.other_owner(node, Kind::Query, &id).await?.ok_or(error)?
            }
            created => return created.map(|shown| to_wire(&shown)),
        },
    };
    let query_name = new.id;
    let sql = text.text.to_owned();
    let namespace = text.namespace.to_owned();
    if namespace.is_empty() {
        return call
            .forward(node, owner, paths::CREATE_QUERY, wire::CreateQueryRequest { sql, query_name })
            .await;
    }
    let request = wire::CreateQueryWithNamespaceRequest { sql, query_name, namespace };
    call.forward(node, owner, paths::CREATE_QUERY_WITH_NAMESPACE, request).await
}

/// Returns the name of the query that a statement replaces, or else that of the new one.
fn id_of(queries: &Queries, new: &NewQuery) -> String {
    let replaced = new.statement.as_ref().ok().and_then(|statement| queries.replaced(statement));
    replaced.map_or_else(|| new.id.clone(), |query| query.id.clone())
}

async fn create_or_replace(node: &Access, new: NewQuery) -> Result<QueryDetails> {
    let created = run_detached(node, async move |node| {
        let queries = queries(&node)?;
        let id = id_of(queries, &new);
        let created = queries.create(node.caller(), NewQuery { id: id.clone(), ..new }).await;
        queries.await_rebuild(&id).await;
        created
    });
    created.await
}

/// Creates a query on this node that is named after its result, `new.id`. The name gets a suffix if it is taken.
pub(crate) async fn create_named(node: &Access, mut new: NewQuery) -> Result<QueryDetails> {
    let queries = queries(node)?;
    if queries.has_leftover(node.caller(), &new).await? {
        if let Err(error) = delete_leftover(node, &new.id).await {
            tracing::warn!(query = new.id, %error, "cannot delete the query of a dropped stream");
        }
        queries.context().catalog.catch_up().await?;
    }
    // Concurrent repetitions of a statement with `IF_NOT_EXISTS` must compete for the same name.
    let once =
        new.statement.as_ref().ok().filter(|statement| statement.server_options.if_not_exists == Some(true));
    let result = new.id.clone();
    let of_text = once.map(|statement| key_hash(&statement.sql) as u32);
    for suffix in of_text.into_iter().chain([rand::random()]) {
        if queries.get(&new.id).await.is_err() {
            break;
        }
        if once.is_some_and(|statement| queries.existing(statement).is_some()) {
            return Err(ServerError::new(Class::QueryExists, new.id));
        }
        new.id = format!("{result}_{:06x}", suffix & 0xff_ffff);
    }
    create_or_replace(node, new).await
}

/// Terminates and deletes a query on its owner. Termination fails if the query is already terminated.
pub(crate) async fn delete_leftover(node: &Access, id: &str) -> Result<()> {
    let terminated = wire::TerminateQueryRequest { query_id: id.to_owned() };
    let deleted = wire::DeleteQueryRequest { id: id.to_owned() };
    let call = Call::default();
    let Some(owner) = call.other_owner(node, Kind::Query, id).await? else {
        let _ = terminate(node, terminated).await;
        return delete(node, deleted).await;
    };
    let _: Result<()> = call.forward(node, owner, paths::TERMINATE_QUERY, terminated).await;
    call.forward(node, owner, paths::DELETE_QUERY, deleted).await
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

/// Resumes a strict query, which treats the failed rows among the stored ones as a default query does.
pub(crate) async fn resume_after_errors(node: &Access, id: String) -> Result<()> {
    to_change(node, &id).await?;
    run_detached(node, async move |node| {
        node.query(&id).await?.resume_skipping(&id, crate::store::now_ms() + 1).await
    })
    .await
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
    let queries = queries(node)?;
    match queries.parse(node.caller(), SqlText::new(&request.sql, queries.settings())).await?.0 {
        Action::Select { query, emits: false, .. } if !query.sources.is_empty() => {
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
    let query = to_wire(shown);
    let report = &shown.report;
    let dropped = report.dropped.iter().map(|(reason, dropped)| {
        serde_json::json!({"reason": reason, "rows": dropped.rows, "last": dropped.last, "why": dropped.why})
    });
    let recomputes = shown.definition.recomputed(report).into_iter().map(|copy| {
        serde_json::json!({"view": copy.view, "includes": copy.includes, "heldBytes": copy.held_bytes})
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
        "sourceDifferences": shown.definition.source_differences(report),
        "lagMs": u64::try_from(shown.behind.age(now_ms()).as_millis()).unwrap_or(u64::MAX),
        "lagIsEstimate": shown.is_estimate,
        "heldBytes": report.held_bytes,
        "recomputes": recomputes.collect::<Vec<_>>(),
        "journalBytes": shown.journal_bytes,
        "changeLogBytes": shown.change_log_bytes,
        "isTable": shown.definition.is_table(),
        "isFull": report.full.is_some(),
        "neededMemoryBytes": report.current_shortage(shown.definition.intent).map(|shortage| shortage.needed_bytes),
        "owner": shown.definition.owner(),
        "dialect": shown.definition.dialect_number(),
        "notice": shown.definition.notice.as_ref().or(shown.definition.state_loss.as_ref()),
    })
}
