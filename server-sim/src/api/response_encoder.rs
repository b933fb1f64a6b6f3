//! Encodes streamed responses into buffers that are freed once they are sent.
//!
//! The encoder of the gRPC library keeps the buffer of its last message for the rest of the call, outside any budget. A
//! handler therefore gives the library an empty stream, and passes the real body beside it.

use bytes::{BufMut as _, Bytes};
use futures::StreamExt as _;
use futures::stream::{self, BoxStream};
use http::HeaderMap;
use http_body::Frame;
use parking_lot::Mutex;
use prost::Message;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use tonic::body::Body;
use tonic::{Response, Status};

/// The compression flag and the length that precede each message.
const PREFIX_BYTES: usize = 5;
/// Messages that are ready share a buffer until it has this size.
const MAX_SHARED_BYTES: usize = 32 << 10;

type Messages<T> = BoxStream<'static, Result<T, Status>>;

/// Carries a body from the handler to [`with_encoded_body`].
#[derive(Clone)]
struct EncodedBody(Arc<Mutex<Body>>);

/// Moves the messages of a response into a body of their own. It must be the handler's last change of the stream.
pub(super) fn encoded<T: Message + 'static>(mut response: Response<Messages<T>>) -> Response<Messages<T>> {
    let messages = std::mem::replace(response.get_mut(), stream::empty().boxed());
    let body = Body::new(Encoder { messages: Some(messages), end: None });
    response.extensions_mut().insert(EncodedBody(Arc::new(Mutex::new(body))));
    response
}

/// Installs the body that [`encoded`] has left, if there is one.
pub(crate) fn with_encoded_body(mut response: http::Response<Body>) -> http::Response<Body> {
    if let Some(EncodedBody(body)) = response.extensions_mut().remove() {
        std::mem::swap(response.body_mut(), &mut *body.lock());
    }
    response
}

struct Encoder<T> {
    /// `None` once the stream has ended.
    messages: Option<Messages<T>>,
    /// The status for the trailers, until they are sent.
    end: Option<Status>,
}

impl<T: Message> http_body::Body for Encoder<T> {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let mut ready = Vec::new();
        let mut bytes = 0;
        while bytes < MAX_SHARED_BYTES
            && let Some(Poll::Ready(next)) = self.messages.as_mut().map(|all| all.poll_next_unpin(context))
        {
            match next.unwrap_or_else(|| Err(Status::ok(""))) {
                Ok(message) => {
                    let len = message.encoded_len();
                    bytes += PREFIX_BYTES + len;
                    ready.push((message, len));
                }
                Err(status) => *self = Encoder { messages: None, end: Some(status) },
            }
        }
        if bytes > 0 {
            let mut buffer = Vec::with_capacity(bytes);
            for (message, len) in ready {
                buffer.put_u8(0);
                buffer.put_u32(u32::try_from(len).map_err(|_| Status::internal("a response exceeds 4 GiB"))?);
                message.encode_raw(&mut buffer);
            }
            return Poll::Ready(Some(Ok(Frame::data(buffer.into()))));
        }
        if self.messages.is_some() {
            return Poll::Pending;
        }
        let mut trailers = HeaderMap::new();
        Poll::Ready(
            self.end
                .take()
                .map(|status| status.add_header(&mut trailers).map(|()| Frame::trailers(trailers))),
        )
    }
}
