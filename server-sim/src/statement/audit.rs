//! Classifies SQL statements for the audit log.

use crate::audit::{Change, Entry, appends};
use crate::error::ServerError;
use crate::node_state::access::Access;
use crate::query::TableStatement;
use hstream_query::engine::{Command, Kind, Statement};
use hstream_query::internal::CatalogCommand;

/// Describes a statement with the text `sql`, or returns `None` if it only reads or inserts.
pub(super) fn change(command: &Command, sql: &str) -> Option<Change> {
    match command {
        Command::Statement(Statement::Insert { stream, .. }) => of_rows(sql, stream, 1),
        Command::InsertRows { stream, records } => of_rows(sql, stream, records.len()),
        Command::Statement(statement) | Command::IfNotExists(statement) => of_statement(statement, sql),
        Command::AlterStream { name, .. } => Some(Change::new("alter_stream", name).with("sql", sql)),
        Command::CreateLimitedStream { name, .. } => {
            Some(Change::new("create_stream", name).with("sql", sql))
        }
        Command::AlterTable { name, .. } => Some(Change::new("alter_table", name).with("sql", sql)),
        Command::SetHold { name, .. } => Some(Change::new("alter_query", name).with("sql", sql)),
        Command::Catalog(command) => of_catalog(command).map(|change| change.with("sql", sql)),
        Command::Describe(..) | Command::ShowFunctions => None,
        _ => Some(Change::new("sql", "")),
    }
}

/// Logs a failed statement that [`change`] has not described: one that could not be parsed, or an `INSERT`.
pub(super) fn refused(node: &Access, sql: &str, error: &ServerError) {
    let Some((statement, name)) = TableStatement::of(sql) else { return };
    match operation(statement) {
        Some(operation) => Entry::refuse(node, Change::new(operation, &name), error),
        None => appends::refused_by_name(node, &name, error),
    }
}

/// `UPDATE` and `DELETE` are parsed into one change record per key. Their text has the values of rows, and is not logged.
fn of_rows(sql: &str, table: &str, keys: usize) -> Option<Change> {
    Some(Change::new(operation(TableStatement::of(sql)?.0)?, table).with("keys", keys))
}

fn operation(statement: TableStatement) -> Option<&'static str> {
    match statement {
        TableStatement::Insert => None,
        TableStatement::Update => Some("update_rows"),
        TableStatement::Delete => Some("delete_rows"),
        TableStatement::Alter => Some("alter_table"),
    }
}

/// `CASCADE` also logs each statement that drops a dependent.
fn of_catalog(command: &CatalogCommand) -> Option<Change> {
    Some(match command {
        CatalogCommand::CreateStream { name, .. } => Change::new("create_stream", name),
        CatalogCommand::AlterStream(request) => Change::new("alter_stream", &request.stream_name),
        CatalogCommand::AlterColumns(name, _) => Change::new("alter_stream", name),
        CatalogCommand::DropCascade { kind: Kind::Stream, name, .. } => Change::new("delete_stream", name),
        CatalogCommand::DropCascade { name, .. } => Change::new("delete_view", name),
        CatalogCommand::DescribeSelect(_) | CatalogCommand::ShowCreate(..) => return None,
    })
}

fn of_statement(statement: &Statement, sql: &str) -> Option<Change> {
    let (operation, name) = match statement {
        // Its text has the configuration.
        Statement::CreateConnector { name, is_source, target, .. } => {
            let kind = if *is_source { "SOURCE" } else { "SINK" };
            return Some(Change::new("create_connector", name).with("type", kind).with("target", target));
        }
        Statement::CreateStream { name, .. } => ("create_stream", name),
        Statement::CreateStreamAs { name, .. } | Statement::InsertSelect { stream: name, .. } => {
            ("create_query", name)
        }
        Statement::CreateView { name, .. } => ("create_view", name),
        Statement::Drop { kind: Kind::Stream, name, .. } => ("delete_stream", name),
        Statement::Drop { kind: Kind::Query, name, .. } => ("delete_query", name),
        Statement::Drop { kind: Kind::View, name, .. } => ("delete_view", name),
        Statement::Drop { kind: Kind::Connector, name, .. } => ("delete_connector", name),
        Statement::Terminate(name) => ("terminate_query", name),
        Statement::Pause(Kind::Connector, name) => ("pause_connector", name),
        Statement::Pause(_, name) => ("pause_query", name),
        Statement::Resume(Kind::Connector, name) => ("resume_connector", name),
        Statement::Resume(_, name) => ("resume_query", name),
        Statement::Insert { .. } | Statement::Select { .. } | Statement::Show(_) | Statement::Explain(_) => {
            return None;
        }
    };
    Some(Change::new(operation, name).with("sql", sql))
}
