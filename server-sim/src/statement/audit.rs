//! Classifies SQL statements for the audit log.

use crate::audit::{Change, Entry, appends};
use crate::error::ServerError;
use crate::node_state::access::Access;
use crate::query::TableStatement;
use crate::query::{Action, Parsed, QueryTarget, TableChange};
use hstream_query::engine::{Kind, SourceTables};

/// Describes a statement, or returns `None` if it only reads or inserts into a stream.
pub(super) fn change(node: &Access, action: &Action, parsed: &Parsed) -> Option<Change> {
    // The line of a definition shows the defaults that it has got.
    let rendered = matches!(action, Action::CreateQuery(_)).then(|| parsed.rendered());
    let sql = rendered.as_deref().unwrap_or(&parsed.text);
    // `CASCADE` and `CREATE TABLES` also log each of their steps.
    let (operation, name) = match action {
        Action::Insert { stream, records } => return of_rows(node, sql, stream, records.len()),
        Action::ChangeTable(change) => {
            return Some(Change::new(operation(change.verb.into()), &change.table));
        }
        // Its text has the configuration.
        Action::CreateConnector { request, .. } => {
            let change = Change::new("create_connector", &request.name);
            return Some(change.with("type", &request.r#type).with("target", &request.target));
        }
        Action::CreateStream(creation) => ("create_stream", &creation.name),
        Action::CreateQuery(creation) if creation.into == QueryTarget::View => {
            ("create_view", &creation.name)
        }
        Action::CreateQuery(creation) => ("create_query", &creation.name),
        Action::CreateTables(
            SourceTables::One { name, .. } | SourceTables::All { connector: name, .. },
            _,
        ) => ("create_tables", name),
        Action::CreateIndex(index) => ("create_index", &index.relation),
        Action::AlterStream(request) => ("alter_stream", &request.stream_name),
        Action::AlterColumns(name, _) => ("alter_stream", name),
        Action::AlterTable(TableChange { name, .. }) | Action::ClearWarnings(name) => ("alter_table", name),
        Action::SetOwner { kind: Kind::Connector, name, .. } => ("alter_connector", name),
        Action::SetOwner { name, .. } | Action::SetHold { name, .. } | Action::Refresh(_, name) => {
            ("alter_query", name)
        }
        Action::Pause(Kind::Connector, name) => ("pause_connector", name),
        Action::Pause(_, name) => ("pause_query", name),
        Action::Resume(Kind::Connector, name) => ("resume_connector", name),
        Action::Resume(_, name) => ("resume_query", name),
        Action::Terminate(name) => ("terminate_query", name),
        Action::Drop { kind, name, .. } | Action::DropCascade { kind, name, .. } => match kind {
            Kind::Stream => ("delete_stream", name),
            Kind::Query => ("delete_query", name),
            Kind::View => ("delete_view", name),
            Kind::Connector => ("delete_connector", name),
        },
        Action::DropIndex(index) => ("delete_index", &index.name),
        Action::AppendSelected(_)
        | Action::Select { .. }
        | Action::Explain(_)
        | Action::DescribeSelect(_)
        | Action::Describe(..)
        | Action::Show(_)
        | Action::ShowCreate(..)
        | Action::ShowFunctions => return None,
    };
    Some(Change::new(operation, name).with("sql", sql))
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
