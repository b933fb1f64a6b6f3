//! What only the owner of a resource may write.

use super::claim::{Claim, ClaimError, Outcome};
use super::owners::{Ownership, OwnershipState};
use bytes::Bytes;
use hstream_store::{MetaStore, StoreError, Written};

impl Ownership {
    /// Writes as the owner; durable on return. Writes under one claim take turns, and none lands after a later one: one whose
    /// answer was lost, or that the store sent twice, is shut out before the next.
    ///
    /// # Errors
    /// [`StoreError::Conflict`] if the resource is not ours any more: the claim has ended, and what was not written by then never
    /// will be. What the store reports: then it may have been written, or may be yet.
    pub async fn write(
        &self,
        claim: &Claim,
        meta: &dyn MetaStore,
        values: Vec<(String, Bytes)>,
    ) -> Result<(), StoreError> {
        let mut outcome = claim.writing().lock().await;
        outcome.settle(self.renew_guard(claim)).await?;
        // Also if this call is given up half-way.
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

    /// Sees to it that nothing written under a claim takes effect any more that has not yet. To be called before reading what
    /// would be changed by that.
    ///
    /// # Errors
    /// [`ClaimError::NotYet`] if the claim has ended; what the store reports.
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
    /// The same before a planned move: once a claim has ended it can shut out nothing, and nothing could be written any more.
    pub(super) async fn settle(&self, claim: &Claim) -> Result<(), StoreError> {
        claim.writing().lock().await.settle(self.renew_guard(claim)).await
    }
}

impl Outcome {
    /// Sees to it that it is known. `renewed` gives the claim a new guard.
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
