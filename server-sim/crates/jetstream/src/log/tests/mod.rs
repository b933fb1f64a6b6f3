//! Tests of the log on real NATS servers.

mod abandoned_appends;
mod clocks;
mod conditions;
mod contract;
mod faults;
mod lag;
mod losses;
mod nodes;
mod peers;
mod read_ahead;
mod reads;
mod replicas;
mod retention;
mod round_trips;
mod stamps;

use super::{JetStreamLog, LogConnections, LogSettings};
use hstream_store::contract::{batch, read_all, spec, stamped, texts};
use hstream_store::disk::{Disk, FaultDisk};
use hstream_store::embedded::{EmbeddedOptions, EmbeddedStore};
use hstream_store::{Expect, FIRST_LSN, GapKind, LogStore, MetaStore, ShardSpec, StoreError};
use hstream_testkit::nats::{Nats, NatsOptions};
use hstream_testkit::{Ending, Flow, HANG_TIMEOUT, Link, Way, eventually};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// Returns a unique namespace.
fn namespace() -> String {
    static NUMBER: AtomicU64 = AtomicU64::new(0);
    format!("t{}_{}", std::process::id(), NUMBER.fetch_add(1, Ordering::Relaxed))
}

/// Metadata that all nodes of a test share, as they share the servers.
async fn metadata() -> (Arc<dyn MetaStore>, EmbeddedStore) {
    let options = EmbeddedOptions { reserve_bytes: 0, ..EmbeddedOptions::default() };
    let store = EmbeddedStore::open(Arc::new(FaultDisk::new()) as Arc<dyn Disk>, options).await.unwrap();
    (store.meta(), store)
}

async fn connect(urls: Vec<String>, ping: Duration) -> async_nats::jetstream::Context {
    let options = async_nats::ConnectOptions::new().retry_on_initial_connect().ignore_discovered_servers();
    let urls: Vec<async_nats::ServerAddr> = urls.iter().map(|url| url.parse().unwrap()).collect();
    let client = options
        .reconnect_delay_callback(|_| Duration::from_millis(100))
        .ping_interval(ping)
        .connect(urls)
        .await
        .unwrap();
    eventually("a connection", HANG_TIMEOUT, || async {
        (client.connection_state() == async_nats::connection::State::Connected).then_some(())
    })
    .await;
    async_nats::jetstream::new(client)
}

/// The servers, metadata and settings that a test's nodes share.
struct World {
    urls: Vec<String>,
    /// The ping interval. A connection closes after three unanswered pings.
    ping: Duration,
    settings: LogSettings,
    meta: Arc<dyn MetaStore>,
    _store: EmbeddedStore,
}

impl World {
    async fn on(nats: &Nats) -> World {
        let (meta, store) = metadata().await;
        let replicas = if nats.peers() >= 3 { 3 } else { 1 };
        let settings = LogSettings { replicas, timeout: HANG_TIMEOUT, ..LogSettings::new(namespace()) };
        World { urls: nats.urls(), ping: Duration::from_secs(1), settings, meta, _store: store }
    }

    /// Opens another node.
    async fn node(&self) -> Arc<JetStreamLog> {
        self.node_at(self.urls.clone()).await
    }

    async fn node_at(&self, urls: Vec<String>) -> Arc<JetStreamLog> {
        Arc::new(self.open(urls).await.expect("the log opens"))
    }

    async fn open(&self, urls: Vec<String>) -> hstream_store::Result<JetStreamLog> {
        self.open_with(urls.clone(), urls).await
    }

    async fn open_with(
        &self,
        writes: Vec<String>,
        reads: Vec<String>,
    ) -> hstream_store::Result<JetStreamLog> {
        let connections = LogConnections {
            writes: connect(writes, self.ping).await,
            reads: connect(reads, self.ping).await.client(),
        };
        JetStreamLog::open(connections, Arc::clone(&self.meta), self.settings.clone()).await
    }
}

/// Returns the number of requests and received bytes of a node's read connection.
fn traffic(node: &JetStreamLog) -> (u64, u64) {
    let statistics = node.engine.jetstream.reads.client().statistics();
    (statistics.out_messages.load(Ordering::Relaxed), statistics.in_bytes.load(Ordering::Relaxed))
}

fn alone() -> Nats {
    Nats::start(NatsOptions::default()).expect("a server")
}
