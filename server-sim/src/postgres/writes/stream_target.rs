//! Encodes the rows of `COPY … FROM` as the records that `INSERT` would append to a stream.

use super::target::{FailedPart, Target, null_for};
use crate::node_state::access::Access;
use crate::postgres::errors::{pg_error, write_error};
use crate::statement::RowBatches;
use crate::stream::Stream;
use futures::future::BoxFuture;
use hstream_pgwire::{Column, Error, Result, code};
use hstreamdb_proto::sql_value::declared::DeclaredColumn;
use hstreamdb_proto::sql_value::{Value, struct_codec};
use std::sync::Arc;

/// The name of the column with the partition key.
pub(super) const KEY: &str = "@key";

pub(super) struct StreamTarget {
    stream: Arc<Stream>,
    /// Each field of a record, and the position of its value in a row.
    fields: Vec<(DeclaredColumn, Option<usize>)>,
    key: Option<usize>,
    /// Whether a row is one JSON object with all fields.
    is_whole: bool,
    batches: RowBatches,
    encoded: Vec<u8>,
}

impl StreamTarget {
    pub(super) fn new(
        node: &Access,
        stream: Arc<Stream>,
        fields: Vec<DeclaredColumn>,
        columns: &[Column],
    ) -> StreamTarget {
        let position = |name: &str| columns.iter().position(|column| column.name == name);
        StreamTarget {
            key: position(KEY).filter(|_| fields.iter().all(|field| field.name != KEY)),
            fields: fields.iter().map(|field| (field.clone(), position(&field.name))).collect(),
            is_whole: columns.iter().any(|column| column.field.is_none()),
            batches: RowBatches::new(node, stream.clone()),
            encoded: Vec::new(),
            stream,
        }
    }
}

impl Target for StreamTarget {
    fn push(&mut self, row: &[Value<'_>]) -> Result<()> {
        let too_deep = |why: struct_codec::Refused| Error::new(code::PROGRAM_LIMIT_EXCEEDED, why.to_string());
        let given = |position: Option<usize>| row.get(position?).filter(|value| !value.is_null());
        self.encoded.clear();
        match row {
            _ if !self.is_whole => {}
            [Value::Json(object)] if object.starts_with('{') => {
                struct_codec::write_object_of_text(&mut self.encoded, object.as_bytes()).map_err(too_deep)?;
            }
            _ => {
                let text = "a row of a stream without declared columns must be a JSON object";
                return Err(Error::new(code::INVALID_TEXT_REPRESENTATION, text));
            }
        }
        for (field, position) in &self.fields {
            let value = match given(*position) {
                Some(value) => value,
                None => &null_for(&self.stream.name, field)?,
            };
            struct_codec::write_field(&mut self.encoded, &field.name, value).map_err(too_deep)?;
        }
        let key = given(self.key).map(Value::to_text).unwrap_or_default();
        self.batches.push_fields(&key, &self.encoded).map_err(|error| pg_error(&error, ""))
    }

    fn bytes(&self) -> usize {
        self.batches.bytes()
    }

    fn take(&mut self, node: Access, _: bool) -> BoxFuture<'static, Result<Vec<String>, FailedPart>> {
        let batches = std::mem::replace(&mut self.batches, RowBatches::new(&node, self.stream.clone()));
        Box::pin(async move {
            let _running = node.statements.track();
            let stored = batches.append(&node).await;
            let Some(error) = &stored.error else { return Ok(Vec::new()) };
            let leading = stored.leading() as u64;
            Err(FailedPart {
                error: write_error(error, ""),
                leading,
                scattered: stored.count() as u64 - leading,
            })
        })
    }
}
