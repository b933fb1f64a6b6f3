//! The statements that create a query, a view or a table.

use super::outcome::{Reply, unsupported};
use crate::error::{Class, Result};
use crate::node_state::access::Access;
use crate::operations::query::{create_named, queries};
use crate::query::{NewQuery, Parsed};
use hstream_query::engine::{Command, Statement};

/// Creates a query that is named after its result.
pub(super) async fn create_query(node: &Access, statement: &Statement, parsed: &Parsed) -> Result<Reply> {
    let (id, column) = match statement {
        Statement::CreateStreamAs { name, .. } | Statement::InsertSelect { stream: name, .. } => {
            (name.clone(), "stream_query_id")
        }
        Statement::CreateView { name, .. } => (name.clone(), "view_query_id"),
        _ => return Err(unsupported()),
    };
    let new = NewQuery { id, statement: parsed.new_statement(Command::Statement(statement.clone())) };
    let created = create_named(node, new).await?.definition;
    Ok(Reply::row(column, created.id.as_str()).with_warnings(queries(node)?.advice(&created).await))
}

/// Like [`create_query`], for `IF NOT EXISTS`.
pub(super) async fn create_if_missing(
    node: &Access,
    statement: &Statement,
    parsed: &Parsed,
) -> Result<Reply> {
    let created = match create_query(node, statement, parsed).await {
        // A concurrent statement has taken the query's name. A second attempt finds its result, if that has the same
        // name.
        Err(error) if error.class() == Some(Class::QueryExists) => {
            create_query(node, statement, parsed).await
        }
        created => created,
    };
    match created {
        Err(error) if matches!(error.class(), Some(Class::StreamExists | Class::ViewExists)) => {
            Ok(Reply::default().with_warnings(queries(node)?.other_table(
                node.caller(),
                statement,
                &parsed.context,
            )))
        }
        created => created,
    }
}
