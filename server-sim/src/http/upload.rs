//! Drains request bodies when the response is sent before the body has ended.

use axum::body::Body;
use bytes::Bytes;
use futures::StreamExt as _;
use http_body::{Body as HttpBody, Frame, SizeHint};
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::time::timeout;
use tower::BoxError;

/// Total timeout for draining a body, and timeout between two chunks.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(30);
const IDLE_TIMEOUT: Duration = Duration::from_secs(5);

/// A body that is drained when dropped. Many clients read the response only after sending the whole body, and
/// closing the connection earlier would discard the response.
#[derive(Debug)]
pub(super) struct Upload<B: HttpBody<Data = Bytes, Error: Into<BoxError>> + Unpin + Send + 'static> {
    /// `None` once the body has ended.
    inner: Option<B>,
    /// The client is waiting for `100 Continue`, and sends nothing until the body is read.
    is_held_back: bool,
}

impl<B: HttpBody<Data = Bytes, Error: Into<BoxError>> + Unpin + Send + 'static> Upload<B> {
    /// Wraps a body. `expects` is true if the request has an `Expect` header.
    pub(super) fn new(inner: B, expects: bool) -> Upload<B> {
        Upload { inner: Some(inner), is_held_back: expects }
    }
}

impl<B: HttpBody<Data = Bytes, Error: Into<BoxError>> + Unpin + Send + 'static> HttpBody for Upload<B> {
    type Data = Bytes;
    type Error = B::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, B::Error>>> {
        self.is_held_back = false;
        let Some(inner) = &mut self.inner else { return Poll::Ready(None) };
        let frame = ready!(Pin::new(inner).poll_frame(context));
        if !matches!(frame, Some(Ok(_))) {
            self.inner = None;
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.inner.as_ref().is_none_or(HttpBody::is_end_stream)
    }

    fn size_hint(&self) -> SizeHint {
        self.inner.as_ref().map_or_else(|| SizeHint::with_exact(0), HttpBody::size_hint)
    }
}

impl<B: HttpBody<Data = Bytes, Error: Into<BoxError>> + Unpin + Send + 'static> Drop for Upload<B> {
    fn drop(&mut self) {
        let rest = self.inner.take().filter(|inner| !inner.is_end_stream() && !self.is_held_back);
        if let (Some(rest), Ok(runtime)) = (rest, Handle::try_current()) {
            runtime.spawn(discard(rest));
        }
    }
}

async fn discard(rest: impl HttpBody<Data = Bytes, Error: Into<BoxError>> + Send + 'static) {
    let mut rest = Body::new(rest).into_data_stream();
    let all = async { while let Ok(Some(Ok(_))) = timeout(IDLE_TIMEOUT, rest.next()).await {} };
    // If data remains after the timeout, the connection is closed.
    let _ = timeout(DRAIN_TIMEOUT, all).await;
}
