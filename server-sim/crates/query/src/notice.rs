//! The reasons why the rows of a table may be wrong. They travel with the rows: in snapshots, change logs and journals.

use crate::engine::row_snapshot::RowSnapshot;
use crate::engine::warning::{Effect, Warning};
use crate::engine::{RowSet, SqlError};
use bytes::Bytes;
use hstream_records::commit_log::TableCommit;
use hstreamdb_proto::change::TableState;
use hstreamdb_proto::sql_error::Fault;
use std::sync::Arc;

/// One reason why a table differs from its source: the form in which logs and reports store such a [`Warning`].
#[derive(Clone, PartialEq, Eq, prost::Message, serde::Serialize, serde::Deserialize)]
#[serde(default)]
pub struct Notice {
    /// A short, stable category.
    #[prost(string, tag = "1")]
    pub reason: String,
    /// The explanation, as a clause.
    #[prost(string, tag = "2")]
    pub clause: String,
    /// The followed table. It is empty in the table's own notices.
    #[prost(string, tag = "3")]
    pub table: String,
}

impl Notice {
    /// The reason of a table that lacks the start of its snapshot.
    pub const INCOMPLETE: &str = "incomplete";

    /// Returns the warning for a reader of the table or view `own`.
    pub fn to_warning(&self, own: &str) -> Warning {
        let table = if self.table.is_empty() { own } else { &self.table };
        let effect = match TableState::parse(&self.reason) {
            Some(_) => Effect::Stale,
            None if self.reason == Notice::INCOMPLETE => Effect::Incomplete,
            None => Effect::Advice,
        };
        Warning::new(&self.reason, format!("table {table} may be wrong: {}", self.clause))
            .about(table)
            .with_effect(effect)
    }

    pub(crate) fn catching_up(clause: &str) -> Notice {
        Notice {
            reason: TableState::CatchingUp.name().to_owned(),
            clause: clause.to_owned(),
            table: String::new(),
        }
    }

    /// Describes the state of a captured table, unless it is in sync.
    pub fn of_source(source: &TableCommit) -> Option<Notice> {
        let predicate = match source.state {
            TableState::InSync => return None,
            TableState::Copying => "is being copied",
            TableState::CatchingUp => "is catching up",
            TableState::Stale => "has rows that differ from their copies",
            TableState::Failed => "sends no changes",
        };
        let separator = if source.reason.is_empty() { "" } else { ": " };
        let clause = format!("its source table {} {predicate}{separator}{}", source.table, source.reason);
        Some(Notice { reason: source.state.name().to_owned(), clause, table: String::new() })
    }
}

impl From<Warning> for Notice {
    fn from(warning: Warning) -> Notice {
        Notice { reason: warning.reason, clause: warning.message, table: String::new() }
    }
}

/// Adds [notices](RowSet::notices) to the result of a read.
pub(crate) fn with_notices(rows: Box<dyn RowSet>, notices: Vec<Notice>) -> Box<dyn RowSet> {
    if notices.is_empty() { rows } else { Box::new(NoticedRows { rows, notices }) }
}

#[derive(Debug)]
struct NoticedRows {
    rows: Box<dyn RowSet>,
    notices: Vec<Notice>,
}

#[deny(clippy::missing_trait_methods)]
impl RowSet for NoticedRows {
    fn columns(&self) -> &[String] {
        self.rows.columns()
    }

    fn advance(&mut self, work_bytes: usize, page_bytes: usize) -> Result<bool, SqlError> {
        self.rows.advance(work_bytes, page_bytes)
    }

    fn unread_rows(&self) -> Option<Arc<dyn RowSnapshot>> {
        self.rows.unread_rows()
    }

    fn next_page(&mut self, max_bytes: usize) -> Vec<Bytes> {
        self.rows.next_page(max_bytes)
    }

    fn failures(&self) -> Vec<(&'static str, u64, String)> {
        self.rows.failures()
    }

    fn view_failures(&self) -> Option<&[(String, u64, Fault)]> {
        self.rows.view_failures()
    }

    fn warnings(&self) -> Vec<Warning> {
        self.rows.warnings()
    }

    fn notices(&self) -> &[Notice] {
        &self.notices
    }

    fn held_bytes(&self) -> usize {
        self.rows.held_bytes()
    }
}
