//! The `ExecuteQuery` RPC: runs any SQL statement, forwarding it to the owning node if necessary.
//!
//! As on upstream servers, each result row has one field, whose name identifies the content.

mod cascade;
mod catalog;
mod changes;
mod columns;
mod create_stream;
mod fields;
mod hold;
mod insert;
mod proposal;
mod show_create;

use crate::audit::Entry;
use crate::api::encoded_rows::{EncodedRows, decoded};
use crate::routing::forwarded_identity::{default_dialect, is_forwarded};
use crate::routing::forwarding::is_wrong_server;
use crate::routing::peer::{Peer, forward_as_client};
use crate::operations::query::{create_named, queries};
use crate::statement::select::{ReadOrigin, Selection, Streams, whole_result};
use crate::operations::structure::structure;
use crate::operations::{connector, query, stream};
use crate::operations;
use crate::routing::placement;
use crate::cluster::ownership::Kind as Owned;
use crate::error::{Class, Result, ServerError};
use crate::node_state::access::Access;
use crate::query::{NewQuery, SqlText, TableChange};
use bytes::Bytes;
use catalog::is_missing;
use create_stream::create_stream;
use futures::future::BoxFuture;
use hstream_query::engine::{Command, Context, Kind, Statement};
use hstream_query::internal::CatalogCommand;
use hstream_streams::status::status;
use hstreamdb_proto::api as wire;
use hstreamdb_proto::extension::ExecuteWithParametersRequest;
use hstreamdb_proto::management::AlterStreamRequest;
use prost::Message as _;
use serde_json::{Value, json};
use std::time::Duration;
use tokio::time::{sleep, timeout_at};
use tonic::{Request, Response, Status};

/// Name of the single field of each row that a `SELECT` returns, as on upstream servers.
const VIEW_ROW: &str = "SELECTVIEW";
/// Maximum attempts to create a query whose name has an owner that this node does not know yet, and the delay between them.
const MAX_CREATE_ATTEMPTS: u32 = 20;
const CREATE_RETRY_DELAY: Duration = Duration::from_millis(100);

pub(super) async fn execute(
    node: &Access,
    request: Request<wire::CommandQuery>,
) -> Result<Response<wire::CommandQueryResponse>, Status> {
    execute_encoded(node, request).await.and_then(decoded)
}

pub(super) async fn execute_encoded(
    node: &Access,
    request: Request<wire::CommandQuery>,
) -> Result<Response<EncodedRows>, Status> {
    let sql = &request.get_ref().stmt_text;
    let text = SqlText::new(sql, default_dialect(node, request.metadata()));
    let (command, context) =
        queries(node).map_err(status)?.parse_text(node.caller(), text).await.map_err(status)?;
    let entry = Entry::begin(node, changes::change(&command, sql)).requested_with(request.metadata());
    entry.end(execute_parsed(node, request, command, context).await)
}

pub(super) async fn execute_with_parameters(
    node: &Access,
    request: Request<ExecuteWithParametersRequest>,
) -> Result<Response<wire::CommandQueryResponse>, Status> {
    let default_dialect = default_dialect(node, request.metadata());
    let ExecuteWithParametersRequest { sql, parameters } = request.into_inner();
    let text = SqlText { parameters: &parameters, ..SqlText::new(&sql, default_dialect) };
    let (command, context) =
        queries(node).map_err(status)?.parse_text(node.caller(), text).await.map_err(status)?;
    if !runs_with_parameters(&command) {
        let text = "only INSERT … VALUES, UPDATE, DELETE and EXPLAIN take parameters in this call; run a SELECT with select or query";
        return Err(status(ServerError::new(Class::InvalidSqlStatement, text)));
    }
    let rows = run(node, command, sql, &context).await?;
    Ok(Response::new(wire::CommandQueryResponse {
        result_set: rows.into_iter().filter_map(structure).collect(),
    }))
}

