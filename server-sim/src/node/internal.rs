//! The gRPC server on the internal port, for other nodes.

use super::listeners::ACCEPT_QUEUE_LEN;
use crate::api::response::ResponseLayer;
use crate::api::{Api, ForwardedCalls, RawService, SERVICES, route, with_encoded_body};
use crate::cluster::gossip::InternalService;
use crate::cluster::{KEEPALIVE, KEEPALIVE_TIMEOUT};
use crate::connection::Acceptor;
use crate::limits::{CallLimits, Limits};
use crate::net::Listener;
use crate::node_state::context::NodeContext;
use crate::postgres::cancel;
use crate::routing::forwarded_identity::VerifyForwarded;
use crate::store::background;
use crate::store::memory::scaled;
use crate::tls::InternalTransport;
use hstream_streams::transport::{self, Keepalive, Services, Serving};
use hstreamdb_proto::internal::statistics_server::StatisticsServer;
use hstreamdb_proto::internal::table_rows_server::TableRowsServer;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;
use tonic::service::Routes;
use tonic::service::interceptor::InterceptedService;
use tower::Layer as _;
use tower::util::MapResponse;

/// Maximum connections: a few per node, plus foreign ones that are about to be rejected.
const MAX_CONNECTIONS: u32 = 1024;
/// A forwarded `COPY` can be ten times as large as its input.
const MAX_REQUEST_BYTES: usize = 64 << 20;

/// Time that calls from other nodes get to finish when the node stops.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(1);

/// The server for other nodes. Dropping it stops it immediately.
#[derive(Debug)]
pub(super) struct InternalServer {
    stop: CancellationToken,
    server: Serving,
}

impl InternalServer {
    /// Serves other nodes on this socket. They can also call the client API, to forward calls that only this
    /// node can serve.
    pub(super) fn start(
        socket: Listener,
        transport: Arc<InternalTransport>,
        service: InternalService,
        node: &Arc<NodeContext>,
    ) -> InternalServer {
        let limits = Limits { max_connections: MAX_CONNECTIONS, ..node.config.limits.clone() };
        let clients = RawService::new(Api::new(node.clone()), scaled(MAX_REQUEST_BYTES));
        let clients = InterceptedService::new(clients, VerifyForwarded(node.clone()));
        let (sender, opened) = mpsc::channel(ACCEPT_QUEUE_LEN);
        background::spawn(Acceptor::new(&limits, sender).serve_nodes(socket, transport));
        let stop = CancellationToken::new();
        let statistics =
            StatisticsServer::new(ForwardedCalls::new(node.clone())).max_encoding_message_size(usize::MAX);
        let tables = TableRowsServer::new(ForwardedCalls::new(node.clone()));
        let routes = Routes::new(service.into_server()).add_service(statistics).add_service(tables);
        let routes =
            route(route(routes, &[cancel::SERVICE], cancel::service(node.clone())), &SERVICES, clients)
                .prepare();
        // Relayed consumers are charged like direct ones.
        let limited = CallLimits::new(&limits, scaled(MAX_REQUEST_BYTES))
            .layer(MapResponse::new(routes, with_encoded_body));
        let services = Services::new(ResponseLayer { shared_store: false }.layer(limited));
        // Keep-alive ends the consumers that a dead node relayed. Until then they hold their unacknowledged
        // records.
        let keepalive = Keepalive { interval: KEEPALIVE, timeout: KEEPALIVE_TIMEOUT };
        InternalServer { server: transport::serve(services, opened, keepalive, stop.clone()), stop }
    }

    /// Stops the server, giving running calls a moment to finish.
    pub(super) async fn close(&mut self) {
        self.stop.cancel();
        if tokio::time::timeout(SHUTDOWN_TIMEOUT, &mut self.server).await.is_err() {
            self.server.abort();
        }
    }
}

impl Drop for InternalServer {
    fn drop(&mut self) {
        self.stop.cancel();
        self.server.abort();
    }
}
