//! A request body that sends a payload without the copy that the generated client would make.

use bytes::{BufMut as _, Bytes, BytesMut};
use http_body::{Body, Frame};
use std::{
    convert::Infallible,
    pin::Pin,
    task::{Context, Poll},
};

/// Length of the gRPC message prefix: a compression flag and the message length.
const GRPC_PREFIX_LEN: usize = 5;

/// One gRPC message in two parts. When set as a request extension, it replaces the request's body. It reports
/// no length, because other calls have no `content-length` either.
#[derive(Debug, Clone)]
pub(crate) struct ZeroCopyBody {
    head: Bytes,
    rest: Bytes,
}

impl ZeroCopyBody {
    /// Creates a message that consists of `head` followed by `rest`.
    pub(crate) fn new(head: &[u8], rest: Bytes) -> Self {
        let mut prefixed = BytesMut::with_capacity(GRPC_PREFIX_LEN + head.len());
        // Not compressed.
        prefixed.put_u8(0);
        // Batches are far shorter than 4 GiB.
        prefixed.put_u32((head.len() + rest.len()) as u32);
        prefixed.put_slice(head);
        ZeroCopyBody { head: prefixed.freeze(), rest }
    }
}

impl Body for ZeroCopyBody {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        _: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        let mut part = std::mem::take(&mut self.head);
        if part.is_empty() {
            part = std::mem::take(&mut self.rest);
        }
        Poll::Ready((!part.is_empty()).then(|| Ok(Frame::data(part))))
    }

    fn is_end_stream(&self) -> bool {
        self.head.is_empty() && self.rest.is_empty()
    }
}
