//! A stateless stub server that implements every rpc.
//!
//! It builds each response from the upstream descriptors, with every field set, and records the requests.

use anyhow::Result;
use hstreamdb_proto::{internal::PUBLIC_DESCRIPTORS, metadata};
use prost::Message as _;
use prost_reflect::{
    DescriptorPool, DynamicMessage, FieldDescriptor, Kind, MapKey, MessageDescriptor, ReflectMessage as _,
    Value,
};
use serde_json::{Map, Value as Json};
use std::{
    collections::HashMap,
    convert::Infallible,
    net::SocketAddr,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    task::{Context, Poll},
};
use tokio::{net::TcpListener, task::JoinHandle};
use tokio_stream::wrappers::TcpListenerStream;
use tonic::{
    Request, Response, Status,
    body::Body,
    codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder},
    codegen::{BoxFuture, http},
    metadata::MetadataValue,
    server::Grpc,
};

/// Clients call this to connect and in the background, so it is never rejected.
const DISCOVERY: &str = "DescribeCluster";
/// Clients call this with an empty message as a liveness probe.
const PROBE: &str = "Echo";
/// The non-retryable error for all other calls while the server is rejecting.
const REFUSAL: &str = r#"{"error":305,"extra":null,"message":"it is refused"}"#;

/// A unary rpc.
#[derive(Clone)]
struct Method {
    name: String,
    input: MessageDescriptor,
    output: MessageDescriptor,
}

/// Returns all rpcs by name.
fn methods() -> Result<HashMap<String, Method>> {
    let pool = DescriptorPool::decode(PUBLIC_DESCRIPTORS)?;
    let rpcs = pool.services().flat_map(|service| service.methods().collect::<Vec<_>>());
    let methods =
        rpcs.map(|rpc| Method { name: rpc.name().to_owned(), input: rpc.input(), output: rpc.output() });
    Ok(methods.map(|method| (method.name.clone(), method)).collect())
}

/// The running server, stopped on drop.
pub(super) struct SampleServer {
    shared: Arc<Shared>,
    task: JoinHandle<()>,
}

/// A recorded request: its rpc, its fields, and the metadata that extends the upstream protocol.
pub(super) type Sent = (String, Json, Vec<(String, String)>);

struct Shared {
    port: u16,
    methods: HashMap<String, Method>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    refuses: bool,
    sent: Vec<Sent>,
}

impl SampleServer {
    pub async fn start() -> Result<Self> {
        let methods = methods()?;
        let listener = TcpListener::bind(SocketAddr::from(([127, 0, 0, 1], 0))).await?;
        let port = listener.local_addr()?.port();
        let shared = Arc::new(Shared { port, methods, state: Mutex::default() });
        let service = Service(shared.clone());
        let task = tokio::spawn(async move {
            let connections = TcpListenerStream::new(listener);
            // Ends only when the task is aborted.
            let _ = tonic::transport::Server::builder().serve_with_incoming(service, connections).await;
        });
        Ok(SampleServer { shared, task })
    }

    pub fn address(&self) -> String {
        format!("127.0.0.1:{}", self.shared.port)
    }

    /// Sets whether later calls are rejected.
    pub fn refuse(&self, refuses: bool) {
        self.shared.state().refuses = refuses;
    }

    /// Returns and clears the recorded requests.
    pub fn take_sent(&self) -> Vec<Sent> {
        std::mem::take(&mut self.shared.state().sent)
    }
}

