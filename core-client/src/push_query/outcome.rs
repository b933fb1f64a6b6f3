//! [`Client::execute`]: gives every finite statement the same kind of result.

use super::execute::{RECORD_ID, decode_row, page_of, warning_in};
use super::{PushQuery, Rows, handle::Streams};
use crate::{
    client::Client,
    cluster::BoundCall,
    error::{Error, ErrorKind, Result},
    parameters::{IntoParameters, Parameters},
    warning::warn,
};
use hstreamdb_proto::{
    extension::ExecuteResponse,
    parse::sql::{StatementKind, sets_option},
    sql_error::SqlState,
};

impl Client {
    /// Runs any statement that ends: a `SELECT` over stored data, a change, a definition or a `SHOW`. Returns when the
    /// statement has taken effect and all its rows have arrived.
    ///
    /// A change of a table waits for its outcome. It has a [`row_count`](Rows::row_count), and rows only with
    /// `RETURNING`. [Warnings](Rows::warnings) are also logged. For `EMIT CHANGES`, use [`query`](Self::query), and
    /// for a result that is too large for memory, [`select`](Self::select).
    ///
    /// ```no_run
    /// # async fn example(client: hstreamdb::Client) -> hstreamdb::Result<()> {
    /// #[derive(serde::Deserialize)]
    /// struct Item { name: String, count: i64 }
    ///
    /// client.execute("CREATE TABLE stock (name TEXT PRIMARY KEY, count BIGINT)", ()).await?;
    /// let inserted = client.execute("INSERT INTO stock VALUES ($1, $2)", ("lamp", 5)).await?;
    /// assert_eq!(inserted.row_count(), Some(1));
    /// let items: Vec<Item> = client.execute("SELECT * FROM stock", ()).await?.all_as().await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// - The statement's error, with its [`sqlstate`](Error::sqlstate).
    /// - `InvalidArgument` for `EMIT CHANGES`, or if the values do not match the placeholders.
    /// - `Unimplemented` if the server lacks something that the statement needs. Nothing was applied.
    /// - `OutcomeUnknown` if a change was sent and no response arrived. The client does not repeat it.
    pub async fn execute(&self, sql: &str, parameters: impl IntoParameters) -> Result<Rows> {
        let parameters = parameters.into_parameters()?;
        let result = self.outcome_of(sql, &parameters).await?;
        result.warnings().iter().for_each(|warning| warn(&warning.message));
        Ok(Rows::new(result))
    }

    pub(super) fn outcome_of<'a>(
        &'a self,
        sql: &'a str,
        parameters: &'a Parameters,
    ) -> BoundCall<'a, Result<PushQuery>> {
        let outcome = async move {
            if StatementKind::of(sql).is_query() {
                return PushQuery::open(self, sql, parameters, Streams::Scan).await?.complete().await;
            }
            let response = with_columns(sql, self.send_statement(sql, parameters).await?)?;
            let row_count = response.row_count;
            PushQuery::of_page(self, page_of(response), row_count)
                .map_err(|error| error.with_may_have_been_applied(true))
        };
        self.cluster.on_client_runtime(async {
            outcome.await.map_err(|error| with_remedy(error, sql).with_operation("execute"))
        })
    }
}

/// Adds the remedy for a duplicate key, or for a placeholder in the style of `printf`.
fn with_remedy(error: Error, sql: &str) -> Error {
    let at = |(line, column): (usize, usize)| {
        sql.lines().nth(line.checked_sub(1)?)?.chars().nth(column.checked_sub(1)?)
    };
    let remedy = match error.sqlstate().and_then(SqlState::of_code) {
        Some(SqlState::UniqueViolation) if StatementKind::of(sql) == StatementKind::Insert => {
            "to skip or update such a row, use ON CONFLICT"
        }
        Some(SqlState::SyntaxError) if error.position().and_then(at) == Some('%') => {
            "write a parameter as $1 or :name"
        }
        _ => return error,
    };
    error.with_remedy_for(ErrorKind::InvalidArgument, remedy)
}

/// Names the columns of a response without `RETURNING`, and takes the count and the warnings out of its rows.
fn with_columns(sql: &str, mut response: ExecuteResponse) -> Result<ExecuteResponse> {
    if !response.columns.is_empty() {
        return Ok(response);
    }
    for encoded in std::mem::take(&mut response.rows) {
        let row = decode_row(encoded.clone())?;
        if let Some(warning) = warning_in(&row) {
            response.warnings.push(warning.to_owned());
        } else if response.row_count.is_none() {
            if response.columns.is_empty() {
                response.columns = row.keys().cloned().collect();
            }
            response.rows.push(encoded);
        }
    }
    if response.columns == [RECORD_ID]
        && StatementKind::of(sql) == StatementKind::Insert
        && !sets_option(sql, "WAIT")
    {
        response.row_count = Some(response.rows.len() as u64);
    }
    Ok(response)
}
