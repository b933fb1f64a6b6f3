//! Keeps responses charged to a memory budget until the transport drops them.

use super::budget::{Charge, InTransport};
use super::request::Charges;
use bytes::Bytes;
use http_body::{Body as HttpBody, Frame, SizeHint};
use parking_lot::Mutex;
use std::cell::RefCell;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use tokio::sync::OwnedSemaphorePermit;
use tokio_util::sync::CancellationToken;
use tonic::Status;
use tonic::body::Body;

/// Unary responses up to this size in bytes are not charged. Each call can hold one.
pub const MAX_UNCHARGED_RESPONSE_BYTES: usize = 16 * 1024;

thread_local! {
    /// Charges of the messages that the body being polled on this thread has produced.
    static HANDED_OVER: RefCell<Vec<Charge>> = const { RefCell::new(Vec::new()) };
}

/// Attaches a charge to the message that a response stream is about to yield.
///
/// Call this while the stream is being polled. The charge is released once the transport has sent the
/// message.
pub fn hand_over(charge: Charge) {
    HANDED_OVER.with(|charges| charges.borrow_mut().push(charge));
}

/// Carries a unary response's charge from the handler to the body. Only one clone can take it.
#[derive(Debug, Clone)]
struct ResponseCharge(Arc<Mutex<Option<Charge>>>);

/// Attaches a charge to a unary response until the transport has sent it.
pub fn charge_response<T>(response: &mut tonic::Response<T>, charge: Charge) {
    response.extensions_mut().insert(ResponseCharge(Arc::new(Mutex::new(Some(charge)))));
}

/// Takes the charge that [`charge_response`] left.
pub(super) fn take_response_charge<T>(response: &mut http::Response<T>) -> Option<Charge> {
    let ResponseCharge(charge) = response.extensions_mut().remove()?;
    charge.lock().take()
}

pub(crate) fn handed_over() -> Vec<Charge> {
    HANDED_OVER.with(RefCell::take)
}

/// The body of one response.
pub(super) struct ResponseBody {
    pub(super) inner: Body,
    pub(super) connection: CancellationToken,
    /// The charge reserved before the response size was known.
    pub(super) answer: Option<Charge>,
    /// Keeps the request charged until the response has ended.
    pub(super) _request: Option<Charges>,
    pub(super) _call: OwnedSemaphorePermit,
}

/// Bytes with their charges. HTTP/2 drops them after writing them to the socket.
struct Charged {
    bytes: Bytes,
    _charges: Vec<InTransport>,
}

impl AsRef<[u8]> for Charged {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl HttpBody for ResponseBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let frame = ready!(Pin::new(&mut self.inner).poll_frame(context));
        let mut charges = handed_over();
        if let Some(Ok(frame)) = &frame
            && let Some(bytes) = frame.data_ref()
            && let Some(mut charge) = self.answer.take()
        {
            charge.shrink(bytes.len());
            charges.push(charge);
        }
        if charges.is_empty() {
            return Poll::Ready(frame);
        }
        let connection = &self.connection;
        Poll::Ready(frame.map(|frame| {
            frame.map(|frame| {
                frame.map_data(|bytes| {
                    let charges = charges.into_iter().map(|charge| charge.in_transport(connection.clone()));
                    Bytes::from_owner(Charged { bytes, _charges: charges.collect() })
                })
            })
        }))
    }

    fn is_end_stream(&self) -> bool {
        self.inner.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.inner.size_hint()
    }
}
