//! Tests every RPC and HTTP path with a token that has all rights on other streams and none on the target.
//!
//! The calls come from the protocol descriptor and `/openapi.json`, so new calls are covered automatically.

use crate::http::{ask, with_http};
use crate::support::*;
use axum::http::Method;
use bytes::{Buf as _, BufMut as _, Bytes};
use hstream_server::auth::Tokens;
use hstream_server::node::NodeConfig;
use hstreamdb_proto::annotations::{APPEND_ANNOTATED, AnnotatedBatch, AppendAnnotatedRequest};
use hstreamdb_proto::api::*;
use hstreamdb_proto::extension::{
    APPEND_BATCHES, AppendBatchesRequest, EXECUTE, EXECUTE_WITH_PARAMETERS, ExecuteWithParametersRequest,
    OPEN_PRODUCER, OpenProducerRequest, PUSH_QUERY, PushQueryRequest, READ_SHARDS, ReadShardsRequest, SELECT,
    SelectRequest, ShardBatch,
};
use prost::Message as _;
use prost_reflect::{
    DescriptorPool, DynamicMessage, FieldDescriptor, Kind, MessageDescriptor, Value as Field,
};
use serde_json::{Map, Value, json};
use std::time::Duration;
use tonic::client::Grpc;
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic::metadata::{Ascii, MetadataValue};
use tonic::transport::Channel;
use tonic::{Code, Request, Status};

const OWNER: &str = "Basic owner";
const GUEST: &str = "Basic guest";
/// Appears in every name that the guest must not access.
const PRIVATE: &str = "private";
/// Calls whose responses only echo the request.
const REPEAT: [&str; 6] =
    ["Echo", "LookupShard", "LookupSubscription", "LookupShardReader", "CheckSubscriptionExist", "ParseSql"];

/// A codec that passes messages as raw bytes.
#[derive(Debug, Clone, Copy, Default)]
struct Raw;

impl Codec for Raw {
    type Encode = Bytes;
    type Decode = Bytes;
    type Encoder = Raw;
    type Decoder = Raw;

    fn encoder(&mut self) -> Raw {
        Raw
    }

    fn decoder(&mut self) -> Raw {
        Raw
    }
}

impl Encoder for Raw {
    type Item = Bytes;
    type Error = Status;

    fn encode(&mut self, item: Bytes, into: &mut EncodeBuf<'_>) -> Result<(), Status> {
        into.put(item);
        Ok(())
    }
}

impl Decoder for Raw {
    type Item = Bytes;
    type Error = Status;

    fn decode(&mut self, from: &mut DecodeBuf<'_>) -> Result<Option<Bytes>, Status> {
        Ok(Some(from.copy_to_bytes(from.remaining())))
    }
}

/// A client that sends a token.
struct Caller {
    channel: Channel,
    token: MetadataValue<Ascii>,
}

impl Caller {
    async fn new(node: &TestNode, token: &'static str) -> Caller {
        let address = format!("http://127.0.0.1:{}", node.node.address().port());
        let channel = Channel::from_shared(address).unwrap().connect().await.unwrap();
        Caller { channel, token: MetadataValue::from_static(token) }
    }

    /// Sends one message and returns all responses as one string.
    async fn call(&self, path: &str, message: Bytes) -> Result<String, Status> {
        let mut grpc = Grpc::new(self.channel.clone());
        grpc.ready().await.unwrap();
        let mut request = Request::new(futures::stream::iter([message]));
        request.metadata_mut().insert("authorization", self.token.clone());
        let answer = async {
            let mut answers = grpc.streaming(request, path.parse().unwrap(), Raw).await?.into_inner();
            let mut whole = String::new();
            while let Some(answer) = answers.message().await? {
                whole += &String::from_utf8_lossy(&answer);
            }
            Ok(whole)
        };
        tokio::time::timeout(DEADLINE, answer).await.unwrap_or_else(|_| panic!("{path}: no answer"))
    }
}

