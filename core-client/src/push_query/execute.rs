//! Runs statements that have one response: chooses their call, their node and their timeout.

use super::{PushQuery, Rows};
use crate::{
    admin::{CONNECTOR_CALL_TIMEOUT, Row},
    client::Client,
    cluster::Target,
    error::{Error, ErrorKind, Result},
    parameters::Parameters,
    retry::Operation,
    row,
};
use bytes::Bytes;
use hstreamdb_proto::{
    extension::{
        EXECUTE, EXECUTE_WITH_PARAMETERS, ExecuteRequest, ExecuteResponse, ExecuteWithParametersRequest,
        QueryWarning, SelectResponse,
    },
    parse::sql::{RowChange, code, is_read},
};
use prost::Message as _;
use prost_types::Struct;
use std::time::Duration;

/// Covers the server's limits for the wait and the evaluation of a change with an outcome.
const OUTCOME_TIMEOUT: Duration = Duration::from_secs(120);
const OPERATION: &str = "execute query";
const EXECUTE_QUERY: &str = "/hstream.server.HStreamApi/ExecuteQuery";
/// The column with the ids of the records that a statement has appended.
pub(super) const RECORD_ID: &str = "record_id";
const WARNING: &str = "warning";

/// Internal: the result of [`Client::execute_statement`].
#[doc(hidden)]
#[derive(Debug)]
pub enum Executed {
    /// The server's rows, with type labels. Each warning follows as a row with the field `warning`.
    Reply(Vec<Row>),
    /// The rows of `RETURNING`, with their columns and the statement's warnings.
    Returned(Rows),
}

impl Client {
    /// Internal. Runs a statement other than `SELECT` for a shell. `timeout` replaces the client's timeouts.
    ///
    /// # Errors
    /// As [`execute`](Self::execute).
    #[doc(hidden)]
    pub async fn execute_statement(&self, sql: &str, timeout: Option<Duration>) -> Result<Executed> {
        let response = self.clone().within(timeout).send_statement(sql, &Parameters::default()).await?;
        if response.columns.is_empty() {
            return decode_rows(response).map(Executed::Reply);
        }
        PushQuery::of_page(self, page_of(response), None).map(Rows::new).map(Executed::Returned)
    }

    pub(super) async fn send_statement(&self, sql: &str, parameters: &Parameters) -> Result<ExecuteResponse> {
        let cluster = &self.cluster;
        let mut operation = operation_of(sql);
        if operation.grows_with_data && cluster.settings().statement_timeout.is_none() {
            operation = operation.with_min_timeout(OUTCOME_TIMEOUT);
        }
        let has_extensions = cluster
            .on_client_runtime(cluster.has_extensions())
            .await
            .map_err(|error| error.with_operation(OPERATION))?;
        if !has_extensions {
            parameters.refuse_unless_empty()?;
        }
        let change = RowChange::of(sql);
        if change.is_some() {
            cluster.write_barriers().pass().await;
        }
        let target = change.as_ref().map_or(Target::Any, |change| Target::Table(&change.target));
        let wait = change.is_some();
        // Only `Execute` returns all warnings of a definition.
        let is_definition = code(sql).next().is_some_and(|verb| verb.is("CREATE"));
        let sql = sql.to_owned();
        let json = parameters.json().to_owned();
        // Statements may contain secrets, so errors and spans have no resource.
        let response: tonic::Response<ExecuteResponse> = if has_extensions && (wait || is_definition) {
            let request = ExecuteRequest { sql, parameters: json, wait, strict: false };
            cluster.call_path(operation, None, target.clone(), EXECUTE, request).await?
        } else {
            // On the wire, the messages of `ExecuteQuery` have the first fields of those of the extensions.
            let path = if parameters.is_empty() { EXECUTE_QUERY } else { EXECUTE_WITH_PARAMETERS };
            let request = ExecuteWithParametersRequest { sql, parameters: json };
            cluster.call_path(operation, None, target.clone(), path, request).await?
        };
        cluster.note_owner(&target, response.metadata());
        Ok(response.into_inner())
    }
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

/// Decodes the rows. Warnings follow as rows.
pub(super) fn decode_rows(response: ExecuteResponse) -> Result<Vec<Row>> {
    let warning_row = |text: String| Ok(Row::from_iter([(WARNING.to_owned(), text.into())]));
    response.rows.into_iter().map(decode_row).chain(response.warnings.into_iter().map(warning_row)).collect()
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
