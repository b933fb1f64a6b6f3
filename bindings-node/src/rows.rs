//! Native push queries, which return rows in batches.

use hstreamdb::{
    ReceivedBatch, Row,
    bindings::{CancelSafe, PushQuery, rows_of},
};
use napi::bindgen_prelude::{Env, Result};
use napi_derive::napi;
use serde_json::{Value as Json, json};

use crate::port::{Limits, Port};

/// JavaScript's `Number.MAX_SAFE_INTEGER`.
const MAX_SAFE_INTEGER: u64 = (1 << 53) - 1;

#[napi]
pub struct NativeRows {
    query: CancelSafe<PushQuery>,
    port: Port,
}

impl NativeRows {
    pub fn new(query: PushQuery, port: Port) -> Self {
        NativeRows { query: CancelSafe::new(query), port }
    }
}

#[napi]
impl NativeRows {
    /// Responds with the available rows as text; none at the end.
    #[napi]
    pub fn next_batch(&self, env: &Env, to: f64, limits: Option<&Limits>) -> Result<()> {
        let query = self.query.clone();
        let next = async move {
            let handed = query.read(u32::MAX).await;
            match handed.result().map_err(Clone::clone).and_then(text_of) {
                Ok(text) => Ok((text, handed)),
                Err(error) => {
                    handed.arrived();
                    Err(error)
                }
            }
        };
        self.port.run(env, to, limits, next, |(text, handed)| {
            handed.arrived();
            text
        })
    }

    /// Idempotent; a pending `next_batch` ends.
    #[napi]
    pub fn close(&self, env: &Env, to: f64) -> Result<()> {
        let query = self.query.clone();
        let close = async move {
            query.close();
            query.source().close().await
        };
        self.port.run(env, to, None, close, |()| ())
    }
}

/// Serialises the rows as JSON, with the path and digits of each integer that needs a bigint.
fn text_of(batches: &[ReceivedBatch]) -> hstreamdb::Result<String> {
    let rows = rows_of(batches)?.into_iter().map(|row: Row| Json::Object(row)).collect();
    let mut large = Vec::new();
    find_large(&rows, &mut Vec::new(), &mut large);
    Ok(json!({ "rows": rows, "large": large }).to_string())
}

fn find_large(value: &Json, way: &mut Vec<Json>, found: &mut Vec<(Vec<Json>, String)>) {
    let mut look_into = |step: Json, value| {
        way.push(step);
        find_large(value, way, found);
        way.pop();
    };
    match value {
        Json::Array(values) => {
            values.iter().enumerate().for_each(|(index, value)| look_into(index.into(), value));
        }
        Json::Object(fields) => {
            fields.iter().for_each(|(name, value)| look_into(name.as_str().into(), value));
        }
        Json::Number(number)
            if number.as_i64().is_some_and(|whole| whole.unsigned_abs() > MAX_SAFE_INTEGER) =>
        {
            found.push((way.clone(), number.to_string()));
        }
        _ => {}
    }
}