/// Builds a message about the private stream, choosing a plausible value for each field from its name and type.
fn about(message: &MessageDescriptor, shard: u64, depth: usize) -> DynamicMessage {
    let mut filled = DynamicMessage::new(message.clone());
    for field in message.fields() {
        let is_first = |field: &FieldDescriptor| {
            field
                .containing_oneof()
                .is_none_or(|one| one.fields().next().is_some_and(|first| first == *field))
        };
        if depth > 4 || field.is_map() || !is_first(&field) {
            continue;
        }
        let value = value(&field, shard, depth);
        filled.set_field(&field, if field.is_list() { Field::List(vec![value]) } else { value });
    }
    filled
}

fn value(field: &FieldDescriptor, shard: u64, depth: usize) -> Field {
    let name = field.name().to_lowercase();
    match field.kind() {
        Kind::String if name.contains("recordid") || name.contains("record_id") => {
            Field::String(format!("{shard}-1-0"))
        }
        Kind::String if name == "type" => Field::String("SINK".into()),
        Kind::String if name == "stmt_text" => Field::String(r#"DROP STREAM "private-stream";"#.into()),
        Kind::String if name == "sql" => {
            let creates = field.parent_message().name().starts_with("CreateQuery");
            let head = if creates { "CREATE STREAM copy AS" } else { "" };
            Field::String(format!(r#"{head} SELECT * FROM "private-stream";"#))
        }
        // This field names a time series.
        Kind::String if name == "method" => Field::String("appends".into()),
        Kind::String if name.contains("sub") => Field::String("private-sub".into()),
        Kind::String if name.contains("reader") => Field::String("private-reader".into()),
        Kind::String => Field::String("private-stream".into()),
        Kind::Bytes => Field::Bytes(Bytes::from_static(b"private")),
        Kind::Message(message) => Field::Message(about(&message, shard, depth + 1)),
        Kind::Enum(_) => Field::EnumNumber(0),
        Kind::Bool => Field::Bool(true),
        Kind::Uint64 | Kind::Fixed64 => Field::U64(if name.contains("shard") { shard } else { 1 }),
        Kind::Uint32 | Kind::Fixed32 => Field::U32(1),
        Kind::Int64 | Kind::Sint64 | Kind::Sfixed64 => Field::I64(1),
        Kind::Int32 | Kind::Sint32 | Kind::Sfixed32 => Field::I32(1),
        Kind::Double => Field::F64(1.0),
        Kind::Float => Field::F32(1.0),
    }
}

/// Starts a node with a stream, a subscription, a reader and a record. Also returns the shard id.
async fn start(dir: &tempfile::TempDir) -> (TestNode, u64) {
    let tokens = Tokens::new(
        [
            "owner",
            "guest name=guest read:open-* write:open-* manage:open-*",
            "analyst name=analyst read-only",
        ]
        .map(str::to_owned),
    );
    let node = TestNode::start_with(NodeConfig { tokens, ..with_http(dir.path()) }).await;
    let port = node.node.http_address().unwrap();
    for (path, body) in [
        ("/v1/streams", json!({"stream_name": "private-stream"})),
        ("/v1/streams/private-stream/records", json!({"data": "private"})),
        ("/v1/subscriptions", json!({"subscription_id": "private-sub", "stream_name": "private-stream"})),
    ] {
        let headers = [("authorization", OWNER), ("content-type", "application/json")];
        let answer = ask(port, Method::POST, path, &headers, &body.to_string()).await;
        assert!(answer.status.is_success(), "{path}: {}", answer.body);
    }
    let owner = Caller::new(&node, OWNER).await;
    let shards = ListShardsRequest { stream_name: "private-stream".into() };
    let mut request = Request::new(shards);
    request.metadata_mut().insert("authorization", owner.token.clone());
    let shard = node.client.clone().list_shards(request).await.unwrap().into_inner().shards[0].shard_id;
    let reader = CreateShardReaderRequest {
        stream_name: "private-stream".into(),
        reader_id: "private-reader".into(),
        shard_id: shard,
        shard_offset: Some(ShardOffset {
            offset: Some(shard_offset::Offset::SpecialOffset(SpecialOffset::Earliest as i32)),
        }),
        timeout: 10,
    };
    owner.call("/hstream.server.HStreamApi/CreateShardReader", reader.encode_to_vec().into()).await.unwrap();
    (node, shard)
}

/// Returns all state visible to the owner, to check that a guest has not changed it.
async fn state(node: &TestNode) -> String {
    let port = node.node.http_address().unwrap();
    let mut seen = String::new();
    for path in ["/v1/streams", "/v1/subscriptions", "/v1/streams/private-stream/records?from=earliest"] {
        seen += &ask(port, Method::GET, path, &[("authorization", OWNER)], "").await.body;
    }
    assert!(seen.contains("private-stream") && seen.contains("private-sub"), "{seen}");
    seen
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rpcs_neither_reveal_nor_change_a_forbidden_stream() {
    let dir = tempfile::tempdir().unwrap();
    let (node, shard) = start(&dir).await;
    let before = state(&node).await;
    let (guest, stranger) = (Caller::new(&node, GUEST).await, Caller::new(&node, "Basic wrong").await);
    let pool = DescriptorPool::decode(hstreamdb_proto::internal::PUBLIC_DESCRIPTORS).unwrap();
    let services = pool.services().flat_map(|service| service.methods().collect::<Vec<_>>());
    // The streaming extensions and statements with parameters need valid requests, which follow below.
    let mut calls: Vec<(String, Bytes)> = services
        .filter(|method| method.parent_service().name() == "HStreamApi" || !method.is_server_streaming())
        .filter(|method| !matches!(method.name(), "ExecuteWithParameters" | "Execute"))
        .map(|method| {
            let message = about(&method.input(), shard, 0);
            (
                format!("/{}/{}", method.parent_service().full_name(), method.name()),
                message.encode_to_vec().into(),
            )
        })
        .collect();
    assert!(calls.len() > 80, "{calls:?}");
    let batch = ShardBatch { shard_id: shard, records: Bytes::from_static(b"private"), ..Default::default() };
    let read = ReadShardStreamRequest { shard_id: shard, ..Default::default() };
    let batches = vec![AnnotatedBatch { batch: Some(batch.clone()), skipped_sequences: 0 }];
    calls.push((APPEND_ANNOTATED.into(), AppendAnnotatedRequest { batches }.encode_to_vec().into()));
    calls.push((APPEND_BATCHES.into(), AppendBatchesRequest { batches: vec![batch] }.encode_to_vec().into()));
    calls.push((READ_SHARDS.into(), ReadShardsRequest { reads: vec![read] }.encode_to_vec().into()));
    let select = "SELECT * FROM \"private-stream\";".to_owned();
    let push = PushQueryRequest { resume_token: Bytes::from_static(&[7; 16]), select, ..Default::default() };
    calls.push((PUSH_QUERY.into(), push.encode_to_vec().into()));
    let select = SelectRequest { sql: push.select, ..Default::default() };
    calls.push((SELECT.into(), select.encode_to_vec().into()));
    let (sql, parameters) = ("INSERT INTO \"private-stream\" (n) VALUES ($1)".into(), "[1]".into());
    let insert: Bytes = ExecuteWithParametersRequest { sql, parameters }.encode_to_vec().into();
    assert_eq!(
        guest.call(EXECUTE_WITH_PARAMETERS, insert.clone()).await.unwrap_err().code(),
        Code::PermissionDenied
    );
    calls.push((EXECUTE.into(), insert.clone()));
    calls.push((EXECUTE_WITH_PARAMETERS.into(), insert));
    let (stream_name, producer_name) = ("private-stream".into(), "job".into());
    let open: Bytes = OpenProducerRequest { stream_name, producer_name, instance: 1 }.encode_to_vec().into();
    assert_eq!(guest.call(OPEN_PRODUCER, open.clone()).await.unwrap_err().code(), Code::PermissionDenied);
    calls.push((OPEN_PRODUCER.into(), open));
    let mut denied = 0;
    for (path, message) in calls {
        let refused = stranger.call(&path, message.clone()).await.unwrap_err();
        assert_eq!(refused.code(), Code::Unauthenticated, "{path}: {refused}");
        match guest.call(&path, message).await {
            Err(refused) => {
                let expected = [Code::PermissionDenied, Code::Unimplemented, Code::NotFound, Code::Internal];
                assert!(expected.contains(&refused.code()), "{path}: {refused}");
                denied += usize::from(refused.code() == Code::PermissionDenied);
            }
            Ok(_) if REPEAT.iter().any(|call| path.ends_with(call)) => {}
            Ok(answer) if path == APPEND_BATCHES || path == APPEND_ANNOTATED => {
                assert!(answer.contains("may not write"), "{answer}")
            }
            Ok(answer) => assert!(!answer.contains(PRIVATE), "{path}: {answer}"),
        }
    }
    assert!(denied > 20, "only {denied} calls were refused for want of a right");
    assert_eq!(state(&node).await, before);
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn admin_commands_neither_reveal_nor_change_a_forbidden_stream() {
    let dir = tempfile::tempdir().unwrap();
    let (node, _) = start(&dir).await;
    let before = state(&node).await;
    let guest = Caller::new(&node, GUEST).await;
    for (command, is_refused) in [
        ("stream list", false),
        ("stream describe private-stream", true),
        ("stream create private-new", true),
        ("stream delete --force private-stream", true),
        ("sub list", false),
        ("sub describe private-sub", true),
        ("sub create private-new --stream private-stream", true),
        ("sub delete --force private-sub", true),
        ("sub deleteall --force", true),
        ("stats stream_counter append_total", false),
        ("stats stream appends", false),
        ("stats subscription_counter send_out_records", false),
        ("reset-stats", true),
        ("connector list", false),
        ("meta list -r subscription", false),
        ("meta get -r subscription -i private-sub", true),
        ("meta info", true),
        ("meta clean-connectors", true),
        ("init", true),
    ] {
        let request = AdminCommandRequest { command: format!("server {command}") }.encode_to_vec();
        match guest.call("/hstream.server.HStreamApi/SendAdminCommand", request.into()).await {
            Ok(answer) => assert!(!is_refused && !answer.contains(PRIVATE), "{command}: {answer}"),
            Err(refused) => {
                assert_eq!(
                    (refused.code(), is_refused),
                    (Code::PermissionDenied, true),
                    "{command}: {refused}"
                );
            }
        }
    }
    assert_eq!(state(&node).await, before);
    node.stop().await;
}

/// Builds a request body about the private stream from an OpenAPI schema.
fn body(document: &Value, schema: &Value) -> Value {
    if let Some(reference) = schema["$ref"].as_str() {
        return body(document, document.pointer(reference.trim_start_matches('#')).unwrap());
    }
    for choice in ["oneOf", "anyOf", "allOf"] {
        if let Some(choices) = schema[choice].as_array() {
            let other = choices.iter().find(|one| one["type"] != "null");
            return other.map_or(Value::Null, |one| body(document, one));
        }
    }
    let kind = schema["type"].as_str().or_else(|| schema["type"][0].as_str()).unwrap_or("string");
    match kind {
        "object" => {
            let members = schema["properties"].as_object().into_iter().flatten();
            let needed = |name: &str| {
                schema["required"].as_array().is_some_and(|all| all.iter().any(|one| one == name))
            };
            let members = members.filter(|(name, _)| needed(name));
            Value::Object(
                members.map(|(name, schema)| (name.clone(), body(document, schema))).collect::<Map<_, _>>(),
            )
        }
        "array" => json!([body(document, &schema["items"])]),
        "integer" | "number" => json!(1),
        "boolean" => json!(true),
        _ => schema["enum"][0].as_str().map_or_else(|| json!("private-stream"), |first| json!(first)),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn http_paths_neither_reveal_nor_change_a_forbidden_stream() {
    let dir = tempfile::tempdir().unwrap();
    let (node, shard) = start(&dir).await;
    let before = state(&node).await;
    let port = node.node.http_address().unwrap();
    let document = ask(port, Method::GET, "/openapi.json", &[("authorization", OWNER)], "").await.body;
    let document: Value = serde_json::from_str(&document).unwrap();
    let mut requests = Vec::new();
    for (path, methods) in document["paths"].as_object().unwrap() {
        for (method, operation) in methods.as_object().unwrap() {
            let Ok(method) = method.to_uppercase().parse::<Method>() else { continue };
            let schema = &operation["requestBody"]["content"]["application/json"]["schema"];
            let body = if schema.is_null() { String::new() } else { body(&document, schema).to_string() };
            requests.push((method, path.clone(), body));
        }
    }
    assert!(requests.len() > 25, "{requests:?}");
    let console = [
        "/metrics",
        "/console/overview",
        "/console/streams",
        "/console/streams/{name}",
        "/console/streams/{name}/records",
        "/console/streams/{name}/charts",
        "/console/streams/{name}/trim-preview?before=latest",
        "/console/subscriptions/{subscription}/charts",
        "/console/subscriptions/{subscription}/seek-preview?to=earliest",
        "/console/records/{id}",
        "/console/subscriptions",
        "/console/subscriptions/{subscription}",
        "/console/connectors",
    ];
    requests.extend(console.map(|path| (Method::GET, path.to_owned(), String::new())));
    requests.push((Method::POST, "/console/streams/{name}/search".to_owned(), "{}".to_owned()));
    for (method, path, body) in requests {
        let mut named = path.clone();
        while let Some((before, rest)) = named.split_once('{') {
            let (name, after) = rest.split_once('}').unwrap();
            let is_subscription = before.ends_with("/subscriptions/") || name.contains("sub");
            let value = match name {
                _ if is_subscription => "private-sub".to_owned(),
                "id" if before.ends_with("/records/") => format!("{shard}-1-0"),
                _ if name.contains("shard") => shard.to_string(),
                _ => "private-stream".to_owned(),
            };
            named = format!("{before}{value}{after}");
        }
        let headers = |token| [("authorization", token), ("content-type", "application/json")];
        let unknown = ask(port, method.clone(), &named, &headers("Basic wrong"), &body).await;
        // A webhook needs a signature, and no token replaces it.
        let is_webhook = path.starts_with("/v1/webhooks/");
        assert_eq!(unknown.status, if is_webhook { 403 } else { 401 }, "{method} {named}");
        if is_webhook {
            let owner = ask(port, method.clone(), &named, &headers(OWNER), &body).await;
            assert_eq!((owner.status, owner.body), (unknown.status, unknown.body), "{method} {named}");
        }
        let answer = ask(port, method.clone(), &named, &headers(GUEST), &body).await;
        if answer.status.is_success() {
            assert!(!answer.body.contains(PRIVATE), "{method} {named}: {}", answer.body);
        } else {
            assert!(
                [400, 403, 404, 501].contains(&answer.status.as_u16()),
                "{method} {named}: {}",
                answer.body
            );
        }
    }
    assert_eq!(state(&node).await, before);
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn requests_within_the_rights_of_the_token_succeed() {
    let dir = tempfile::tempdir().unwrap();
    let (node, _) = start(&dir).await;
    let port = node.node.http_address().unwrap();
    let guest = async |method: Method, path: &str, body: Value| {
        let headers = [("authorization", GUEST), ("content-type", "application/json")];
        let answer = ask(port, method, path, &headers, &body.to_string()).await;
        assert!(answer.status.is_success(), "{path}: {}", answer.body);
        answer.body
    };
    guest(Method::POST, "/v1/streams", json!({"stream_name": "open-1"})).await;
    guest(Method::POST, "/v1/streams/open-1/records", json!({"data": "hello"})).await;
    assert!(
        guest(Method::GET, "/v1/streams/open-1/records?from=earliest", json!(null)).await.contains("hello")
    );
    guest(Method::POST, "/v1/subscriptions", json!({"subscription_id": "mine", "stream_name": "open-1"}))
        .await;
    let listed = guest(Method::GET, "/v1/streams", json!(null)).await;
    assert!(listed.contains("open-1") && !listed.contains(PRIVATE), "{listed}");
    guest(Method::DELETE, "/v1/subscriptions/mine", json!(null)).await;
    guest(Method::DELETE, "/v1/streams/open-1", json!(null)).await;
    node.node.shutdown(Duration::from_secs(5)).await;
}

/// The SQL tests cover the other long-running calls. Our client ends a read by key at the current tail.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_read_by_key_ends_when_its_token_loses_the_right() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("tokens");
    std::fs::write(&path, "owner\nguest name=guest read:orders,clicks\n").unwrap();
    let tokens = Tokens::with_file([], path.clone()).unwrap();
    let config = NodeConfig { tokens: tokens.clone(), ..with_http(&dir.path().join("data")) };
    let mut node = TestNode::start_with(config).await;
    let mut request = Request::new(stream("orders", 1));
    request.metadata_mut().insert("authorization", MetadataValue::from_static(OWNER));
    node.client.create_stream(request).await.unwrap();
    let mut request = Request::new(ListShardsRequest { stream_name: "orders".into() });
    request.metadata_mut().insert("authorization", MetadataValue::from_static(OWNER));
    let shard_id = node.client.list_shards(request).await.unwrap().into_inner().shards[0].shard_id;

    let first = ReadStreamByKeyRequest {
        reader_id: "r".into(),
        stream_name: "orders".into(),
        key: "k".into(),
        read_record_count: 1,
        until: at_record(RecordId { shard_id, batch_id: u64::MAX / 2, batch_index: 0 }),
        ..Default::default()
    };
    // One call names its stream before the right is revoked, and the other names it afterwards.
    let mut calls = Vec::new();
    for is_early in [true, false] {
        let (sender, receiver) = tokio::sync::mpsc::unbounded_channel();
        if is_early {
            sender.send(first.clone()).unwrap();
        }
        let mut request = Request::new(tokio_stream::wrappers::UnboundedReceiverStream::new(receiver));
        request.metadata_mut().insert("authorization", MetadataValue::from_static(GUEST));
        calls.push((is_early, sender, node.client.read_stream_by_key(request).await.unwrap().into_inner()));
    }
    std::fs::write(&path, "owner\nguest name=guest read:clicks\n").unwrap();
    tokens.reload().unwrap();
    for (is_early, sender, mut responses) in calls {
        if !is_early {
            sender.send(first.clone()).unwrap();
        }
        let ended =
            tokio::time::timeout(DEADLINE, responses.message()).await.expect("the call ends").unwrap_err();
        assert!(ended.message().contains("guest may not read orders"), "{ended}");
    }
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn read_only_reads_records_and_moves_no_position() {
    const ANALYST: &str = "Basic analyst";
    let dir = tempfile::tempdir().unwrap();
    let (node, shard) = start(&dir).await;
    let (port, analyst) = (node.node.http_address().unwrap(), Caller::new(&node, ANALYST).await);
    for path in ["streams/private-stream/records?from=earliest", "subscriptions/private-sub/status"] {
        let answer = ask(port, Method::GET, &format!("/v1/{path}"), &[("authorization", ANALYST)], "").await;
        assert!(answer.status.is_success(), "{path}: {}", answer.body);
    }
    let pool = DescriptorPool::decode(hstreamdb_proto::internal::PUBLIC_DESCRIPTORS).unwrap();
    let changes = ["Create", "Delete", "Seek", "Alter", "Redrive"].map(|verb| format!("{verb}Subscription"));
    let others = ["StreamingFetch", "CreateShardReader", "ReadShard", "DeleteShardReader"].map(str::to_owned);
    for name in changes.into_iter().chain(others) {
        let method =
            pool.services().find_map(|service| service.methods().find(|one| one.name() == name)).unwrap();
        let path = format!("/{}/{name}", method.parent_service().full_name());
        let refused =
            analyst.call(&path, about(&method.input(), shard, 0).encode_to_vec().into()).await.unwrap_err();
        assert!(
            refused.code() == Code::PermissionDenied && refused.message().contains("read-only"),
            "{name}: {refused}"
        );
    }
    node.stop().await;
}
