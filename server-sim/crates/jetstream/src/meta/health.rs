//! Reports bucket faults that need an operator: the bucket was deleted, or the servers have no storage left.

use super::message;
use super::state::MetaState;
use super::write::SendOutcome;
use crate::OpenError;
use crate::account::{AccountLimits, format_bytes};
use crate::attempt::AttemptError;
use bytes::Bytes;
use hstream_store::StoreError;
use serde_json::{Map, Value};
use std::time::Duration;
use tokio::time::Instant;

/// A bucket counts as deleted after this long. Servers do not find one for a moment while it is created, or while they
/// start.
const DELETED_AFTER: Duration = Duration::from_secs(2);

impl MetaState {
    /// Checks that the servers accept a message. Even reading the metadata needs that.
    pub(super) async fn check_space(&self, replicas: usize) -> Result<(), AttemptError> {
        let sent = self.send(format!("{}.0", self.mark), message::barrier(), Bytes::new(), self.deadline());
        let SendOutcome::Refused(StoreError::DiskFull(reason)) = sent.await else { return Ok(()) };
        let account = self.connection.api::<Map<String, Value>>("INFO", &Value::Null, self.deadline()).await;
        let replicas = u32::try_from(replicas).unwrap_or(1);
        let usage =
            account.ok().and_then(|account| AccountLimits::of(&account, replicas)).and_then(|allowance| {
                let used = format_bytes(allowance.used);
                let limit = format_bytes(allowance.limit?);
                Some(format!(" (the account uses {used} of {limit})"))
            });
        let url = self.connection.url().to_string();
        let usage = usage.unwrap_or_default();
        Err(AttemptError::Later(OpenError::Full { url, usage, reason }))
    }

    /// Records whether the servers found the bucket.
    pub(super) fn note_bucket(&self, is_found: bool) {
        let mut since = self.missing_since.lock();
        *since = if is_found { None } else { since.or(Some(Instant::now())) };
    }

    /// The message for the operator if the bucket is deleted.
    pub(super) fn deletion(&self) -> Option<String> {
        self.missing_since.lock().filter(|since| since.elapsed() >= DELETED_AFTER).map(|_| {
            format!(
                "the metadata bucket {} was deleted from NATS, and the cluster cannot serve without it: stop the nodes and \
                 restore a backup",
                self.bucket.stream
            )
        })
    }
}
