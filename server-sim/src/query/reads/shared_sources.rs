//! Notices if a capture source commits while a `SELECT` reads its tables one after the other.

use crate::query::definitions::definition::Definition;
use crate::query::running::captured_tables::{CapturedTable, table_names};
use crate::query::running::manager::Queries;
use crate::store::ShardId;
use hstream_query::engine::Warning;
use hstream_records::commit_log::Commit;
use std::collections::BTreeMap;
use std::sync::Arc;

/// A source that is behind several tables or views of one statement.
#[derive(Debug)]
pub struct SharedSource {
    log: ShardId,
    tables: Vec<CapturedTable>,
    /// Its newest entry before the first read.
    before: Option<Arc<Commit>>,
}

impl Queries {
    /// Returns the sources that some views share. Call it before any of them is read.
    pub async fn shared_sources(&self, views: &[Arc<Definition>]) -> Vec<SharedSource> {
        let mut readers: BTreeMap<ShardId, usize> = BTreeMap::new();
        for view in BTreeMap::from_iter(views.iter().map(|view| (&view.id, &**view))).into_values() {
            self.context
                .captured_tables([view])
                .into_keys()
                .for_each(|log| *readers.entry(log).or_default() += 1);
        }
        let captured = self.context.captured_tables(views.iter().map(Arc::as_ref));
        let mut shared = Vec::new();
        for (log, tables) in captured {
            if readers.get(&log) > Some(&1) {
                shared.push(SharedSource { log, tables, before: self.newest_entry(log, true).await });
            }
        }
        shared
    }

    /// Returns a warning for each source that may have changed those tables since.
    pub async fn changed_sources(&self, shared: &[SharedSource]) -> Vec<Warning> {
        let mut warnings = Vec::new();
        for SharedSource { log, tables, before } in shared {
            let after = self.newest_entry(*log, true).await;
            let is_same = before.as_ref().zip(after).is_some_and(|(before, after)| {
                tables.iter().all(|(_, link)| before.table(link.stream_id) == after.table(link.stream_id))
            });
            if !is_same {
                let message = format!(
                    "this SELECT read {} at different moments while the source committed changes, so it may have a part of a \
                     transaction; a view with the same SELECT has only whole transactions",
                    table_names(tables)
                );
                warnings.push(Warning::new("snapshot", message));
            }
        }
        warnings
    }
}
