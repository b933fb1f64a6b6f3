//! Binds statements to the actions of the engine interface.

use super::options::{Configurable, Limits, is_stream_only, is_unlimited_time};
use super::purpose::Purpose;
use super::scope::Binder;
use crate::logical::query::{Blocks, VIEW_NEEDS_GROUPS};
use crate::syntax::ast::{Select, Setting};
use crate::syntax::statement_ast::{self as ast, Create};
use crate::syntax::table::CreateTable;
use crate::values::Value;
use hstream_query::engine::{
    Action, Kind, Options, QueryCreation, QueryTarget, SchemaKind, SqlError, StreamCreation,
};
use hstreamdb_proto::api::CreateConnectorRequest;
use hstreamdb_proto::sql_error::SqlState;
use sqlparser::ast::Expr;
use std::sync::Arc;
use std::time::Duration;

const NOT_EXPLAINABLE: &str = "EXPLAIN is for queries: SELECT …, CREATE STREAM … AS …, CREATE VIEW …";

impl Binder<'_> {
    pub(super) fn statement(&mut self, statement: ast::Statement) -> Result<Action, SqlError> {
        match statement {
            ast::Statement::Plain(action) => Ok(action),
            ast::Statement::AlterStream(name, settings) => self.alter_stream(name, &settings),
            ast::Statement::AlterColumns(name, actions) => {
                let changes = actions.into_iter().map(|action| self.column_change(action));
                Ok(Action::AlterColumns(name, changes.collect::<Result<_, _>>()?))
            }
            ast::Statement::Create(create) if create.select.is_none() => self.create_stream(create),
            ast::Statement::Create(create) => self.create(create),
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
                Ok(Action::Select { query: plan.root.select.query, emits, options })
            }
            ast::Statement::DescribeSelect(select) => {
                let (plan, _) =
                    self.query(&select, if select.emit.is_some() { Purpose::Stream } else { Purpose::Read })?;
                Ok(Action::DescribeSelect(plan.root.select.query))
            }
            ast::Statement::Explain(at, subject) => match self.statement(*subject)? {
                Action::Select { query, .. } => Ok(Action::Explain(query)),
                Action::CreateQuery(QueryCreation { into, query, .. })
                    if into != QueryTarget::Stream || self.rules.standard_syntax =>
                {
                    Ok(Action::Explain(query))
                }
                _ => Err(self.error(at, NOT_EXPLAINABLE)),
            },
            ast::Statement::CreateConnector { name, is_source, target, if_not_exists, config } => {
                let r#type = if is_source { "SOURCE" } else { "SINK" }.to_owned();
                let request = CreateConnectorRequest { name, r#type, target, config: self.config(&config)? };
                Ok(Action::CreateConnector { request, if_not_exists })
            }
            ast::Statement::InsertSelect { stream, select } => {
                self.is_definition = true;
                let at = select.tokens.start;
                let (plan, options) = self.stored_query(*select, Purpose::Stream)?;
                self.check_results(at, &stream, &plan)?;
                let query = plan.root.select.query;
                Ok(Action::CreateQuery(QueryCreation::new(QueryTarget::Stream, stream, query, options)))
            }
            ast::Statement::Insert(insert) => self.insert(&insert),
        }
    }

    /// Binds a table without a primary key as a stream that keeps its records.
    pub(super) fn keyless_table(&mut self, table: CreateTable) -> Result<Action, SqlError> {
        let CreateTable { target, if_not_exists, columns, options, .. } = table;
        let mut action = self.create_stream(Create {
            kind: Kind::Stream,
            name: target.name,
            or_replace: false,
            if_not_exists,
            columns: Some(columns),
            options,
            select: None,
            renamed_text: None,
        })?;
        if let Action::CreateStream(StreamCreation { options, .. }) = &mut action {
            options.duration.get_or_insert(Duration::ZERO);
        }
        Ok(action)
    }

    /// Binds a `CREATE STREAM` without a query.
    fn create_stream(&mut self, mut create: Create) -> Result<Action, SqlError> {
        let columns = create.columns.take();
        let schema = columns.map(|columns| self.declaration(&columns, SchemaKind::Stream)).transpose()?;
        let is_limit = |setting: &mut Setting| {
            is_stream_only(setting) || (self.rules.standard_syntax && is_unlimited_time(setting))
        };
        let limits: Vec<Setting> = create.options.extract_if(.., is_limit).collect();
        let Limits { duration_secs: unlimited_time, retention_bytes, idempotency_window_secs } =
            self.limits(&limits)?;
        let mut creation = match self.create(create)? {
            Action::CreateStream(creation) => creation,
            other => return Ok(other),
        };
        if unlimited_time.is_some() && creation.options.duration.replace(Duration::ZERO).is_some() {
            return Err(self.error(
                limits.first().map_or(0, |limit| limit.at),
                SqlState::DuplicateColumn.fault("DURATION is given twice"),
            ));
        }
        let schema = schema.map(Arc::new);
        Ok(Action::CreateStream(StreamCreation {
            schema,
            retention_bytes,
            idempotency_window_secs,
            ..creation
        }))
    }

    fn create(&mut self, create: Create) -> Result<Action, SqlError> {
        self.is_definition = true;
        let Create { kind, name, or_replace, if_not_exists, options: settings, select, renamed_text, .. } =
            create;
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
                None => Ok(Action::CreateStream(StreamCreation {
                    name,
                    options: before,
                    if_not_exists,
                    ..StreamCreation::default()
                })),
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
        // Otherwise the planner decides this, because it knows which sources are views.
        if kind == Kind::View && !query.is_grouped && self.rules.view_is_one_grouping {
            return Err(self.error(at, VIEW_NEEDS_GROUPS));
        }
        let into = if kind == Kind::View { QueryTarget::View } else { QueryTarget::NewStream };
        Ok(Action::CreateQuery(QueryCreation { into, name, query, options, or_replace, if_not_exists }))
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
