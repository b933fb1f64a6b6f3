//! Answers Query, and the messages of extended queries.

use super::Connection;
use super::portal::{self, Portal, Progress};
use super::prepared::{Prepared, refuse_parameters};
use super::rows::ALL;
use crate::backend::Parameters;
use crate::commands;
use crate::encoding::Encoding;
use crate::error::{Error, Result, code};
use crate::types::{Base, Decoder, Format, PgType};
use bytes::BytesMut;
use hstreamdb_proto::sql_value::Value;
use pgwire::messages::data::ParameterDescription;
use pgwire::messages::extendedquery::{
    Bind, BindComplete, Close, CloseComplete, Describe, Execute, Parse, ParseComplete,
    TARGET_TYPE_BYTE_PORTAL, TARGET_TYPE_BYTE_STATEMENT,
};
use pgwire::messages::response::EmptyQueryResponse;
use pgwire::messages::simplequery::Query;
use std::sync::Arc;

impl Connection<'_> {
    pub(super) async fn query(&mut self, Query { query: text, .. }: Query) -> Result<()> {
        self.statements.remove("");
        self.portals.remove("");
        let statements = commands::split(&text).map_err(|error| error.in_characters(&text, 0))?;
        if statements.is_empty() {
            self.wire.output.send(EmptyQueryResponse::new());
        }
        for &(start, sql) in &statements {
            if statements.len() > 1 {
                self.state.begin_implicit();
                tokio::task::consume_budget().await;
            }
            self.run_text(sql).await.map_err(|error| error.in_characters(&text, start))?;
            self.settle();
            if self.wire.output.is_full() {
                self.flush().await?;
            }
        }
        Ok(())
    }

    async fn run_text(&mut self, sql: &str) -> Result<()> {
        let prepared = self.prepare(sql, &[]).await?;
        refuse_parameters(prepared.parameters())?;
        let mut portal = self.new_portal(Arc::new(prepared), Vec::new(), Vec::new());
        self.start(&mut portal).await?;
        if let Progress::Fetching { cursor, .. } = &portal.progress
            && let Some(cursor) = self.portals.get(cursor)
        {
            portal.formats.clone_from(&cursor.formats);
        }
        let source = self.row_source(&portal.prepared);
        if !source.columns().is_empty() {
            self.wire.output.columns(source.columns(), &portal.formats, self.state.settings().encoding())?;
        }
        self.advance("", &mut portal, ALL).await
    }

    pub(super) async fn parse(&mut self, body: BytesMut) -> Result<()> {
        // A batch lets only the repetition of its own Parse pass.
        if self.batch.is_none() {
            let message = body.starts_with(&[0]).then(|| body[..].into());
            let Parse { name, query: text, type_oids, .. } = self.decode(body, 2)?;
            if name.is_none() {
                self.statements.remove("");
            }
            let given = type_oids.into_iter().map(given_type).collect::<Result<Vec<_>>>()?;
            let mut prepared = match commands::split(&text).map_err(|error| error.in_characters(&text, 0))?[..]
            {
                [] => Prepared::default(),
                [(start, sql)] => {
                    self.prepare(sql, &given).await.map_err(|error| error.in_characters(&text, start))?
                }
                _ => {
                    return Err(Error::new(
                        code::SYNTAX_ERROR,
                        "cannot insert multiple commands into a prepared statement",
                    ));
                }
            };
            prepared.unnamed_parse = message;
            self.keep_statement(name.unwrap_or_default(), prepared, &text)?;
        }
        self.wire.output.send(ParseComplete::new());
        Ok(())
    }

    pub(super) fn bind(&mut self, bind: Bind) -> Result<()> {
        let prepared = self.statement(bind.statement_name.as_deref().unwrap_or_default())?;
        self.admit(&prepared)?;
        let decoder = Decoder::new(self.state.settings().style());
        let parameters =
            parameters(&bind, prepared.parameters(), &decoder, self.state.settings().encoding())?;
        let columns = self.row_source(&prepared).columns().len();
        let codes = if columns == 0 { &[][..] } else { &bind.result_column_format_codes };
        let formats = formats(codes, columns, "columns")?;
        let name = bind.portal_name.unwrap_or_default();
        let memory = self.admit_portal(&name, portal::bytes_of(&parameters))?;
        let portal = Portal { _memory: memory, ..self.new_portal(prepared, parameters, formats) };
        let start = self.wire.output.bytes.len();
        self.wire.output.send(BindComplete::new());
        if name.is_empty() && portal.prepared.in_engine().is_some() {
            self.bind_bytes = self.wire.output.bytes.len() - start;
        }
        self.portals.insert(name, portal);
        Ok(())
    }

    pub(super) fn describe(&mut self, Describe { target_type, name, .. }: Describe) -> Result<()> {
        let name = name.unwrap_or_default();
        let (source, formats) = if is_portal(target_type)? {
            let portal = self.portals.get(&name).ok_or_else(|| portal::missing("portal", &name))?;
            (self.row_source(&portal.prepared), &portal.formats[..])
        } else {
            let prepared = self.statement(&name)?;
            let types = prepared.parameters().iter().map(|parameter| parameter.oid());
            self.wire.output.send(ParameterDescription::new(types.collect()));
            (self.row_source(&prepared), &[][..])
        };
        self.wire.output.columns(source.columns(), formats, self.state.settings().encoding())
    }

    pub(super) async fn execute(
        &mut self,
        Execute { name, max_rows, .. }: Execute,
        bind_bytes: usize,
    ) -> Result<()> {
        let name = name.unwrap_or_default();
        let bind_bytes = if name.is_empty() { bind_bytes } else { 0 };
        let limit = if max_rows > 0 { max_rows as u64 } else { ALL };
        let portal = self.portals.get(&name).ok_or_else(|| portal::missing("portal", &name))?;
        self.admit(&portal.prepared)?;
        if self.gather(&name, limit, bind_bytes).await? {
            return Ok(());
        }
        let mut portal = self.portals.remove(&name).ok_or_else(|| portal::missing("portal", &name))?;
        self.interrupts.begin_statement(self.state.settings());
        let started = self.start(&mut portal).await.map_err(Error::without_offset);
        started.inspect_err(|error| self.wire.output.retract_bind(bind_bytes, error))?;
        self.advance(&name, &mut portal, limit).await?;
        self.portals.entry(name).or_insert(portal);
        self.settle();
        Ok(())
    }

    pub(super) fn close(&mut self, Close { target_type, name, .. }: Close) -> Result<()> {
        let name = name.unwrap_or_default();
        if is_portal(target_type)? {
            self.portals.remove(&name);
        } else {
            self.statements.remove(&name);
        }
        self.wire.output.send(CloseComplete::new());
        Ok(())
    }

    /// Pools check a connection with the empty statement, also in a failed transaction.
    fn admit(&self, prepared: &Prepared) -> Result<()> {
        if prepared.is_empty() { Ok(()) } else { self.state.admit(prepared.command.as_ref()) }
    }
}

