//! The hidden remnant of a dropped table, with which the queries that follow the table can continue.
//!
//! It is a table with another name, which takes over the journal and the change log.

use super::catalog::Catalog;
use super::definition::Definition;
use crate::error::{Code, Result, ServerError};
use crate::task::{DesiredState, Intent};

/// Prefix of the names of remnants. Clients cannot create such names.
const REMNANTS: &str = ".dropped-";

/// Returns the name of the remnant of the table with this task.
pub(crate) fn remnant_name(task: &str) -> String {
    format!("{REMNANTS}{task}")
}

impl Definition {
    pub(crate) fn is_remnant(&self) -> bool {
        self.id.starts_with(REMNANTS)
    }

    /// Refuses to change a remnant or to give it a reader. Its followers know it by another name, so no other check
    /// protects them.
    pub(in crate::query) fn check_not_remnant(&self) -> Result<()> {
        if !self.is_remnant() {
            return Ok(());
        }
        let text = format!(
            "{} is a dropped table that only remains for its readers; drop or replace them to remove it",
            self.id
        );
        Err(ServerError::plain(Code::FailedPrecondition, text))
    }
}

impl Catalog {
    /// Returns the remnant for a table that is being dropped, if it needs one.
    ///
    /// A table's own stream ends with it. A remnant that followed its source would change its columns unnoticed.
    pub(in crate::query) fn remnant_of(&self, table: &Definition) -> Option<Definition> {
        let can_remain =
            table.change_log.is_some() && table.own_stream().is_none() && !table.follows_source();
        if !can_remain || table.is_remnant() || self.demand_for(table) == DesiredState::Deleted {
            return None;
        }
        let mut remnant = table.clone();
        let name = remnant_name(&table.task);
        (remnant.id, remnant.result.name) = (name.clone(), name);
        (remnant.intent, remnant.terminated, remnant.holds_records) = (Intent::NEW, false, false);
        // Each follower runs with its own rights.
        (remnant.maker, remnant.dead_letters) = (None, None);
        Some(remnant)
    }

    /// Returns the state in which its followers need a query, if it is a remnant. Its stored intent stays `Running`
    /// while it rests, so that a resumed follower waits for it.
    pub(in crate::query) fn remnant_demand(&self, query: &Definition) -> Option<DesiredState> {
        query.is_remnant().then(|| self.demand_for(query))
    }

    fn demand_for(&self, table: &Definition) -> DesiredState {
        let stored = self.definitions().filter(|one| !one.is_push() && !one.is_deleted());
        let followers = stored.filter(|one| one.followed().any(|(followed, _)| followed.task == table.task));
        let wanted = followers.map(|one| one.intent.wanted);
        wanted.max_by_key(|wanted| *wanted == DesiredState::Running).unwrap_or(DesiredState::Deleted)
    }
}
