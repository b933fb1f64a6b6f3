//! Binds the relations, functions and types of PostgreSQL's [catalog](crate::catalog).

mod calls;
mod casts;
mod format;
mod relations;

pub(crate) use relations::relation;

use crate::catalog::{CatalogScan, ONLY_IN_READS};
use hstream_query::engine::{Action, Cause, Session, SessionUse, SqlError};
use std::sync::Arc;

/// The binder's state for the catalog.
#[derive(Debug)]
pub(super) struct CatalogState {
    /// `None` until the statement is run.
    pub(super) session: Option<Arc<Session>>,
    pub(super) scans: Vec<Arc<CatalogScan>>,
}

/// Refuses a statement that needs the session and may run on another node. Returns what a run must supply.
pub(super) fn check_use(needs: SessionUse, action: &Action) -> Result<SessionUse, SqlError> {
    match (needs, action) {
        (_, Action::Select { emits: false, .. }) => Ok(needs),
        (SessionUse::None | SessionUse::FactsOrDefaults, _) => Ok(SessionUse::None),
        _ => Err(Cause::Plan.error(format!("reading the catalog, a setting or the user {ONLY_IN_READS}"))),
    }
}
