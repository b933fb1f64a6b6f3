//! An in-process node with its own store, and clients for it. In a simulated test, all of them are simulated.
#![allow(dead_code)]

use crate::simulation::{self, SimulatedNode};
use hstream_server::{
    limits::Limits,
    node::{Node, NodeConfig, Stores},
};
use hstream_testkit::{HANG_TIMEOUT, Port, net};
use hstreamdb::{Client, ClientBuilder, RecordId};
use hstreamdb_proto::api::{self, h_stream_api_client::HStreamApiClient};
use prost::Message as _;
use std::time::Duration;
use tonic::transport::Channel;

/// The longest wait on the simulated clock. It is shorter than the timers that a test must not depend on.
pub const WAIT_TIMEOUT: Duration = Duration::from_secs(20);

enum Backend {
    Embedded {
        node: Option<Box<Node>>,
        /// Stays reserved while the node is down.
        _port: Port,
    },
    Simulated {
        node: Option<SimulatedNode>,
        stores: Stores,
    },
}

pub struct TestNode {
    backend: Backend,
    port: u16,
    directory: tempfile::TempDir,
    /// A raw gRPC client.
    pub wire: HStreamApiClient<Channel>,
}

impl TestNode {
    pub async fn start() -> Self {
        Self::start_with(Limits::default()).await
    }

    /// Starts a node with these limits.
    pub async fn start_with(limits: Limits) -> Self {
        Self::start_configured(NodeConfig { limits, ..NodeConfig::default() }).await
    }

    pub async fn start_configured(config: NodeConfig) -> Self {
        if net::is_simulated() {
            return Self::simulate(config, simulation::stores(Duration::ZERO)).await;
        }
        let port = Port::keep();
        Self::start_on(port.number(), Backend::Embedded { node: None, _port: port }, config).await
    }

    /// Starts a simulated node on these stores.
    pub async fn simulate(config: NodeConfig, stores: Stores) -> Self {
        Self::start_on(closed_address().port(), Backend::Simulated { node: None, stores }, config).await
    }

