//! Serves the calls that only other nodes make: forwarded client calls, and requests for statistics and for the rows of
//! tables.

use super::audit;
use super::connector_logs::charged;
use super::fetch::fetch_forwarded;
use crate::async_method::async_method;
use crate::cluster::gossip::{self, FetchStream};
use crate::node_state::access::Access;
use crate::node_state::context::NodeContext;
use crate::operations::{connector, node_stats, query, query_progress};
use crate::routing::forwarded_identity::verify_identity;
use futures::stream::{self, BoxStream, StreamExt as _};
use hstream_query::SnapshotPages;
use hstream_streams::status::status;
use hstreamdb_proto::api as wire;
use hstreamdb_proto::internal::statistics_server::Statistics;
use hstreamdb_proto::internal::table_rows_server::TableRows;
use hstreamdb_proto::internal::{
    Figures, FiguresRequest, NodeStatistics, QueryProgressRequest, QueryProgressResponse, TableRowsPage,
    TableRowsRequest,
};
use std::sync::Arc;
use tonic::{Request, Response, Status, Streaming};

type TableRowsPages = BoxStream<'static, Result<TableRowsPage, Status>>;

/// The service for forwarded calls. Each call runs as the caller that the forwarding node identifies.
#[derive(Debug)]
pub struct ForwardedCalls {
    node: Arc<NodeContext>,
}

impl ForwardedCalls {
    /// Creates the service for `node`.
    pub fn new(node: Arc<NodeContext>) -> Self {
        ForwardedCalls { node }
    }

    fn check<T>(&self, request: &Request<T>) -> Result<Access, Status> {
        Ok(self.node.for_caller(verify_identity(&self.node, request.metadata())?))
    }
}

impl gossip::ForwardedCalls for ForwardedCalls {
    async_method!(
        async fn streaming_fetch(
            calls: &ForwardedCalls,
            request: Request<Streaming<wire::StreamingFetchRequest>>,
        ) -> Result<Response<FetchStream>, Status> {
            let node = calls.check(&request)?;
            let (keys, messages, extensions) = fetch_forwarded(&node, request).await?.into_parts();
            let messages: FetchStream = messages;
            Ok(Response::from_parts(keys, messages, extensions))
        }
    );

    async_method!(
        async fn create_connector(
            calls: &ForwardedCalls,
            request: Request<wire::CreateConnectorRequest>,
        ) -> Result<Response<wire::Connector>, Status> {
            let node = calls.check(&request)?;
            let entry = audit::begin(&node, &request);
            entry.end(
                connector::create_here(&node, request.into_inner()).await.map(Response::new).map_err(status),
            )
        }
    );

    async_method!(
        async fn get_connector_spec(
            calls: &ForwardedCalls,
            request: Request<wire::GetConnectorSpecRequest>,
        ) -> Result<Response<wire::GetConnectorSpecResponse>, Status> {
            let node = calls.check(&request)?;
            connector::spec_here(&node, request.into_inner()).await.map(Response::new).map_err(status)
        }
    );

    async_method!(
        async fn get_connector_logs(
            calls: &ForwardedCalls,
            request: Request<wire::GetConnectorLogsRequest>,
        ) -> Result<Response<wire::GetConnectorLogsResponse>, Status> {
            let node = calls.check(&request)?;
            charged(&node, connector::logs_here(&node, request.into_inner())).await
        }
    );

    async_method!(
        async fn get_figures(
            calls: &ForwardedCalls,
            request: Request<FiguresRequest>,
        ) -> Result<Response<Figures>, Status> {
            Ok(calls
                .get_node_statistics(request)
                .await?
                .map(|statistics| statistics.figures.unwrap_or_default()))
        }
    );
}

impl Statistics for ForwardedCalls {
    async_method!(
        async fn get_node_statistics(
            calls: &ForwardedCalls,
            request: Request<FiguresRequest>,
        ) -> Result<Response<NodeStatistics>, Status> {
            let node = calls.check(&request)?;
            node_stats::for_peer(&node, request.get_ref()).await.map(Response::new).map_err(status)
        }
    );

    async_method!(
        async fn get_query_progress(
            calls: &ForwardedCalls,
            request: Request<QueryProgressRequest>,
        ) -> Result<Response<QueryProgressResponse>, Status> {
            let node = calls.check(&request)?;
            query_progress::as_message(&node, request.get_ref().query_id.as_deref())
                .await
                .map(Response::new)
                .map_err(status)
        }
    );
}

impl TableRows for ForwardedCalls {
    type ReadTableRowsStream = TableRowsPages;

    async_method!(
        async fn read_table_rows(
            calls: &ForwardedCalls,
            request: Request<TableRowsRequest>,
        ) -> Result<Response<TableRowsPages>, Status> {
            let node = calls.check(&request)?;
            let request = request.into_inner();
            let opened = async {
                let table = query::queries(&node)?.view(&request.table).await?;
                node.view_rows(&table.id).await?.table_pages(request).await
            };
            let SnapshotPages { next: next_lsn, pages } = opened.await.map_err(status)?;
            let mark = |end| stream::iter([Ok(TableRowsPage { next_lsn, end, ..TableRowsPage::default() })]);
            let pages = pages.map(move |page| {
                let (keys, rows) =
                    page.map_err(Status::unavailable)?.into_iter().map(|row| (row.key, row.fields)).unzip();
                Ok(TableRowsPage { next_lsn, keys, rows, end: false })
            });
            Ok(Response::new(mark(false).chain(pages).chain(mark(true)).boxed()))
        }
    );
}