fn is_portal(target: u8) -> Result<bool> {
    match target {
        TARGET_TYPE_BYTE_PORTAL => Ok(true),
        TARGET_TYPE_BYTE_STATEMENT => Ok(false),
        _ => Err(Error::protocol(format!("invalid message subtype {target}"))),
    }
}

/// Returns `None` if the client leaves the type to the server.
fn given_type(oid: u32) -> Result<Option<PgType>> {
    match PgType::of_oid(oid) {
        None if oid != 0 => Err(Error::new(
            code::FEATURE_NOT_SUPPORTED,
            format!("the parameter type with OID {oid} is not supported"),
        )
        .with_hint("Pass the value as a string.")),
        given => Ok(given.filter(|given| given.base != Base::Unknown)),
    }
}

fn formats(codes: &[i16], count: usize, noun: &str) -> Result<Vec<Format>> {
    if codes.len() > 1 && codes.len() != count {
        return Err(Error::protocol(format!("bind message has {} formats but {count} {noun}", codes.len())));
    }
    codes.iter().map(|code| Format::of_code(*code)).collect()
}

fn parameters(
    bind: &Bind,
    types: &[PgType],
    decoder: &Decoder,
    encoding: Option<Encoding>,
) -> Result<Parameters> {
    let given = bind.parameters.len();
    let required = types.len();
    let formats = formats(&bind.parameter_format_codes, given, "parameters")?;
    if given != required {
        let name = bind.statement_name.as_deref().unwrap_or_default();
        return Err(Error::protocol(format!(
            "bind message supplies {given} parameters, but prepared statement \"{name}\" requires {required}"
        )));
    }
    let mut values = Vec::with_capacity(given);
    for (index, (bytes, pg_type)) in bind.parameters.iter().zip(types).enumerate() {
        let format = Format::at(&formats, index);
        let read = |bytes: &[u8]| decoder.parameter(*pg_type, format, bytes).map(Value::into_owned);
        let value = match (bytes, encoding) {
            (None, _) => Ok(Value::Null),
            (Some(bytes), None) => read(bytes),
            (Some(bytes), Some(encoding)) => {
                encoding.decode_parameter(*pg_type, format, bytes).and_then(|bytes| read(&bytes))
            }
        };
        values.push(value.map_err(|error| error.with_context(format!("parameter ${}", index + 1)))?);
    }
    Ok(values)
}
