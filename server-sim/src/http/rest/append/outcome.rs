//! The result of an append request: the stored records, or a partial failure.

use crate::http::problem::Problem;
use axum::Json;
use axum::response::{IntoResponse, Response};
use serde::Serialize;
use std::collections::BTreeMap;
use utoipa::ToSchema;

/// A summary of the stored records.
#[derive(Debug, Default, Serialize, ToSchema)]
pub(super) struct Stored {
    /// Number of records that this request has stored.
    pub(super) stored: u64,
    /// Number of records that were skipped, because their idempotency key was already stored. Omitted if there are
    /// none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) duplicates: Option<u64>,
    /// For each of `ids`, whether the record was skipped. Its id is then that of the original. Omitted if none was.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) is_duplicate: Vec<bool>,
    /// The id of each record, in request order. Omitted for `application/x-ndjson`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) ids: Vec<String>,
    /// The first and last record id of each shard.
    pub(super) shards: BTreeMap<String, Span>,
    /// Present if the stream forgets an idempotency key before its record is due, or if a request with an
    /// `Idempotency-Key` has both duplicates and new records.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) warning: Option<String>,
}

impl Stored {
    /// A repeat of a successful request stores nothing, so a mixed outcome can mean that its key was reused.
    pub(super) fn warn_of_partial_repeat(&mut self) {
        let Some(skipped) = self.duplicates.filter(|_| self.stored > 0) else { return };
        let earlier = self.warning.take().map(|text| text + "; ").unwrap_or_default();
        self.warning = Some(format!(
            "{earlier}skipped {skipped} of {} records as duplicates, without comparing their contents; if this \
             Idempotency-Key was used for another body, append the skipped records with a new key",
            skipped + self.stored
        ));
    }
}

#[derive(Debug, Serialize, ToSchema)]
pub(super) struct Span {
    pub(super) first: String,
    pub(super) last: String,
}

/// The error of an append that did not store all records.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct AppendProblem {
    /// The error code, as in other errors.
    pub(super) code: u32,
    pub(super) message: String,
    /// Number of records stored despite the error. Omitted if the whole request was rejected.
    #[schema(required = false)]
    pub(super) stored: u64,
    /// The first record that may not have been stored: its line or array position, from 1. All earlier
    /// records are stored.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) line: Option<u64>,
}

/// An append that failed, possibly after storing some records.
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
        let AppendFailure { problem: Problem { status, code, message, .. }, stored, line } = self;
        (status, Json(AppendProblem { code, message, stored, line })).into_response()
    }
}
