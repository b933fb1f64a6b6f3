//! Gives a connector to another token.

use super::manager::{Connectors, PAUSE_TIMEOUT};
use hstream_streams::auth::Principal;
use hstream_streams::error::Result;
use hstream_task::{Activity, DesiredState};

impl Connectors {
    /// Makes a connector and its feed run with the rights of `owner`, and restarts it unless it is paused or
    /// has completed. Returns the stored owner.
    ///
    /// # Errors
    /// The connector does not exist, or `caller` or `owner` could not create it; store errors. The call can be
    /// repeated.
    pub async fn transfer(
        &self,
        caller: &Principal,
        name: &str,
        owner: &Principal,
    ) -> Result<Option<String>> {
        let connector = self.manager.entry(name);
        let _guard = connector.turn.lock().await;
        let claim = self.manager.claim(name).await?;
        let before = self.manager.find(name).await?;
        before.check_use(caller)?;
        before.check_use(owner)?;
        self.context.transfer_feed(&before, owner).await?;
        let is_done = self.get(name).await?.status.activity == Activity::Completed;
        let change = connector.change(&claim, |stored| {
            stored.belongs_to(owner);
            stored.intent.revision += u64::from(!is_done);
            Ok(())
        });
        let after = change.await?;
        if !is_done && after.intent.wanted == DesiredState::Running {
            connector.wind_down(PAUSE_TIMEOUT).await;
            self.run(&connector, claim, &after);
        }
        Ok(after.maker.clone())
    }
}
