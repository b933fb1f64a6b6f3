//! The server's own form of a parsed statement, with one variant for each statement.
//!
//! The engine's [`Command`] is released, and has several forms for some statements. It is converted once, here.

use super::statement::QueryTarget;
use crate::error::{Class, Result, ServerError};
use hstream_query::engine::{Command, Kind, Options, Output, Query, Statement};
use hstream_query::internal::{
    CatalogCommand, ColumnChange, CreateIndex, DropIndex, Schema, SourceTables, TableStatement,
};
use hstreamdb_proto::api::CreateConnectorRequest;
use hstreamdb_proto::management::AlterStreamRequest;
use std::sync::Arc;

/// What a statement does. Where a variant has a [`Kind`], a table is a view.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Action {
    /// `CREATE STREAM` without a query.
    CreateStream(StreamCreation),
    CreateQuery(QueryCreation),
    /// `CREATE TABLE` without columns or `CREATE TABLES`, with the text of each table option.
    CreateTables(SourceTables, Vec<String>),
    CreateConnector {
        request: CreateConnectorRequest,
        if_not_exists: bool,
    },
    CreateIndex(CreateIndex),
    /// `ALTER STREAM … SET`.
    AlterStream(AlterStreamRequest),
    /// `ALTER STREAM … ADD COLUMN` and the like, with the changes in order.
    AlterColumns(String, Vec<ColumnChange>),
    AlterTable(TableChange),
    ClearWarnings(String),
    SetHold {
        kind: Kind,
        name: String,
        holds_records: bool,
    },
    /// `owner` is the name of a token, or `None` for `CURRENT_USER`.
    SetOwner {
        kind: Kind,
        name: String,
        owner: Option<String>,
    },
    Refresh(Kind, String),
    Pause(Kind, String),
    Resume(Kind, String),
    Terminate(String),
    Drop {
        kind: Kind,
        name: String,
        if_exists: bool,
    },
    DropCascade {
        kind: Kind,
        name: String,
        if_exists: bool,
        with_subscriptions: bool,
    },
    DropIndex(DropIndex),
    /// Appends records to a stream. They can be the changes of a table, if the statement waits for no outcome.
    Insert {
        stream: String,
        records: Vec<Output>,
    },
    /// An `INSERT … SELECT` into a stream that runs once.
    AppendSelected(TableStatement),
    /// A change that the owner of a table applies.
    ChangeTable(TableStatement),
    Select {
        query: Query,
        emits: bool,
        options: Options,
    },
    Explain(Query),
    DescribeSelect(Query),
    Describe(Option<Kind>, String),
    Show(Kind),
    ShowCreate(Kind, String),
    ShowFunctions,
}

#[derive(Debug, Clone, PartialEq)]
pub(crate) struct StreamCreation {
    pub name: String,
    pub schema: Option<Arc<Schema>>,
    pub options: Options,
    pub retention_bytes: Option<u64>,
    pub idempotency_window_secs: Option<u32>,
    pub if_not_exists: bool,
}

/// `CREATE STREAM … AS`, `CREATE VIEW`, `CREATE TABLE` with a primary key, or a continuous `INSERT … SELECT`.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct QueryCreation {
    pub into: QueryTarget,
    /// The name of the result stream, view or table.
    pub name: String,
    pub query: Query,
    pub options: Options,
    pub or_replace: bool,
    /// The clause `IF NOT EXISTS`.
    pub if_not_exists: bool,
}

/// An `ALTER TABLE` statement.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct TableChange {
    pub name: String,
    /// The new `CREATE TABLE` statement, and the stored one from which it was derived.
    pub statement: String,
    pub previous: String,
    /// The columns that it removes.
    pub dropped: Vec<String>,
    /// The columns that it widens, and for each whether its stored values are converted.
    pub widened: Vec<(String, bool)>,
}

impl StreamCreation {
    fn plain(name: String, options: Options, if_not_exists: bool) -> StreamCreation {
        StreamCreation {
            name,
            schema: None,
            options,
            retention_bytes: None,
            idempotency_window_secs: None,
            if_not_exists,
        }
    }
}

