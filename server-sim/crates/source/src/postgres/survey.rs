//! Sorts the configured tables by whether they can be captured now, and publishes those that can.

use super::{
    config::Config,
    inspection::{Inspection, refuse},
    names::TableName,
    protection,
    publication::Publication,
    slot,
    table::Table,
};
use crate::catalog::StreamName;
use hstream_airbyte::{
    failure::{Failure, Result},
    postgres::error::ErrorContext as _,
};
use pg_walstream::Lsn;
use postgres::Client;
use std::{collections::HashMap, sync::Arc, time::Instant};

#[derive(Debug)]
pub struct Survey {
    pub publication: Arc<Publication>,
    /// Each table, with the reason why it cannot be captured.
    pub tables: Vec<(Table, Option<String>)>,
    /// See [`Inspection::unresolved`].
    pub unresolved: Vec<(TableName, String)>,
    /// See [`Inspection::skipped`].
    pub skipped: Vec<(StreamName, String)>,
    /// A time before the catalog was read.
    pub began: Instant,
    /// The end of the log after the catalog was read.
    pub position: Lsn,
}

impl Survey {
    /// The inner failure is a problem that stops the source. It is transient: a migration may be under way, and the
    /// next start decides. The outer one is that of a query.
    pub fn take(client: &mut Client, config: &Config) -> Result<Result<Survey>> {
        let began = Instant::now();
        let mut found = protection::protect(client, config)?;
        if let Err(failure) = refuse(found.fatal_problems(config)) {
            return Ok(Err(Failure::transient(failure.message)));
        }
        let mut unpublished = HashMap::new();
        if let Some(own) = found.publication.as_ref().filter(|_| config.publication.is_none()) {
            let adjustments = own.adjustments(&found.sound_tables(config));
            // Each has its own transaction, so that a locked table does not keep out the others.
            for (table, sql) in &adjustments {
                if let Err(failure) = client.batch_execute(sql).reason(&format!("run {sql}")) {
                    unpublished.insert(*table, failure.message);
                }
            }
            if !adjustments.is_empty() {
                found = Inspection::of(client, config)?;
            }
        }
        let problem = |table: &Table| {
            let refusal = refuse(found.problems_of(table, config)).err();
            refusal.map(|failure| failure.message).or_else(|| unpublished.remove(&table.oid))
        };
        let problems: Vec<_> = found.tables.iter().map(problem).collect();
        let Inspection { tables, publication: Some(publication), unresolved, skipped } = found else {
            let name = config.publication_name();
            return Ok(Err(Failure::transient(format!("the publication {name} was just dropped"))));
        };
        let tables = tables.into_iter().zip(problems).collect();
        let position = slot::end_of_log(client)?;
        Ok(Ok(Survey { publication: Arc::new(publication), tables, unresolved, skipped, began, position }))
    }
}
