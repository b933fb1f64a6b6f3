//! Runs a statement other than `SELECT` on the node that owns its target.

use super::outcome::Reply;
use super::{dispatch, indexes};
use crate::cluster::ownership::Kind as Owned;
use crate::error::{Class, Result};
use crate::node_state::access::Access;
use crate::operations::query::queries;
use crate::query::Parsed;
use crate::routing::call::Call;
use crate::routing::forwarding::Destination;
use crate::routing::paths;
use hstream_query::engine::{Command, Kind, Statement};
use hstream_query::internal::CatalogCommand;
use hstreamdb_proto::api::{CommandQuery, CommandQueryResponse};
use std::time::Duration;
use tokio::time::sleep;

/// Maximum attempts while the nodes disagree about the owner, and the delay between them.
const MAX_ATTEMPTS: u32 = 20;
const RETRY_DELAY: Duration = Duration::from_millis(100);

pub(super) async fn run(node: &Access, call: &Call, command: Command, parsed: &Parsed) -> Result<Reply> {
    let target = target(node, &command, parsed).await?;
    let created = created_query(&command);
    if target.is_none() && created.is_none() {
        return dispatch::run(node, call, command, parsed).await;
    }
    let mut attempts = 1;
    loop {
        // A new query runs on this node, unless another node has claimed its name in a concurrent or an interrupted
        // statement. It is also placed by its name if this node lacks memory. Parameters are not forwarded.
        let claimed = created.filter(|id| match attempts {
            1 => parsed.context.parameters.is_empty() && node.as_server().queries.is_too_full_for_new_query(),
            _ => node.ownership.is_elsewhere(Owned::Query, id),
        });
        let owner = match (&target, claimed) {
            (Some((kind, id)), _) => call.other_owner(node, *kind, id).await?,
            (None, Some(id)) => call.other_owner(node, Owned::Query, id).await?,
            (None, None) => None,
        };
        let reply = match owner {
            Some(owner) => forward(node, call, owner, parsed).await,
            None => dispatch::run(node, call, command.clone(), parsed).await,
        };
        if attempts == MAX_ATTEMPTS || !reply.as_ref().is_err_and(|error| call.try_reroute(error)) {
            return reply;
        }
        attempts += 1;
        sleep(RETRY_DELAY).await;
    }
}

async fn forward(node: &Access, call: &Call, owner: Destination, parsed: &Parsed) -> Result<Reply> {
    let request = CommandQuery { stmt_text: parsed.rendered() };
    let response: CommandQueryResponse = call.forward(node, owner, paths::EXECUTE_QUERY, request).await?;
    Ok(Reply::from_rows(&response.result_set))
}

/// Returns the resource whose owner must run the statement, or `None` if any node can.
async fn target(node: &Access, command: &Command, parsed: &Parsed) -> Result<Option<(Owned, String)>> {
    let statement = match command {
        Command::Statement(statement) => statement,
        Command::Catalog(CatalogCommand::CreateIndex(index)) => {
            return Ok(indexes::creating_query(node, index)?.map(|id| (Owned::Query, id)));
        }
        Command::Catalog(CatalogCommand::DropIndex(index)) => {
            return Ok(indexes::dropping_query(node, index)?.map(|id| (Owned::Query, id)));
        }
        // The owner of a table alters it, as it drops it.
        Command::AlterTable { name, .. } | Command::ClearWarnings(name) => {
            &Statement::Drop { kind: Kind::View, name: name.clone(), if_exists: false }
        }
        Command::SetHold { kind, name, .. }
        | Command::Refresh(kind, name)
        | Command::Catalog(CatalogCommand::SetOwner { kind, name, .. }) => {
            &Statement::Drop { kind: *kind, name: name.clone(), if_exists: false }
        }
        _ => return Ok(None),
    };
    let target = match statement {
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
            match queries(node)?.replaced(&parsed.new_statement(command.clone())?) {
                Some(query) => (Owned::Query, query.id.clone()),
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
    Ok(Some(target))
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
