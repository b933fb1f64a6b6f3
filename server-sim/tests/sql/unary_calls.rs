//! Upstream's RPCs for statements, which return all rows in one response. Our client does not read rows with them.

use crate::sql::with_tokens::ADMIN;
use hstreamdb::Row;
use hstreamdb::bindings::plain_row;
use hstreamdb_proto::api::h_stream_api_client::HStreamApiClient;
use hstreamdb_proto::api::{CommandQuery, ExecuteViewQueryRequest};
use prost_types::Struct;
use prost_types::value::Kind;
use serde_json::{Value, json};
use tonic::transport::Channel;
use tonic::{Request, Status};

/// Calls one node with the token [`ADMIN`].
pub struct UnaryCalls(HStreamApiClient<Channel>);

impl UnaryCalls {
    pub async fn connect(url: &str) -> UnaryCalls {
        UnaryCalls(HStreamApiClient::connect(url.replace("hstream://", "http://")).await.unwrap())
    }

    /// Returns the rows of `ExecuteQuery` with their type labels.
    pub async fn execute_query(&self, sql: &str) -> Result<Vec<Row>, Status> {
        let request = as_admin(CommandQuery { stmt_text: sql.to_owned() });
        let response = self.0.clone().execute_query(request).await?;
        Ok(response.into_inner().result_set.into_iter().map(row_of).collect())
    }

    /// Returns the rows of `ExecuteViewQuery` with their type labels.
    pub async fn execute_view_query(&self, sql: &str) -> Result<Vec<Row>, Status> {
        let request = as_admin(ExecuteViewQueryRequest { sql: sql.to_owned() });
        let response = self.0.clone().execute_view_query(request).await?;
        Ok(response.into_inner().results.into_iter().map(row_of).collect())
    }
}

/// Returns the rows as a JSON array without type labels.
pub fn plain(rows: Vec<Row>) -> Value {
    rows.into_iter().map(plain_row).collect()
}

fn as_admin<T>(message: T) -> Request<T> {
    let mut request = Request::new(message);
    request.metadata_mut().insert("authorization", format!("Basic {ADMIN}").parse().unwrap());
    request
}

fn row_of(row: Struct) -> Row {
    row.fields.into_iter().map(|(name, value)| (name, json_of(value))).collect()
}

fn json_of(value: prost_types::Value) -> Value {
    match value.kind {
        None | Some(Kind::NullValue(_)) => Value::Null,
        Some(Kind::BoolValue(flag)) => json!(flag),
        Some(Kind::NumberValue(number)) => json!(number),
        Some(Kind::StringValue(text)) => json!(text),
        Some(Kind::ListValue(list)) => list.values.into_iter().map(json_of).collect(),
        Some(Kind::StructValue(fields)) => row_of(fields).into(),
    }
}
