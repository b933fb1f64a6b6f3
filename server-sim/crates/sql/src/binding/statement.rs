//! Binds statements to the commands of the engine interface.

use super::options::{Configurable, Limits, is_stream_only, is_unlimited_time};
use super::purpose::Purpose;
use super::scope::Binder;
use crate::logical::query::{Blocks, VIEW_NEEDS_GROUPS};
use crate::syntax::ast::{Select, Setting};
use crate::syntax::statement_ast::{self as ast, Create};
use crate::syntax::table::CreateTable;
use crate::values::Value;
use hstream_query::engine::{Command, Kind, Options, SqlError, Statement};
use hstream_query::internal::{CatalogCommand, SchemaKind};
use hstreamdb_proto::sql_error::SqlState;
use sqlparser::ast::Expr;
use std::sync::Arc;
use std::time::Duration;

impl Binder<'_> {
    pub(super) fn statement(&mut self, statement: ast::Statement) -> Result<Command, SqlError> {
        let statement = match statement {
            ast::Statement::Plain(command) => return Ok(command),
            ast::Statement::AlterStream(name, settings) => return self.alter_stream(name, &settings),
            ast::Statement::AlterColumns(name, actions) => {
                let changes = actions.into_iter().map(|action| self.column_change(action));
                return Ok(Command::Catalog(CatalogCommand::AlterColumns(
                    name,
                    changes.collect::<Result<_, _>>()?,
                )));
            }
            ast::Statement::Create(create) if create.select.is_none() => return self.create_stream(create),
            ast::Statement::Create(create) if create.if_not_exists => {
                return self.create(create).map(Command::IfNotExists);
            }
            ast::Statement::Create(create) => self.create(create)?,
            ast::Statement::Select(select) => {
                let emits = select.emit.is_some();
                let end = select.tokens.end;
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
            ast::Statement::DescribeSelect(select) => {
                let (plan, _) =
                    self.query(&select, if select.emit.is_some() { Purpose::Stream } else { Purpose::Read })?;
                return Ok(Command::Catalog(CatalogCommand::DescribeSelect(plan.root.select.query)));
            }
            ast::Statement::Explain(at, subject) => {
                match (self.statement(*subject)?, self.rules.standard_syntax) {
                    (Command::Statement(Statement::InsertSelect { query, .. }), true) => {
                        Statement::Explain(query)
                    }
                    (Command::Statement(subject) | Command::IfNotExists(subject), _) => {
                        self.explained(at, subject)?
                    }
                    _ => return Err(self.not_explainable(at)),
                }
            }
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
                self.is_definition = true;
                let at = select.tokens.start;
                let (plan, options) = self.stored_query(*select, Purpose::Stream)?;
                self.check_results(at, &stream, &plan)?;
                Statement::InsertSelect { stream, query: plan.root.select.query, options }
            }
            ast::Statement::Insert(insert) => return self.insert(&insert),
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

    /// Binds a table without a primary key as a stream that keeps its records.
    pub(super) fn keyless_table(&mut self, table: CreateTable) -> Result<Command, SqlError> {
        let CreateTable { target, if_not_exists, columns, options, .. } = table;
        let mut command = self.create_stream(Create {
            kind: Kind::Stream,
            name: target.name,
            or_replace: false,
            if_not_exists,
            columns: Some(columns),
            options,
            select: None,
            renamed_text: None,
        })?;
        if let Command::Catalog(CatalogCommand::CreateStream { options, .. }) = &mut command {
            options.duration.get_or_insert(Duration::ZERO);
        }
        Ok(command)
    }

    /// Binds a `CREATE STREAM` without a query.
    fn create_stream(&mut self, mut create: Create) -> Result<Command, SqlError> {
        let columns = create.columns.take();
        let if_not_exists = create.if_not_exists;
        let schema = columns.map(|columns| self.declaration(&columns, SchemaKind::Stream)).transpose()?;
        let is_limit = |setting: &mut Setting| {
            is_stream_only(setting) || (self.rules.standard_syntax && is_unlimited_time(setting))
        };
        let limits: Vec<Setting> = create.options.extract_if(.., is_limit).collect();
        let Limits { duration_secs: unlimited_time, retention_bytes, idempotency_window_secs } =
            self.limits(&limits)?;
        let (name, mut options) = match self.create(create)? {
            Statement::CreateStream { name, options } => (name, options),
            other => return Ok(Command::Statement(other)),
        };
        if unlimited_time.is_some() && options.duration.replace(Duration::ZERO).is_some() {
            return Err(self.error(
                limits.first().map_or(0, |limit| limit.at),
                SqlState::DuplicateColumn.fault("DURATION is given twice"),
            ));
        }
        Ok(match retention_bytes {
            _ if schema.is_some() || idempotency_window_secs.is_some() => {
                Command::Catalog(CatalogCommand::CreateStream {
                    name,
                    schema: schema.map(Arc::new),
                    options,
                    retention_bytes,
                    idempotency_window_secs,
                    if_not_exists,
                })
            }
            Some(retention_bytes) => {
                Command::CreateLimitedStream { name, options, retention_bytes, if_not_exists }
            }
            None if if_not_exists => Command::IfNotExists(Statement::CreateStream { name, options }),
            None => Command::Statement(Statement::CreateStream { name, options }),
        })
    }

    fn create(&mut self, create: Create) -> Result<Statement, SqlError> {
        self.is_definition = true;
        let Create { kind, name, or_replace, options: settings, select, renamed_text, .. } = create;
        // The query's text starts at SELECT, so it cannot depend on anything before it.
        let is_for_query = |setting: &&Setting| {
            ["GRACE", "KEEP", "TTL", "IDLE_TIMEOUT", "TIME_ZONE", "OFFSET", "CHANGE_COLUMN", "CHANGE_KEY"]
                .iter()
                .any(|name| name.eq_ignore_ascii_case(&setting.name))
                || setting.value.tokens.clone().any(|token| self.source.token(token) == "?")
        };
        if let Some(setting) = settings.iter().find(is_for_query).filter(|_| select.is_some()) {
            return Err(
                self.error(setting.at, format!("{} belongs in a WITH (…) after the SELECT", setting.name))
            );
        }
        let before = self.options(&settings, Configurable::default())?;
        let Some(mut select) = select else {
            self.check_stream_options(&settings, &before)?;
            let misplaced = [
                ("START", before.from_earliest),
                ("DEAD_LETTER_STREAM", before.dead_letters.is_some()),
                ("CHANGE_COLUMN", self.change_column.is_some()),
                ("CHANGE_KEY", self.change_key.is_some()),
            ];
            let at = settings.last().map_or(0, |last| last.value.tokens.end + 1);
            return match misplaced.iter().find(|(_, is_set)| *is_set) {
                None => Ok(Statement::CreateStream { name, options: before }),
                Some((option, _)) => {
                    Err(self.error(at, format!("{option} is for streams that a query fills")))
                }
            };
        };
        select.options.splice(..0, settings);
        let at = select.tokens.start;
        let (plan, options) =
            self.stored_query(*select, if kind == Kind::View { Purpose::View } else { Purpose::Stream })?;
        let mut query = plan.root.select.query;
        query.text = renamed_text.unwrap_or(query.text);
        match kind {
            // Otherwise the planner decides this, because it knows which sources are views.
            Kind::View if !query.is_grouped && self.rules.view_is_one_grouping => {
                Err(self.error(at, VIEW_NEEDS_GROUPS))
            }
            Kind::View => Ok(Statement::CreateView { name, query, options, or_replace }),
            _ => Ok(Statement::CreateStreamAs { name, query, options, or_replace }),
        }
    }

    /// Binds a query that runs until it is terminated.
    fn stored_query(&mut self, select: Select, purpose: Purpose) -> Result<(Blocks, Options), SqlError> {
        if let (Some(limit), Purpose::Stream) = (&select.limit, purpose) {
            let message = SqlState::Unsupported.fault("LIMIT is not supported in a query that writes to a stream: use it in a push query or a view read");
            return Err(self.error(limit.tokens.start, message));
        }
        self.query(&select, purpose)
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
}
