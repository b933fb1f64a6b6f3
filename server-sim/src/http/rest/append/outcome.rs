//! The result of an append request: the stored records, or a partial failure.

use crate::http::problem::Problem;
use axum::Json;
use axum::response::{IntoResponse, Response};
use serde::Serialize;
use std::collections::BTreeMap;
use utoipa::ToSchema;

/// What was stored.
#[derive(Debug, Default, Serialize, ToSchema)]
pub(super) struct Stored {
    /// Number of records.
    pub(super) stored: u64,
    /// The id of each record, in the order of the request; not for `application/x-ndjson`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) ids: Vec<String>,
    /// By shard, the first and the last record.
    pub(super) shards: BTreeMap<String, Span>,
}

#[derive(Debug, Serialize, ToSchema)]
pub(super) struct Span {
    pub(super) first: String,
    pub(super) last: String,
}

/// Why not all records were stored.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct AppendProblem {
    /// As in other errors.
    pub(super) code: u32,
    pub(super) message: String,
    /// Number of records that are stored all the same. Missing if the request was refused as a whole.
    #[schema(required = false)]
    pub(super) stored: u64,
    /// The first record that is not, or perhaps not: its line, or its place in the array, from 1. All before it are stored.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) line: Option<u64>,
}

/// An append that failed half-way.
#[derive(Debug)]
pub(super) struct AppendFailure {
    pub(super) problem: Problem,
    pub(super) stored: u64,
    pub(super) line: Option<u64>,
}

impl From<Problem> for AppendFailure {
    fn from(problem: Problem) -> Self {
        AppendFailure { problem, stored: 0, line: None }
    }
}

impl IntoResponse for AppendFailure {
    fn into_response(self) -> Response {
        let AppendFailure { problem: Problem { status, code, message }, stored, line } = self;
        (status, Json(AppendProblem { code, message, stored, line })).into_response()
    }
}
