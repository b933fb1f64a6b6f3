//! Classifies SQL statements for the audit log.

use crate::audit::{Change, Entry, appends};
use crate::error::ServerError;
use crate::node_state::access::Access;
use crate::query::Parsed;
use crate::query::TableStatement;
use hstream_query::engine::{Command, Kind, Statement};
use hstream_query::internal::{CatalogCommand, SourceTables};

/// Describes a statement, or returns `None` if it only reads or inserts into a stream.
pub(super) fn change(node: &Access, command: &Command, parsed: &Parsed) -> Option<Change> {
    // The line of a definition shows the defaults that it has got.
    let rendered = matches!(
        command,
        Command::Statement(
            Statement::CreateView { .. } | Statement::CreateStreamAs { .. } | Statement::InsertSelect { .. }
        ) | Command::IfNotExists(_)
            | Command::Catalog(CatalogCommand::CreateTables(..))
    )
    .then(|| parsed.rendered());
    let sql = rendered.as_deref().unwrap_or(&parsed.text);
    match command {
        Command::Statement(Statement::Insert { stream, .. }) => of_rows(node, sql, stream, 1),
        Command::InsertRows { stream, records } => of_rows(node, sql, stream, records.len()),
        Command::Statement(statement) | Command::IfNotExists(statement) => of_statement(statement, sql),
        Command::AlterStream { name, .. } => Some(Change::new("alter_stream", name).with("sql", sql)),
        Command::CreateLimitedStream { name, .. } => {
            Some(Change::new("create_stream", name).with("sql", sql))
        }
        Command::ChangeTable(change) => Some(Change::new(operation(change.verb.into()), &change.table)),
        Command::AlterTable { name, .. } | Command::ClearWarnings(name) => {
            Some(Change::new("alter_table", name).with("sql", sql))
        }
        Command::SetHold { name, .. } | Command::Refresh(_, name) => {
            Some(Change::new("alter_query", name).with("sql", sql))
        }
        Command::Catalog(command) => of_catalog(command).map(|change| change.with("sql", sql)),
        Command::AppendSelected(_) | Command::Describe(..) | Command::ShowFunctions => None,
        _ => Some(Change::new("sql", "")),
    }
}

/// Logs a failed statement that [`change`] has not described: one that could not be parsed, or an `INSERT`.
pub(super) fn refused(node: &Access, sql: &str, error: &ServerError) {
    let Some((statement, name)) = TableStatement::of(sql) else { return };
    match is_logged(node, statement, &name) {
        true => Entry::refuse(node, Change::new(operation(statement), &name), error),
        false => appends::refused_by_name(node, &name, error),
    }
}

/// These statements are parsed into one change record per key. Their text has the values of rows, and is not logged.
fn of_rows(node: &Access, sql: &str, target: &str, keys: usize) -> Option<Change> {
    let statement = TableStatement::of(sql)?.0;
    is_logged(node, statement, target).then(|| Change::new(operation(statement), target).with("keys", keys))
}

/// An `INSERT` into a table can replace rows.
fn is_logged(node: &Access, statement: TableStatement, target: &str) -> bool {
    statement != TableStatement::Insert || node.as_server().queries.table_of_stream(target).is_some()
}

fn operation(statement: TableStatement) -> &'static str {
    match statement {
        TableStatement::Insert => "insert_rows",
        TableStatement::Update => "update_rows",
        TableStatement::Delete => "delete_rows",
        TableStatement::Truncate => "truncate_table",
        TableStatement::Alter => "alter_table",
    }
}

/// `CASCADE` and `CREATE TABLES` also log each of their steps.
fn of_catalog(command: &CatalogCommand) -> Option<Change> {
    Some(match command {
        CatalogCommand::CreateStream { name, .. } => Change::new("create_stream", name),
        CatalogCommand::CreateTables(
            SourceTables::One { name, .. } | SourceTables::All { connector: name, .. },
            _,
        ) => Change::new("create_tables", name),
        CatalogCommand::AlterStream(request) => Change::new("alter_stream", &request.stream_name),
        CatalogCommand::AlterColumns(name, _) => Change::new("alter_stream", name),
        CatalogCommand::DropCascade { kind: Kind::Stream, name, .. } => Change::new("delete_stream", name),
        CatalogCommand::DropCascade { name, .. } => Change::new("delete_view", name),
        CatalogCommand::SetOwner { kind: Kind::Connector, name, .. } => Change::new("alter_connector", name),
        CatalogCommand::SetOwner { name, .. } => Change::new("alter_query", name),
        CatalogCommand::CreateIndex(index) => Change::new("create_index", &index.relation),
        CatalogCommand::DropIndex(index) => Change::new("delete_index", &index.name),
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
