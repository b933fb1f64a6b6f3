//! Reads the snapshot of a table from its owner, for a query that begins to follow it.

use super::call::server_error;
use super::origin::Origin;
use super::peer::{Peer, PeerCalls};
use super::{paths, placement};
use crate::auth::Principal;
use crate::cluster::ownership::Kind;
use crate::error::{Class, Result, ServerError};
use crate::node_state::context::NodeContext;
use crate::query::TableOwners;
use futures::future::BoxFuture;
use futures::{StreamExt as _, stream};
use hstream_query::SnapshotPages;
use hstream_query::engine::KeyedRow;
use hstreamdb_proto::internal::{TableRowsPage, TableRowsRequest};
use http::uri::PathAndQuery;
use std::sync::Weak;
use tonic::{Request, Status, Streaming};
use tonic_prost::ProstCodec;

/// The tables of all nodes.
#[derive(Debug)]
pub(crate) struct ClusterTables(pub(crate) Weak<NodeContext>);

impl TableOwners for ClusterTables {
    fn snapshot(&self, request: TableRowsRequest) -> BoxFuture<'_, Result<SnapshotPages>> {
        Box::pin(async move {
            let node = self.0.upgrade().ok_or_else(|| unavailable("the server is stopping".to_owned()))?;
            let queries = &node.as_server().queries;
            let owner = placement::owner(&node, Kind::Query, &queries.view(&request.table).await?.id).await?;
            if owner == node.me() {
                return queries.table_pages(request).await;
            }
            // The follower's run has checked the rights of its own token.
            let peer = Peer::find(&node.for_caller(Principal::anonymous()), owner, "serves the table");
            let down = || unavailable(format!("node {owner}, which serves the table, is down"));
            from_peer(peer.ok_or_else(down)?, request).await
        })
    }
}

async fn from_peer(owner: Peer, request: TableRowsRequest) -> Result<SnapshotPages> {
    let call = |mut calls: PeerCalls, request| async move {
        calls.ready().await.map_err(|error| Status::from_error(error.into()))?;
        calls
            .server_streaming(
                request,
                PathAndQuery::from_static(paths::READ_TABLE_ROWS),
                ProstCodec::default(),
            )
            .await
    };
    let origin = Origin::of(&Request::new(()));
    let mut responses = owner.open_read(&origin, request, call).await.map_err(server_error)?.into_inner();
    let next = receive(&owner, &mut responses).await?.next_lsn;
    let pages = stream::try_unfold((owner, responses), |(owner, mut responses)| async {
        let page = receive(&owner, &mut responses).await.map_err(|error| error.detail())?;
        let rows = page.keys.into_iter().zip(page.rows).map(|(key, fields)| KeyedRow { key, fields });
        Ok((!page.end).then(|| (rows.collect(), (owner, responses))))
    });
    Ok(SnapshotPages { next, pages: pages.boxed() })
}

async fn receive(owner: &Peer, responses: &mut Streaming<TableRowsPage>) -> Result<TableRowsPage> {
    let page = owner.unless_lost(responses.message()).await.map_err(server_error)?;
    page.ok_or_else(|| unavailable(owner.unreachable_reason("it ended the call early")))
}

fn unavailable(text: String) -> ServerError {
    ServerError::new(Class::ServerNotAvailable, text)
}