impl Action {
    /// # Errors
    /// The engine has returned a command that this server does not know.
    pub(crate) fn of(command: Command) -> Result<Action> {
        Ok(match command {
            Command::Statement(statement) => Action::of_statement(statement, false),
            Command::IfNotExists(statement) => Action::of_statement(statement, true),
            Command::Catalog(command) => Action::of_catalog(command),
            Command::CreateLimitedStream { name, options, retention_bytes, if_not_exists } => {
                let plain = StreamCreation::plain(name, options, if_not_exists);
                Action::CreateStream(StreamCreation { retention_bytes: Some(retention_bytes), ..plain })
            }
            Command::AlterStream { name, duration_secs, retention_bytes } => {
                Action::AlterStream(AlterStreamRequest {
                    stream_name: name,
                    backlog_duration_secs: duration_secs,
                    retention_bytes,
                    idempotency_window_secs: None,
                })
            }
            Command::AlterTable { name, statement, previous, dropped, widened } => {
                Action::AlterTable(TableChange { name, statement, previous, dropped, widened })
            }
            Command::ClearWarnings(name) => Action::ClearWarnings(name),
            Command::SetHold { kind, name, holds_records } => Action::SetHold { kind, name, holds_records },
            Command::Refresh(kind, name) => Action::Refresh(kind, name),
            Command::InsertRows { stream, records } => Action::Insert { stream, records },
            Command::AppendSelected(statement) => Action::AppendSelected(statement),
            Command::ChangeTable(statement) => Action::ChangeTable(statement),
            Command::Describe(kind, name) => Action::Describe(kind, name),
            Command::ShowFunctions => Action::ShowFunctions,
            _ => {
                let text = "this server cannot run this kind of statement";
                return Err(ServerError::new(Class::InvalidSqlStatement, text));
            }
        })
    }

    fn of_statement(statement: Statement, if_not_exists: bool) -> Action {
        let create_query = |into, name, query, options, or_replace| {
            Action::CreateQuery(QueryCreation { into, name, query, options, or_replace, if_not_exists })
        };
        match statement {
            Statement::CreateStream { name, options } => {
                Action::CreateStream(StreamCreation::plain(name, options, if_not_exists))
            }
            Statement::CreateStreamAs { name, query, options, or_replace } => {
                create_query(QueryTarget::NewStream, name, query, options, or_replace)
            }
            Statement::CreateView { name, query, options, or_replace } => {
                create_query(QueryTarget::View, name, query, options, or_replace)
            }
            Statement::InsertSelect { stream, query, options } => {
                create_query(QueryTarget::Stream, stream, query, options, false)
            }
            Statement::CreateConnector { name, is_source, target, if_not_exists, config } => {
                let r#type = if is_source { "SOURCE" } else { "SINK" }.to_owned();
                let request = CreateConnectorRequest { name, r#type, target, config };
                Action::CreateConnector { request, if_not_exists }
            }
            Statement::Insert { stream, record } => Action::Insert { stream, records: vec![record] },
            Statement::Select { query, emits, options } => Action::Select { query, emits, options },
            Statement::Show(kind) => Action::Show(kind),
            Statement::Drop { kind, name, if_exists } => Action::Drop { kind, name, if_exists },
            Statement::Terminate(id) => Action::Terminate(id),
            Statement::Pause(kind, name) => Action::Pause(kind, name),
            Statement::Resume(kind, name) => Action::Resume(kind, name),
            Statement::Explain(query) => Action::Explain(query),
        }
    }

    fn of_catalog(command: CatalogCommand) -> Action {
        match command {
            CatalogCommand::CreateStream {
                name,
                schema,
                options,
                retention_bytes,
                idempotency_window_secs,
                if_not_exists,
            } => Action::CreateStream(StreamCreation {
                name,
                schema,
                options,
                retention_bytes,
                idempotency_window_secs,
                if_not_exists,
            }),
            CatalogCommand::CreateTables(tables, options) => Action::CreateTables(tables, options),
            CatalogCommand::CreateIndex(index) => Action::CreateIndex(index),
            CatalogCommand::AlterStream(request) => Action::AlterStream(request),
            CatalogCommand::AlterColumns(name, changes) => Action::AlterColumns(name, changes),
            CatalogCommand::SetOwner { kind, name, owner } => Action::SetOwner { kind, name, owner },
            CatalogCommand::DropCascade { kind, name, if_exists, with_subscriptions } => {
                Action::DropCascade { kind, name, if_exists, with_subscriptions }
            }
            CatalogCommand::DropIndex(index) => Action::DropIndex(index),
            CatalogCommand::DescribeSelect(query) => Action::DescribeSelect(query),
            CatalogCommand::ShowCreate(kind, name) => Action::ShowCreate(kind, name),
        }
    }

    /// Whether the statement has a query or values, whose meaning depends on its dialect and on columns.
    pub(crate) fn computes_rows(&self) -> bool {
        matches!(
            self,
            Action::CreateQuery(_)
                | Action::AlterTable(_)
                | Action::ClearWarnings(_)
                | Action::Insert { .. }
                | Action::AppendSelected(_)
                | Action::ChangeTable(_)
                | Action::Select { .. }
                | Action::Explain(_)
        )
    }
}
