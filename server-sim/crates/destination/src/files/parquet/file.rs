//! Turns batches of rows into the row groups and the footer of a Parquet file.

use super::{
    layout::{Layout, NULL},
    value::MAX_SHORT_PRECISION,
};
use crate::schema::ColumnKind;
use bytes::Bytes;
use hstream_airbyte::failure::{Failure, Result};
use parquet::{
    basic::{Compression, LogicalType, Repetition, TimeUnit, Type as Physical},
    column::writer::{ColumnWriter, ColumnWriterImpl},
    data_type::{ByteArray, DataType},
    errors::{ParquetError, Result as ParquetResult},
    file::{properties::WriterProperties, writer::SerializedFileWriter},
    schema::types::{Type, TypePtr},
};
use std::{
    ops::Range,
    sync::{Arc, LazyLock},
};

/// Number of values that are handed to the writer at once.
const BATCH: usize = 4096;

static PROPERTIES: LazyLock<Arc<WriterProperties>> =
    LazyLock::new(|| Arc::new(WriterProperties::builder().set_compression(Compression::SNAPPY).build()));

/// A file in progress. The caller stores the bytes that each method returns.
pub struct ParquetFile(SerializedFileWriter<Vec<u8>>);

impl ParquetFile {
    pub fn new(layout: &Layout) -> Result<ParquetFile> {
        let create = || {
            let columns = layout.file_columns().map(|(name, kind)| column(&name, kind));
            let schema =
                Type::group_type_builder("schema").with_fields(columns.collect::<ParquetResult<_>>()?);
            SerializedFileWriter::new(Vec::new(), Arc::new(schema.build()?), PROPERTIES.clone())
        };
        create().map(ParquetFile).map_err(failure)
    }

    pub fn columns(&self) -> usize {
        self.0.schema_descr().num_columns()
    }

    /// Encodes rows of the file's layout.
    pub fn row_group(&mut self, rows: Vec<u8>) -> Result<Vec<u8>> {
        self.write_rows(&rows.into()).map_err(failure)?;
        Ok(std::mem::take(self.0.inner_mut()))
    }

    /// Returns the end of the file.
    pub fn footer(&mut self) -> Result<Vec<u8>> {
        self.0.finish().map_err(failure)?;
        Ok(std::mem::take(self.0.inner_mut()))
    }

    fn write_rows(&mut self, rows: &Bytes) -> ParquetResult<()> {
        // The offset of the next unwritten cell of each row.
        let mut cursors = Vec::new();
        let mut offset = 0;
        let columns = self.columns();
        while offset < rows.len() {
            cursors.push(offset);
            for _ in 0..columns {
                next_cell(rows, &mut offset);
            }
        }
        let mut group = self.0.next_row_group()?;
        while let Some(mut column) = group.next_column()? {
            let cells = Cells { rows, cursors: &mut cursors };
            let shared = |cell| ByteArray::from(rows.slice(cell));
            match column.untyped() {
                ColumnWriter::BoolColumnWriter(out) => cells.write(out, |cell| rows[cell] == [1]),
                ColumnWriter::Int32ColumnWriter(out) => {
                    cells.write(out, |cell| i32::from_le_bytes(array(&rows[cell])))
                }
                ColumnWriter::Int64ColumnWriter(out) => {
                    cells.write(out, |cell| i64::from_le_bytes(array(&rows[cell])))
                }
                ColumnWriter::DoubleColumnWriter(out) => {
                    cells.write(out, |cell| f64::from_le_bytes(array(&rows[cell])))
                }
                ColumnWriter::ByteArrayColumnWriter(out) => cells.write(out, shared),
                ColumnWriter::FixedLenByteArrayColumnWriter(out) => {
                    cells.write(out, |cell| shared(cell).into())
                }
                ColumnWriter::Int96ColumnWriter(_) | ColumnWriter::FloatColumnWriter(_) => {
                    Err(ParquetError::General("a column has an unexpected type".to_owned()))
                }
            }?;
            column.close()?;
        }
        group.close()?;
        Ok(self.0.flush()?)
    }
}

/// The cells of one column.
struct Cells<'a> {
    rows: &'a [u8],
    cursors: &'a mut [usize],
}

impl Cells<'_> {
    fn write<T: DataType>(
        self,
        out: &mut ColumnWriterImpl<'_, T>,
        value: impl Fn(Range<usize>) -> T::T,
    ) -> ParquetResult<()> {
        let mut values = Vec::new();
        let mut levels = Vec::new();
        for cursors in self.cursors.chunks_mut(BATCH) {
            values.clear();
            levels.clear();
            for cursor in cursors {
                let cell = next_cell(self.rows, cursor);
                levels.push(i16::from(cell.is_some()));
                values.extend(cell.map(&value));
            }
            out.write_batch(&values, Some(&levels), None)?;
        }
        Ok(())
    }
}

/// Moves `offset` past a cell, and returns the range of its value unless it is NULL.
fn next_cell(rows: &[u8], offset: &mut usize) -> Option<Range<usize>> {
    let start = *offset + size_of::<u32>();
    let length = Some(u32::from_le_bytes(array(&rows[*offset..start]))).filter(|length| *length != NULL);
    *offset = start + length.unwrap_or(0) as usize;
    length.map(|_| start..*offset)
}

fn array<const N: usize>(bytes: &[u8]) -> [u8; N] {
    let mut array = [0; N];
    array.copy_from_slice(bytes);
    array
}

fn column(name: &str, kind: ColumnKind) -> ParquetResult<TypePtr> {
    let optional = |physical, logical| {
        Type::primitive_type_builder(name, physical)
            .with_repetition(Repetition::OPTIONAL)
            .with_logical_type(logical)
    };
    let builder = match kind {
        ColumnKind::Text | ColumnKind::Interval => optional(Physical::BYTE_ARRAY, Some(LogicalType::String)),
        ColumnKind::Json => optional(Physical::BYTE_ARRAY, Some(LogicalType::Json)),
        ColumnKind::Bytes => optional(Physical::BYTE_ARRAY, None),
        ColumnKind::Boolean => optional(Physical::BOOLEAN, None),
        ColumnKind::Integer => optional(Physical::INT64, None),
        ColumnKind::Number | ColumnKind::Float => optional(Physical::DOUBLE, None),
        ColumnKind::Date => optional(Physical::INT32, Some(LogicalType::Date)),
        ColumnKind::Time => optional(Physical::INT64, Some(LogicalType::time(false, TimeUnit::MICROS))),
        ColumnKind::Timestamp | ColumnKind::LocalTimestamp => optional(
            Physical::INT64,
            Some(LogicalType::timestamp(kind == ColumnKind::Timestamp, TimeUnit::MICROS)),
        ),
        ColumnKind::Decimal(precision, scale) => {
            let logical = Some(LogicalType::decimal(scale.into(), precision.into()));
            let builder = if precision <= MAX_SHORT_PRECISION {
                optional(Physical::INT64, logical)
            } else {
                optional(Physical::FIXED_LEN_BYTE_ARRAY, logical).with_length(16)
            };
            builder.with_precision(precision.into()).with_scale(scale.into())
        }
    };
    builder.build().map(Arc::new)
}

fn failure(error: ParquetError) -> Failure {
    Failure::system(format!("cannot encode a Parquet file: {error}"))
}
