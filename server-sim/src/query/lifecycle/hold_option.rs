//! Sets `HOLD_RECORDS`, and begins the holds of new queries.

use crate::auth::{Principal, Right};
use crate::error::Result;
use crate::query::definitions::definition::{Definition, Source};
use crate::query::definitions::pending_holds::PendingHold;
use crate::query::definitions::statement::refused;
use crate::query::running::manager::Queries;
use crate::store::Expect;

impl Definition {
    /// Sets the option, or keeps it for `None`. `before` is the definition that this one replaces.
    ///
    /// A hold overrides the retention of a stream, so each new one requires the right to change that.
    pub(super) fn set_hold(
        &mut self,
        caller: &Principal,
        option: Option<bool>,
        before: Option<&Definition>,
    ) -> Result<()> {
        if let (Some(own), Some(false)) = (self.own_stream(), option) {
            return Err(refused(format!(
                "table {} always holds its own stream, so HOLD_RECORDS cannot be FALSE",
                own.name
            )));
        }
        self.holds_records = option.unwrap_or(self.holds_records);
        let was_held =
            |source: &Source| before.is_some_and(|old| old.holds_records && old.reads(source.stream));
        let mut added = self
            .sources
            .iter()
            .filter(|source| self.holds_records && !self.is_table_stream(source) && !was_held(source));
        added.try_for_each(|source| caller.check(Right::Manage, &source.name))
    }
}

impl Queries {
    /// Sets `HOLD_RECORDS` of a query that this node serves, without interrupting it. Returns warnings.
    ///
    /// # Errors
    /// The query does not exist, the caller lacks a right, or a table would release its own stream; store errors.
    pub async fn set_hold(&self, caller: &Principal, id: &str, holds_records: bool) -> Result<Vec<String>> {
        self.named(id).await?.check_change(caller)?;
        let query = self.manager.entry(id);
        let _turn = query.turn.lock().await;
        let claim = self.manager.claim(id).await?;
        let before = self.manager.find(id).await?;
        let mut after = (*before).clone();
        after.check_change(caller)?;
        after.set_hold(caller, Some(holds_records), Some(&before))?;
        let mut warnings = self.prepare_holds(&after).await?;
        let change = query.change(&claim, |stored| {
            stored.holds_records = holds_records;
            Ok(())
        });
        change.await?;
        if !holds_records && !self.context.held_streams(&after).is_empty() {
            warnings.push(format!(
                "{} still holds the streams that its tables and views hold",
                after.reader_id()
            ));
        }
        Ok(warnings)
    }

    /// Prepares the streams of a table, or of a query with the option. Returns the reasons why a hold is incomplete.
    pub(super) async fn prepare_holds(&self, query: &Definition) -> Result<Vec<String>> {
        let mut warnings = Vec::new();
        if query.holds_records || query.own_stream().is_some() {
            for source in &query.sources {
                warnings.extend(self.context.streams.prepare_hold(source.stream).await?);
            }
        }
        warnings.dedup();
        Ok(warnings)
    }

    /// Holds the streams of a definition until [`Queries::end_pending_hold`]. Call it before the start positions are
    /// chosen.
    pub(super) async fn begin_pending_hold(&self, query: &Definition) -> Result<()> {
        self.prepare_holds(query).await?;
        let streams = self.context.held_streams(query);
        if !streams.is_empty() && query.own_stream().is_none() {
            let hold = PendingHold::new(streams, self.context.ownership.me().0);
            self.context.catalog.put(&PendingHold::key(&query.id), hold.encode()?, Expect::Any).await?;
        }
        Ok(())
    }
}
