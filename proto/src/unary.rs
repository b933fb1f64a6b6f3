//! A type-erased codec for unary calls, which reduces compile time and code size.
//!
//! tonic's code is monomorphised for each pair of request and response types, and the protocol has 66 unary calls.
//! With this module the generated clients and servers share one copy. `tests/generated.rs` rewrites them to use it.

use bytes::{Buf as _, Bytes};
use prost::{EncodeError, Message};
use std::future::ready;
use tonic::body::Body;
use tonic::client::{Grpc, GrpcService};
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic::codegen::http::uri::PathAndQuery;
use tonic::codegen::{Body as HttpBody, BoxFuture, StdError};
use tonic::server::UnaryService;
use tonic::{Request, Response, Status};

/// An outgoing message of any type.
pub(crate) type Outgoing = Box<dyn Encode>;

/// The dyn-compatible part of [`Message`].
pub(crate) trait Encode: Send + Sync {
    fn write_to(&self, buffer: &mut EncodeBuf<'_>) -> Result<(), EncodeError>;
}

impl<M: Message> Encode for M {
    fn write_to(&self, buffer: &mut EncodeBuf<'_>) -> Result<(), EncodeError> {
        self.encode(buffer)
    }
}

/// A codec that encodes any message and leaves received messages encoded. It copies no more than a typed codec.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Untyped;

impl Codec for Untyped {
    type Encode = Outgoing;
    type Decode = Bytes;
    type Encoder = Untyped;
    type Decoder = Untyped;

    fn encoder(&mut self) -> Untyped {
        Untyped
    }

    fn decoder(&mut self) -> Untyped {
        Untyped
    }
}

impl Encoder for Untyped {
    type Item = Outgoing;
    type Error = Status;

    fn encode(&mut self, message: Outgoing, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        message.write_to(buffer).map_err(|error| Status::internal(error.to_string()))
    }
}

impl Decoder for Untyped {
    type Item = Bytes;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<Bytes>, Status> {
        Ok(Some(buffer.copy_to_bytes(buffer.remaining())))
    }
}

/// Erases the type of a client's request for [`Untyped`].
pub(crate) fn request<M: Message + 'static>(request: Request<M>) -> Request<Outgoing> {
    request.map(|message| Box::new(message) as Outgoing)
}

/// Decodes a response that a client received through [`Untyped`].
pub(crate) fn response<M: Message + Default>(response: Response<Bytes>) -> Result<Response<M>, Status> {
    let (metadata, encoded, extensions) = response.into_parts();
    Ok(Response::from_parts(metadata, decode(encoded)?, extensions))
}

/// A connection on which gRPC calls can be made.
pub trait Transport:
    GrpcService<Body, ResponseBody: HttpBody<Data = Bytes, Error: Into<StdError> + Send> + Send + 'static>
{
}

impl<T> Transport for T where
    T: GrpcService<Body, ResponseBody: HttpBody<Data = Bytes, Error: Into<StdError> + Send> + Send + 'static>
{
}

/// Makes the unary call with this path.
///
/// # Errors
/// The server's status, or that of the transport.
pub async fn call_unary<T: Transport, Q: Message + 'static, R: Message + Default>(
    grpc: &mut Grpc<T>,
    path: &'static str,
    message: Request<Q>,
) -> Result<Response<R>, Status> {
    grpc.ready().await.map_err(|error| Status::from_error(error.into()))?;
    response(grpc.unary(request(message), PathAndQuery::from_static(path), Untyped).await?)
}

/// The type-erased server handler of one call, for [`Untyped`].
pub(crate) struct Handler(Box<dyn FnMut(Request<Bytes>) -> Answer + Send>);

type Answer = BoxFuture<Response<Outgoing>, Status>;

impl Handler {
    pub(crate) fn of<M, S>(mut service: S) -> Handler
    where
        M: Message + Default,
        S: UnaryService<M, Response: Message + 'static, Future: Send + 'static> + Send + 'static,
    {
        Handler(Box::new(move |request| {
            let (metadata, extensions, encoded) = request.into_parts();
            let answer = match decode(encoded) {
                Ok(message) => service.call(Request::from_parts(metadata, extensions, message)),
                Err(status) => return refusal(status),
            };
            Box::pin(async move { Ok(answer.await?.map(|message| Box::new(message) as Outgoing)) })
        }))
    }
}

impl UnaryService<Bytes> for Handler {
    type Response = Outgoing;
    type Future = Answer;

    fn call(&mut self, request: Request<Bytes>) -> Answer {
        (self.0)(request)
    }
}

fn refusal(status: Status) -> Answer {
    Box::pin(ready(Err(status)))
}

/// Decodes a message. gRPC specifies INTERNAL for a message that cannot be parsed.
fn decode<M: Message + Default>(encoded: Bytes) -> Result<M, Status> {
    M::decode(encoded).map_err(|error| Status::internal(error.to_string()))
}
