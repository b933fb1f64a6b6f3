//! Runs statements that have one response: chooses their call, their node and their timeout.

use super::{PushQuery, Rows};
use crate::{
    admin::{CONNECTOR_CALL_TIMEOUT, Row, edition::Subject},
    client::Client,
    cluster::Target,
    error::{Error, ErrorKind, Result},
    parameters::Parameters,
    retry::Operation,
    row,
    warning::warn,
};
use bytes::Bytes;
use hstreamdb_proto::{
    extension::{
        EXECUTE, EXECUTE_WITH_PARAMETERS, ExecuteRequest, ExecuteResponse, ExecuteWithParametersRequest,
        QueryWarning, SelectResponse,
    },
    parse::sql::{RowChange, code, is_read, sets_option, unknown_outcome_warning, with_option},
};
use prost::Message as _;
use prost_types::Struct;
use std::{
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};

/// Covers the server's limits for the wait and the evaluation of a change with an outcome.
const OUTCOME_TIMEOUT: Duration = Duration::from_secs(120);
const OPERATION: &str = "execute query";
const EXECUTE_QUERY: &str = "/hstream.server.HStreamApi/ExecuteQuery";
/// The column with the ids of the records that a statement has appended.
pub(super) const RECORD_ID: &str = "record_id";
const WARNING: &str = "warning";

/// The defaults for the options that a statement's text does not set.
#[derive(Clone, Copy, Default)]
pub(super) struct Defaults {
    /// A change of a table returns its outcome, if the node supports that.
    pub wait: bool,
    /// Like `wait`, but a node without outcomes does not get the change.
    pub needs_outcome: bool,
    pub strict: bool,
}

/// Internal: the options of [`Client::execute_statement`].
#[doc(hidden)]
#[derive(Debug, Clone, Copy, Default)]
pub struct StatementOptions {
    /// A change of a table returns its outcome, if the cluster supports that.
    pub wait: bool,
    /// The default of `STRICT`. A server without that mode refuses the statement.
    pub strict: bool,
    /// Replaces the client's timeouts.
    pub timeout: Option<Duration>,
}

/// Internal: the result of [`Client::execute_statement`].
#[doc(hidden)]
#[derive(Debug)]
pub enum Executed {
    /// As from [`Client::execute_query`].
    Reply(Vec<Row>),
    /// The rows of `RETURNING`, with their columns and the statement's warnings.
    Returned(Rows),
}

impl Client {
    /// Like [`execute_query`](Self::execute_query), with values for the placeholders of an `INSERT … VALUES`,
    /// `UPDATE`, `DELETE` or `EXPLAIN`. Prefer [`execute`](Self::execute).
    ///
    /// ```no_run
    /// # async fn example(client: hstreamdb::Client) -> hstreamdb::Result<()> {
    /// let values = hstreamdb::Parameters::from_serialize(&("U2", 410))?;
    /// client.execute_query_with("INSERT INTO rides (line, delay) VALUES ($1, $2)", &values).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// As [`execute_query`](Self::execute_query). `InvalidArgument` if the values do not match the placeholders.
    /// `Unimplemented` if the server does not support parameters.
    pub async fn execute_query_with(&self, sql: &str, parameters: &Parameters) -> Result<Vec<Row>> {
        let response = self.send_statement(sql, parameters, Defaults::default()).await?;
        let has_returning = !response.columns.is_empty();
        let rows = rows(response)?;
        if !has_returning && rows.first().is_some_and(|row| row.contains_key(RECORD_ID)) {
            warn_of_unknown_outcome(sql);
        }
        if !has_returning && !is_read(sql) {
            // Programs rarely read the result of a definition or a change.
            rows.iter().filter_map(warning_in).for_each(warn);
        }
        Ok(rows)
    }

    /// Internal. Runs a statement other than `SELECT` for a shell.
    ///
    /// # Errors
    /// As [`execute_query`](Self::execute_query).
    #[doc(hidden)]
    pub async fn execute_statement(&self, sql: &str, options: StatementOptions) -> Result<Executed> {
        let has_outcome = (options.wait || options.strict) && RowChange::of(sql).is_some();
        let client = self.clone().within(options.timeout.or(has_outcome.then_some(OUTCOME_TIMEOUT)));
        let defaults = Defaults { wait: options.wait, strict: options.strict, needs_outcome: false };
        let response = client.send_statement(sql, &Parameters::default(), defaults).await?;
        if response.columns.is_empty() {
            return rows(response).map(Executed::Reply);
        }
        PushQuery::of_page(self, page_of(response), None).map(Rows::new).map(Executed::Returned)
    }

    pub(super) async fn send_statement(
        &self,
        sql: &str,
        parameters: &Parameters,
        mut defaults: Defaults,
    ) -> Result<ExecuteResponse> {
        // The request says so too, for a node without editions.
        defaults.needs_outcome |= self.cluster.settings().waits_for_outcomes();
        let spelled_out = defaults.strict.then(|| with_option(sql, "STRICT", "TRUE"));
        let change = RowChange::of(sql);
        defaults.wait = (defaults.wait || defaults.needs_outcome) && change.is_some();
        let mut operation =
            if is_append(change.as_ref(), defaults) { Operation::once(OPERATION) } else { operation_of(sql) };
        let is_long = operation.grows_with_data
            && (defaults.needs_outcome || change.is_none() && sets_option(sql, "ONLINE"));
        if is_long && self.cluster.settings().statement_timeout.is_none() {
            operation = operation.with_min_timeout(OUTCOME_TIMEOUT);
        }
        let send =
            |operation| self.call_with_statement(operation, sql, change.as_ref(), parameters, defaults);
        self.in_edition(operation, Subject::sql(spelled_out.as_deref().unwrap_or(sql)), send).await
    }

