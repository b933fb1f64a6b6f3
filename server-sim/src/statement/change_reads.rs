//! Reads the other sources of a statement that changes a table.

use super::select::{ReadOrigin, Selection, Streams};
use crate::error::{Class, Result, ServerError};
use crate::node_state::access::Access;
use crate::operations::query::queries;
use crate::query::warnings::check_complete;
use crate::query::{Action, Settings, SqlText};
use crate::routing::call::Call;
use bytes::Bytes;
use hstream_query::engine::{Effect, StatementRead, TableStatement, Verb};
use hstream_query::{Holder, StateMemory, step_limit};
use hstreamdb_proto::sql_error::SqlState;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// Maximum size of the rows that one statement reads from other sources.
const MAX_BYTES: usize = 256 << 20;
/// Maximum wait for a view that is being rebuilt, and the interval between attempts.
const REBUILD_WAIT: Duration = Duration::from_secs(20);
const RETRY_DELAY: Duration = Duration::from_millis(500);

/// The results of [`TableStatement::reads`].
#[derive(Default)]
pub(super) struct Inputs {
    pub rows: Vec<Vec<Bytes>>,
    /// The warnings about the sources.
    pub warnings: Vec<String>,
    /// Whether a strict read fails if its source may lack rows.
    must_be_complete: bool,
    bytes: usize,
    memory: Option<StateMemory>,
}

/// Runs the reads as the caller. After an error, nothing was applied.
pub(super) async fn read_inputs(
    node: &Access,
    statement: &TableStatement,
    must_be_complete: bool,
) -> Result<Inputs> {
    let deadline = Instant::now() + REBUILD_WAIT;
    'attempts: loop {
        let mut inputs = Inputs { must_be_complete, ..Inputs::default() };
        for read in &statement.reads {
            // A change must not store the previous rows of a view, or decide by them.
            if let Some(view) = Box::pin(inputs.add(node, statement.verb, read)).await? {
                if Instant::now() >= deadline {
                    let why = format!("view {view} is being rebuilt; try again");
                    return Err(not_applied(Class::ServerNotAvailable, &why));
                }
                drop(inputs);
                sleep(RETRY_DELAY).await;
                continue 'attempts;
            }
        }
        return Ok(inputs);
    }
}

impl Inputs {
    /// Adds the rows of one read, or else returns the name of a view that is being rebuilt.
    async fn add(
        &mut self,
        node: &Access,
        verb: Verb,
        StatementRead { sql, parameters, typed_parameters, is_strict }: &StatementRead,
    ) -> Result<Option<String>> {
        let text =
            SqlText { parameters, ..SqlText::new(sql, Settings::new(None).with_defaults(*is_strict, false)) };
        let text = typed_parameters.as_ref().map_or(text, |typed| text.in_session(typed));
        let (Action::Select { query, .. }, parsed) = queries(node)?.parse(node.caller(), text).await? else {
            return Err(ServerError::new(Class::QueryEngineFailed, "the read of a statement is no SELECT"));
        };
        let selection = Selection { query, parsed };
        // The read begins on this node, even if another has forwarded the statement.
        let origin = ReadOrigin::new(&Call::default(), None);
        let (mut page, mut rest) = selection.open(node, &origin, Streams::Scan).await?;
        let mut rows = Vec::new();
        loop {
            if let Some(previous) = page.warnings.iter().find(|warning| warning.effect() == Effect::Previous)
            {
                return Ok(Some(previous.subject.clone()));
            }
            if self.must_be_complete && selection.parsed.context.is_strict {
                check_complete(&page.warnings, Duration::ZERO)
                    .map_err(|error| not_applied(Class::TableNotRunning, &error.detail()))?;
            }
            if let Some(failure) = page
                .warnings
                .iter()
                .find(|warning| matches!(warning.effect(), Effect::OwnFailure | Effect::Gap))
            {
                return Err(not_applied(Class::InvalidQuerySql, &failure.message)
                    .with_state(SqlState::of_code(&failure.sqlstate).unwrap_or(SqlState::InvalidStatement)));
            }
            // `NOT IN` would otherwise delete rows that have a match. An `INSERT` may copy the rows out of a stopped
            // table.
            if let Some(stale) = page.warnings.iter().find(|warning| {
                verb != Verb::Insert && matches!(warning.effect(), Effect::Stale | Effect::Stopped)
            }) {
                return Err(not_applied(Class::TableNotRunning, &stale.message));
            }
            self.grow(page.rows.iter().map(|row| size_of::<Bytes>() + row.len()).sum()).await?;
            self.warnings.extend(page.warnings.into_iter().map(|warning| warning.message));
            rows.extend(page.rows);
            let Some(pages) = rest.as_mut().filter(|_| !page.end) else { break };
            page = pages.next().await?;
        }
        self.rows.push(rows);
        Ok(None)
    }

    pub(super) async fn grow(&mut self, bytes: usize) -> Result<()> {
        self.bytes += bytes;
        if self.bytes > step_limit(MAX_BYTES) {
            let why = format!(
                "it reads more than {} MiB from other sources: select one range of keys at a time",
                step_limit(MAX_BYTES) >> 20
            );
            return Err(not_applied(Class::QueryLimitExceeded, &why));
        }
        let memory = self.memory.get_or_insert_with(|| StateMemory::new(Holder::Write));
        memory.resize(self.bytes).await.map_err(|error| not_applied(Class::QueryOutOfMemory, &error.text))
    }
}

fn not_applied(class: Class, why: &str) -> ServerError {
    ServerError::new(class, format!("the statement was not applied, because {why}"))
}
