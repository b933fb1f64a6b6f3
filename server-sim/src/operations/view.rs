//! Lists and deletes views. A view is the state of a query.

use super::detached::run_detached;
use super::query::{queries, state};
use crate::cluster::ownership::Kind;
use crate::error::{Class, Result};
use crate::node_state::access::Access;
use crate::query::QueryDetails;
use crate::routing::call::Call;
use crate::routing::paths;
use crate::stream::check_name;
use hstreamdb_proto::api as wire;

/// Lists views in name order.
pub(crate) async fn list(node: &Access, _: wire::ListViewsRequest) -> Result<wire::ListViewsResponse> {
    Ok(wire::ListViewsResponse { views: visible(node).await?.iter().map(to_wire).collect() })
}

/// Returns the queries of the views that the caller may see, in the order of the views' names.
pub(crate) async fn visible(node: &Access) -> Result<Vec<QueryDetails>> {
    queries(node)?;
    let mut views = node.visible_queries().await;
    views.retain(|shown| shown.definition.is_view);
    views.extend(node.granted_views().await);
    views.sort_by(|one, other| one.definition.result.name.cmp(&other.definition.result.name));
    Ok(views)
}

pub(crate) async fn get(node: &Access, request: wire::GetViewRequest) -> Result<wire::View> {
    check_name(Class::InvalidViewId, &request.view_id)?;
    let id = queries(node)?.view(&request.view_id).await?.id.clone();
    Ok(to_wire(&shown(node, &id).await?))
}

/// Returns the view of a query as the caller may see it.
pub(crate) async fn shown(node: &Access, id: &str) -> Result<QueryDetails> {
    match node.granted_view(id).await {
        Some(view) => Ok(view),
        None => node.visible_query(id).await,
    }
}

/// Deletes a view. Clients may call any node, which forwards the call to the query's owner.
pub(crate) async fn delete(node: &Access, call: &Call, request: wire::DeleteViewRequest) -> Result<()> {
    let wire::DeleteViewRequest { view_id, ignore_non_exist } = request.clone();
    check_name(Class::InvalidViewId, &view_id)?;
    let id = match queries(node)?.view(&view_id).await {
        Err(error) if error.class() == Some(Class::ViewNotFound) && ignore_non_exist => {
            return Ok(());
        }
        found => found?.id.clone(),
    };
    queries(node).and_then(|queries| queries.check_not_table(node.caller(), &view_id))?;
    match call.other_owner(node, Kind::Query, &id).await? {
        Some(owner) => call.forward(node, owner, paths::DELETE_VIEW, request).await,
        None => delete_here(node, id, false).await,
    }
}

/// Deletes a view that this node serves. With `runs`, its query may still be running.
pub(crate) async fn delete_here(node: &Access, id: String, runs: bool) -> Result<()> {
    run_detached(node, async move |node| node.query(&id).await?.delete_view(node.caller(), &id, runs).await)
        .await
}

pub(crate) fn to_wire(shown: &QueryDetails) -> wire::View {
    let definition = &shown.definition;
    wire::View {
        view_id: definition.result.name.clone(),
        status: state(shown) as i32,
        created_time: i64::try_from(definition.created_ms / 1000).unwrap_or(i64::MAX),
        sql: definition.sql.clone(),
        // Empty, as on upstream servers without schemas.
        schema: Vec::new(),
        query_name: definition.id.clone(),
    }
}
