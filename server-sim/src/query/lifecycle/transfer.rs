//! Gives a query, a view or a table to another token.

use crate::auth::Principal;
use crate::error::Result;
use crate::query::running::manager::{Queries, STOP_GRACE};
use crate::task::{DesiredState, TaskHandle as _};

impl Queries {
    /// Makes a query that this node serves run with the rights of `owner`, and keeps its state. Returns the stored
    /// owner.
    ///
    /// # Errors
    /// The query does not exist, or `caller` or `owner` could not create it; store errors.
    pub async fn transfer(&self, caller: &Principal, id: &str, owner: &Principal) -> Result<Option<String>> {
        self.named(id).await?.check_create(caller)?;
        let query = self.manager.entry(id);
        let _turn = query.turn.lock().await;
        let claim = self.manager.claim(id).await?;
        let was_refused = self.manager.find(id).await?.check_maker(&self.context.tokens).is_err();
        let change = query.change(&claim, |stored| {
            stored.check_create(caller)?;
            stored.check_create(owner)?;
            stored.belongs_to(owner);
            Ok(())
        });
        let after = change.await?;
        // A running query follows its stored owner. A stopped one would wait for its next retry.
        if was_refused && query.is_active() && after.intent.wanted == DesiredState::Running {
            query.end(STOP_GRACE).await;
            self.manager.start(&query, claim, self.report_of(id).task, after.intent.revision);
        }
        Ok(after.maker.clone())
    }
}
