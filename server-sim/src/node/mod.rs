//! A server node: start-up, its stores, services and listeners, and graceful shutdown.

mod copied_directory;
mod credential_reload;
mod grpc_only;
mod health;
mod identity;
mod in_memory;
mod internal;
mod lease_expiry;
mod listeners;
mod membership;
mod progress;
mod reflection;
mod start_error;
mod startup_gate;
mod stores;

pub use crate::node_state::config::{HttpListen, NodeConfig};
pub use start_error::StartError;
pub use stores::Stores;

use internal::InternalServer;
pub(crate) use listeners::NodeSockets;
use membership::{Membership, MembershipStart};
use progress::Progress;
use startup_gate::ClientServer;
use stores::open_embedded;
pub(crate) use stores::{OwnStore, location_of, open_own};

use crate::api::ForwardedCalls;
use crate::cluster::bootstrap;
use crate::cluster::ownership::Ownership;
use crate::cluster::{Members, NodeId, Peers};
use crate::io::{Connectors, ConnectorsStart};
use crate::limits::Budget;
use crate::listener::Advertised;
use crate::net::Net;
use crate::node_state::context::{GuardedResources, NodeContext};
use crate::node_state::postgres_sessions::PostgresSessions;
use crate::node_state::resources::Resources;
use crate::node_state::running_statements::RunningStatements;
use crate::postgres::PostgresListen;
use crate::query::{Queries, QueryContext, QueryReaders, Scans};
use crate::reader::PolledReaders;
use crate::routing::table_rows::ClusterTables;
use crate::statement::{ClusterFeeds, follow_sources};
use crate::stats::{CountedLog, Stats};
use crate::store::disk::Disk;
use crate::store::{StoreError, StoreId};
use crate::stream::Streams;
use crate::subscription::Subscriptions;
use crate::tls::{InternalTls, InternalTransport};
use futures::future::BoxFuture;
use hstream_connectors::pause_before_start;
use hstream_query::QuiesceGate;
use hstream_query::engine::Zone;
use hstream_streams::named_producer::NamedProducers;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::time::{Instant, timeout_at};

/// Maximum appends that wait for their predecessors, across all producers.
const MAX_PARKED_APPENDS: usize = 256;
/// Maximum concurrent changes of streams and readers. Further changes wait.
const MAX_CHANGES: usize = 1024;

/// Time allowed for closing the store, in addition to the shutdown timeout.
const STORE_GRACE: Duration = Duration::from_secs(5);

/// A running node. Dropping it stops listening immediately; use [`Node::shutdown`] for a graceful stop.
#[derive(Debug)]
pub struct Node {
    context: Arc<NodeContext>,
    address: SocketAddr,
    /// The store, if this node opened it and must close it.
    own: Option<OwnStore>,
    membership: Membership,
    /// Serves other nodes.
    internal: Option<InternalServer>,
    /// Serves clients.
    client_server: ClientServer,
}

