//! [`RowEncoder`]: encodes the rows of an Arrow record batch as records.

use super::{
    cells::{Cells, NonFinite, Output, decoded_type, is_map_key},
    fitting::Fitting,
    mismatch::Mismatch,
    scalar::Scalar,
};
use arrow_schema::{DataType, Field};
use hstreamdb::{
    PayloadKind, RecordBatch,
    bindings::{RecordView, number_key},
};
use std::fmt::Write as _;

/// The limits of the records that are posted together.
const MAX_PART_BYTES: usize = 1 << 20;
const MAX_PART_RECORDS: usize = 10_000;

pub struct RowEncoder<'a> {
    rows: Cells<'a>,
    /// The name and the cells of the key column.
    key: Option<(&'a str, Cells<'a>)>,
    attributes: &'a [(String, String)],
    next_row: usize,
    row_count: usize,
    output: Output,
}

impl<'a> RowEncoder<'a> {
    /// Fails if the columns cannot be stored, whatever their values.
    pub fn new(
        batch: &'a arrow_array::RecordBatch,
        key: Option<&'a str>,
        attributes: &'a [(String, String)],
        non_finite: NonFinite,
    ) -> Result<Self, Mismatch> {
        let fields = batch.schema_ref().fields();
        let key_cells = |name| match fields.find(name) {
            Some((index, field)) if is_key(field) => Cells::new(field, batch.column(index)),
            Some((_, field)) => {
                Err(Mismatch::new(format!("a key cannot be {}; cast it to a string", field.data_type())))
            }
            None => Err(Mismatch::new("the key is not a column of the table")),
        };
        let key =
            key.map(|name| key_cells(name).map(|cells| (name, cells)).map_err(|error| error.in_field(name)));
        Ok(RowEncoder {
            rows: Cells::of_columns(fields, batch.columns())?,
            key: key.transpose()?,
            attributes,
            next_row: 0,
            row_count: batch.num_rows(),
            output: Output { non_finite, ..Output::default() },
        })
    }

    pub fn has_rows(&self) -> bool {
        self.next_row < self.row_count
    }

    /// Adds the next rows until the part is full. After an error, the part has all rows before the invalid one.
    pub fn fill(&mut self, part: &mut RecordBatch, fitting: &mut Option<Fitting>) -> Result<(), Mismatch> {
        while self.has_rows() && part.len() < MAX_PART_RECORDS && part.flow_bytes() < MAX_PART_BYTES {
            self.rows.write(self.next_row, &mut self.output)?;
            let key = match &self.key {
                Some((name, cells)) => key_of(cells, self.next_row, &mut self.output.text)
                    .map_err(|error| error.in_field(name))?,
                None => "",
            };
            let mut payload = self.output.encoder.finish();
            if let Some(fitting) = fitting {
                payload = fitting.apply(payload)?.unwrap_or(payload);
            }
            part.push_view(RecordView {
                key,
                payload,
                kind: PayloadKind::HRecord,
                attributes: self.attributes,
            });
            self.next_row += 1;
        }
        Ok(())
    }
}

/// Returns whether the values have an obvious text.
fn is_key(field: &Field) -> bool {
    let data_type = decoded_type(field.data_type());
    is_map_key(field) || data_type.is_floating() || *data_type == DataType::Null
}

/// Returns the key of a row. A whole number has the same key in an integer and a float column.
fn key_of<'t, 'a: 't>(cells: &Cells<'a>, row: usize, text: &'t mut String) -> Result<&'t str, Mismatch> {
    match cells.scalar(row, text)? {
        Scalar::Null => return Ok(""),
        Scalar::Float(number) if !number.is_finite() => return Ok(""),
        Scalar::Text(key) => return Ok(key),
        // Writing to a string cannot fail.
        Scalar::Integer(number) => _ = write!(text, "{number}"),
        Scalar::Float(number) => text.push_str(&number_key(&format!("{number:?}"))),
        Scalar::Bool(_) | Scalar::Formatted | Scalar::Labelled(_) | Scalar::Binary => {}
    }
    Ok(text)
}
