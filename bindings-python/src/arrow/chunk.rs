//! [`Chunk`]: collects records into one Arrow record batch of bounded size.

use super::{
    column::{Columns, Rules},
    mismatch::Mismatch,
    tokens::RecordDecoder,
    value::Cursor,
};
use arrow_array::{
    RecordBatch, RecordBatchOptions,
    builder::{StringBuilder, TimestampMillisecondBuilder},
    make_array,
};
use arrow_schema::{ArrowError, DataType, Field, Fields, Schema, SchemaRef, TimeUnit, ffi::FFI_ArrowSchema};
use hstreamdb::{
    ReceivedBatch,
    bindings::{BatchContent, declared::DeclaredColumn},
};
use std::{fmt::Write as _, sync::Arc};

const MAX_ROWS: usize = 65_536;
/// Of payloads and keys.
const MAX_BYTES: usize = 8 << 20;
/// A missing field takes a cell, but no bytes in its record.
const MAX_CELLS: usize = 2 << 20;

/// SQL has the same names.
const METADATA_NAMES: [&str; 3] = ["@id", "@key", "@time"];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LayoutOptions {
    pub has_metadata: bool,
    pub rules: Rules,
}

/// The columns of a table.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Layout {
    pub schema: SchemaRef,
    /// The columns that come from the payload. The metadata columns follow them.
    fields: Fields,
    options: LayoutOptions,
    /// The columns of a declared stream.
    declared: Vec<DeclaredColumn>,
}

impl Layout {
    /// Fails if records cannot be read with the schema.
    pub fn new(schema: &Schema, options: LayoutOptions) -> Result<Self, Mismatch> {
        let time = DataType::Timestamp(TimeUnit::Millisecond, Some("UTC".into()));
        let types = [DataType::Utf8, DataType::Utf8, time];
        let metadata = METADATA_NAMES.into_iter().zip(types).filter(|_| options.has_metadata);
        let metadata: Fields = metadata.map(|(name, data_type)| Field::new(name, data_type, false)).collect();
        let fields: Fields =
            schema.fields().iter().filter(|field| metadata.find(field.name()).is_none()).cloned().collect();
        Columns::new(&fields, options.rules)?;
        let all: Fields = fields.iter().chain(&metadata).cloned().collect();
        let schema = Schema::new(all).with_metadata(schema.metadata().clone());
        // The C interface does not allow every name.
        FFI_ArrowSchema::try_from(&schema).map_err(|error| Mismatch::new(error.to_string()))?;
        Ok(Layout { schema: Arc::new(schema), fields, options, declared: Vec::new() })
    }

    /// Reads the columns with the rules of their declaration.
    pub fn of_declaration(self, declared: Vec<DeclaredColumn>) -> Self {
        Layout { declared, ..self }
    }
}

pub struct Chunk {
    schema: SchemaRef,
    columns: Columns,
    metadata: Option<MetadataColumns>,
    decoder: RecordDecoder,
    max_rows: usize,
    bytes: usize,
}

#[derive(Default)]
struct MetadataColumns {
    ids: StringBuilder,
    keys: StringBuilder,
    times: TimestampMillisecondBuilder,
}

impl Chunk {
    pub fn new(layout: &Layout) -> Result<Self, Mismatch> {
        let LayoutOptions { has_metadata, rules } = layout.options;
        // A table with metadata columns may have been appended. The columns describe the new records.
        let hidden: &[&str] = if has_metadata { &METADATA_NAMES } else { &[] };
        let columns =
            Columns::new(&layout.fields, rules)?.skipping(hidden).following(&layout.declared, rules);
        Ok(Chunk {
            schema: layout.schema.clone(),
            max_rows: (MAX_CELLS / columns.cells_per_row().max(1)).clamp(1, MAX_ROWS),
            columns,
            metadata: has_metadata.then(MetadataColumns::default),
            decoder: RecordDecoder::default(),
            bytes: 0,
        })
    }

    pub fn is_empty(&self) -> bool {
        self.columns.rows() == 0
    }

    pub fn is_full(&self) -> bool {
        self.columns.rows() >= self.max_rows || self.bytes >= MAX_BYTES
    }

    /// Adds the record at `index` of a batch.
    pub fn push(
        &mut self,
        batch: &ReceivedBatch,
        content: &BatchContent,
        index: usize,
    ) -> Result<(), Mismatch> {
        let record = &content.records()[index];
        self.decoder.decode(record.kind(), content.payload_of(record), |tokens| {
            let (mut cursor, count) = Cursor::of_record(tokens);
            self.columns.push(count, &mut cursor)
        })?;
        self.bytes += record.payload().len() + record.key().len();
        if let Some(MetadataColumns { ids, keys, times }) = &mut self.metadata {
            // Writing to a builder cannot fail. The next call ends the value.
            let _ = write!(ids, "{}", batch.ids()[index]);
            ids.append_value("");
            keys.append_value(content.key_of(record));
            times.append_value(batch.publish_time_ms_at(index));
        }
        Ok(())
    }

    pub fn finish(self) -> Result<RecordBatch, ArrowError> {
        let options = RecordBatchOptions::new().with_row_count(Some(self.columns.rows()));
        let mut arrays: Vec<_> = self.columns.finish()?.into_iter().map(make_array).collect();
        if let Some(MetadataColumns { mut ids, mut keys, mut times }) = self.metadata {
            arrays.push(Arc::new(ids.finish()));
            arrays.push(Arc::new(keys.finish()));
            arrays.push(Arc::new(times.finish().with_timezone("UTC")));
        }
        RecordBatch::try_new_with_options(self.schema, arrays, &options)
    }
}
