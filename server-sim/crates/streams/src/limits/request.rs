//! Charges request messages to a memory budget.
//!
//! Each message is charged in full as soon as its length is known. Partly received messages therefore cannot
//! deadlock on each other's memory.

use super::budget::{Budget, Charge};
use crate::error::{Class, ServerError};
use bytes::Bytes;
use http_body::{Body as HttpBody, Frame};
use parking_lot::Mutex;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::time::Sleep;
use tonic::Status;
use tonic::body::Body;

/// Messages up to this size are not charged. Each call can hold one.
const MAX_UNCHARGED_REQUEST_BYTES: usize = 16 * 1024;
/// Compression flag and length before every message.
const PREFIX: usize = 5;

/// The charge for a call's current request. It outlives the body while the handler needs the message.
pub(super) type Charges = Arc<Mutex<Option<Charge>>>;

type Waiting = Pin<Box<dyn Future<Output = Charge> + Send>>;

/// The body of one request.
pub(super) struct RequestBody {
    pub(super) inner: Body,
    pub(super) budget: Arc<Budget>,
    pub(super) charges: Charges,
    /// Maximum message size in bytes.
    pub(super) max: usize,
    /// Timeout for receiving one message, or the whole request if the call is not streaming.
    pub(super) complete_within: Duration,
    /// Whether the client streams messages. Each charge is then released when the next message is polled.
    pub(super) streaming: bool,
    /// Whether this is `Append`, which has its own error for an oversized message.
    pub(super) append: bool,
    pub(super) message: Message,
    pub(super) waiting: Option<(Bytes, Waiting)>,
    pub(super) deadline: Option<Pin<Box<Sleep>>>,
}

/// The parser's position in the current gRPC message.
#[derive(Debug, Default)]
pub(super) struct Message {
    prefix: [u8; PREFIX],
    seen: usize,
    left: usize,
}

impl Message {
    fn between(&self) -> bool {
        self.seen == 0 && self.left == 0
    }

    /// Consumes bytes and returns the size to charge for the messages that start in them.
    ///
    /// Fails with the length of a message that exceeds `most`.
    fn advance(&mut self, mut bytes: &[u8], max: usize) -> Result<usize, usize> {
        let mut charged = 0;
        while !bytes.is_empty() {
            if self.left == 0 {
                let wanted = PREFIX.saturating_sub(self.seen).min(bytes.len());
                let (head, rest) = bytes.split_at(wanted);
                if let Some(slot) = self.prefix.get_mut(self.seen..self.seen + wanted) {
                    slot.copy_from_slice(head);
                }
                (self.seen, bytes) = (self.seen + wanted, rest);
                if self.seen < PREFIX {
                    break;
                }
                let [_, a, b, c, d] = self.prefix;
                let length = u32::from_be_bytes([a, b, c, d]) as usize;
                if length > max {
                    return Err(length);
                }
                if length > MAX_UNCHARGED_REQUEST_BYTES {
                    charged += length;
                }
                (self.seen, self.left) = (0, length);
            }
            let passed = self.left.min(bytes.len());
            self.left -= passed;
            bytes = bytes.get(passed..).unwrap_or_default();
        }
        Ok(charged)
    }
}

impl RequestBody {
    fn keep(&self, charge: Option<Charge>) {
        *self.charges.lock() = charge;
    }

    fn too_large(&self, size: usize) -> Status {
        crate::status::status(if self.append {
            ServerError::new(Class::InvalidRecordSize, size)
        } else {
            let max = self.max;
            ServerError::new(
                Class::ResourceExhausted,
                format!("the request has {size} bytes; this server takes at most {max}"),
            )
        })
    }
}

impl HttpBody for RequestBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let this = &mut *self;
        if let Some((bytes, mut waiting)) = this.waiting.take() {
            let Poll::Ready(charge) = waiting.as_mut().poll(context) else {
                this.waiting = Some((bytes, waiting));
                return Poll::Pending;
            };
            this.keep(Some(charge));
            return Poll::Ready(Some(Ok(Frame::data(bytes))));
        }
        if this.streaming && this.message.between() {
            this.keep(None);
        }
        let frame = match Pin::new(&mut this.inner).poll_frame(context) {
            Poll::Ready(Some(Ok(frame))) => frame,
            Poll::Ready(other) => return Poll::Ready(other),
            Poll::Pending => {
                if this.streaming && this.message.between() {
                    return Poll::Pending;
                }
                // Start the timeout at the first wait, so that a silent client cannot hold a permit for ever.
                let within = this.complete_within;
                let deadline = this.deadline.get_or_insert_with(|| Box::pin(tokio::time::sleep(within)));
                ready!(deadline.as_mut().poll(context));
                let text = format!("the request was not complete within {:?}", this.complete_within);
                let late = ServerError::new(Class::ResourceExhausted, text);
                return Poll::Ready(Some(Err(crate::status::status(late))));
            }
        };
        let Some(bytes) = frame.data_ref() else { return Poll::Ready(Some(Ok(frame))) };
        let charged = match this.message.advance(bytes, this.max) {
            Ok(charged) => charged,
            Err(size) => return Poll::Ready(Some(Err(this.too_large(size)))),
        };
        if this.streaming && this.message.between() {
            this.deadline = None;
        } else if this.deadline.is_none() {
            this.deadline = Some(Box::pin(tokio::time::sleep(this.complete_within)));
        }
        if charged > 0 {
            // Release the old charge first. Holding it while waiting could deadlock.
            this.keep(None);
            match this.budget.try_reserve(charged) {
                Some(charge) => this.keep(Some(charge)),
                None => {
                    let budget = this.budget.clone();
                    let waiting: Waiting = Box::pin(async move { budget.reserve(charged).await });
                    let bytes = frame.into_data().unwrap_or_default();
                    this.waiting = Some((bytes, waiting));
                    context.waker().wake_by_ref();
                    return Poll::Pending;
                }
            }
        }
        Poll::Ready(Some(Ok(frame)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn framed(length: usize) -> Vec<u8> {
        let mut bytes = vec![0];
        bytes.extend((length as u32).to_be_bytes());
        bytes.extend(std::iter::repeat_n(7, length));
        bytes
    }

    #[test]
    fn message_boundaries_are_tracked_across_any_chunking() {
        let bytes = [
            framed(3),
            framed(0),
            framed(MAX_UNCHARGED_REQUEST_BYTES + 1),
            framed(MAX_UNCHARGED_REQUEST_BYTES),
        ]
        .concat();
        for piece in [1, 2, 5, 7, 1000, bytes.len()] {
            let mut message = Message::default();
            let charged: usize =
                bytes.chunks(piece).map(|chunk| message.advance(chunk, 1 << 20).unwrap()).sum();
            assert_eq!(charged, MAX_UNCHARGED_REQUEST_BYTES + 1, "pieces of {piece}");
            assert!(message.between());
        }
        let mut message = Message::default();
        assert_eq!(message.advance(&framed(11)[..6], 10), Err(11));
        let mut message = Message::default();
        message.advance(&framed(11)[..6], 11).unwrap();
        assert!(!message.between());
    }
}
