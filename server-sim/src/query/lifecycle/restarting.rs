//! Starts a stopped query, and first rebuilds it if it is a view that had grown too large.
//!
//! The view keeps its task and its generation, so the copies in its readers stay current.

use super::seeding::write_seed;
use crate::cluster::ownership::Claim;
use crate::error::Result;
use crate::query::definitions::definition::Definition;
use crate::query::definitions::shortage::Rebuild;
use crate::query::running::handle::QueryHandle;
use crate::query::running::manager::Queries;
use std::sync::Arc;

impl Queries {
    /// No run may be active, and the caller must hold `turn`. After an error, the supervisor tries again.
    pub(super) async fn restart(
        &self,
        query: &Arc<QueryHandle>,
        claim: Claim,
        stored: &Definition,
    ) -> Result<()> {
        let start =
            |claim| self.manager.start(query, claim, self.report_of(&stored.id).task, stored.intent.revision);
        let Some(rebuild) = self.due_rebuild(stored) else {
            start(claim);
            return Ok(());
        };
        let restarted = async {
            let is_rebuilt = Box::pin(self.renew_journal(query, &claim, stored, rebuild)).await?;
            start(claim.clone());
            if is_rebuilt {
                tracing::info!(
                    query = stored.id,
                    "a view that was too large is rebuilt from the current rows"
                );
                self.drop_journal(stored).await;
            }
            Ok(())
        };
        let restarted = restarted.await;
        self.end_pending_hold(&stored.id).await;
        restarted
    }

    /// Returns `false` if the view continues from its journal after all.
    async fn renew_journal(
        &self,
        query: &QueryHandle,
        claim: &Claim,
        before: &Definition,
        rebuild: Rebuild,
    ) -> Result<bool> {
        self.begin_pending_hold(before).await?;
        let mut after = before.clone();
        if rebuild.is_from_tables {
            let mut inputs = before.inputs();
            self.start_from_tables(&mut inputs).await?;
            after.set_inputs(before.sources.clone(), &inputs);
            self.create_journal(&mut after).await?;
        } else {
            let Some(mut resolved) = self.resolve_again(before) else { return Ok(false) };
            let Ok(views) = self.load_views(&mut resolved).await else { return Ok(false) };
            resolved.store_in(&mut after);
            self.create_journal(&mut after).await?;
            let seeded = async {
                self.context
                    .confirm_copies(&Vec::from_iter(resolved.views.values().map(|view| view.to_copy())))
                    .await?;
                write_seed(&self.context, claim, &after, resolved.seed(views)).await
            };
            if seeded.await.is_err() {
                self.drop_journal(&after).await;
                return Ok(false);
            }
        }
        let store = |stored: &mut Definition| {
            *stored = after;
            Ok(())
        };
        query.change(claim, store).await.map(|_| true)
    }

    async fn drop_journal(&self, view: &Definition) {
        if let Err(error) = self.drop_stream(&view.journal_name()).await {
            tracing::warn!(query = view.id, %error, "an unused journal may remain until the next start");
        }
    }
}