/// Whether [`run`] takes the statement with parameters. Any node can run these statements, and they store no definition.
pub(crate) fn runs_with_parameters(command: &Command) -> bool {
    matches!(
        command,
        Command::Statement(Statement::Insert { .. } | Statement::Explain(_))
            | Command::InsertRows { .. }
            | Command::Catalog(CatalogCommand::DescribeSelect(_))
    )
}

async fn execute_parsed(
    node: &Access,
    request: Request<wire::CommandQuery>,
    command: Command,
    context: Context,
) -> Result<Response<EncodedRows>, Status> {
    let (sql, call) = (request.get_ref().stmt_text.clone(), ReadOrigin::of(&request));
    let rows = match command {
        Command::Statement(Statement::Select { query, emits: false, .. }) => {
            let selection = Selection { sql, query, context, namespace: String::new() };
            let opened = selection.open(node, &call, Streams::Scan).await?;
            return whole_result(node, &call, opened, in_view_row).await;
        }
        // The general error for an expired deadline says that a change may have been applied.
        Command::Statement(Statement::Show(_))
        | Command::Describe(..)
        | Command::Catalog(CatalogCommand::ShowCreate(..)) => {
            let late =
                || ServerError::new(Class::ServerNotAvailable, "the store did not answer in time; try again");
            timeout_at(call.deadline, run(node, command, sql, &context))
                .await
                .map_err(|_| status(late()))??
        }
        command => {
            match elsewhere(node, &command, SqlText::parsed_as(&sql, &context)).await.map_err(status)? {
                Some(to) => return forward(&to, request).await,
                None => match command {
                    Command::Statement(Statement::CreateConnector {
                        name,
                        is_source,
                        target,
                        if_not_exists,
                        config,
                    }) => {
                        let r#type = if is_source { "SOURCE" } else { "SINK" }.to_owned();
                        let request = wire::CreateConnectorRequest { name, r#type, target, config };
                        return create_connector(node, request, if_not_exists).await;
                    }
                    command => match created_query(&command).filter(|_| !is_forwarded(request.metadata())) {
                        Some(id) => match create_unless_claimed(node, &command, id, &sql, &context).await? {
                            Creation::Done(rows) => rows,
                            Creation::ClaimedBy(to) => return forward(&to, request).await,
                        },
                        None => run(node, command, sql, &context).await?,
                    },
                },
            }
        }
    };
    Ok(Response::new(EncodedRows::of(&rows.into_iter().filter_map(structure).collect::<Vec<_>>())))
}

async fn forward(to: &Peer, request: Request<wire::CommandQuery>) -> Result<Response<EncodedRows>, Status> {
    let forwarded =
        forward_as_client(
            to,
            request,
            |mut client, request| async move { client.execute_query(request).await },
        );
    Ok(forwarded.await?.map(|response| EncodedRows::of(&response.result_set)))
}

/// Returns the name that a statement gives to its new query, unless that name is taken.
fn created_query(command: &Command) -> Option<&str> {
    let (Command::Statement(statement) | Command::IfNotExists(statement)) = command else { return None };
    match statement {
        Statement::CreateStreamAs { name, .. }
        | Statement::CreateView { name, .. }
        | Statement::InsertSelect { stream: name, .. } => Some(name),
        _ => None,
    }
}

enum Creation {
    Done(Vec<Value>),
    ClaimedBy(Peer),
}

/// Creates a query on this node, unless another node has claimed its name in a concurrent or an interrupted statement.
async fn create_unless_claimed(
    node: &Access,
    command: &Command,
    id: &str,
    sql: &str,
    context: &Context,
) -> Result<Creation, Status> {
    let mut attempts = 1;
    loop {
        match run(node, command.clone(), sql.to_owned(), context).await {
            Err(refusal) if is_wrong_server(&refusal) && attempts < MAX_CREATE_ATTEMPTS => attempts += 1,
            rows => return rows.map(Creation::Done),
        }
        // This node may not have seen the claim yet, or the other statement may have failed and released it.
        if node.ownership.is_elsewhere(Owned::Query, id)
            && let Some(to) =
                other_owner(node, Owned::Query, id, SqlText::parsed_as(sql, context)).await.map_err(status)?
        {
            return Ok(Creation::ClaimedBy(to));
        }
        sleep(CREATE_RETRY_DELAY).await;
    }
}

/// Creates a connector. The response keeps the metadata of the node that has the program, for the audit log.
async fn create_connector(
    node: &Access,
    request: wire::CreateConnectorRequest,
    if_not_exists: bool,
) -> Result<Response<EncodedRows>, Status> {
    let keys = match connector::create(node, Request::new(request)).await {
        Ok(created) => created.into_parts().0,
        Err(refused) if if_not_exists && refused.code() == tonic::Code::AlreadyExists => {
            refused.metadata().clone()
        }
        Err(refused) => return Err(refused),
    };
    Ok(Response::from_parts(keys, EncodedRows::of(&[]), Default::default()))
}

/// Wraps an encoded row in the field [`VIEW_ROW`] of another `Struct`.
fn in_view_row(row: Bytes) -> Bytes {
    #[derive(prost::Message)]
    struct Wrapper {
        #[prost(message, required, tag = "1")]
        field: Field,
    }
    #[derive(prost::Message)]
    struct Field {
        #[prost(bytes = "bytes", tag = "1")]
        name: Bytes,
        #[prost(message, required, tag = "2")]
        value: StructValue,
    }
    #[derive(prost::Message)]
    struct StructValue {
        #[prost(bytes = "bytes", required, tag = "5")]
        row: Bytes,
    }
    Wrapper { field: Field { name: VIEW_ROW.into(), value: StructValue { row } } }.encode_to_vec().into()
}

/// Returns the peer that owns the statement's target, or `None` if this node runs the statement.
async fn elsewhere(node: &Access, command: &Command, text: SqlText<'_>) -> Result<Option<Peer>> {
    let statement = match command {
        Command::Statement(statement) => statement,
        // The owner of a table alters it, as it drops it.
        Command::AlterTable { name, .. } => {
            &Statement::Drop { kind: Kind::View, name: name.clone(), if_exists: false }
        }
        Command::SetHold { kind, name, .. } => {
            &Statement::Drop { kind: *kind, name: name.clone(), if_exists: false }
        }
        _ => return Ok(None),
    };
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
        | Statement::CreateView { or_replace: true, .. } => {
            match queries(node)?.replaced_by(node.caller(), text) {
                Some(id) => (Owned::Query, id),
                None => return Ok(None),
            }
        }
        Statement::Drop { kind: Kind::View, name, .. } => match queries(node)?.view(name).await {
            // This node reports a missing view itself.
            Err(error) if error.class() == Some(Class::ViewNotFound) => return Ok(None),
            found => (Owned::Query, found?.id.clone()),
        },
        _ => return Ok(None),
    };
    other_owner(node, kind, &id, text).await
}