impl Drop for SampleServer {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Shared {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn answer(
        &self,
        method: &Method,
        request: Request<DynamicMessage>,
    ) -> Result<Response<DynamicMessage>, Status> {
        let mut response = Response::new(self.message(&method.output, request.get_ref()));
        let capabilities = MetadataValue::from_static(metadata::CAPABILITY_EDITION_2028);
        response.metadata_mut().insert(metadata::CAPABILITIES, capabilities);
        let is_probe = method.name == PROBE && request.get_ref().fields().next().is_none();
        if method.name == DISCOVERY || is_probe {
            return Ok(response);
        }
        let mut metadata: Vec<_> = request
            .metadata()
            .as_ref()
            .iter()
            .filter(|(name, _)| name.as_str().starts_with("x-hstream-"))
            .map(|(name, value)| (name.to_string(), String::from_utf8_lossy(value.as_bytes()).into_owned()))
            .collect();
        metadata.sort();
        let mut state = self.state();
        state.sent.push((method.name.clone(), fields(request.get_ref()), metadata));
        if state.refuses { Err(Status::failed_precondition(REFUSAL)) } else { Ok(response) }
    }

    /// Builds a message with every field set, using the first field of each oneof. Values from the request are echoed.
    fn message(&self, of: &MessageDescriptor, asked: &DynamicMessage) -> DynamicMessage {
        let mut message = DynamicMessage::new(of.clone());
        if of.full_name() == "google.protobuf.Struct" {
            // This type is recursive, so use a fixed value.
            let _ = message.merge(&*row().encode_to_vec());
            return message;
        }
        for field in of.fields() {
            if field.containing_oneof().is_none_or(|all| all.fields().next().as_ref() == Some(&field)) {
                message.set_field(&field, self.field(&field, asked));
            }
        }
        message
    }

    fn field(&self, field: &FieldDescriptor, asked: &DynamicMessage) -> Value {
        let (kind, name) = (field.kind(), field.name());
        if let (true, Some(entry)) = (field.is_map(), kind.as_message()) {
            let key = match self.value(&entry.map_entry_key_field(), name, asked) {
                Value::U64(id) => MapKey::U64(id),
                Value::String(text) => MapKey::String(text),
                other => panic!("unexpected map key type {other:?}"),
            };
            return Value::Map([(key, self.value(&entry.map_entry_value_field(), name, asked))].into());
        }
        let same = asked.descriptor().get_field_by_name(name).filter(|same| same.kind() == kind);
        match same.filter(|same| asked.has_field(same)) {
            Some(same) if same.cardinality() == field.cardinality() => asked.get_field(&same).into_owned(),
            _ if field.is_list() => Value::List(vec![self.value(field, name, asked)]),
            _ => self.value(field, name, asked),
        }
    }

