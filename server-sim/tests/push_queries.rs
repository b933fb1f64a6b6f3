//! Tests of the `PushQuery` RPC and of the data that it keeps in the store.

use crate::support::*;
use bytes::Bytes;
use hstream_query::test_engine::TestEngine;
use hstream_server::auth::Tokens;
use hstream_server::cluster::ClusterConfig;
use hstream_server::net::Net;
use hstream_server::node::{Node, NodeConfig, Stores};
use hstream_server::store::Expect;
use hstream_server::store::disk::FaultDisk;
use hstream_server::store::embedded::{EmbeddedOptions, EmbeddedStore};
use hstream_testkit::free_port;
use hstreamdb_proto::api::*;
use hstreamdb_proto::extension::{PUSH_QUERY, PushQueryRequest, PushQueryResponse};
use serde_json::Value;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::transport::Channel;
use tonic::{Code, Request, Status, Streaming};

const SECRET: Bytes = Bytes::from_static(b"sixteen random b");
const SELECT: &str = "SELECT * FROM rows;";

/// A node with the stream `rows`, on a store that the test can inspect.
struct Fixture {
    store: EmbeddedStore,
    node: Node,
    shard: u64,
}

/// One open call.
struct Call {
    requests: mpsc::UnboundedSender<PushQueryRequest>,
    responses: Streaming<PushQueryResponse>,
}

async fn start_over(store: &EmbeddedStore, tokens: &[&str]) -> Node {
    let internal_port = free_port();
    let cluster = ClusterConfig {
        seed_nodes: vec![format!("127.0.0.1:{internal_port}")],
        lease: 5 * DEADLINE,
        ..ClusterConfig::default()
    };
    let (sql, tokens) = (Arc::new(TestEngine), Tokens::new(tokens.iter().map(|line| (*line).to_owned())));
    let config = NodeConfig { port: 0, internal_port, cluster, sql, tokens, ..NodeConfig::default() };
    let node = Node::start_over(config, Stores::of(store), Net::new()).await.unwrap();
    poll("it serves", async || node.is_ready()).await;
    node
}

impl Fixture {
    async fn new() -> Fixture {
        let store =
            EmbeddedStore::open(Arc::new(FaultDisk::new()), EmbeddedOptions::default()).await.unwrap();
        let node = start_over(&store, &[]).await;
        let shard = create(&mut connect(node.address().port()).await, "rows", 1).await[0];
        Fixture { store, node, shard }
    }

    async fn restart(self, tokens: &[&str]) -> Fixture {
        self.node.shutdown(Duration::from_secs(5)).await;
        Fixture { node: start_over(&self.store, tokens).await, ..self }
    }

    async fn append(&self, row: &str) {
        append(&mut connect(self.node.address().port()).await, self.shard, row).await;
    }

    async fn call(&self, token: &str, first: PushQueryRequest) -> Result<Call, Status> {
        let address = format!("http://127.0.0.1:{}", self.node.address().port());
        let mut grpc =
            tonic::client::Grpc::new(Channel::from_shared(address).unwrap().connect().await.unwrap());
        grpc.ready().await.unwrap();
        let (requests, receiver) = mpsc::unbounded_channel();
        let starts = !first.select.is_empty();
        requests.send(first).unwrap();
        let mut request = Request::new(UnboundedReceiverStream::new(receiver));
        request.metadata_mut().insert("authorization", format!("Basic {token}").parse().unwrap());
        let call = grpc.streaming(request, PUSH_QUERY.parse().unwrap(), tonic_prost::ProstCodec::default());
        let mut call = Call { requests, responses: call.await?.into_inner() };
        if starts {
            assert!(
                call.responses.message().await?.unwrap().received_records.is_empty(),
                "the columns come first"
            );
        }
        Ok(call)
    }

    /// The keys of the metadata that belong to queries or their hidden streams, and the number of shards.
    async fn stored(&self) -> (Vec<String>, usize) {
        let keys = self.store.meta().list("").await.unwrap().into_iter().map(|(key, _)| key);
        let is_of_query = |key: &String| key.contains("/.") || key.starts_with("query/task/");
        (keys.filter(is_of_query).collect(), self.store.log().shards().len())
    }

    /// The name of the only query, and the shard with its rows.
    async fn query(&self) -> (String, u64) {
        let (_, definition) = self.store.meta().list("query/def/").await.unwrap().remove(0);
        let (_, stream) = self.store.meta().list("stream/.results-").await.unwrap().remove(0);
        let json = |bytes: &[u8]| serde_json::from_slice::<Value>(bytes).unwrap();
        let id = json(&definition.value)["id"].as_str().unwrap().to_owned();
        (id, json(&stream.value)["shards"][0]["id"].as_u64().unwrap())
    }
}

impl Call {
    /// The rows of the next response, and the id of its last batch.
    async fn rows(&mut self) -> (Vec<String>, u64) {
        let response = tokio::time::timeout(DEADLINE, self.responses.message()).await.expect("rows come");
        let batches = response.unwrap().unwrap().received_records;
        (payloads(&batches), batches.last().unwrap().record_ids[0].batch_id)
    }
}