/// Returns the peer that owns a resource and can run the statement, or `None` if this node owns it.
async fn other_owner(node: &Access, kind: Owned, id: &str, text: SqlText<'_>) -> Result<Option<Peer>> {
    let owner = placement::owner(node, kind, id).await?;
    if owner != node.me() {
        queries(node)?.check_forwarding(node.caller(), owner, text)?;
    }
    Ok(Peer::find(node, owner, "serves it").filter(|_| owner != node.me()))
}

/// Runs a statement on this node. It is not a finite `SELECT` or `CREATE CONNECTOR`, and its target has no other owner.
///
/// # Errors
/// The statement's error.
pub(crate) async fn run(
    node: &Access,
    command: Command,
    text: String,
    context: &Context,
) -> Result<Vec<Value>, Status> {
    let rows = match command {
        Command::Statement(statement) => run_statement(node, statement, text, context).await,
        Command::IfNotExists(Statement::CreateStream { name, options }) => {
            create_stream(node, name, &options, None, None, true).await
        }
        Command::CreateLimitedStream { name, options, retention_bytes, if_not_exists } => {
            create_stream(node, name, &options, Some(retention_bytes), None, if_not_exists).await
        }
        Command::Catalog(CatalogCommand::CreateDeclaredStream {
            name,
            schema,
            options,
            retention_bytes,
            if_not_exists,
        }) => create_stream(node, name, &options, retention_bytes, Some(schema), if_not_exists).await,
        Command::Catalog(CatalogCommand::AlterColumns(name, changes)) => {
            columns::alter_columns(node, &name, &changes).await
        }
        Command::Catalog(CatalogCommand::DescribeSelect(query)) => {
            catalog::describe_select(node, &query, context).map(|row| vec![row])
        }
        Command::Catalog(CatalogCommand::ShowCreate(kind, name)) => {
            show_create::show_create(node, kind, &name).await
        }
        Command::Catalog(CatalogCommand::DropCascade { kind, name, if_exists }) => {
            return cascade::drop_cascade(node, (kind, &name), if_exists, &text, execute_step).await;
        }
        Command::IfNotExists(statement) => create_if_missing(node, statement, text, context).await,
        Command::InsertRows { stream, records } => {
            insert::insert(node, &stream, &records, context.dialect).await
        }
        Command::Describe(kind, name) => catalog::describe(node, kind, &name).await.map(|row| vec![row]),
        Command::AlterTable { name, statement, previous, dropped } => {
            let row = json!({"altered_table": name});
            let altered = super::table::alter(node, TableChange { name, statement, previous, dropped }).await;
            altered.map(|warnings| with_warnings(row, warnings))
        }
        Command::SetHold { kind, name, holds_records } => {
            let altered = hold::set_hold(node, kind, name, holds_records).await;
            altered.map(|(id, warnings)| with_warnings(json!({"altered_query": id}), warnings))
        }
        Command::ShowFunctions => catalog::functions(node).map(|row| vec![row]),
        Command::AlterStream { name, duration_secs, retention_bytes } => {
            alter_stream(
                node,
                AlterStreamRequest {
                    stream_name: name,
                    backlog_duration_secs: duration_secs,
                    retention_bytes,
                    idempotency_window_secs: None,
                },
            )
            .await
        }
        _ => Err(unsupported()),
    };
    rows.map_err(status)
}

