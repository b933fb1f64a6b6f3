//! Prepares statements and keeps them by name. Parse and `PREPARE` share the names.

use super::Connection;
use crate::backend::{Column, Memory, Statement};
use crate::commands::{self, Command};
use crate::error::{Error, Result, code};
use crate::types::PgType;
use std::sync::Arc;

const MAX_STATEMENTS: usize = 10_000;
/// An estimate of a parsed statement's memory: a fixed part, and a multiple of its text.
const STATEMENT_BYTES: usize = 3072;
const TEXT_FACTOR: usize = 2;
/// A plan takes 30 to 110 times the size of its text. A longer text than this consists mostly of literals.
const PLAN_FACTOR: usize = 64;
const MAX_PLAN_TEXT: usize = 64 * 1024;

/// A statement of the session or of the engine. With neither, it is the empty statement.
#[derive(Default)]
pub(super) struct Prepared {
    pub command: Option<Command>,
    /// Beside a command, this is the query of `DECLARE`, which may have parameters.
    pub query: Option<Arc<dyn Statement>>,
    /// The message that has created the unnamed statement.
    pub unnamed_parse: Option<Box<[u8]>>,
    /// Whether `PREPARE` has created it.
    pub is_from_sql: bool,
    /// The columns of `SHOW`.
    shown: Vec<Column>,
    _memory: Option<Memory>,
}

impl Prepared {
    pub(super) fn of(statement: Arc<dyn Statement>) -> Prepared {
        Prepared { query: Some(statement), ..Prepared::default() }
    }

    /// The statement, if it is wholly the engine's.
    pub(super) fn in_engine(&self) -> Option<&Arc<dyn Statement>> {
        self.query.as_ref().filter(|_| self.command.is_none())
    }

    pub(super) fn is_empty(&self) -> bool {
        self.command.is_none() && self.query.is_none()
    }

    pub(super) fn parameters(&self) -> &[PgType] {
        self.query.as_ref().map_or(&[], |query| &query.description().parameters)
    }

    /// The columns of the result. For `FETCH` and `EXECUTE`, see [`Connection::row_source`].
    pub(super) fn columns(&self) -> &[Column] {
        self.in_engine().map_or(&self.shown, |statement| &statement.description().columns)
    }

    /// Estimates the memory of the statement with this text.
    pub(super) fn bytes(&self, sql: &str) -> usize {
        STATEMENT_BYTES
            + TEXT_FACTOR * sql.len()
            + size_of_val(self.columns())
            + size_of_val(self.parameters())
    }
}

impl Connection<'_> {
    /// Prepares one statement, of the session or of the engine.
    pub(super) async fn prepare(&mut self, sql: &str, given: &[Option<PgType>]) -> Result<Prepared> {
        let command = commands::parse(sql)?;
        self.state.admit(command.as_ref())?;
        self.interrupts.begin_statement(self.state.settings());
        let Some(command) = command else {
            return self.prepare_in_engine(sql, given).await.map(Prepared::of);
        };
        let (shown, query) = match &command {
            Command::State(command) => {
                let column = |name: &str| Column {
                    name: name.into(),
                    field: Some(name.into()),
                    pg_type: PgType::TEXT,
                };
                (command.columns().into_iter().map(column).collect(), None)
            }
            Command::Declare { query, .. } => {
                let statement =
                    self.prepare_in_engine(&query.sql, given).await.map_err(|error| query.locate(error))?;
                if statement.description().kind.writes() {
                    return Err(query.locate(Error::new(code::SYNTAX_ERROR, "a cursor needs a SELECT").at(0)));
                }
                (Vec::new(), Some(statement))
            }
            _ => (Vec::new(), None),
        };
        Ok(Prepared { command: Some(command), query, shown, ..Prepared::default() })
    }

    pub(super) async fn prepare_in_engine(
        &mut self,
        sql: &str,
        given: &[Option<PgType>],
    ) -> Result<Arc<dyn Statement>> {
        // A client may send a write and disconnect at once, so the socket is not watched.
        let statement = tokio::select! {
            biased;
            error = self.interrupts.in_statement(false) => return Err(error),
            statement = self.backend.prepare(sql, given, self.state.settings()) => statement?,
        };
        let description = statement.description();
        if i16::try_from(description.columns.len()).is_err()
            || u16::try_from(description.parameters.len()).is_err()
        {
            let message =
                format!("a statement can have at most {} columns and {} parameters", i16::MAX, u16::MAX);
            return Err(Error::new(code::PROGRAM_LIMIT_EXCEEDED, message));
        }
        Ok(statement)
    }

    pub(super) fn keep_statement(&mut self, name: String, prepared: Prepared, sql: &str) -> Result<()> {
        if self.statements.contains_key(&name) {
            return Err(Error::new(
                code::DUPLICATE_PREPARED_STATEMENT,
                format!("prepared statement \"{name}\" already exists"),
            ));
        }
        if self.statements.len() >= MAX_STATEMENTS && !name.is_empty() {
            let message = format!("a session can have at most {MAX_STATEMENTS} prepared statements");
            return Err(Error::new(code::PROGRAM_LIMIT_EXCEEDED, message)
                .with_hint("Close statements after use, or run DEALLOCATE ALL."));
        }
        // The unnamed statement must keep working when named ones have used up the memory.
        let plan = if name.is_empty() { 0 } else { PLAN_FACTOR * sql.len().min(MAX_PLAN_TEXT) };
        let memory = self.retain(&name, prepared.bytes(sql) + plan)?;
        self.statements.insert(name, Arc::new(Prepared { _memory: memory, ..prepared }));
        Ok(())
    }

    pub(super) fn statement(&self, name: &str) -> Result<Arc<Prepared>> {
        self.statements.get(name).cloned().ok_or_else(|| {
            Error::new(
                code::INVALID_SQL_STATEMENT_NAME,
                format!("prepared statement \"{name}\" does not exist"),
            )
        })
    }

    /// Returns the statement whose rows this one returns.
    pub(super) fn row_source(&self, prepared: &Arc<Prepared>) -> Arc<Prepared> {
        let source = match &prepared.command {
            Some(Command::Execute { name, .. }) => self.statements.get(name),
            Some(Command::Fetch { name, is_move: false, .. }) => {
                self.portals.get(name).map(|cursor| &cursor.prepared)
            }
            _ => None,
        };
        source.unwrap_or(prepared).clone()
    }
}

/// Refuses a statement with parameters where no values can be given.
pub(super) fn refuse_parameters(parameters: &[PgType]) -> Result<()> {
    match parameters.len() {
        0 => Ok(()),
        last => Err(Error::new(code::UNDEFINED_PARAMETER, format!("there is no parameter ${last}"))),
    }
}
