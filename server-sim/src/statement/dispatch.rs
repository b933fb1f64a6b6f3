//! Maps each statement other than `SELECT` and `DROP … CASCADE` to its implementation on this node.

use super::catalog::{self, is_missing};
use super::create_query::{create_if_missing, create_query};
use super::create_stream::create_stream;
use super::outcome::{Reply, unsupported};
use super::{columns, hold, indexes, insert, refresh, show_create};
use crate::error::{Code, Result};
use crate::node_state::access::Access;
use crate::operations::query::{self, queries};
use crate::operations::{connector, connector_health, stream, stream_settings, table};
use crate::query::{Parsed, TableChange};
use crate::routing::call::Call;
use hstream_query::engine::{Command, Kind, Statement};
use hstream_query::internal::CatalogCommand;
use hstreamdb_proto::api as wire;
use hstreamdb_proto::management::AlterStreamRequest;
use serde_json::json;

/// Runs a statement whose target has no other owner.
pub(super) async fn run(node: &Access, call: &Call, command: Command, parsed: &Parsed) -> Result<Reply> {
    match command {
        Command::Statement(statement) => run_statement(node, call, statement, parsed).await,
        Command::IfNotExists(Statement::CreateStream { name, options }) => {
            create_stream(node, parsed, name, &options, (None, None), None, true).await
        }
        Command::CreateLimitedStream { name, options, retention_bytes, if_not_exists } => {
            create_stream(node, parsed, name, &options, (Some(retention_bytes), None), None, if_not_exists)
                .await
        }
        Command::Catalog(CatalogCommand::CreateStream {
            name,
            schema,
            options,
            retention_bytes,
            idempotency_window_secs,
            if_not_exists,
        }) => {
            create_stream(
                node,
                parsed,
                name,
                &options,
                (retention_bytes, idempotency_window_secs),
                schema,
                if_not_exists,
            )
            .await
        }
        Command::Catalog(CatalogCommand::AlterColumns(name, changes)) => {
            columns::alter_columns(node, &name, &changes, parsed.refreshes_readers).await
        }
        Command::Catalog(CatalogCommand::DescribeSelect(query)) => {
            catalog::describe_select(node, &query, &parsed.context)
        }
        Command::Catalog(CatalogCommand::ShowCreate(kind, name)) => {
            show_create::show_create(node, kind, &name).await
        }
        Command::IfNotExists(statement) => create_if_missing(node, &statement, parsed).await,
        Command::InsertRows { stream, records } => {
            insert::insert(node, &stream, &records, &parsed.context).await
        }
        Command::AppendSelected(statement) => Box::pin(insert::insert_selected(node, &statement)).await,
        Command::Describe(kind, name) => catalog::describe(node, kind, &name).await,
        Command::AlterTable { name, statement, previous, dropped, widened } => {
            let reply = Reply::row("altered_table", name.as_str());
            let altered =
                table::alter(node, TableChange { name, statement, previous, dropped, widened }).await;
            altered.map(|warnings| reply.with_warnings(warnings))
        }
        Command::ClearWarnings(name) => {
            table::clear_warnings(node, name.clone()).await.map(|()| Reply::row("altered_table", name))
        }
        Command::SetHold { kind, name, holds_records } => {
            hold::set_hold(node, kind, name, holds_records).await
        }
        Command::Catalog(CatalogCommand::SetOwner { kind, name, owner }) => {
            super::transfer::set_owner(node, kind, name, owner).await
        }
        Command::Refresh(kind, name) => refresh::refresh(node, kind, name, parsed.options).await,
        Command::Catalog(CatalogCommand::CreateIndex(index)) => indexes::create(node, index, parsed).await,
        Command::Catalog(CatalogCommand::DropIndex(index)) => indexes::drop(node, index).await,
        Command::ShowFunctions => catalog::functions(node),
        Command::Catalog(CatalogCommand::AlterStream(request)) => alter_stream(node, request).await,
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
    }
}

