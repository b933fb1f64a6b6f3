//! Response bodies that are sent while they are being written.

use super::text::Text;
use crate::limits::Charge;
use crate::store::background;
use axum::body::Body;
use axum::http::header::{CONTENT_LENGTH, CONTENT_TYPE};
use axum::response::{IntoResponse as _, Response};
use bytes::Bytes;
use std::future::Future;
use std::io;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::timeout;

/// Target size of a chunk.
const CHUNK_BYTES: usize = 64 * 1024;
/// Responses up to this size are buffered rather than streamed.
const MAX_BUFFERED_BYTES: usize = 256 * 1024;
/// A client that reads nothing for this long is disconnected, because its pending response holds memory.
const WRITE_TIMEOUT: Duration = Duration::from_secs(60);

/// The writing end of a response body. Dropping it without [`BodyWriter::end`] aborts the response, which the
/// client detects.
#[derive(Debug)]
pub(super) struct BodyWriter {
    /// `None` marks the end.
    sender: mpsc::Sender<Option<Bytes>>,
    block: Vec<u8>,
}

/// The client disconnected or stopped reading.
#[derive(Debug)]
pub(super) struct Disconnected;

impl BodyWriter {
    /// Appends text and sends every full chunk.
    ///
    /// # Errors
    /// [`Disconnected`].
    pub(super) async fn write(&mut self, mut text: Text) -> Result<(), Disconnected> {
        while text.len() > CHUNK_BYTES {
            // Encode large texts on the blocking thread pool.
            let mut block = std::mem::take(&mut self.block);
            let write = move || {
                text.take(&mut block, CHUNK_BYTES);
                (text, block)
            };
            // Fails if the node stops.
            (text, self.block) = tokio::task::spawn_blocking(write).await.map_err(|_| Disconnected)?;
            self.flush().await?;
        }
        text.take(&mut self.block, usize::MAX);
        if self.block.len() >= CHUNK_BYTES { self.flush().await } else { Ok(()) }
    }

    /// Sends the buffered bytes.
    ///
    /// # Errors
    /// [`Disconnected`].
    pub(super) async fn flush(&mut self) -> Result<(), Disconnected> {
        if self.block.is_empty() {
            return Ok(());
        }
        let block = Bytes::from(std::mem::take(&mut self.block));
        self.send(Some(block)).await
    }

    /// Sends the buffered bytes and ends the response.
    ///
    /// # Errors
    /// [`Disconnected`].
    pub(super) async fn end(mut self) -> Result<(), Disconnected> {
        self.flush().await?;
        self.send(None).await
    }

    async fn send(&self, block: Option<Bytes>) -> Result<(), Disconnected> {
        match timeout(WRITE_TIMEOUT, self.sender.send(block)).await {
            Ok(Ok(())) => Ok(()),
            _ => Err(Disconnected),
        }
    }
}

/// Creates a body that a task writes. The task is cancelled when the client disconnects.
pub(super) fn written<F>(write: impl FnOnce(BodyWriter) -> F) -> Body
where
    F: Future<Output = Result<(), Disconnected>> + Send + 'static,
{
    let (sender, receiver) = mpsc::channel(1);
    let writing = write(BodyWriter { sender: sender.clone(), block: Vec::new() });
    background::spawn(async move {
        tokio::select! {
            () = sender.closed() => {}
            _ = writing => {}
        }
    });
    Body::from_stream(futures::stream::unfold(Some(receiver), |receiver| async move {
        let mut receiver = receiver?;
        match receiver.recv().await {
            Some(Some(block)) => Some((Ok(block), Some(receiver))),
            Some(None) => None,
            // Fail the body, so that the client sees that it is incomplete.
            None => Some((Err(io::Error::from(io::ErrorKind::TimedOut)), None)),
        }
    }))
}

/// Builds a JSON response. `charge` is released once the response is sent.
pub(super) fn json(text: Text, mut charge: Charge) -> Response {
    let kind = (CONTENT_TYPE, "application/json");
    if text.len() <= MAX_BUFFERED_BYTES {
        return ([kind], text.whole()).into_response();
    }
    charge.shrink(text.len());
    let length = (CONTENT_LENGTH, text.len().to_string());
    let body = written(|mut outlet| async move {
        let _charge = charge;
        outlet.write(text).await?;
        outlet.end().await
    });
    ([kind], [length], body).into_response()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::limits::Budget;
    use futures::StreamExt as _;

    #[tokio::test(start_paused = true)]
    async fn unread_response_times_out_and_releases_its_memory() {
        let budget = Budget::new(10 << 20, Duration::from_secs(600));
        let large = || {
            let mut text = Text::default();
            text.push_string(vec![0; 1 << 20]);
            text
        };
        let answer = json(large(), budget.reserve(10 << 20).await);
        assert_eq!(answer.headers()[CONTENT_LENGTH], (6 * (1 << 20) + 2).to_string());
        let mut body = answer.into_body().into_data_stream();
        assert!(body.next().await.unwrap().is_ok());
        assert!(budget.try_reserve(10 << 20).is_none());
        let began = tokio::time::Instant::now();
        assert_eq!(budget.reserve(10 << 20).await.bytes(), 10 << 20);
        assert!(
            began.elapsed() >= WRITE_TIMEOUT && began.elapsed() < 2 * WRITE_TIMEOUT,
            "{:?}",
            began.elapsed()
        );
        while let Some(Ok(_)) = body.next().await {}

        let body = json(large(), budget.reserve(10 << 20).await).into_body();
        assert_eq!(axum::body::to_bytes(body, usize::MAX).await.unwrap().len(), 6 * (1 << 20) + 2);
        assert!(budget.reserve(10 << 20).await.bytes() > 0);
    }
}
