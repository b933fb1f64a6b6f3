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
use crate::query::{Action, Parsed};
use crate::routing::call::Call;
use hstream_query::engine::Kind;
use hstreamdb_proto::api as wire;
use hstreamdb_proto::management::AlterStreamRequest;
use serde_json::json;

/// Runs a statement whose target has no other owner.
pub(super) async fn run(node: &Access, call: &Call, action: Action, parsed: &Parsed) -> Result<Reply> {
    let done = |outcome: Result<()>| outcome.map(|()| Reply::default());
    match action {
        Action::CreateStream(creation) => create_stream(node, creation, parsed).await,
        Action::CreateQuery(creation) if creation.if_not_exists => {
            create_if_missing(node, &creation, parsed).await
        }
        Action::CreateQuery(creation) => create_query(node, &creation, parsed).await,
        Action::CreateConnector { request, if_not_exists } => {
            let warnings = match connector::create(node, call, request).await {
                Err(error) if if_not_exists && error.code() == Code::AlreadyExists => Vec::new(),
                created => connector_health::creation_warnings(node, &created?.name).await,
            };
            Ok(Reply::default().with_warnings(warnings))
        }
        Action::CreateIndex(index) => indexes::create(node, index, parsed).await,
        Action::AlterStream(request) => alter_stream(node, request).await,
        Action::AlterColumns(name, changes) => {
            columns::alter_columns(node, &name, &changes, parsed.refreshes_readers).await
        }
        Action::AlterTable(change) => {
            let reply = Reply::row("altered_table", change.name.as_str());
            Ok(reply.with_warnings(table::alter(node, change).await?))
        }
        Action::ClearWarnings(name) => {
            table::clear_warnings(node, name.clone()).await.map(|()| Reply::row("altered_table", name))
        }
        Action::SetHold { kind, name, holds_records } => {
            hold::set_hold(node, kind, name, holds_records).await
        }
        Action::SetOwner { kind, name, owner } => super::transfer::set_owner(node, kind, name, owner).await,
        Action::Refresh(kind, name) => refresh::refresh(node, kind, name, parsed.options).await,
        Action::Pause(Kind::Connector, name) => {
            connector::pause(node, wire::PauseConnectorRequest { name: name.clone() }).await?;
            let warning = node.connector(&name).await?.connectors.pause_warning(&name);
            Ok(Reply::default().with_warnings(warning.map(str::to_owned)))
        }
        Action::Pause(_, id) => {
            query::pause(node, wire::PauseQueryRequest { id: id.clone() }).await?;
            Ok(Reply::default().with_warnings(queries(node)?.stop_warning(&id)))
        }
        Action::Resume(Kind::Connector, name) => {
            done(connector::resume(node, wire::ResumeConnectorRequest { name }).await)
        }
        Action::Resume(_, id) if parsed.options.skip_errors == Some(true) => {
            done(query::resume_after_errors(node, id).await)
        }
        Action::Resume(_, id) => done(query::resume(node, wire::ResumeQueryRequest { id }).await),
        Action::Terminate(id) => {
            query::terminate(node, wire::TerminateQueryRequest { query_id: id.clone() }).await?;
            Ok(Reply::row("terminated", json!([id])).with_warnings(queries(node)?.stop_warning(&id)))
        }
        Action::Drop { kind, name, if_exists } => {
            done(match drop_resource(node, kind, name, parsed.outline.names_table).await {
                Err(error) if if_exists && is_missing(&error) => Ok(()),
                dropped => dropped,
            })
        }
        Action::DropIndex(index) => indexes::drop(node, index).await,
        Action::Insert { stream, records } => insert::insert(node, &stream, &records, &parsed.context).await,
        Action::AppendSelected(statement) => Box::pin(insert::insert_selected(node, &statement)).await,
        Action::Explain(query) => {
            let (plan, warnings) = queries(node)?.explain(node.caller(), &query, parsed)?;
            let plan = indexes::plan(node, &query, parsed).unwrap_or(plan);
            Ok(Reply::row("explain", plan).with_warnings(warnings))
        }
        Action::DescribeSelect(query) => catalog::describe_select(node, &query, &parsed.context),
        Action::Describe(kind, name) => catalog::describe(node, kind, &name).await,
        Action::Show(kind) => catalog::show(node, kind).await,
        Action::ShowCreate(kind, name) => show_create::show_create(node, kind, &name).await,
        Action::ShowFunctions => catalog::functions(node),
        // `Prepared::run` runs these itself.
        Action::Select { .. }
        | Action::DropCascade { .. }
        | Action::CreateTables(..)
        | Action::ChangeTable(_) => Err(unsupported()),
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
