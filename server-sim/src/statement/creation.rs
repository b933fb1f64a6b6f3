//! Applies `IF_NOT_EXISTS` to queries and connectors, and gives sinks their default. The node that the client has
//! called does so, because the owner may run an earlier release.

use super::create_query::created_row;
use super::outcome::{Reply, unsupported};
use super::owner;
use crate::error::{Code, Result};
use crate::node_state::access::Access;
use crate::operations::connector;
use crate::operations::query::queries;
use crate::query::Parsed;
use crate::routing::call::Call;
use hstream_query::engine::{Command, Statement};
use hstreamdb_proto::api::CreateConnectorRequest;
use hstreamdb_proto::parse::sql::with_option;

/// Runs any statement on its owner, unless it accepts an existing resource.
pub(super) async fn run(node: &Access, call: &Call, command: Command, parsed: &Parsed) -> Result<Reply> {
    match command {
        Command::Statement(Statement::CreateConnector { .. }) => {
            Box::pin(create_connector(node, call, command, parsed)).await
        }
        _ if parsed.outline.stores_query && parsed.accepts_existing() => {
            Box::pin(create_missing_query(node, call, command, parsed)).await
        }
        _ => owner::run(node, call, command, parsed).await,
    }
}

async fn create_missing_query(
    node: &Access,
    call: &Call,
    command: Command,
    parsed: &Parsed,
) -> Result<Reply> {
    let queries = queries(node)?;
    let new = parsed.new_statement(command.clone()).ok();
    // The clause `IF NOT EXISTS` returns a row only for a new resource.
    let has_row = !matches!(command, Command::IfNotExists(_));
    let find = || {
        let (stored, warning) = queries.accepted(node.caller(), new.as_ref()?, parsed)?;
        Some(if has_row { created_row(&stored) } else { Reply::default() }.with_warnings(warning))
    };
    if let Some(reply) = find() {
        return Ok(reply);
    }
    match owner::run(node, call, command, parsed).await {
        // A concurrent statement has created it.
        Err(error) if error.code() == Code::AlreadyExists => {
            queries.refresh_names().await;
            find().ok_or(error)
        }
        reply => reply,
    }
}

async fn create_connector(node: &Access, call: &Call, command: Command, parsed: &Parsed) -> Result<Reply> {
    let Command::Statement(Statement::CreateConnector { name, is_source, target, if_not_exists, config }) =
        command.clone()
    else {
        return Err(unsupported());
    };
    let given = CreateConnectorRequest {
        name,
        r#type: if is_source { "SOURCE" } else { "SINK" }.to_owned(),
        target,
        config,
    };
    let (command, parsed) = match connector::config_with_defaults(node, &given, parsed.settings) {
        Some(_) => {
            let text = with_option(&parsed.text, "keep_position", "TRUE");
            queries(node)?.parse_instead(node.caller(), parsed, &text)?
        }
        None => (command, parsed.clone()),
    };
    let created = owner::run(node, call, command, &parsed).await;
    let may_exist =
        created.as_ref().map_or_else(|error| error.code() == Code::AlreadyExists, |_| if_not_exists);
    if may_exist
        && parsed.accepts_existing()
        && let Some((_, difference)) = connector::existing(node, &given).await
    {
        return Ok(created.unwrap_or_default().with_warnings(difference));
    }
    created
}