async fn run_statement(node: &Access, call: &Call, statement: Statement, parsed: &Parsed) -> Result<Reply> {
    let done = |outcome: Result<()>| outcome.map(|()| Reply::default());
    match statement {
        Statement::CreateStream { name, options } => {
            create_stream(node, parsed, name, &options, (None, None), None, false).await
        }
        Statement::CreateStreamAs { .. } | Statement::InsertSelect { .. } | Statement::CreateView { .. } => {
            create_query(node, &statement, parsed).await
        }
        Statement::CreateConnector { name, is_source, target, if_not_exists, config } => {
            let r#type = if is_source { "SOURCE" } else { "SINK" }.to_owned();
            let request = wire::CreateConnectorRequest { name, r#type, target, config };
            let warnings = match connector::create(node, call, request).await {
                Err(error) if if_not_exists && error.code() == Code::AlreadyExists => Vec::new(),
                created => connector_health::creation_warnings(node, &created?.name).await,
            };
            Ok(Reply::default().with_warnings(warnings))
        }
        Statement::Insert { stream, record } => {
            insert::insert(node, &stream, &[record], &parsed.context).await
        }
        Statement::Show(kind) => catalog::show(node, kind).await,
        Statement::Drop { kind, name, if_exists } => {
            done(match drop_resource(node, kind, name, parsed.outline.names_table).await {
                Err(error) if if_exists && is_missing(&error) => Ok(()),
                dropped => dropped,
            })
        }
        Statement::Terminate(id) => {
            query::terminate(node, wire::TerminateQueryRequest { query_id: id.clone() }).await?;
            Ok(Reply::row("terminated", json!([id])).with_warnings(queries(node)?.stop_warning(&id)))
        }
        Statement::Pause(Kind::Connector, name) => {
            connector::pause(node, wire::PauseConnectorRequest { name: name.clone() }).await?;
            let warning = node.connector(&name).await?.connectors.pause_warning(&name);
            Ok(Reply::default().with_warnings(warning.map(str::to_owned)))
        }
        Statement::Resume(Kind::Connector, name) => {
            done(connector::resume(node, wire::ResumeConnectorRequest { name }).await)
        }
        Statement::Pause(_, id) => {
            query::pause(node, wire::PauseQueryRequest { id: id.clone() }).await?;
            Ok(Reply::default().with_warnings(queries(node)?.stop_warning(&id)))
        }
        Statement::Resume(_, id) if parsed.options.skip_errors == Some(true) => {
            done(query::resume_after_errors(node, id).await)
        }
        Statement::Resume(_, id) => done(query::resume(node, wire::ResumeQueryRequest { id }).await),
        Statement::Explain(query) => {
            let (plan, warnings) = queries(node)?.explain(node.caller(), &query, parsed).await?;
            Ok(Reply::row("explain", indexes::plan(node, &query, parsed).unwrap_or(plan))
                .with_warnings(warnings))
        }
        Statement::Select { .. } => Err(unsupported()),
    }
}

/// Changes the retention of a stream. It warns if the change applies only to new records.
async fn alter_stream(node: &Access, request: AlterStreamRequest) -> Result<Reply> {
    let name = request.stream_name.clone();
    let altered = stream_settings::alter(node, request).await?;
    let row = json!({
        "streamName": name,
        "backlogDuration": altered.backlog_duration_secs,
        "retentionBytes": altered.retention_bytes,
        "newRecordsOnly": altered.new_records_only,
    });
    Ok(Reply::row("altered_stream", row).with_warnings(altered.notice))
}

async fn drop_resource(node: &Access, kind: Kind, name: String, names_table: bool) -> Result<()> {
    match kind {
        Kind::Stream => {
            let ignore_non_exist = false;
            let force = false;
            stream::delete(node, wire::DeleteStreamRequest { stream_name: name, ignore_non_exist, force })
                .await
        }
        Kind::Query => query::delete(node, wire::DeleteQueryRequest { id: name }).await,
        Kind::View => table::drop_view(node, &name, names_table).await,
        Kind::Connector => connector::delete(node, wire::DeleteConnectorRequest { name }).await,
    }
}
