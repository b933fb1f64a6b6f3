//! The view RPCs. A view is the state of a query.

use super::detached::run_detached;
use crate::api::encoded_rows::{EncodedRows, decoded};
use crate::routing::forwarded_identity::default_dialect;
use crate::routing::peer::{Peer, forward_as_client};
use crate::routing::placement;
use super::query::{queries, state};
use crate::statement::select::{ReadOrigin, Selection, Streams, whole_result};
use crate::cluster::ownership::Kind;
use crate::error::{Class, Result, ServerError};
use crate::node_state::access::Access;
use crate::query::{QueryDetails, SqlText};
use crate::stream::check_name;
use hstream_query::engine::{Command, Statement};
use hstream_streams::status::status;
use hstreamdb_proto::api as wire;
use tonic::{Request, Response, Status};

/// Lists views in name order.
pub(crate) async fn list(node: &Access, _: wire::ListViewsRequest) -> Result<wire::ListViewsResponse> {
    Ok(wire::ListViewsResponse { views: visible(node).await?.iter().map(to_wire).collect() })
}

/// Returns the queries of the views that the caller may see, in the order of the views' names.
pub(crate) async fn visible(node: &Access) -> Result<Vec<QueryDetails>> {
    queries(node)?;
    let mut views = node.visible_queries().await;
    views.retain(|shown| shown.definition.is_view);
    views.sort_by(|one, other| one.definition.result.name.cmp(&other.definition.result.name));
    Ok(views)
}

pub(crate) async fn get(node: &Access, request: wire::GetViewRequest) -> Result<wire::View> {
    check_name(Class::InvalidViewId, &request.view_id)?;
    let id = queries(node)?.view(&request.view_id).await?.id.clone();
    Ok(to_wire(&node.visible_query(&id).await?))
}

/// Deletes a view. Clients may call any node, which forwards the call to the query's owner.
pub(crate) async fn delete(
    node: &Access,
    request: Request<wire::DeleteViewRequest>,
) -> Result<Response<()>, Status> {
    let wire::DeleteViewRequest { view_id, ignore_non_exist } = request.get_ref().clone();
    check_name(Class::InvalidViewId, &view_id).map_err(status)?;
    let id = match queries(node).map_err(status)?.view(&view_id).await {
        Err(error) if error.class() == Some(Class::ViewNotFound) && ignore_non_exist => {
            return Ok(Response::new(()));
        }
        found => found.map_err(status)?.id.clone(),
    };
    queries(node).and_then(|queries| queries.check_not_table(node.caller(), &view_id)).map_err(status)?;
    match owner(node, &id).await.map_err(status)? {
        Some(to) => {
            forward_as_client(
                &to,
                request,
                |mut client, request| async move { client.delete_view(request).await },
            )
            .await
        }
        None => delete_here(node, id, false).await.map(Response::new).map_err(status),
    }
}

/// Deletes a view that this node serves. With `runs`, its query may still be running.
pub(crate) async fn delete_here(node: &Access, id: String, runs: bool) -> Result<()> {
    run_detached(node, async move |node| node.query(&id).await?.delete_view(node.caller(), &id, runs).await)
        .await
}

/// Returns the peer that serves a query, or `None` if this node does.
async fn owner(node: &Access, id: &str) -> Result<Option<Peer>> {
    let owner = placement::owner(node, Kind::Query, id).await?;
    Ok(Peer::find(node, owner, "serves the view").filter(|_| owner != node.me()))
}

pub(crate) async fn execute(
    node: &Access,
    request: Request<wire::ExecuteViewQueryRequest>,
) -> Result<Response<wire::ExecuteViewQueryResponse>, Status> {
    let with_namespace = |wire::ExecuteViewQueryRequest { sql }| wire::ExecuteViewQueryWithNamespaceRequest {
        sql,
        namespace: String::new(),
    };
    execute_in_namespace(node, request.map(with_namespace)).await
}

pub(crate) async fn execute_in_namespace(
    node: &Access,
    request: Request<wire::ExecuteViewQueryWithNamespaceRequest>,
) -> Result<Response<wire::ExecuteViewQueryResponse>, Status> {
    execute_encoded(node, request).await.and_then(decoded)
}

/// Serves both RPCs. On the wire, a request of `ExecuteViewQuery` is one with an empty namespace.
pub(crate) async fn execute_encoded(
    node: &Access,
    request: Request<wire::ExecuteViewQueryWithNamespaceRequest>,
) -> Result<Response<EncodedRows>, Status> {
    let (call, default_dialect) = (ReadOrigin::of(&request), default_dialect(node, request.metadata()));
    let wire::ExecuteViewQueryWithNamespaceRequest { sql, namespace } = request.into_inner();
    let text = SqlText { namespace: &namespace, ..SqlText::new(&sql, default_dialect) };
    let (command, context) =
        queries(node).map_err(status)?.parse_text(node.caller(), text).await.map_err(status)?;
    let Command::Statement(Statement::Select { query, emits: false, .. }) = command else {
        let text = "a view is read by SELECT … FROM view, without EMIT CHANGES";
        return Err(status(ServerError::new(Class::InvalidSqlStatement, text)));
    };
    let opened = Selection { sql, query, context, namespace }.open(node, &call, Streams::Ignore).await?;
    whole_result(node, &call, opened, |row| row).await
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