// Every crate that polls the future of an `async fn` compiles its code again. Boxing the large futures here
// saves that in the binary and in each test program.
impl Node {
    /// Starts a node: opens and recovers the embedded store or connects to [`NodeConfig::store`], and starts
    /// listening.
    ///
    /// # Errors
    /// [`StartError`].
    pub fn start(config: NodeConfig) -> BoxFuture<'static, Result<Node, StartError>> {
        Node::start_with(config, None, None)
    }

    /// Like [`Node::start`]. The other settings are separate, because the released [`NodeConfig`] cannot gain a field.
    pub(crate) fn start_with(
        config: NodeConfig,
        postgres: Option<PostgresListen>,
        internal_tls: Option<InternalTls>,
    ) -> BoxFuture<'static, Result<Node, StartError>> {
        Box::pin(Node::start_alone(config, postgres, internal_tls))
    }

    async fn start_alone(
        config: NodeConfig,
        postgres: Option<PostgresListen>,
        internal_tls: Option<InternalTls>,
    ) -> Result<Node, StartError> {
        let net = Net::new();
        // Bind first, so that a second server on the same port fails before it touches the data.
        let mut sockets = NodeSockets::open(&config, postgres, &net)?;
        sockets.transport = Arc::new(InternalTransport::new(internal_tls)?);
        let client_server = ClientServer::open(&config, &mut sockets).await;
        // Opening a shared store has its own deadline.
        let own = client_server.progress.work("opening its store", open_own(&config)).await?;
        let stores = own.stores();
        let exclusive = own.is_exclusive();
        Node::open_behind(client_server, config, net, sockets, stores, Some(own), exclusive).await
    }

    /// Like [`Node::start`], with the embedded store on a custom disk, for tests with a
    /// [`FaultDisk`](crate::store::disk::FaultDisk). `open` is called with the data directory after the
    /// listeners are bound.
    ///
    /// # Errors
    /// [`StartError`].
    #[doc(hidden)]
    pub async fn start_on(
        config: NodeConfig,
        open: impl FnOnce(&Path) -> Result<Arc<dyn Disk>, StoreError>,
    ) -> Result<Node, StartError> {
        let net = Net::new();
        let sockets = NodeSockets::open(&config, None, &net)?;
        let own = OwnStore::Embedded(open_embedded(&config, open).await?);
        let stores = own.stores();
        Node::open(config, net, sockets, stores, Some(own)).await
    }

    /// Starts a node on a store shared with other nodes, using `net` for all its sockets. The store stays
    /// open when the node stops.
    ///
    /// # Errors
    /// [`StartError`].
    pub fn start_over(
        config: NodeConfig,
        stores: Stores,
        net: Net,
    ) -> BoxFuture<'static, Result<Node, StartError>> {
        Box::pin(async move {
            let sockets = NodeSockets::open(&config, None, &net)?;
            Node::open(config, net, sockets, stores, None).await
        })
    }

    /// Like [`Node::start_over`], with sockets that are already bound.
    pub(crate) fn open(
        config: NodeConfig,
        net: Net,
        mut sockets: NodeSockets,
        stores: Stores,
        own: Option<OwnStore>,
    ) -> BoxFuture<'static, Result<Node, StartError>> {
        Box::pin(async move {
            let client_server = ClientServer::open(&config, &mut sockets).await;
            let exclusive = own.as_ref().is_some_and(OwnStore::is_exclusive);
            Node::open_behind(client_server, config, net, sockets, stores, own, exclusive).await
        })
    }

    async fn open_behind(
        client_server: ClientServer,
        config: NodeConfig,
        net: Net,
        sockets: NodeSockets,
        stores: Stores,
        own: Option<OwnStore>,
        exclusive: bool,
    ) -> Result<Node, StartError> {
        let NodeSockets { address, advertised, internal, transport, .. } = sockets;
        let net = net.with_transport(transport);
        bootstrap::started(NodeId(config.server_id), address.port());
        if let Some(http) = &client_server.http {
            bootstrap::http(NodeId(config.server_id), &http.url());
        }
        if let Some(postgres) = &client_server.postgres {
            let node = NodeId(config.server_id);
            tracing::info!(%node, "PostgreSQL clients connect to {}", postgres.listen.url());
        }
        for (key, address) in &advertised.extra {
            bootstrap::extra_listener(NodeId(config.server_id), key, address.port);
        }
        tracing::info!("SQL: {}", config.sql.version());
        let zone_rules = Zone::rules_version();
        tracing::info!("Time zones: {zone_rules}");
        let start = MembershipStart {
            config: &config,
            advertised: &advertised,
            meta: &stores.meta,
            exclusive,
            net: &net,
            progress: &client_server.progress,
        };
        let mut membership = Box::pin(Membership::begin(start, internal)).await?;
        let served =
            Node::serve(&client_server, config, net, advertised, &stores, exclusive, &mut membership);
        match Box::pin(served).await {
            Ok((context, internal)) => {
                Ok(Node { context, address, own, membership, internal, client_server })
            }
            Err(error) => {
                // Leave the cluster and release the lease. Otherwise peers would declare this node dead, and
                // its next run would wait for the lease.
                let leaving = async {
                    membership.leave().await;
                    membership.session.release().await;
                };
                // This may hang if the store is unreachable.
                let _ = tokio::time::timeout(STORE_GRACE, leaving).await;
                Err(error)
            }
        }
    }

    /// Loads the resources from the store, starts serving other nodes, and then starts serving clients.
    async fn serve(
        client_server: &ClientServer,
        config: NodeConfig,
        net: Net,
        advertised: Advertised,
        stores: &Stores,
        exclusive: bool,
        membership: &mut Membership,
    ) -> Result<(Arc<NodeContext>, Option<InternalServer>), StartError> {
        let progress = &client_server.progress;
        let lease = config.cluster.lease;
        let pauses = || pause_before_start(&*stores.meta, config.copy_name.as_deref());
        let pauses = progress.read("checking which connectors may start", lease, pauses).await?;
        pauses.map_err(StartError::Metadata)?;
        let identity = || StoreId::for_clients(&*stores.meta, config.copy_name.as_deref());
        let identity = progress.read("reading the cluster id", lease, identity).await?;
        let identity = identity.map_err(StartError::Metadata)?;
        client_server.identity.set(identity);
        let ownership =
            || Ownership::start(membership.session.clone(), stores.meta.clone(), membership.members.clone());
        let ownership = progress.read("reading the owners of resources", lease, ownership).await?;
        let ownership = ownership.map_err(StartError::Metadata)?;
        let responses = Budget::new(config.limits.response_memory, config.limits.stall);
        let (resources, stats) =
            open_resources(&config, stores, exclusive, &ownership, &responses, progress).await?;

        let bootstrap = membership.bootstrap(&config, &stores.meta);
        let bootstrap =
            progress.wait("checking whether the cluster is bootstrapped", lease, bootstrap).await??;
        let context = Arc::new(NodeContext {
            started: tokio::time::Instant::now(),
            identity,
            advertised,
            expiry: client_server.expiry.clone(),
            peers: Peers::new(net),
            bootstrap,
            members: membership.members.clone(),
            gossip: membership.meter(),
            ownership,
            resources: GuardedResources::from(resources),
            stats,
            connections: client_server.connections.clone(),
            calls: client_server.calls.clone(),
            parked_appends: Semaphore::new(MAX_PARKED_APPENDS),
            changes: Arc::new(Semaphore::new(MAX_CHANGES)),
            responses,
            deliveries: Budget::new(config.limits.response_memory, config.limits.stall),
            snapshots: Budget::new(config.limits.response_memory, config.limits.stall),
            scans: Scans::new(&config.limits),
            statements: RunningStatements::default(),
            postgres: PostgresSessions::new(
                &config.limits,
                client_server.postgres.as_ref().map(|port| port.service.clone()),
            ),
            stop: client_server.stop.clone(),
            config,
        });
        context.as_server().connectors.enable_views(ClusterFeeds(Arc::downgrade(&context)));
        let tables = ClusterTables(Arc::downgrade(&context));
        context.as_server().queries.context().table_owners.get_or_init(|| Box::new(tables));
        let forwarded_calls = Arc::new(ForwardedCalls::new(context.clone()));
        let internal = membership.listen(&context, client_server.node_transport.clone(), forwarded_calls);
        let joined = membership.join(
            &context.bootstrap,
            &context.ownership,
            &client_server.health,
            &client_server.stop,
        );
        progress.wait("contacting other nodes", lease, joined).await??;
        client_server.serve(context.clone());
        context.bootstrap.answers_clients();
        start_tasks(&context);
        Ok((context, internal))
    }

    /// Returns the address of the main listener, with the actual port if the configuration had 0.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Returns the client URL of the main listener.
    pub fn url(&self) -> String {
        let scheme = if self.context.config.enable_tls { "hstreams" } else { "hstream" };
        format!("{scheme}://{}", self.context.advertised.main)
    }

    /// Returns the URL of the HTTP port, if there is one.
    pub fn http_url(&self) -> Option<String> {
        self.client_server.http.as_ref().map(|http| http.url())
    }

    /// Returns the address of the HTTP port, if there is one.
    pub fn http_address(&self) -> Option<SocketAddr> {
        self.client_server.http.as_ref().map(|http| http.address)
    }

    /// Returns the URL of the PostgreSQL port, if there is one.
    pub(crate) fn postgres_url(&self) -> Option<String> {
        self.client_server.postgres.as_ref().map(|postgres| postgres.listen.url())
    }

    /// Returns all advertised addresses, with the actual ports.
    pub fn advertised(&self) -> &Advertised {
        &self.context.advertised
    }

    /// Returns this node's current view of the cluster members, including itself.
    pub fn members(&self) -> Members {
        self.context.members()
    }

    /// Returns whether the node is serving.
    pub fn is_ready(&self) -> bool {
        self.context.bootstrap.is_ready()
    }

    /// Stops the node gracefully.
    ///
    /// The node accepts no new connections, ends long calls with UNAVAILABLE, and gives other calls `timeout`
    /// to finish. It then closes the store, which takes at most five more seconds. Acknowledged data is
    /// durable with or without this call.
    pub fn shutdown(self, timeout: Duration) -> BoxFuture<'static, ()> {
        Box::pin(self.end(timeout))
    }

    async fn end(mut self, timeout: Duration) {
        let deadline = Instant::now() + timeout;
        self.context.bootstrap.drain();
        self.client_server.postgres.iter().for_each(|postgres| postgres.drain());
        // Drain while consumers are still attached, so that each is told to move once another node can serve
        // it.
        tokio::join!(self.context.statements.drain(timeout / 2), self.context.ownership.drain(timeout / 2));
        self.context.stop.cancel();
        // Connectors and queries flush while the consumers end, and must finish before the store is closed.
        let max_wait = deadline.saturating_duration_since(Instant::now()) * 3 / 4;
        let connectors = self.context.as_server().connectors.close(max_wait);
        let queries = self.context.as_server().queries.close(max_wait);
        let consumers = timeout_at(deadline, self.context.as_server().subscriptions.close());
        let ((), (), consumers) = tokio::join!(connectors, queries, consumers);
        if consumers.is_err() {
            tracing::warn!("some consumers did not end in time");
        }
        if timeout_at(deadline, &mut self.client_server.server).await.is_err() {
            tracing::warn!("some calls did not end in time and are cut off");
            self.client_server.server.abort();
        }
        if let Some(http) = &mut self.client_server.http {
            http.ended().await;
        }
        if let Some(postgres) = &mut self.client_server.postgres {
            postgres.ended().await;
        }
        let close = async {
            self.context.as_server().readers.close().await;
            // The node serves nothing now. Leave explicitly, so that peers need not wait for failure
            // detection.
            self.membership.leave().await;
            self.membership.session.release().await;
            if let Some(store) = &self.own {
                store.close().await;
            }
        };
        if tokio::time::timeout(STORE_GRACE, close).await.is_err() {
            tracing::warn!("the store does not answer and is left as it is; the next start recovers it");
        }
        if let Some(internal) = &mut self.internal {
            internal.close().await;
        }
    }
}

