//! `INSERT`, `UPDATE`, `DELETE` and `TRUNCATE` that wait for their outcome. The owner of the table applies them.
//!
//! A statement is tried again only after a refusal that proves that it was not applied.

use super::change_reads::read_inputs;
use super::outcome::{Reply, Returned};
use crate::audit::Entry;
use crate::auth::Right;
use crate::cluster::ownership::Kind;
use crate::error::{Class, Code, Result, ServerError};
use crate::node_state::access::Access;
use crate::operations::query::queries;
use crate::query::{Action, Parsed, without_stalling};
use crate::routing::call::Call;
use hstream_query::StatementRequest;
use hstream_query::engine::{Applied, TableStatement, Verb};
use hstreamdb_proto::extension::{EXECUTE, ExecuteRequest};
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// Maximum wait for the owner to begin a statement.
const BEGIN_TIMEOUT: Duration = Duration::from_secs(20);
/// Delay before the next attempt while the table moves or changes.
const RETRY_DELAY: Duration = Duration::from_millis(50);

/// Runs a statement, and adds its row count to the audit `entry`.
pub(super) async fn run(
    node: &Access,
    call: &Call,
    mut statement: TableStatement,
    parsed: &Parsed,
    entry: &mut Entry,
) -> Result<Reply> {
    let deadline = Instant::now() + BEGIN_TIMEOUT;
    loop {
        match attempt(node, call, statement, parsed, entry, deadline).await {
            Ok(Some(reply)) => return Ok(reply),
            Ok(None) if Instant::now() < deadline => {}
            Err(error) if Instant::now() < deadline && call.try_reroute(&error) => {}
            Ok(None) => return Err(table_changed()),
            Err(error) => return Err(error),
        }
        sleep(RETRY_DELAY).await;
        statement = Box::pin(parse_again(node, parsed)).await?;
    }
}

/// Returns `None` if the statement was bound with an outdated definition of its table, or if this node has begun to
/// stop.
async fn attempt(
    node: &Access,
    call: &Call,
    statement: TableStatement,
    parsed: &Parsed,
    entry: &mut Entry,
    deadline: Instant,
) -> Result<Option<Reply>> {
    let queries = &node.stream(Right::Write, &statement.table)?.queries;
    let shows_values = match node.caller().check(Right::Read, &statement.table) {
        Err(denied) if statement.returning.is_some() || statement.reads_table => return Err(denied),
        checked => checked.is_ok(),
    };
    // A session gets here without the right to read only if the count of its `INSERT` tells nothing about stored rows.
    let shows_count = shows_values || (statement.verb == Verb::Insert && parsed.settings.session.row_counts);
    let Some(table) = queries.table_of_stream(&statement.table) else { return Ok(None) };
    let draining = &node.statements.draining;
    if draining.is_cancelled() {
        return Err(stopping(call));
    }
    let owner = call.other_owner(node, Kind::Query, &table.id).await.map_err(not_begun)?;
    if let Some(owner) = owner {
        let (sql, parameters) = without_stalling(&parsed.text, &parsed.context, || {
            (parsed.rendered(), parsed.parameters_for(owner.node, &node.ownership))
        });
        let request = ExecuteRequest { sql, parameters: parameters?, ..ExecuteRequest::default() };
        return call.forward(node, owner, EXECUTE, request).await.map(Reply::from_response).map(Some);
    }
    let columns = statement.returning.clone();
    let reads_begun = Instant::now();
    let read = draining
        .run_until_cancelled(read_inputs(node, &statement, parsed.settings.session.complete_reads))
        .await;
    let mut read = read.ok_or_else(|| stopping(call))?.map_err(not_begun)?;
    let inputs = std::mem::take(&mut read.rows);
    let request = StatementRequest { statement, inputs, shows_values, log_drains: false };
    let warning = queries.backlog_warning(&table);
    let applied = queries
        .change_table(&table, request, deadline + reads_begun.elapsed(), draining, &|reader| {
            node.sees_reader(reader)
        })
        .await?;
    Ok(applied.map(|Applied { row_count, counts, rows, is_truncation }| {
        entry.add("rows", row_count);
        Reply::applied(shows_count.then_some(row_count), columns.map(|columns| Returned { columns, rows }))
            .with_counts(counts.into_iter().map(|count| if shows_count { count } else { 0 }).collect())
            .with_warnings(read.warnings)
            .with_warnings(warning.or_else(|| queries.backlog_warning(&table)).filter(|_| !is_truncation))
    }))
}

async fn parse_again(node: &Access, parsed: &Parsed) -> Result<TableStatement> {
    queries(node)?.refresh_names().await;
    match queries(node)?.parse(node.caller(), parsed.request()).await? {
        (Action::ChangeTable(statement), _) => Ok(statement),
        _ => Err(table_changed()),
    }
}

/// A forwarding node then looks for the next owner, and a client calls another node.
fn stopping(call: &Call) -> ServerError {
    let class = if call.is_forwarded { Class::WrongServer } else { Class::ServerNotAvailable };
    ServerError::new(
        class,
        "the statement was not applied, because the server is stopping; retry on another node or later",
    )
}

fn table_changed() -> ServerError {
    let text = "the statement was not applied, because its table was changed at the same time; try again";
    ServerError::new(Class::ServerNotAvailable, text)
}

/// Converts an error that would leave the outcome open, although the statement has not reached its table.
fn not_begun(error: ServerError) -> ServerError {
    match (error.class(), error.code()) {
        (None | Some(Class::ServerNotAvailable), Code::Unavailable) => ServerError::new(
            Class::ServerNotAvailable,
            format!("the statement was not applied: {}", error.detail()),
        ),
        _ => error,
    }
}
