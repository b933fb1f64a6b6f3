//! Fenced writes that only a resource's owner may make.

use super::claim::{Claim, ClaimError, Outcome};
use super::owners::{Ownership, OwnershipState};
use bytes::Bytes;
use hstream_store::{MetaStore, StoreError, Written};

impl Ownership {
    /// Writes `values` as the owner. They are durable on return.
    ///
    /// Writes under one claim are serialised and never applied out of order. A write whose response was lost, or that
    /// was sent twice, is fenced before the next one starts.
    ///
    /// # Errors
    /// [`StoreError::Conflict`] if this node has lost the resource. The claim has then ended, and no pending write will
    /// be applied. After any other store error the write may have been applied, or may still be.
    pub async fn write(
        &self,
        claim: &Claim,
        meta: &dyn MetaStore,
        values: Vec<(String, Bytes)>,
    ) -> Result<(), StoreError> {
        let mut outcome = claim.writing().lock().await;
        outcome.settle(self.renew_guard(claim)).await?;
        // Set this first, in case the call is cancelled.
        *outcome = Outcome::Open;
        match meta.put_many(values, claim.guard()).await {
            Ok(Written::Once) => *outcome = Outcome::Known,
            Ok(Written::PerhapsAgain) => {}
            Err(error) => {
                if matches!(error, StoreError::Conflict { .. }) {
                    self.fenced(claim);
                }
                return Err(error);
            }
        }
        Ok(())
    }

    /// Fences all pending writes under a claim. Call this before reading data that they could change.
    ///
    /// # Errors
    /// [`ClaimError::NotYet`] if the claim has ended, or a store error.
    pub async fn settle(&self, claim: &Claim) -> Result<(), ClaimError> {
        let mut outcome = claim.writing().lock().await;
        match outcome.settle(self.renew_guard(claim)).await {
            Ok(()) if claim.is_valid() => Ok(()),
            Ok(()) | Err(StoreError::Conflict { .. }) => Err(ClaimError::NotYet(format!(
                "{} has just moved to another node; try again",
                claim.resource()
            ))),
            Err(error) => Err(error.into()),
        }
    }
}

impl OwnershipState {
    /// Fences pending writes before a handover. An ended claim could no longer fence them, which would block the final
    /// write.
    pub(super) async fn settle(&self, claim: &Claim) -> Result<(), StoreError> {
        claim.writing().lock().await.settle(self.renew_guard(claim)).await
    }
}

impl Outcome {
    /// Makes the outcome known by fencing an open write. `renewed` gives the claim a new guard.
    async fn settle(
        &mut self,
        renewed: impl Future<Output = Result<(), StoreError>>,
    ) -> Result<(), StoreError> {
        if *self == Outcome::Open {
            renewed.await?;
            *self = Outcome::Known;
        }
        Ok(())
    }
}
