//! Native queries, which return rows in batches.

use hstreamdb::bindings::QueryDelivery;
use napi::bindgen_prelude::{Env, Result};
use napi_derive::napi;
use serde_json::json;

use crate::errors::to_napi;
use crate::port::{Limits, Port};
use crate::row_values::batches_text;

/// Keeps each part of a result below the maximum length of a JavaScript string.
const PART_BATCHES: usize = 8;

/// The whole result of a statement.
#[napi(object, object_from_js = false)]
pub struct StatementResult {
    /// The rows as text, in parts.
    pub parts: Vec<String>,
    pub row_count: Option<f64>,
    pub columns: Vec<String>,
    /// As JSON.
    pub warnings: String,
}

/// Reads a finite result to its end.
pub async fn collect(result: &QueryDelivery) -> hstreamdb::Result<StatementResult> {
    let query = result.query();
    let mut parts = Vec::new();
    loop {
        let batches = query.next_batches(PART_BATCHES).await?;
        if batches.is_empty() {
            break;
        }
        parts.push(batches_text(&batches)?);
    }
    Ok(StatementResult {
        parts,
        row_count: query.row_count().map(|count| count as f64),
        columns: query.columns(),
        warnings: json!(query.warnings()).to_string(),
    })
}

#[napi]
pub struct NativeRows {
    query: QueryDelivery,
    port: Port,
}

impl NativeRows {
    pub fn new(query: QueryDelivery, port: Port) -> Self {
        NativeRows { query, port }
    }
}

#[napi]
impl NativeRows {
    /// Responds with the available rows as text, which has none at the end. Null means that there are new warnings.
    #[napi]
    pub fn next_batch(&self, env: &Env, to: f64, limits: Option<&Limits>) -> Result<()> {
        let query = self.query.clone();
        let next = async move {
            let Some(handed) = query.read().await else { return Ok(None) };
            match handed.result().map_err(Clone::clone).and_then(batches_text) {
                Ok(text) => Ok(Some((text, handed))),
                Err(error) => {
                    handed.arrived();
                    Err(error)
                }
            }
        };
        self.port.run(env, to, limits, next, |rows| {
            rows.map(|(text, handed)| {
                handed.arrived();
                text
            })
        })
    }

    #[napi(getter)]
    pub fn columns(&self) -> Vec<String> {
        self.query.query().columns()
    }

    /// The current warnings, as JSON.
    #[napi(getter)]
    pub fn warnings(&self) -> String {
        json!(self.query.query().warnings()).to_string()
    }

    /// The progress of a scan as JSON, or `null`.
    #[napi(getter)]
    pub fn progress(&self) -> String {
        let progress = self.query.query().progress();
        json!(progress.map(
            |read| json!({"records": read.records, "bytes": read.bytes, "totalRecords": read.total_records})
        ))
        .to_string()
    }

    /// The warnings that no earlier call has returned, as JSON.
    #[napi]
    pub fn take_warnings(&self) -> String {
        json!(self.query.take_warnings()).to_string()
    }

    /// Throws if the result has no end.
    #[napi]
    pub fn check_finite(&self) -> Result<()> {
        self.query.check_finite().map_err(|error| to_napi(&error))
    }

    /// Idempotent; a pending `next_batch` ends.
    #[napi]
    pub fn close(&self, env: &Env, to: f64) -> Result<()> {
        let query = self.query.clone();
        self.port.run(env, to, None, async move { query.close().await }, |()| ())
    }
}
