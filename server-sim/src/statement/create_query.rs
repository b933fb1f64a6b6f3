//! The statements that create a query, a view or a table.

use super::outcome::Reply;
use crate::error::{Class, Result};
use crate::node_state::access::Access;
use crate::operations::query::{create_named, queries};
use crate::query::{Definition, NewQuery, Parsed, QueryCreation, QueryTarget};

/// Creates a query that is named after its result.
pub(super) async fn create_query(node: &Access, creation: &QueryCreation, parsed: &Parsed) -> Result<Reply> {
    let queries = queries(node)?;
    let statement = parsed.statement_of(creation.clone());
    let replaced = queries.replaced(&statement);
    let chose_start = parsed.outline.has_start || replaced.is_some();
    let other = queries.earlier_writer(&statement).filter(|other| {
        parsed.accepts_existing() && !other.terminated && other.check_see(node.caller()).is_ok()
    });
    let doubled = other.map(|other| {
        format!(
            "query {} also writes results of the same source to {}; if this query replaces it, end it with TERMINATE QUERY",
            other.id, statement.result
        )
    });
    let new = NewQuery { id: statement.result.clone(), statement: Ok(statement) };
    let created = create_named(node, new).await?.definition;
    let mut reply = created_row(&created)
        .with_warnings(queries.advice(&created).await)
        .with_warnings(doubled)
        .with_warnings(queries.rebuild_warning(&created.id));
    if parsed.settings.from_earliest && !chose_start {
        reply.side_warnings.extend(queries.skipped_by_stream_query(&created));
    }
    // Dropping a view and creating it again would otherwise be a silent way around a refused replacement.
    if parsed.settings.keeps_totals {
        reply.side_warnings.extend(queries.trimmed_before_view(&created, replaced.as_deref()));
    }
    // The same statement over a table runs once, and fills the columns by position.
    if parsed.settings.from_earliest
        && creation.into == QueryTarget::Stream
        && !parsed.outline.words.has("EMIT")
    {
        reply.side_warnings.extend(queries.filled_by_name(&created));
    }
    Ok(reply)
}

pub(super) fn created_row(query: &Definition) -> Reply {
    Reply::row(if query.is_view { "view_query_id" } else { "stream_query_id" }, query.id.as_str())
}

/// Like [`create_query`], for `IF NOT EXISTS`.
pub(super) async fn create_if_missing(
    node: &Access,
    creation: &QueryCreation,
    parsed: &Parsed,
) -> Result<Reply> {
    let created = match create_query(node, creation, parsed).await {
        // A concurrent statement has taken the query's name. A second attempt finds its result, if that has the same
        // name.
        Err(error) if error.class() == Some(Class::QueryExists) => create_query(node, creation, parsed).await,
        created => created,
    };
    match created {
        Err(error) if matches!(error.class(), Some(Class::StreamExists | Class::ViewExists)) => {
            Ok(Reply::default().with_warnings(queries(node)?.other_table(
                node.caller(),
                creation,
                &parsed.context,
            )))
        }
        created => created,
    }
}
