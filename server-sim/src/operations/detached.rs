//! Runs changes that must finish even if the caller disconnects.

use crate::error::{Code, Result, ServerError};
use crate::node_state::access::Access;
use crate::store::background;
use std::future::Future;

/// Runs a change to completion even if the caller disconnects, so that memory and store stay consistent.
pub(crate) async fn run_detached<T: Send + 'static, F: Future<Output = Result<T>> + Send + 'static>(
    node: &Access,
    change: impl FnOnce(Access) -> F,
) -> Result<T> {
    // The semaphore is never closed.
    let permit = node.changes.clone().acquire_owned().await.ok();
    let change = change(node.clone());
    let change = async move {
        let outcome = change.await;
        drop(permit);
        outcome
    };
    match background::spawn(change).await {
        Ok(outcome) => outcome,
        Err(error) => {
            Err(ServerError::plain(Code::Internal, format!("the call failed inside the server: {error}")))
        }
    }
}
