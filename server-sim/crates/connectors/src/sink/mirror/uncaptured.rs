//! Reports the tables that a mirror's source selects, but cannot capture.

use super::messages;
use super::state::Mirror;
use super::table::Table;
use crate::run::Failure;
use hstream_records::commit_log::{SourceLog, Uncaptured};
use hstream_task::{TableHealth, TableState};
use tokio::time::Instant;

const SUBJECT: &str = "uncaptured tables";
/// The reason must fit in the warning too.
const MAX_NAMED: usize = 8;

impl Mirror<'_> {
    /// Reads the list and passes it to the destination, unless it has this hash already.
    pub async fn adopt_uncaptured(&mut self, hash: u64) -> Result<(), Failure> {
        if self.uncaptured_hash.replace(hash) == Some(hash) {
            return Ok(());
        }
        let source = self.sources.definition.source().unwrap_or_default();
        let stored = SourceLog::find(&*self.sources.context.meta, source).await?;
        // A source on a node of release 0.8 leaves an outdated list.
        self.uncaptured = stored.filter(|_| hash != 0).unwrap_or_default().uncaptured;
        self.uncaptured.retain(|table| !self.by_name.contains_key(&table.table()));
        for table in &mut self.uncaptured {
            table.reason.insert_str(0, "the source does not capture it: ");
        }
        if self.run.program.is_included() {
            messages::uncaptured(&mut self.buffer, &self.uncaptured);
        }
        self.open.began.get_or_insert_with(Instant::now);
        Ok(())
    }

    /// Returns their lines of the status if the source is a copy. Otherwise it warns, which raises no alert.
    pub fn report_uncaptured(&self) -> Vec<TableHealth> {
        if let Some(first) = self.uncaptured.first().filter(|_| !self.tables.iter().any(Table::is_in_place)) {
            let names =
                Vec::from_iter(self.uncaptured.iter().take(MAX_NAMED).map(Uncaptured::table)).join(", ");
            let more = if self.uncaptured.len() > MAX_NAMED { " and others" } else { "" };
            let text = format!("it has no copy of {names}{more}; as for {}, {}", first.table(), first.reason);
            self.run.progress.warn(SUBJECT, text);
            return Vec::new();
        }
        self.run.progress.resolve(SUBJECT);
        let health = |table: &Uncaptured| TableHealth {
            table: table.table(),
            stream: String::new(),
            state: TableState::Failed,
            reason: table.reason.clone(),
        };
        self.uncaptured.iter().map(health).filter(|one| !self.by_name.contains_key(&one.table)).collect()
    }
}
