//! Infers the schema of a table from its first records.
//!
//! The schema must be final before a library gets the first row. A sample alone often misses a type: a structured
//! record stores `0.0` like `0`, and a field can be null for long. By default, the records after the sample are
//! therefore converted ahead, and one that does not fit joins the sample. If all fit, the stream takes the converted
//! chunks, so that no record is converted twice.

use super::{
    chunk::{Chunk, Layout, LayoutOptions},
    declared::Extents,
    inference::Inference,
    mismatch::Mismatch,
    source::{ConvertedPrefix, Origin, Source},
    tokens::RecordDecoder,
    waiting::Failure,
};
use arrow_array::RecordBatch;
use arrow_schema::{DataType, Field, Schema};
use hstreamdb::{
    ReceivedBatch,
    bindings::{BatchContent, Token, declared::DeclaredColumn},
};
use pyo3::prelude::*;
use std::time::{Duration, Instant};

const DEFAULT_SAMPLE_RECORDS: usize = 10_000;
/// The sample ends early at this size, unless it is meant to have all records.
const MAX_SAMPLE_BYTES: usize = 256 << 20;
/// The limits of the records that are converted ahead, and of their chunks.
const MAX_AHEAD_RECORDS: usize = 1_000_000;
const MAX_AHEAD_BYTES: usize = 64 << 20;
const MAX_KEPT_CHUNK_BYTES: usize = 128 << 20;
/// The total wait for these records. A source can deliver them as they are appended.
const MAX_AHEAD_WAIT: Duration = Duration::from_secs(5);

/// The argument `infer_records`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SampleSize {
    /// The default sample, and the records after it that need other types.
    Adaptive,
    Records(usize),
    All,
}

impl FromPyObject<'_, '_> for SampleSize {
    type Error = PyErr;

    fn extract(value: Borrowed<'_, '_, PyAny>) -> PyResult<Self> {
        Ok(value.extract::<Option<usize>>()?.map_or(SampleSize::All, SampleSize::Records))
    }
}

/// An inferred schema, and the number of records that were examined for it.
#[derive(Debug, Clone)]
pub struct Inferred {
    pub schema: Schema,
    pub records: usize,
    /// The columns of a declared stream. They give the schema, apart from the [`Extents`] of their values.
    pub declared: Vec<DeclaredColumn>,
    /// See [`Inference::padded_columns`].
    pub padded: Vec<String>,
}

impl SampleSize {
    /// The maximum records and bytes.
    fn limits(self) -> (usize, usize) {
        match self {
            SampleSize::Adaptive => (DEFAULT_SAMPLE_RECORDS, MAX_SAMPLE_BYTES),
            SampleSize::Records(records) => (records, MAX_SAMPLE_BYTES),
            SampleSize::All => (usize::MAX, usize::MAX),
        }
    }
}

