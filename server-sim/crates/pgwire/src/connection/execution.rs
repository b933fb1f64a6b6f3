//! Starts each kind of statement.

use super::Connection;
use super::portal::{self, Portal, Progress};
use super::prepared::{Prepared, refuse_parameters};
use super::rows::{ALL, Rows};
use crate::backend::{Column, Parameters, Statement};
use crate::commands::{Command, Fragment};
use crate::error::{Error, Result, code};
use crate::types::{Decoder, Format, PgType, RowEncoder, Style};
use bytes::{Buf, Bytes, BytesMut};
use hstreamdb_proto::sql_value::{Value, struct_codec};
use std::mem;
use std::sync::Arc;

impl Connection<'_> {
    /// Runs a portal's statement up to its first rows, unless it has started already.
    pub(super) async fn start(&mut self, portal: &mut Portal) -> Result<()> {
        let Progress::Bound(parameters) = &mut portal.progress else { return Ok(()) };
        let parameters = mem::take(parameters);
        let prepared = portal.prepared.clone();
        portal.progress = Progress::Ended;
        if let Some(command) = &prepared.command {
            portal.progress = Box::pin(self.run_command(command, portal, parameters)).await?;
        } else if let Some(statement) = &prepared.query {
            portal.progress = Progress::Started(self.run(&**statement, parameters).await?);
        }
        Ok(())
    }

    pub(super) async fn run(&mut self, statement: &dyn Statement, parameters: Parameters) -> Result<Rows> {
        let description = statement.description();
        if description.kind.writes() {
            self.state.admit_write(description.tag)?;
        } else if statement.reads_rows() {
            self.state.admit_read()?;
        }
        statement.offer_handles(&|| self.handles());
        let running = statement.run(parameters, self.state.settings());
        let outcome = if description.kind.writes() {
            let outcome = self.interrupts.write(running).await??;
            self.state.note_write(outcome.count);
            outcome
        } else {
            self.interrupts.read(self.wire, false, running).await?
        };
        self.open_rows(description, outcome)
    }

    async fn run_command(
        &mut self,
        command: &Command,
        portal: &mut Portal,
        parameters: Parameters,
    ) -> Result<Progress> {
        let done = |tag| Rows::none(tag, None);
        let rows = match command {
            Command::State(command) => {
                let result = self.state.run(command)?;
                Rows::of(
                    result.tag,
                    result.rows.iter().map(|row| text_row(portal.prepared.columns(), row)).collect(),
                )
            }
            Command::Prepare { name, types, query } => {
                let given = Vec::from_iter(types.iter().copied().map(Some));
                let statement =
                    self.prepare_in_engine(&query.sql, &given).await.map_err(|error| query.locate(error))?;
                let mut prepared = Prepared::of(statement);
                prepared.is_from_sql = true;
                self.keep_statement(name.clone(), prepared, &query.sql)?;
                done("PREPARE")
            }
            Command::Execute { name, arguments } => {
                portal.prepared = self.statement(name)?;
                self.run_named(name, &portal.prepared, arguments).await.map_err(Error::without_offset)?
            }
            Command::Deallocate(Some(name)) => {
                self.statement(name)?;
                self.statements.remove(name);
                done("DEALLOCATE")
            }
            Command::Deallocate(None) => {
                self.statements.retain(|name, _| name.is_empty());
                done("DEALLOCATE ALL")
            }
            Command::Declare { name, binary, hold, query } => {
                self.state.admit_cursor(*hold)?;
                let prepared = portal.prepared.query.clone().map(Prepared::of).unwrap_or_default();
                let memory = self.admit_portal(name, prepared.bytes(&query.sql))?;
                let formats = Vec::from_iter(binary.then_some(Format::Binary));
                let cursor = self.new_portal(Arc::new(prepared), parameters, formats);
                self.portals.insert(name.clone(), Portal { hold: *hold, _memory: memory, ..cursor });
                self.start_cursor(name).await.map_err(|error| query.locate(error))?;
                done("DECLARE CURSOR")
            }
            Command::Fetch { name, count, is_move } => {
                self.start_cursor(name).await.map_err(Error::without_offset)?;
                return self.fetch(name, count.unwrap_or(ALL), *is_move).await;
            }
            Command::Close(Some(name)) => {
                self.portals.remove(name).ok_or_else(|| portal::missing("cursor", name))?;
                done("CLOSE CURSOR")
            }
            Command::Close(None) => {
                self.portals.clear();
                done("CLOSE CURSOR ALL")
            }
            Command::DiscardAll => {
                self.state.discard_all()?;
                self.portals.clear();
                self.statements.retain(|name, _| name.is_empty());
                done("DISCARD ALL")
            }
            Command::CopyIn { relation, columns, options } => Rows::none(
                "COPY",
                self.copy_in(relation, columns, options).await.map_err(Error::without_offset)?,
            ),
            Command::CopyOut { query, options } => Rows::none(
                "COPY",
                Some(self.copy_out(&query.sql, options).await.map_err(|error| query.locate(error))?),
            ),
        };
        Ok(Progress::Started(rows))
    }

    /// Starts the query of a cursor, unless it has started already. asyncpg moves in portals that it has only bound.
    async fn start_cursor(&mut self, name: &str) -> Result<()> {
        let (name, mut cursor) =
            self.portals.remove_entry(name).ok_or_else(|| portal::missing("cursor", name))?;
        if let (Progress::Bound(parameters), Some(query)) =
            (&mut cursor.progress, cursor.prepared.in_engine())
        {
            cursor.progress = Progress::Started(self.run(&**query, mem::take(parameters)).await?);
        }
        self.portals.insert(name, cursor);
        Ok(())
    }

    /// Runs `EXECUTE`.
    async fn run_named(&mut self, name: &str, prepared: &Prepared, arguments: &[Fragment]) -> Result<Rows> {
        let statement = prepared.in_engine().ok_or_else(|| {
            Error::new(
                code::FEATURE_NOT_SUPPORTED,
                format!("EXECUTE cannot run the session command \"{name}\""),
            )
        })?;
        let types = prepared.parameters();
        let parameters = match types.len() {
            0 => Vec::new(),
            count if count == arguments.len() => self.evaluate(arguments, types).await?,
            count => {
                let message = format!("wrong number of parameters for prepared statement \"{name}\"");
                let detail = format!("Expected {count} parameters but got {}.", arguments.len());
                return Err(Error::new(code::SYNTAX_ERROR, message).with_detail(detail));
            }
        };
        self.run(&**statement, parameters).await
    }

    /// Evaluates the arguments of `EXECUTE` with a query, and reads the results like the parameters of a Bind.
    async fn evaluate(&mut self, arguments: &[Fragment], types: &[PgType]) -> Result<Parameters> {
        // A cast to a type with a length would cut the value.
        let cast = |(argument, pg_type): (&Fragment, &PgType)| {
            let brackets = "[]".repeat(pg_type.levels.into());
            format!("CAST(({}) AS {}{brackets})", argument.sql, pg_type.base.entry().name)
        };
        let sql = format!("SELECT {}", Vec::from_iter(arguments.iter().zip(types).map(cast)).join(", "));
        let query = self.prepare_in_engine(&sql, &[]).await?;
        refuse_parameters(&query.description().parameters)?;
        let mut rows = self.run(&*query, Vec::new()).await?;
        let mut encoder = RowEncoder::new(&query.description().columns, &[], Style::default());
        let mut message = BytesMut::new();
        let count = self.stream(&mut rows, 2, &mut |row, _| encoder.data_row(row, &mut message)).await?;
        if count != 1 || query.description().columns.len() != types.len() {
            return Err(Error::new(
                code::FEATURE_NOT_SUPPORTED,
                "each parameter of EXECUTE must be a single value",
            ));
        }
        // The tag, the length and the number of columns.
        message.advance(1 + 4 + 2);
        let decoder = Decoder::new(Style::default());
        let value = |pg_type: &PgType| match usize::try_from(message.get_i32()) {
            Ok(length) => {
                decoder.parameter(*pg_type, Format::Text, &message.split_to(length)).map(Value::into_owned)
            }
            Err(_) => Ok(Value::Null),
        };
        types.iter().map(value).collect()
    }
}

fn text_row(columns: &[Column], values: &[String]) -> Bytes {
    let mut row = Vec::new();
    for (column, value) in columns.iter().zip(values) {
        // Only nested values can fail.
        let _ = struct_codec::write_field(&mut row, &column.name, &Value::text(value));
    }
    row.into()
}
