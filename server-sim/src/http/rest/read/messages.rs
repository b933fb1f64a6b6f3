//! Receives the messages of a streaming read over the loopback connection, and charges each before it arrives.
//!
//! The decoder of the gRPC library would receive a message first, and keep its buffer for the rest of the call.

use crate::http::memory::ResponseMemory;
use crate::http::problem::Problem;
use crate::http::rest::grpc_status::status_to_problem;
use crate::limits::{Charge, MAX_UNCHARGED_RESPONSE_BYTES};
use bytes::Bytes;
use futures::StreamExt as _;
use futures::future::BoxFuture;
use futures::stream::{BoxStream, try_unfold};
use hstreamdb_proto::api::ReceivedRecord;
use http_body::Body as _;
use parking_lot::Mutex;
use prost::Message;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use tonic::body::Body;
use tonic::transport::{Channel, Error};
use tonic::{Code, Response, Status, Streaming};
use tower::Service;

/// The compression flag and the length that precede each message.
const PREFIX_BYTES: usize = 5;

/// The batches of one message, and its charge.
pub(super) type Received = (Vec<ReceivedRecord>, Option<Charge>);
pub(super) type Messages = BoxStream<'static, Result<Received, Problem>>;

/// Takes the response body of a call away from the library.
#[derive(Clone, Default)]
pub(super) struct BodyTap(Arc<Mutex<Body>>);

impl BodyTap {
    /// Wraps the channel for that call.
    pub(super) fn on(&self, channel: Channel) -> TappedChannel {
        TappedChannel { channel, tap: self.clone() }
    }

    /// Returns the messages of the call. They are charged if there is a `memory`.
    pub(super) fn messages<T: Message + Default + 'static>(
        self,
        answer: Result<Response<Streaming<T>>, Status>,
        memory: Option<ResponseMemory>,
        batches: fn(T) -> Vec<ReceivedRecord>,
    ) -> Result<Messages, Status> {
        answer?;
        let decoder = Decoder { body: std::mem::take(&mut *self.0.lock()), rest: Bytes::new(), memory };
        let messages = try_unfold(decoder, move |mut decoder| async move {
            let Some((bytes, charge)) = decoder.next().await? else { return Ok::<_, Problem>(None) };
            let message = T::decode(bytes).map_err(|_| interrupted())?;
            Ok(Some(((batches(message), charge), decoder)))
        });
        Ok(messages.boxed())
    }
}

/// A channel whose response body goes to a [`BodyTap`].
pub(super) struct TappedChannel {
    channel: Channel,
    tap: BodyTap,
}

impl Service<http::Request<Body>> for TappedChannel {
    type Response = http::Response<Body>;
    type Error = Error;
    type Future = BoxFuture<'static, Result<Self::Response, Error>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Error>> {
        self.channel.poll_ready(context)
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        let response = self.channel.call(request);
        let tap = self.tap.clone();
        Box::pin(async move {
            let mut response = response.await?;
            std::mem::swap(response.body_mut(), &mut *tap.0.lock());
            Ok(response)
        })
    }
}

struct Decoder {
    body: Body,
    /// The unread part of the last frame.
    rest: Bytes,
    memory: Option<ResponseMemory>,
}

impl Decoder {
    async fn next(&mut self) -> Result<Option<(Bytes, Option<Charge>)>, Problem> {
        let Some(prefix) = self.read(PREFIX_BYTES).await? else { return Ok(None) };
        let len = u32::from_be_bytes(*prefix.last_chunk().ok_or_else(interrupted)?) as usize;
        let charge = match self.memory.as_ref().filter(|_| len > MAX_UNCHARGED_RESPONSE_BYTES) {
            Some(memory) => Some(memory.answer(len).await?),
            None => None,
        };
        Ok(Some((self.read(len).await?.ok_or_else(interrupted)?.into(), charge)))
    }

    /// Reads `len` bytes. Returns `None` if the call ends successfully instead.
    async fn read(&mut self, len: usize) -> Result<Option<Vec<u8>>, Problem> {
        let mut bytes = Vec::with_capacity(len);
        loop {
            bytes.extend_from_slice(&self.rest.split_to(self.rest.len().min(len - bytes.len())));
            if bytes.len() == len {
                return Ok(Some(bytes));
            }
            let frame = poll_fn(|context| Pin::new(&mut self.body).poll_frame(context)).await;
            match frame.ok_or_else(interrupted)?.map_err(status_to_problem)?.into_data() {
                Ok(data) => self.rest = data,
                Err(frame) => {
                    let status =
                        frame.trailers_ref().and_then(Status::from_header_map).ok_or_else(interrupted)?;
                    return if status.code() == Code::Ok { Ok(None) } else { Err(status_to_problem(status)) };
                }
            }
        }
    }
}

fn interrupted() -> Problem {
    status_to_problem(Status::unavailable(
        "the read was interrupted inside the server; continue after the last record",
    ))
}