    async fn call_with_statement(
        &self,
        operation: Operation,
        sql: &str,
        change: Option<&RowChange>,
        parameters: &Parameters,
        defaults: Defaults,
    ) -> Result<ExecuteResponse> {
        let Defaults { wait, needs_outcome, strict } = defaults;
        let cluster = &self.cluster;
        if change.is_some() {
            cluster.write_barriers().pass().await;
            // The choice of the call depends on the capabilities.
            cluster.on_client_runtime(cluster.ensure_connected()).await?;
        }
        let target = change.map_or(Target::Any, |change| Target::Table(&change.target));
        let received = |response: tonic::Response<ExecuteResponse>| {
            cluster.note_owner(&target, response.metadata());
            response.into_inner()
        };
        let json = || if parameters.is_empty() { String::new() } else { parameters.json().to_owned() };
        // Only `Execute` returns all warnings of a definition.
        let is_definition = needs_outcome && code(sql).next().is_some_and(|verb| verb.is("CREATE"));
        let prefers_execute = is_definition || change.is_some() && !is_append(change, defaults);
        // Statements may contain secrets, so errors and spans have no resource.
        if wait || strict || prefers_execute && cluster.has_seen(|node| node.execute) {
            let request = ExecuteRequest { sql: sql.to_owned(), parameters: json(), wait, strict };
            match cluster.call_path(operation, None, target.clone(), EXECUTE, request).await {
                Err(error) if is_unknown_call(&error) && strict => {
                    return Err(error.with_message("this server has no strict mode; upgrade all nodes"));
                }
                Err(error) if is_unknown_call(&error) => {
                    if let Some(change) =
                        change.as_ref().filter(|_| needs_outcome && !sets_option(sql, "WAIT"))
                        && self.relations().await?.is_table(&change.target)
                    {
                        let text =
                            "this server lacks the option WAIT, and nothing was changed; upgrade all nodes";
                        return Err(error.with_message(text));
                    }
                }
                response => return response.map(received),
            }
        }
        // On the wire, the messages of the earlier calls have the first fields of those of the later ones.
        let path = if parameters.is_empty() { EXECUTE_QUERY } else { EXECUTE_WITH_PARAMETERS };
        let request = ExecuteWithParametersRequest { sql: sql.to_owned(), parameters: json() };
        match cluster.call_path(operation, None, target.clone(), path, request).await {
            Err(error) if is_unknown_call(&error) && !parameters.is_empty() => Err(error.with_message(
                "this server cannot bind parameters in this call; upgrade all nodes, or append a record instead",
            )),
            response => response.map(received),
        }
    }
}

/// Logs once per process. A further row would change the result that programs read.
fn warn_of_unknown_outcome(sql: &str) {
    static HAS_WARNED: AtomicBool = AtomicBool::new(false);
    if !HAS_WARNED.load(Ordering::Relaxed)
        && let Some((warning, change)) =
            unknown_outcome_warning(sql).and_then(|text| Some((text, RowChange::of(sql)?)))
    {
        HAS_WARNED.store(true, Ordering::Relaxed);
        tracing::warn!(table = change.target, "{warning}");
    }
}

/// Whether a statement only appends its rows.
fn is_append(change: Option<&RowChange>, defaults: Defaults) -> bool {
    change.is_some_and(|change| change.is_plain_insert) && !defaults.wait && !defaults.strict
}

fn operation_of(sql: &str) -> Operation {
    if is_read(sql) {
        Operation::sql_read(OPERATION)
    } else if code(sql).skip(1).take(2).any(|word| word.is("CONNECTOR")) {
        // Creating or dropping a connector waits for its program, which may wait for another system.
        Operation::once(OPERATION).with_min_timeout(CONNECTOR_CALL_TIMEOUT)
    } else {
        Operation::sql_write(OPERATION)
    }
}

fn is_unknown_call(error: &Error) -> bool {
    error.kind() == ErrorKind::Unimplemented && error.code().is_none()
}

/// Decodes the rows. Warnings follow as rows, but are logged where they would look like rows of `RETURNING`.
fn rows(response: ExecuteResponse) -> Result<Vec<Row>> {
    let mut rows: Vec<Row> = response.rows.into_iter().map(decode_row).collect::<Result<_>>()?;
    for warning in response.warnings {
        if response.columns.is_empty() {
            rows.push(Row::from_iter([(WARNING.to_owned(), warning.into())]));
        } else {
            tracing::warn!(warning, "a statement has succeeded with a warning");
        }
    }
    Ok(rows)
}

pub(super) fn decode_row(row: Bytes) -> Result<Row> {
    Struct::decode(row).map(row::from_wire).map_err(|error| {
        Error::new(ErrorKind::Internal, OPERATION)
            .with_message(error.to_string())
            .with_may_have_been_applied(true)
    })
}

/// Returns the text of a row that is a warning.
pub(super) fn warning_in(row: &Row) -> Option<&str> {
    row.get(WARNING)?.as_str()
}

pub(super) fn page_of(ExecuteResponse { rows, columns, warnings, .. }: ExecuteResponse) -> SelectResponse {
    let warning = |message| QueryWarning { reason: "statement".to_owned(), rows: 0, message };
    let warnings = warnings.into_iter().map(warning).collect();
    SelectResponse { rows, columns, warnings, ..SelectResponse::default() }
}