fn resume(received: u64) -> PushQueryRequest {
    PushQueryRequest { resume_token: SECRET, received, ..PushQueryRequest::default() }
}

fn start() -> PushQueryRequest {
    PushQueryRequest { select: SELECT.to_owned(), ..resume(0) }
}

#[tokio::test]
async fn one_call_starts_reads_and_closes_a_query_and_received_rows_are_not_kept() {
    let scene = Fixture::new().await;
    let mut call = scene.call("", start()).await.unwrap();
    scene.append("a").await;
    let (rows, received) = call.rows().await;
    assert_eq!(rows, ["a 1"]);
    scene.append("b").await;
    assert_eq!(call.rows().await.0, ["b 1"]);
    call.requests.send(PushQueryRequest { received, ..PushQueryRequest::default() }).unwrap();
    let (_, results) = scene.query().await;
    poll("the first row is deleted", async || scene.store.log().trim_point(results) == Ok(received + 1))
        .await;

    // A repeated start finds the existing query, and the unacknowledged row is redelivered.
    assert_eq!(scene.call("", start()).await.unwrap().rows().await.0, ["b 1"]);

    call.requests.send(PushQueryRequest { close: true, ..PushQueryRequest::default() }).unwrap();
    assert_eq!(call.responses.message().await.unwrap(), None);
    poll("nothing is left", async || scene.stored().await == (Vec::new(), 1)).await;
    assert_eq!(scene.call("", resume(received)).await.err().unwrap().code(), Code::NotFound);
    scene.call("", PushQueryRequest { close: true, ..resume(0) }).await.expect("closing twice is harmless");
}

#[tokio::test]
async fn rows_require_the_resume_token_and_the_read_right() {
    let scene = Fixture::new().await;
    let mut call = scene.call("", start()).await.unwrap();
    scene.append("a").await;
    call.rows().await;
    let (id, results) = scene.query().await;
    let mut client = connect(scene.node.address().port()).await;
    let read = ReadShardStreamRequest { shard_id: results, ..Default::default() };
    assert_eq!(client.read_shard_stream(read).await.unwrap_err().code(), Code::NotFound);
    assert!(client.get_query(GetQueryRequest { id: id.clone() }).await.is_err());
    for command in ["query list", &format!("query describe -i {id}"), "stream list", "stats stream appends"] {
        let answer =
            client.send_admin_command(AdminCommandRequest { command: format!("server {command}") }).await;
        let answer = answer.map(|answer| answer.into_inner().result).unwrap_or_default();
        assert!(!answer.contains("SELECT") && !answer.contains(".results-"), "{command}: {answer}");
    }
    let guessed = PushQueryRequest { resume_token: Bytes::from_static(b"another 16 bytes"), ..resume(0) };
    assert_eq!(scene.call("", guessed).await.err().unwrap().code(), Code::NotFound);
    let short = PushQueryRequest { resume_token: Bytes::from_static(b"short"), ..start() };
    assert_eq!(scene.call("", short).await.err().unwrap().code(), Code::InvalidArgument);

    drop((call, client));
    let scene = scene.restart(&["reader read:rows", "other read:clicks write manage"]).await;
    assert_eq!(scene.call("other", resume(0)).await.err().unwrap().code(), Code::PermissionDenied);
    assert_eq!(scene.call("reader", resume(0)).await.unwrap().rows().await.0, ["a 1"]);
}

#[tokio::test]
async fn abandoned_push_query_expires_with_its_stored_data() {
    let scene = Fixture::new().await;
    drop(scene.call("", start()).await.unwrap());
    let (meta, key) = (scene.store.meta(), format!("query/def/{}", scene.query().await.0));
    let make_older = async |seconds: u64| {
        let mut definition: Value =
            serde_json::from_slice(&meta.get(&key).await.unwrap().unwrap().value).unwrap();
        definition["created_ms"] = (definition["created_ms"].as_u64().unwrap() - seconds * 1000).into();
        meta.put(&key, definition.to_string().into(), Expect::Any).await.unwrap();
    };
    make_older(150).await;
    let scene = scene.restart(&[]).await;
    scene.append("a").await;
    let mut call = scene.call("", resume(0)).await.unwrap();
    assert_eq!(call.rows().await.0, ["a 1"]);

    // The call has renewed the query, so its age does not matter.
    make_older(600).await;
    scene.append("a").await;
    assert_eq!(call.rows().await.0, ["a 2"]);
    drop(call);

    let (used, _) = meta.list("query/used/").await.unwrap().remove(0);
    let long_ago = hstream_server::store::now_ms() - 241_000;
    poll("nothing is left", async || {
        // The node may renew the query once more before it notices that the call has ended.
        if meta.get(&used).await.unwrap().is_some_and(|found| found.value != long_ago.to_string()) {
            meta.put(&used, long_ago.to_string().into(), Expect::Any).await.unwrap();
        }
        scene.stored().await == (Vec::new(), 1)
    })
    .await;
}