    /// Builds one value. `name` determines its content.
    fn value(&self, field: &FieldDescriptor, name: &str, asked: &DynamicMessage) -> Value {
        let number = field.number();
        match field.kind() {
            Kind::Message(of) => Value::Message(self.message(&of, asked)),
            Kind::Enum(of) => Value::EnumNumber(of.values().nth(1).map_or(0, |value| value.number())),
            Kind::String => Value::String(text(name)),
            Kind::Bytes => Value::Bytes("bytes".into()),
            Kind::Bool => Value::Bool(true),
            Kind::Double => Value::F64(f64::from(number) + 0.5),
            Kind::Float => Value::F32(0.5),
            Kind::Uint32 | Kind::Fixed32 if name == "port" => Value::U32(self.port.into()),
            Kind::Uint32 | Kind::Fixed32 => Value::U32(1000 + number),
            Kind::Int32 | Kind::Sint32 | Kind::Sfixed32 => Value::I32(2000 + number as i32),
            Kind::Int64 | Kind::Sint64 | Kind::Sfixed64 => Value::I64(3000 + i64::from(number)),
            // Ids use all 64 bits, but counts do not.
            Kind::Uint64 | Kind::Fixed64 if names_something(name) => Value::U64(u64::MAX - u64::from(number)),
            Kind::Uint64 | Kind::Fixed64 => Value::U64(4000 + u64::from(number)),
        }
    }
}

/// Converts the fields that are set to JSON, for comparison and display.
fn fields(message: &DynamicMessage) -> Json {
    message
        .fields()
        .map(|(field, value)| (field.name().to_owned(), shown(value)))
        .collect::<Map<_, _>>()
        .into()
}

fn shown(value: &Value) -> Json {
    match value {
        Value::Message(message) => fields(message),
        Value::List(values) => values.iter().map(shown).collect(),
        // Parse embedded JSON, because its whitespace may differ.
        Value::String(text) => match serde_json::from_str(text) {
            Ok(Json::Object(members)) => members.into(),
            _ => text.as_str().into(),
        },
        Value::Bool(value) => (*value).into(),
        Value::U32(number) => (*number).into(),
        Value::U64(number) => (*number).into(),
        Value::I32(number) | Value::EnumNumber(number) => (*number).into(),
        Value::I64(number) => (*number).into(),
        other => format!("{other:?}").into(),
    }
}

fn names_something(field: &str) -> bool {
    field.ends_with("Id") || field.ends_with("_id") || field == "trimPoints"
}

/// Returns a string in the format that clients expect for this field.
fn text(field: &str) -> String {
    match field {
        "host" => "127.0.0.1".into(),
        "startHashRangeKey" => "0".into(),
        "endHashRangeKey" => u128::MAX.to_string(),
        "trimPoints" => "7-8-9".into(),
        // Listed policies must belong to the listed subscription.
        "subscription_id" => text("subscriptionId"),
        "type" => "SOURCE".into(),
        "status" => "RUNNING".into(),
        other => format!("{other} é"),
    }
}

/// Builds a query row with a value of every type.
fn row() -> prost_types::Struct {
    use prost_types::{ListValue, Struct, Value, value::Kind};
    let value = |kind| Value { kind: Some(kind) };
    let inner = Struct { fields: [("a_b".to_owned(), value(Kind::BoolValue(true)))].into() };
    let fields = [
        ("text", Kind::StringValue("é".into())),
        ("half", Kind::NumberValue(0.5)),
        ("whole", Kind::NumberValue(22.0)),
        ("nothing", Kind::NullValue(0)),
        ("list", Kind::ListValue(ListValue { values: vec![value(Kind::NumberValue(1.0))] })),
        ("object", Kind::StructValue(inner)),
    ];
    Struct { fields: fields.map(|(name, kind)| (name.to_owned(), value(kind))).into() }
}

#[derive(Clone)]
struct Service(Arc<Shared>);

impl tower::Service<http::Request<Body>> for Service {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<Self::Response, Infallible>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        let shared = self.0.clone();
        Box::pin(async move {
            let name = request.uri().path().rsplit('/').next().unwrap_or_default();
            let Some(method) = shared.methods.get(name).cloned() else {
                return Ok(Status::unimplemented(name).into_http());
            };
            let codec = MessageCodec(method.input.clone());
            let answer = tower::service_fn(move |request| {
                let answer = shared.answer(&method, request);
                async move { answer }
            });
            Ok(Grpc::new(codec).unary(answer, request).await)
        })
    }
}

/// A codec for dynamic messages. The descriptor is that of the request.
struct MessageCodec(MessageDescriptor);

impl Codec for MessageCodec {
    type Encode = DynamicMessage;
    type Decode = DynamicMessage;
    type Encoder = MessageCodec;
    type Decoder = MessageCodec;

    fn encoder(&mut self) -> MessageCodec {
        MessageCodec(self.0.clone())
    }

    fn decoder(&mut self) -> MessageCodec {
        MessageCodec(self.0.clone())
    }
}

impl Encoder for MessageCodec {
    type Item = DynamicMessage;
    type Error = Status;

    fn encode(&mut self, message: DynamicMessage, into: &mut EncodeBuf<'_>) -> Result<(), Status> {
        message.encode(into).map_err(|error| Status::internal(error.to_string()))
    }
}

impl Decoder for MessageCodec {
    type Item = DynamicMessage;
    type Error = Status;

    fn decode(&mut self, from: &mut DecodeBuf<'_>) -> Result<Option<DynamicMessage>, Status> {
        let message = DynamicMessage::decode(self.0.clone(), from);
        message.map(Some).map_err(|error| Status::invalid_argument(error.to_string()))
    }
}