/// Passes the records of the sample to `add`, and returns their number.
fn examine(
    source: &mut Source,
    size: SampleSize,
    mut add: impl FnMut(&[Token<'_>]) -> Result<(), Mismatch>,
) -> Result<usize, Failure> {
    let (max_records, max_bytes) = size.limits();
    let mut decoder = RecordDecoder::default();
    let mut batches = 0;
    let mut records = 0;
    let mut bytes = 0;
    while records < max_records
        && bytes < max_bytes
        && (batches < source.batches.len() || source.pull(None)?)
    {
        source.waiter.check_signals()?;
        let batch = &source.batches[batches];
        let content = batch.content()?;
        for (id, record) in batch.ids().iter().zip(content.records()).take(max_records - records) {
            let payload = content.payload_of(record);
            let mut advice = "";
            let decoded = decoder.decode(record.kind(), payload, |tokens| {
                advice = "; call as_table with a schema";
                add(tokens)
            });
            decoded.map_err(|mismatch| source.origin.mismatch(*id, records, &mismatch, advice))?;
            records += 1;
        }
        (batches, bytes) = (batches + 1, bytes + content.size());
    }
    Ok(records)
}

/// Infers the schema. The records stay in the source.
pub fn infer(source: &mut Source, size: SampleSize, options: LayoutOptions) -> Result<Inferred, Failure> {
    let declared = source.declared_columns()?;
    if matches!(source.origin, Origin::Reader { .. }) && !declared.is_empty() {
        let mut extents = Extents::new(&declared);
        let mut records = 0;
        if extents.needs_records() {
            records = examine(source, size, |tokens| {
                extents.add(tokens);
                Ok(())
            })?;
        }
        return Ok(Inferred {
            schema: extents.schema(options.rules.is_exact),
            records,
            declared,
            padded: Vec::new(),
        });
    }
    let mut inference = Inference::new(declared, options.rules.is_exact);
    let records = examine(source, size, |tokens| inference.add(tokens))?;
    let columns = source.columns();
    let mut fields = inference.fields(&columns);
    if records == 0 && fields.is_empty() {
        // DuckDB rejects a table without columns.
        fields = vec![Field::new("@id", DataType::Utf8, false)].into();
    }
    let schema = Schema::new(fields);
    if size == SampleSize::Adaptive
        && records == DEFAULT_SAMPLE_RECORDS
        && let Ok(layout) = Layout::new(&schema, options)
        && let Ok(chunk) = Chunk::new(&layout)
    {
        let kept = Some(Vec::new());
        let ahead = LookAhead { inference, columns, options, schema, layout, chunk, kept, kept_bytes: 0 };
        return ahead.run(source, records);
    }
    Ok(Inferred { schema, records, declared: Vec::new(), padded: inference.padded_columns() })
}

/// Converts records before the schema is final. It ends at any error, which the stream reports at its row.
struct LookAhead {
    inference: Inference,
    /// The columns of a query.
    columns: Vec<String>,
    options: LayoutOptions,
    schema: Schema,
    layout: Layout,
    chunk: Chunk,
    /// The full chunks. `None` once the schema has changed or they are too large.
    kept: Option<Vec<RecordBatch>>,
    kept_bytes: usize,
}

impl LookAhead {
    fn run(mut self, source: &mut Source, sampled: usize) -> Result<Inferred, Failure> {
        let mut batches = 0;
        let mut records = 0;
        let mut bytes = 0;
        let mut waited = Duration::ZERO;
        while records < MAX_AHEAD_RECORDS && bytes < MAX_AHEAD_BYTES {
            source.waiter.check_signals()?;
            let Some(batch) = source.batches.get(batches) else {
                let began = Instant::now();
                if waited >= MAX_AHEAD_WAIT || !source.pull_ahead(MAX_AHEAD_WAIT.saturating_sub(waited))? {
                    break;
                }
                waited += began.elapsed();
                continue;
            };
            let Some(size) = self.convert(batch) else {
                self.kept = None;
                break;
            };
            (batches, records, bytes) = (batches + 1, records + batch.len(), bytes + size);
        }
        if !self.chunk.is_empty() && self.end_chunk().is_none() {
            self.kept = None;
        }
        let layout = self.layout;
        source.converted = self.kept.map(|chunks| ConvertedPrefix { layout, chunks, batches });
        Ok(Inferred {
            schema: self.schema,
            records: records.max(sampled),
            declared: Vec::new(),
            padded: self.inference.padded_columns(),
        })
    }

    /// Converts the records of a batch, and returns their size.
    fn convert(&mut self, batch: &ReceivedBatch) -> Option<usize> {
        let content = batch.content().ok()?;
        for index in 0..batch.len() {
            if self.chunk.push(batch, content, index).is_err() {
                self.widen(content, index)?;
                self.chunk.push(batch, content, index).ok()?;
            }
            if self.chunk.is_full() {
                self.end_chunk()?;
            }
        }
        Some(content.size())
    }

    /// Adds a record to the sample, and begins a chunk with the new schema.
    fn widen(&mut self, content: &BatchContent, index: usize) -> Option<()> {
        // The chunk has a part of the record.
        (self.kept, self.chunk) = (None, Chunk::new(&self.layout).ok()?);
        let record = content.records().get(index)?;
        let payload = content.payload_of(record);
        RecordDecoder::default().decode(record.kind(), payload, |tokens| self.inference.add(tokens)).ok()?;
        let schema = Schema::new(self.inference.fields(&self.columns));
        self.layout = Layout::new(&schema, self.options).ok()?;
        (self.schema, self.chunk) = (schema, Chunk::new(&self.layout).ok()?);
        Some(())
    }

    fn end_chunk(&mut self) -> Option<()> {
        let chunk = std::mem::replace(&mut self.chunk, Chunk::new(&self.layout).ok()?);
        let Some(kept) = &mut self.kept else { return Some(()) };
        let chunk = chunk.finish().ok()?;
        self.kept_bytes += chunk.get_array_memory_size();
        kept.push(chunk);
        if self.kept_bytes > MAX_KEPT_CHUNK_BYTES {
            self.kept = None;
        }
        Some(())
    }
}
