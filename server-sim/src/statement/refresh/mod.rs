//! `REFRESH`, and the options `CASCADE` and `ONLINE`, which apply to the readers of a view or a table.
//!
//! The node that the client has called chooses the readers, stores that intention, changes the view on its owner, and
//! then refreshes one reader at a time. Decision 0108 gives the reasons.

mod intention;
mod readers;
mod recovery;
mod steps;

pub(super) use recovery::finish_interrupted;

use super::cascade::RunStep;
use super::creation;
use super::outcome::Reply;
use crate::error::Result;
use crate::node_state::access::Access;
use crate::operations::detached::run_detached;
use crate::operations::query::queries;
use crate::query::{Action, Parsed, QueryCreation, QueryTarget, TableChange};
use crate::routing::call::Call;
use hstream_query::engine::{Kind, ServerOptions};
use intention::{Intention, is_temporary};
use readers::Readers;

/// Refreshes a query or a view that this node serves.
pub(super) async fn refresh(
    node: &Access,
    kind: Kind,
    name: String,
    options: ServerOptions,
) -> Result<Reply> {
    let id = if kind == Kind::View { queries(node)?.view(&name).await?.id.clone() } else { name };
    let refreshed = run_detached(node, async move |node| {
        let queries = queries(&node)?;
        let warnings = queries.refresh(node.caller(), &id, options).await;
        queries.await_rebuild(&id).await;
        let rebuilding = queries.rebuild_warning(&id);
        Ok(Reply::row("refreshed_query", id).with_warnings(warnings?).with_warnings(rebuilding))
    });
    refreshed.await
}

/// Runs any statement on its owner, and then refreshes the readers that its options include.
pub(super) async fn run_with_readers(
    node: &Access,
    call: &Call,
    action: Action,
    parsed: &mut Parsed,
    run_step: RunStep,
) -> Result<Reply> {
    node.as_server().queries.protect_totals(node.caller(), &action, parsed)?;
    let name = match &action {
        Action::CreateQuery(QueryCreation { into: QueryTarget::View, name, or_replace: true, .. })
        | Action::AlterTable(TableChange { name, .. })
        | Action::Refresh(_, name)
            if !call.is_forwarded =>
        {
            name
        }
        _ => return creation::run(node, call, action, parsed).await,
    };
    let is_online = parsed.options.online.unwrap_or(parsed.settings.online);
    if is_online {
        parsed.options.online = Some(true);
    }
    let parsed = &*parsed;
    let Some(readers) = Box::pin(Readers::of(node, name, &action, parsed, is_online)).await? else {
        return creation::run(node, call, action, parsed).await;
    };
    let intention = Intention::store(node, &readers.cascade).await?;
    let outcome: Result<Reply> = async {
        let reply = creation::run(node, call, action, parsed).await?;
        let warnings = steps::run(node, &readers.cascade, run_step).await?;
        Ok(reply.with_warnings(warnings).with_warnings(readers.left_outdated(node).await?))
    }
    .await;
    if !outcome.as_ref().is_err_and(is_temporary) {
        intention.end().await;
    }
    outcome
}
