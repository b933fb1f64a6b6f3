//! Turns the output of a read task into a gRPC response stream.

use crate::error::{Result, ServerError};
use crate::limits::{Charge, hand_over};
use futures::StreamExt as _;
use futures::stream::BoxStream;
use hstream_streams::status::status;
use tokio::sync::mpsc;
use tonic::{Code, Status};

/// Converts a task's messages to a response stream. If the task ends without an end marker, the stream fails,
/// because OK would mean that everything was read.
pub(super) fn responses<T: Send + 'static>(
    receiver: mpsc::Receiver<Result<Option<(T, Charge)>>>,
) -> BoxStream<'static, Result<T, Status>> {
    futures::stream::unfold(Some(receiver), |receiver| async move {
        let mut receiver = receiver?;
        match receiver.recv().await {
            Some(Ok(Some((response, charge)))) => {
                hand_over(charge);
                Some((Ok(response), Some(receiver)))
            }
            Some(Ok(None)) => None,
            Some(Err(error)) => Some((Err(status(error)), None)),
            None => {
                let error = ServerError::plain(Code::Internal, "the read failed inside the server");
                Some((Err(status(error)), None))
            }
        }
    })
    .boxed()
}