/// Runs one step of `DROP … CASCADE` like a statement of the client.
fn execute_step(node: &Access, stmt_text: String) -> BoxFuture<'_, Result<(), Status>> {
    Box::pin(
        async move { execute_encoded(node, Request::new(wire::CommandQuery { stmt_text })).await.map(drop) },
    )
}

async fn create_if_missing(
    node: &Access,
    statement: Statement,
    text: String,
    context: &Context,
) -> Result<Vec<Value>> {
    let created = match run_statement(node, statement.clone(), text.clone(), context).await {
        // A concurrent statement has taken the query's name. A second attempt finds its result, if that has the same name.
        Err(error) if error.class() == Some(Class::QueryExists) => {
            run_statement(node, statement.clone(), text, context).await
        }
        created => created,
    };
    match created {
        Err(error) if matches!(error.class(), Some(Class::StreamExists | Class::ViewExists)) => {
            let warning = queries(node)?.other_table(node.caller(), &statement, context);
            Ok(Vec::from_iter(warning.map(|text| json!({"warning": text}))))
        }
        created => created,
    }
}

/// Changes the retention of a stream. A second row warns if the change applies only to new records.
async fn alter_stream(node: &Access, request: AlterStreamRequest) -> Result<Vec<Value>> {
    let name = request.stream_name.clone();
    let altered = management::streams::alter(node, request).await?;
    let row = json!({"altered_stream": {
        "streamName": name,
        "backlogDuration": altered.backlog_duration_secs,
        "retentionBytes": altered.retention_bytes,
        "newRecordsOnly": altered.new_records_only,
    }});
    Ok([row].into_iter().chain(altered.notice.map(|notice| json!({"warning": notice}))).collect())
}

fn unsupported() -> ServerError {
    ServerError::new(Class::InvalidSqlStatement, "this call cannot run this kind of statement")
}

