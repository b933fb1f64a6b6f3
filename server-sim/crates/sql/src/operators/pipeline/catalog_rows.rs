//! Emits the rows of a relation of PostgreSQL's catalog.

use super::values::Values;
use crate::catalog::{CatalogScan, ONLY_IN_READS};
use crate::operators::flow::{END, Input};
use crate::operators::node::{InterimRows, Mode, Node, Outcome};
use hstream_query::engine::{Cause, Session, SqlError};
use std::sync::Arc;

/// It builds the rows in its first step, because planning must not block its thread.
pub(crate) struct CatalogRows {
    unread: Option<(Arc<CatalogScan>, Arc<Session>)>,
    mode: Mode,
}

impl CatalogRows {
    pub(crate) fn new(
        scan: Arc<CatalogScan>,
        session: Option<Arc<Session>>,
        mode: Mode,
    ) -> Result<CatalogRows, SqlError> {
        let session =
            session.ok_or_else(|| Cause::Plan.error(format!("{} {ONLY_IN_READS}", scan.relation.name)))?;
        Ok(CatalogRows { unread: Some((scan, session)), mode })
    }
}

impl Node for CatalogRows {
    fn step(&mut self, inputs: &[Input<'_>], outcome: &mut Outcome) -> Result<i64, SqlError> {
        let Some((scan, session)) = self.unread.take() else { return Ok(END) };
        Values::new(scan.records(&session)?, self.mode).step(inputs, outcome)
    }

    fn emits_old_rows(&self) -> bool {
        true
    }

    fn interim_rows(&self, _: InterimRows) -> InterimRows {
        InterimRows::Never
    }

    fn describe(&self) -> Vec<String> {
        vec!["Reads the catalog.".to_owned()]
    }
}
