//! The parts of a `read` that all tables share.

use super::{config::Config, lookup::Lookup, publication::Publication, table::Table};
use crate::{emitter::Emitter, quiet::QuietPeriod, warnings::Warnings};
use hstream_airbyte::failure::Result;
use std::sync::Arc;

pub struct Context<'a> {
    pub config: &'a Config,
    pub emitter: Emitter,
    pub lookup: Lookup<'a>,
    /// As of the last survey. Looking it up can wait for a lock on any of its tables.
    pub publication: Arc<Publication>,
    /// Whether snapshots can be opened while the log is followed. Otherwise each needs a new run.
    pub has_second_connection: bool,
    /// Whether the progress of a table has changed since the last state.
    pub has_unsaved_progress: bool,
    pub quiet: QuietPeriod,
    pub warnings: Warnings,
}

impl Context<'_> {
    /// Describes those of the tables that still exist.
    pub fn describe(&mut self, oids: &[u32]) -> Result<Vec<Table>> {
        let mut tables = Table::describe(self.lookup.client()?, oids)?;
        tables.iter_mut().for_each(|table| table.narrow(self.config, Some(&self.publication)));
        Ok(tables)
    }
}
