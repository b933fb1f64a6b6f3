//! Deletes and moves subscriptions with named options.

use crate::{
    client::Client,
    error::{ErrorKind, Result},
    record::{Offset, RecordId},
};

/// Options for [`Client::delete_subscription_with`]. By default, the call fails if consumers are attached or the
/// subscription does not exist.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
#[must_use]
pub struct DeleteSubscriptionOptions {
    force: bool,
    ignore_missing: bool,
}

impl DeleteSubscriptionOptions {
    /// Returns the default options.
    pub fn new() -> Self {
        Self::default()
    }

    /// Sets whether to delete the subscription even if consumers are attached. They then fail.
    pub fn force(self, force: bool) -> Self {
        DeleteSubscriptionOptions { force, ..self }
    }

    /// Sets whether the call succeeds if the subscription does not exist.
    pub fn ignore_missing(self, ignore_missing: bool) -> Self {
        DeleteSubscriptionOptions { ignore_missing, ..self }
    }
}

/// Options for [`Client::seek_subscription_with`]. By default, the call fails if consumers are attached.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
#[must_use]
pub struct SeekOptions {
    force: bool,
}

impl SeekOptions {
    /// Returns the default options.
    pub fn new() -> Self {
        Self::default()
    }

    /// Sets whether to move the subscription even if consumers are attached. They reconnect at the new position.
    pub fn force(mut self, force: bool) -> Self {
        self.force = force;
        self
    }
}

impl Client {
    /// Like [`delete_subscription`](Client::delete_subscription), with named options.
    ///
    /// # Errors
    /// As for [`delete_subscription`](Client::delete_subscription).
    pub async fn delete_subscription_with(&self, id: &str, options: DeleteSubscriptionOptions) -> Result<()> {
        match self.delete_subscription(id, options.force).await {
            // A cluster without available nodes also answers `NotFound`.
            Err(error) if options.ignore_missing && error.kind() == ErrorKind::NotFound => {
                if self.subscription_exists(id).await? { Err(error) } else { Ok(()) }
            }
            deleted => deleted,
        }
    }

    /// Like [`seek_subscription`](Client::seek_subscription), with named options. `to` can also be a `SystemTime`.
    ///
    /// # Errors
    /// As for [`seek_subscription`](Client::seek_subscription).
    pub async fn seek_subscription_with(
        &self,
        id: &str,
        to: impl Into<Offset>,
        options: SeekOptions,
    ) -> Result<Vec<RecordId>> {
        self.seek_subscription(id, to.into(), options.force).await
    }
}
