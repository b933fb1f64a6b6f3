//! Binds statements to the commands of the engine interface.

use super::options::{Configurable, is_size_limit};
use super::purpose::Purpose;
use super::scope::Binder;
use crate::logical::query::VIEW_NEEDS_GROUPS;
use crate::syntax::ast::{self, Create, Located, Setting};
use crate::values::Value;
use crate::values::record;
use hstream_query::engine::{Command, Kind, Options, Output, Query, SqlError, Statement};
use sqlparser::ast::Expr;

impl Binder<'_> {
    pub(super) fn statement(&mut self, statement: ast::Statement) -> Result<Command, SqlError> {
        let statement = match statement {
            ast::Statement::Plain(command) => return Ok(command),
            ast::Statement::AlterStream(name, settings) => return self.alter_stream(name, &settings),
            ast::Statement::Create(create)
                if create.select.is_none() && create.options.iter().any(is_size_limit) =>
            {
                return self.create_limited(create);
            }
            ast::Statement::Create(create) if create.if_not_exists => {
                return self.create(create).map(Command::IfNotExists);
            }
            ast::Statement::Create(create) => self.create(create)?,
            ast::Statement::Select(select) => {
                let (emits, end) = (select.emit.is_some(), select.tokens.end);
                let (plan, options) =
                    self.query(&select, if emits { Purpose::Stream } else { Purpose::Read })?;
                if plan.change_column.is_some() && !emits {
                    return Err(self.error(end, "CHANGE_COLUMN is for continuous queries: add EMIT CHANGES"));
                }
                if options.dead_letters.is_some() {
                    return Err(
                        self.error(end, "DEAD_LETTER_STREAM is for queries that fill a stream or a view")
                    );
                }
                Statement::Select { query: plan.root.select.query, emits, options }
            }
            ast::Statement::Explain(at, subject) => match (self.statement(*subject)?, self.is_standard()) {
                (Command::Statement(Statement::InsertSelect { query, .. }), true) => {
                    Statement::Explain(query)
                }
                (Command::Statement(subject) | Command::IfNotExists(subject), _) => {
                    self.explained(at, subject)?
                }
                _ => return Err(self.not_explainable(at)),
            },
            ast::Statement::CreateConnector { name, is_source, target, if_not_exists, config } => {
                Statement::CreateConnector {
                    name,
                    is_source,
                    target,
                    if_not_exists,
                    config: self.config(&config)?,
                }
            }
            ast::Statement::InsertSelect { stream, select } => {
                let (query, options) = self.stored_query(*select, Purpose::Stream)?;
                Statement::InsertSelect { stream, query, options }
            }
            ast::Statement::InsertRows { stream, columns, rows } => {
                let records = rows.iter().map(|(at, values)| self.row(*at, &columns, values));
                return Ok(insert(stream, records.collect::<Result<_, _>>()?));
            }
            ast::Statement::InsertRecords { stream, records } => {
                let records = records.iter().map(|value| self.record(value));
                return Ok(insert(stream, records.collect::<Result<_, _>>()?));
            }
        };
        Ok(Command::Statement(statement))
    }

    fn explained(&self, at: usize, subject: Statement) -> Result<Statement, SqlError> {
        match subject {
            Statement::Select { query, .. }
            | Statement::CreateStreamAs { query, .. }
            | Statement::CreateView { query, .. } => Ok(Statement::Explain(query)),
            _ => Err(self.not_explainable(at)),
        }
    }

    fn not_explainable(&self, at: usize) -> SqlError {
        self.error(at, "EXPLAIN is for queries: SELECT …, CREATE STREAM … AS …, CREATE VIEW …")
    }

    /// Binds a `CREATE STREAM` that has `RETENTION_BYTES` and no query.
    fn create_limited(&mut self, mut create: Create) -> Result<Command, SqlError> {
        let limits: Vec<Setting> = create.options.extract_if(.., |setting| is_size_limit(setting)).collect();
        let (_, retention_bytes) = self.limits(&limits)?;
        let (retention_bytes, if_not_exists) = (retention_bytes.unwrap_or(0), create.if_not_exists);
        Ok(match self.create(create)? {
            Statement::CreateStream { name, options } => {
                Command::CreateLimitedStream { name, options, retention_bytes, if_not_exists }
            }
            other => Command::Statement(other),
        })
    }

    fn create(&mut self, create: Create) -> Result<Statement, SqlError> {
        let Create { kind, name, or_replace, options: settings, select, .. } = create;
        // The query's text starts at SELECT, so it cannot depend on anything before it.
        let is_for_query = |setting: &&Setting| {
            ["GRACE", "KEEP", "TTL", "IDLE_TIMEOUT", "TIME_ZONE", "OFFSET", "CHANGE_COLUMN"]
                .iter()
                .any(|name| name.eq_ignore_ascii_case(&setting.name))
                || setting.value.tokens.clone().any(|token| self.source.token(token) == "?")
        };
        if let Some(setting) = settings.iter().find(is_for_query).filter(|_| select.is_some()) {
            return Err(
                self.error(setting.at, &format!("{} belongs in a WITH (…) after the SELECT", setting.name))
            );
        }
        let before = self.options(&settings, Configurable::default())?;
        let Some(mut select) = select else {
            self.check_stream_options(&settings, &before)?;
            let misplaced = [
                ("START", before.from_earliest),
                ("DEAD_LETTER_STREAM", before.dead_letters.is_some()),
                ("CHANGE_COLUMN", self.change_column.is_some()),
            ];
            let at = settings.last().map_or(0, |last| last.value.tokens.end + 1);
            return match misplaced.iter().find(|(_, is_set)| *is_set) {
                None => Ok(Statement::CreateStream { name, options: before }),
                Some((option, _)) => {
                    Err(self.error(at, &format!("{option} is for streams that a query fills")))
                }
            };
        };
        select.options.splice(..0, settings);
        let at = select.tokens.start;
        let (query, options) =
            self.stored_query(*select, if kind == Kind::View { Purpose::View } else { Purpose::Stream })?;
        match kind {
            // In the standard dialect, the planner decides this, because it knows which sources are views.
            Kind::View if !query.is_grouped && !self.is_standard() => Err(self.error(at, VIEW_NEEDS_GROUPS)),
            Kind::View => Ok(Statement::CreateView { name, query, options, or_replace }),
            _ => Ok(Statement::CreateStreamAs { name, query, options, or_replace }),
        }
    }

    /// Binds a query that runs until it is terminated.
    fn stored_query(&mut self, select: ast::Select, purpose: Purpose) -> Result<(Query, Options), SqlError> {
        if let (Some(limit), Purpose::Stream) = (&select.limit, purpose) {
            let message = "LIMIT is not supported in a query that writes to a stream: use it in a push query or a view read";
            return Err(self.error(limit.tokens.start, message));
        }
        self.query(&select, purpose).map(|(plan, options)| (plan.root.select.query, options))
    }

    /// The configuration of a connector as a JSON object.
    fn config(&mut self, settings: &[Setting]) -> Result<String, SqlError> {
        let mut fields = Vec::new();
        for Setting { name, value, .. } in settings {
            let value = match &value.expr {
                // The upstream manual also writes strings in double quotes.
                Expr::Identifier(text) if text.quote_style == Some('"') => Value::text(text.value.clone()),
                _ => self.evaluated(value)?,
            };
            fields.push((name.as_str(), value.to_json()));
        }
        Ok(Value::object(fields).to_text().into_owned())
    }

    /// A value of `INSERT`. A time without a zone is stored as a producer stores it.
    fn stored(&mut self, value: &Located) -> Result<Value<'static>, SqlError> {
        let evaluated = self.evaluated(value)?;
        Ok(self.wall_clock(&value.expr).cloned().unwrap_or(evaluated))
    }

    /// `CAST ('…' AS JSONB)` or `CAST ('…' AS BYTEA)`
    fn record(&mut self, value: &Located) -> Result<Output, SqlError> {
        let at = value.tokens.start;
        let evaluated = if matches!(value.expr, Expr::Tuple(_)) { Value::Null } else { self.stored(value)? };
        match evaluated {
            Value::Bytes(bytes) => Ok(record::raw(&bytes)),
            Value::Json(json) if json.starts_with('{') => {
                record::of_object(&json).map_err(|error| self.error(at, &error.to_string()))
            }
            _ => Err(self.error(
                at,
                "expected (columns) VALUES (values), or a text as JSONB with an object, or as BYTEA",
            )),
        }
    }

    fn row(&mut self, at: usize, columns: &[Option<String>], values: &[Located]) -> Result<Output, SqlError> {
        if columns.len() != values.len() {
            return Err(
                self.error(at, &format!("there are {} columns and {} values", columns.len(), values.len()))
            );
        }
        let (mut key, mut fields) = (String::new(), Vec::new());
        for (column, value) in columns.iter().zip(values) {
            let value = self.stored(value)?;
            match column {
                Some(name) => fields.push((name.clone(), value)),
                None => key = record::key_of(&value),
            }
        }
        record::of_members(&key, &fields).map_err(|error| self.error(at, &error.to_string()))
    }
}

fn insert(stream: String, records: Vec<Output>) -> Command {
    match <[Output; 1]>::try_from(records) {
        Ok([record]) => Command::Statement(Statement::Insert { stream, record }),
        Err(records) => Command::InsertRows { stream, records },
    }
}
