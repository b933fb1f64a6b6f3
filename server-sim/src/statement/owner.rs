//! Runs a statement other than `SELECT` on the node that owns its target.

use super::outcome::Reply;
use super::{dispatch, indexes};
use crate::cluster::ownership::Kind as Owned;
use crate::error::{Class, Result};
use crate::node_state::access::Access;
use crate::operations::query::queries;
use crate::query::{Action, Parsed, TableChange};
use crate::routing::call::Call;
use crate::routing::forwarding::Destination;
use crate::routing::paths;
use hstream_query::engine::Kind;
use hstreamdb_proto::api::{CommandQuery, CommandQueryResponse};
use std::time::Duration;
use tokio::time::sleep;

/// Maximum attempts while the nodes disagree about the owner, and the delay between them.
const MAX_ATTEMPTS: u32 = 20;
const RETRY_DELAY: Duration = Duration::from_millis(100);

pub(super) async fn run(node: &Access, call: &Call, action: Action, parsed: &Parsed) -> Result<Reply> {
    let target = target(node, &action, parsed).await?;
    let created = created_query(&action);
    if target.is_none() && created.is_none() {
        return dispatch::run(node, call, action, parsed).await;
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
            None => dispatch::run(node, call, action.clone(), parsed).await,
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
async fn target(node: &Access, action: &Action, parsed: &Parsed) -> Result<Option<(Owned, String)>> {
    let (kind, name) = match action {
        Action::CreateIndex(index) => {
            return Ok(indexes::creating_query(node, index)?.map(|id| (Owned::Query, id)));
        }
        Action::DropIndex(index) => {
            return Ok(indexes::dropping_query(node, index)?.map(|id| (Owned::Query, id)));
        }
        Action::CreateQuery(creation) if creation.or_replace => {
            let replaced = queries(node)?.replaced(&parsed.statement_of(creation.clone()));
            return Ok(replaced.map(|query| (Owned::Query, query.id.clone())));
        }
        Action::CreateConnector { request, .. } => (Kind::Connector, &request.name),
        Action::AlterTable(TableChange { name, .. }) | Action::ClearWarnings(name) => (Kind::View, name),
        Action::Terminate(name) => (Kind::Query, name),
        Action::Pause(kind @ (Kind::Query | Kind::Connector), name)
        | Action::Resume(kind @ (Kind::Query | Kind::Connector), name)
        | Action::Drop { kind, name, .. }
        | Action::SetHold { kind, name, .. }
        | Action::SetOwner { kind, name, .. }
        | Action::Refresh(kind, name) => (*kind, name),
        Action::CreateStream(_)
        | Action::CreateQuery(_)
        | Action::CreateTables(..)
        | Action::AlterStream(_)
        | Action::AlterColumns(..)
        | Action::Pause(..)
        | Action::Resume(..)
        | Action::DropCascade { .. }
        | Action::Insert { .. }
        | Action::AppendSelected(_)
        | Action::ChangeTable(_)
        | Action::Select { .. }
        | Action::Explain(_)
        | Action::DescribeSelect(_)
        | Action::Describe(..)
        | Action::Show(_)
        | Action::ShowCreate(..)
        | Action::ShowFunctions => return Ok(None),
    };
    Ok(match kind {
        Kind::Stream => None,
        Kind::Query => Some((Owned::Query, name.clone())),
        Kind::Connector => Some((Owned::Connector, name.clone())),
        Kind::View => match queries(node)?.view(name).await {
            // This node reports a missing view itself.
            Err(error) if error.class() == Some(Class::ViewNotFound) => None,
            found => Some((Owned::Query, found?.id.clone())),
        },
    })
}

/// Returns the name that a statement gives to its new query, unless that name is taken.
fn created_query(action: &Action) -> Option<&str> {
    let Action::CreateQuery(creation) = action else { return None };
    Some(&creation.name)
}
