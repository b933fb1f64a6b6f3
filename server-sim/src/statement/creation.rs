//! Applies `IF_NOT_EXISTS` to queries and connectors, and gives sinks their default. The node that the client has
//! called does so, because the owner applies no defaults.

use super::create_query::created_row;
use super::outcome::Reply;
use super::owner;
use crate::error::{Class, Code, Result, ServerError};
use crate::node_state::access::Access;
use crate::operations::connector;
use crate::operations::query::queries;
use crate::query::{Action, Parsed};
use crate::routing::call::Call;
use hstreamdb_proto::api::CreateConnectorRequest;

/// Runs any statement on its owner, unless it accepts an existing resource.
pub(super) async fn run(node: &Access, call: &Call, action: Action, parsed: &Parsed) -> Result<Reply> {
    match action {
        Action::CreateConnector { request, if_not_exists } => {
            Box::pin(create_connector(node, call, request, if_not_exists, parsed)).await
        }
        _ if parsed.outline.stores_query && parsed.accepts_existing() => {
            Box::pin(create_missing_query(node, call, action, parsed)).await
        }
        _ => owner::run(node, call, action, parsed).await,
    }
}

async fn create_missing_query(node: &Access, call: &Call, action: Action, parsed: &Parsed) -> Result<Reply> {
    let queries = queries(node)?;
    let new = parsed.new_statement(action.clone()).ok();
    // The clause `IF NOT EXISTS` returns a row only for a new resource.
    let has_clause = matches!(&action, Action::CreateQuery(creation) if creation.if_not_exists);
    let find = || {
        let (stored, difference) = queries.accepted(node.caller(), new.as_ref()?, parsed)?;
        Some(match difference {
            Some(difference) if !has_clause && parsed.refuses_differences() => {
                let class = if stored.is_view { Class::ViewExists } else { Class::StreamExists };
                Err(ServerError::explained(class, difference))
            }
            _ if has_clause => Ok(Reply::default().with_warnings(difference)),
            _ => Ok(created_row(&stored).with_warnings(difference)),
        })
    };
    if let Some(reply) = find() {
        return reply;
    }
    match owner::run(node, call, action, parsed).await {
        // A concurrent statement has created it.
        Err(error) if error.code() == Code::AlreadyExists => {
            queries.refresh_names().await;
            find().unwrap_or(Err(error))
        }
        reply => reply,
    }
}

async fn create_connector(
    node: &Access,
    call: &Call,
    given: CreateConnectorRequest,
    if_not_exists: bool,
    parsed: &Parsed,
) -> Result<Reply> {
    let mut request = given.clone();
    let mut parsed = parsed.clone();
    if let Some(config) = connector::config_with_defaults(node, &given, parsed.settings) {
        request.config = config;
        parsed.keeps_position = true;
    }
    let created = owner::run(node, call, Action::CreateConnector { request, if_not_exists }, &parsed).await;
    let may_exist =
        created.as_ref().map_or_else(|error| error.code() == Code::AlreadyExists, |_| if_not_exists);
    if may_exist
        && parsed.accepts_existing()
        && let Some((_, difference)) = connector::existing(node, &given).await
    {
        return match difference {
            Some(difference) if !if_not_exists && parsed.refuses_differences() => {
                Err(ServerError::explained(Class::ConnectorExists, difference))
            }
            _ => Ok(created.unwrap_or_default().with_warnings(difference)),
        };
    }
    created
}
