//! [`Client::execute_query_with`]: statements with parameters that are not a `SELECT`.

use super::parameters::Parameters;
use crate::{
    admin::{Row, row_from_wire},
    client::Client,
    cluster::{NodeClient, Target},
    error::{Error, ErrorKind, Result},
    retry::Operation,
};
use hstreamdb_proto::{
    api::CommandQueryResponse,
    extension::{EXECUTE_WITH_PARAMETERS, ExecuteWithParametersRequest},
    parse::sql::is_read,
};
use http::uri::PathAndQuery;
use tonic::{Request, Status, client::Grpc};
use tonic_prost::ProstCodec;

impl Client {
    /// Like [`execute_query`](Self::execute_query), with values for the placeholders of an `INSERT … VALUES`,
    /// `UPDATE`, `DELETE` or `EXPLAIN`. For a `SELECT`, use [`select`](Self::select) or [`query_with`](Self::query_with).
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
        if parameters.is_empty() {
            return self.execute_query(sql).await;
        }
        let request =
            ExecuteWithParametersRequest { sql: sql.to_owned(), parameters: parameters.json().to_owned() };
        let operation = if is_read(sql) { Operation::sql_read } else { Operation::once };
        let max_bytes = self.cluster.settings().connection.max_receive_bytes;
        let attempt = |node: &NodeClient| {
            let mut calls = Grpc::new(node.channel.clone()).max_decoding_message_size(max_bytes);
            let request = Request::new(request.clone());
            async move {
                calls.ready().await.map_err(Status::from_error)?;
                let codec = ProstCodec::<ExecuteWithParametersRequest, CommandQueryResponse>::default();
                calls.unary(request, PathAndQuery::from_static(EXECUTE_WITH_PARAMETERS), codec).await
            }
        };
        self.cluster.write_barriers().pass().await;
        let called = self.cluster.call_contact(operation("execute query"), None, Target::Any, attempt).await;
        Ok(called.map_err(explain)?.1.into_inner().result_set.into_iter().map(row_from_wire).collect())
    }
}

/// Names the feature if the server does not know the call.
fn explain(error: Error) -> Error {
    if error.kind() != ErrorKind::Unimplemented || error.code().is_some() {
        return error;
    }
    error.with_message(
        "this server cannot bind parameters in this call; upgrade all nodes, or append a record instead",
    )
}