/// Opens the catalogs of a node. None of their tasks runs yet.
async fn open_resources(
    config: &NodeConfig,
    stores: &Stores,
    exclusive: bool,
    ownership: &Arc<Ownership>,
    responses: &Arc<Budget>,
    progress: &Progress,
) -> Result<(Resources, Arc<Stats>), StartError> {
    let unusable = |source| StartError::Catalogue { place: location_of(config), source };
    let lease = config.cluster.lease;
    let streams = || Streams::open(stores.log.clone(), stores.meta.clone());
    let streams = progress.read("reading the streams", lease, streams).await?.map_err(unusable)?;
    let queries = || Queries::follow(stores.meta.clone());
    let known = progress.read("reading the queries", lease, queries).await?.map_err(unusable)?;
    streams.also_read_by(Arc::new(QueryReaders(known.clone())));
    if exclusive {
        let reclaimed = progress.work("removing the data of deleted streams", streams.reclaim());
        reclaimed.await.map_err(unusable)?;
    }
    let stats = Stats::new(streams.clone());
    let log = CountedLog::over(stores.log.clone(), stats.clone());
    let subscriptions =
        || Subscriptions::open(log.clone(), stores.meta.clone(), streams.clone(), ownership.clone());
    let subscriptions = progress.read("reading the subscriptions", lease, subscriptions).await?;
    let subscriptions = subscriptions.map_err(unusable)?;
    subscriptions.use_tokens(config.tokens.clone());
    let readers =
        || PolledReaders::open(log.clone(), stores.meta.clone(), responses.clone(), ownership.clone());
    let readers = progress.read("reading the polled readers", lease, readers).await?.map_err(unusable)?;
    let registry = config.all_connectors();
    let connectors = || {
        Connectors::open(ConnectorsStart {
            registry: registry.clone(),
            tasks: config.tasks_path(),
            records: log.clone(),
            meta: stores.meta.clone(),
            streams: streams.clone(),
            ownership: ownership.clone(),
            max_record_size: usize::try_from(config.max_record_size).unwrap_or(usize::MAX),
            tokens: config.tokens.clone(),
        })
    };
    let connectors = progress.read("reading the connectors", lease, connectors).await?;
    let connectors = connectors.map_err(unusable)?;

    let queries = Queries::open(QueryContext {
        engine: config.sql.clone(),
        records: log.clone(),
        journals: stores.log.clone(),
        meta: stores.meta.clone(),
        streams: streams.clone(),
        subscriptions: subscriptions.clone(),
        ownership: ownership.clone(),
        connectors: connectors.clone(),
        catalog: known,
        max_record_size: usize::try_from(config.max_record_size).unwrap_or(usize::MAX),
        tokens: config.tokens.clone(),
        quiesce: QuiesceGate::default(),
        table_owners: Default::default(),
    });
    let queries = progress.work("reading the positions of its queries", queries).await.map_err(unusable)?;
    streams.set_max_batch_bytes(config.max_record_size as usize);
    // After an upgrade, this precedes the embedded store's first expiry. A full store must not prevent the start.
    if exclusive
        && let Err(error) = progress.work("preparing the holds of streams", streams.prepare_holds()).await
    {
        tracing::debug!(%error, "the maintenance task will prepare the holds");
    }

    let resources = Resources {
        log,
        uncounted_log: stores.log.clone(),
        producers: NamedProducers::new(stores.log.clone(), stores.meta.clone()),
        streams,
        subscriptions,
        readers,
        connectors,
        queries,
    };
    Ok((resources, stats))
}

fn start_tasks(context: &Arc<NodeContext>) {
    context.as_server().connectors.start();
    context.as_server().queries.start();
    follow_sources(context);
    context.as_server().subscriptions.end_with_streams();
    context.as_server().streams.watch_removals(context.stop.clone());
    context.as_server().streams.start_maintenance(context.stop.clone());
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn start_future_is_smaller_than_16_kib() {
        let start = Node::start_alone(NodeConfig::default(), None, None);
        let size = std::mem::size_of_val(&start);
        assert!(size < 16 * 1024, "{size} bytes");
    }
}