    async fn start_on(port: u16, backend: Backend, config: NodeConfig) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let mut node = TestNode { backend, port, directory, wire: HStreamApiClient::new(net::channel(port)) };
        node.launch(config).await;
        node
    }

    async fn launch(&mut self, config: NodeConfig) {
        let data_dir = self.directory.path().join("data");
        // These tests involve no power loss, so skip syncing.
        let config = NodeConfig { port: self.port, data_dir, sync: false, ..config };
        match &mut self.backend {
            Backend::Embedded { node: node @ None, .. } => {
                *node = Some(Box::new(Node::start(config).await.unwrap()))
            }
            Backend::Simulated { node: node @ None, stores } => {
                *node = Some(SimulatedNode::start(config, stores, true).await)
            }
            _ => panic!("the node is running"),
        }
    }

    pub async fn client(&self) -> Client {
        client_builder()
            .url(format!("hstream://{}", self.address()))
            .set("retry_max_ms", 300)
            .unwrap()
            .connect()
            .await
            .unwrap()
    }

    /// Returns the listen address.
    pub fn address(&self) -> std::net::SocketAddr {
        net::local(self.port)
    }

    /// Stops the node and keeps its data.
    pub async fn stop(&mut self) {
        let timeout = Duration::from_secs(2);
        match &mut self.backend {
            Backend::Embedded { node, .. } => node.take().unwrap().shutdown(timeout).await,
            Backend::Simulated { node, .. } => node.take().unwrap().shutdown(timeout).await,
        }
    }

    /// Restarts the node with the same data and port.
    pub async fn start_again(&mut self) {
        self.launch(NodeConfig::default()).await;
    }

    /// Corrupts the batch that contains `content` and restarts the node.
    pub async fn start_damaged(&mut self, content: &[u8]) {
        let data = self.directory.path().join("data");
        let files = std::fs::read_dir(&data).unwrap().map(|entry| entry.unwrap().path());
        let logs = files.filter(|path| path.extension().is_some_and(|extension| extension == "log"));
        let mut damaged = false;
        for log in logs {
            let mut bytes = std::fs::read(&log).unwrap();
            if let Some(at) = bytes.windows(content.len()).position(|window| window == content) {
                bytes[at + content.len() / 2] ^= 1;
                std::fs::write(&log, &bytes).unwrap();
                damaged = true;
            }
        }
        assert!(damaged, "no log holds these bytes");
        self.launch(NodeConfig { serve_damaged_log: true, ..NodeConfig::default() }).await;
    }

    /// Creates a stream and returns its shards.
    pub async fn stream(&mut self, name: &str, shard_count: u32) -> Vec<u64> {
        let stream = api::Stream {
            stream_name: name.into(),
            replication_factor: 1,
            backlog_duration: 86_400,
            shard_count,
            ..Default::default()
        };
        self.wire.create_stream(stream).await.unwrap();
        let request = api::ListShardsRequest { stream_name: name.into() };
        let shards = self.wire.list_shards(request).await.unwrap().into_inner().shards;
        shards.into_iter().map(|shard| shard.shard_id).collect()
    }

    /// Like [`subscription`](Self::subscription), for tests that settle the records of a key in any order.
    pub async fn unordered_subscription(&mut self, id: &str, stream: &str) {
        self.subscription(id, stream).await;
        let changes = hstreamdb::admin::AlterSubscriptionOptions::new().order(hstreamdb::Order::None);
        self.client().await.alter_subscription(id, changes).await.unwrap();
    }

    /// Creates a subscription that starts at the oldest record.
    pub async fn subscription(&mut self, id: &str, stream: &str) {
        let subscription = api::Subscription {
            subscription_id: id.into(),
            stream_name: stream.into(),
            ack_timeout_seconds: 60,
            max_unacked_records: 100_000,
            offset: api::SpecialOffset::Earliest as i32,
            ..Default::default()
        };
        self.wire.create_subscription(subscription).await.unwrap();
    }

    /// Appends one batch; `records` are (key, payload).
    pub async fn append(
        &mut self,
        stream: &str,
        shard_id: u64,
        records: &[(&str, Vec<u8>)],
    ) -> Vec<RecordId> {
        let request =
            api::AppendRequest { stream_name: stream.into(), shard_id, records: Some(batch_of(records)) };
        let ids = self.wire.append(request).await.unwrap().into_inner().record_ids;
        ids.into_iter()
            .map(|id| RecordId { shard_id: id.shard_id, batch_id: id.batch_id, batch_index: id.batch_index })
            .collect()
    }

    /// Appends batches of `records` small records each.
    pub async fn append_batches(
        &mut self,
        stream: &str,
        shard: u64,
        batches: u32,
        records: u32,
    ) -> Vec<RecordId> {
        let mut ids = Vec::new();
        for batch in 0..batches {
            let records: Vec<_> = (0..records).map(|r| ("k", format!("{batch}/{r}").into_bytes())).collect();
            ids.extend(self.append(stream, shard, &records).await);
        }
        ids
    }
}

/// Encodes a batch; `records` are (key, payload).
pub fn batch_of(records: &[(&str, Vec<u8>)]) -> api::BatchedRecord {
    let records: Vec<_> = records
        .iter()
        .map(|(key, payload)| api::HStreamRecord {
            header: Some(api::HStreamRecordHeader { flag: 1, key: (*key).into(), ..Default::default() }),
            payload: payload.clone().into(),
        })
        .collect();
    api::BatchedRecord {
        batch_size: records.len() as u32,
        payload: api::BatchHStreamRecords { records }.encode_to_vec().into(),
        ..Default::default()
    }
}

/// Returns an address that refuses connections.
pub fn closed_address() -> std::net::SocketAddr {
    if net::is_simulated() {
        net::Listener::bind(0).unwrap().address()
    } else {
        net::local(hstream_testkit::free_port())
    }
}

/// Returns a builder for a client on the test's network. A simulated client has the default options. On the real clock,
/// the timeouts are so long that a busy machine does not look like a fault.
pub fn client_builder() -> ClientBuilder {
    if net::is_simulated() {
        return Client::builder().in_memory_connector(|port| async move { net::connect_in_memory(port) });
    }
    let builder =
        Client::builder().connect_timeout(HANG_TIMEOUT).unwrap().request_timeout(HANG_TIMEOUT).unwrap();
    builder.silence_timeout(HANG_TIMEOUT).unwrap()
}

/// Like `Client::connect`, with [`client_builder`].
pub async fn connect_to(url: &str) -> hstreamdb::Result<Client> {
    client_builder().url(url).connect().await
}

/// Awaits the future, and fails the test on timeout.
pub async fn soon<F: Future>(future: F) -> F::Output {
    let limit = if net::is_simulated() { WAIT_TIMEOUT } else { HANG_TIMEOUT };
    tokio::time::timeout(limit, future).await.unwrap_or_else(|_| panic!("nothing happened for {limit:?}"))
}