async fn run_statement(
    node: &Access,
    statement: Statement,
    text: String,
    context: &Context,
) -> Result<Vec<Value>> {
    let done = |outcome: Result<()>| outcome.map(|()| Vec::new());
    match statement {
        Statement::CreateStream { name, options } => {
            create_stream(node, name, &options, None, None, false).await
        }
        Statement::CreateStreamAs { name, .. } | Statement::InsertSelect { stream: name, .. } => {
            create_query(node, SqlText::parsed_as(&text, context), name, "stream_query_id").await
        }
        Statement::CreateView { name, .. } => {
            create_query(node, SqlText::parsed_as(&text, context), name, "view_query_id").await
        }
        Statement::Insert { stream, record } => {
            insert::insert(node, &stream, &[record], context.dialect).await
        }
        Statement::Show(kind) => Ok(vec![catalog::show(node, kind).await?]),
        Statement::Drop { kind, name, if_exists } => {
            done(match drop_resource(node, kind, name, &text).await {
                Err(error) if if_exists && is_missing(&error) => Ok(()),
                dropped => dropped,
            })
        }
        Statement::Terminate(id) => {
            query::terminate(node, wire::TerminateQueryRequest { query_id: id.clone() }).await?;
            Ok(with_warnings(json!({"terminated": [id]}), Vec::from_iter(queries(node)?.stop_warning(&id))))
        }
        Statement::Pause(Kind::Connector, name) => {
            connector::pause(node, wire::PauseConnectorRequest { name: name.clone() }).await?;
            let warning = node.connector(&name).await?.connectors.pause_warning(&name);
            Ok(Vec::from_iter(warning.map(|text| json!({"warning": text}))))
        }
        Statement::Resume(Kind::Connector, name) => {
            done(connector::resume(node, wire::ResumeConnectorRequest { name }).await)
        }
        Statement::Pause(_, id) => {
            query::pause(node, wire::PauseQueryRequest { id: id.clone() }).await?;
            Ok(Vec::from_iter(queries(node)?.stop_warning(&id).map(|text| json!({"warning": text}))))
        }
        Statement::Resume(_, id) => done(query::resume(node, wire::ResumeQueryRequest { id }).await),
        Statement::Explain(query) => {
            let (plan, warnings) = queries(node)?.explain(node.caller(), &text, &query, context).await?;
            Ok(with_warnings(json!({"explain": plan}), warnings))
        }
        Statement::Select { emits: true, .. } => {
            let text =
                "SELECT … EMIT CHANGES never ends: run it with `hstream sql`, client.query or POST /v1/sql";
            Err(ServerError::new(Class::InvalidSqlStatement, text))
        }
        Statement::Select { .. } | Statement::CreateConnector { .. } => Err(unsupported()),
    }
}

/// Creates a query that is named after its result. Further rows have its warnings.
async fn create_query(node: &Access, sql: SqlText<'_>, result: String, label: &str) -> Result<Vec<Value>> {
    let (sql, default_dialect) = (sql.text.to_owned(), sql.default_dialect);
    let new =
        NewQuery { id: result, sql, namespace: String::new(), parameters: String::new(), default_dialect };
    let created = create_named(node, new).await?.definition;
    Ok(with_warnings(json!({label: created.id}), queries(node)?.advice(&created).await))
}

fn with_warnings(row: Value, warnings: Vec<String>) -> Vec<Value> {
    [row].into_iter().chain(warnings.into_iter().map(|warning| json!({"warning": warning}))).collect()
}

async fn drop_resource(node: &Access, kind: Kind, name: String, text: &str) -> Result<()> {
    match kind {
        Kind::Stream => {
            let (ignore_non_exist, force) = (false, false);
            stream::delete(node, wire::DeleteStreamRequest { stream_name: name, ignore_non_exist, force })
                .await
        }
        Kind::Query => query::delete(node, wire::DeleteQueryRequest { id: name }).await,
        Kind::View => super::table::drop_view(node, &name, text).await,
        Kind::Connector => connector::delete(node, wire::DeleteConnectorRequest { name }).await,
    }
}
