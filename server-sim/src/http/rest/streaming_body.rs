//! Answers that are sent while they are written.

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

/// Bytes that are sent together, if so many are there.
const CHUNK_BYTES: usize = 64 * 1024;
/// Answers up to this size are written before they are sent.
const MAX_BUFFERED_BYTES: usize = 256 * 1024;
/// A client that takes nothing for so long loses its connection, as what it does not take is in memory.
const WRITE_TIMEOUT: Duration = Duration::from_secs(60);

/// Where an answer is written. It is cut, which its client sees, unless [`BodyWriter::end`] was called.
#[derive(Debug)]
pub(super) struct BodyWriter {
    /// `None` is the end.
    sender: mpsc::Sender<Option<Bytes>>,
    block: Vec<u8>,
}

/// The client has gone, or takes nothing.
#[derive(Debug)]
pub(super) struct Disconnected;

impl BodyWriter {
    /// Adds a text, and sends all blocks that it fills.
    ///
    /// # Errors
    /// [`Disconnected`].
    pub(super) async fn write(&mut self, mut text: Text) -> Result<(), Disconnected> {
        while text.len() > CHUNK_BYTES {
            // Off the threads that serve others.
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

    /// Sends what was written.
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

    /// Sends the rest.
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

/// A body that a task writes. The task ends with its client.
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
            // So the client sees that it does not have everything.
            None => Some((Err(io::Error::from(io::ErrorKind::TimedOut)), None)),
        }
    }))
}

/// A JSON text as an answer; the charge is given back once it is sent.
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
    async fn an_answer_that_is_not_read_ends_after_a_while_and_its_memory_is_free() {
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
