//! Reads the rows of stored batches, and the columns of each row.

use super::column::{Column, HIDDEN, WHOLE_ROW};
use super::header::{fields_of, header_fields, header_key, is_json, take_apart};
use crate::values::declared::DeclaredColumn;
use crate::values::struct_codec::{self, FieldIndex, FieldOrder, Name};
use crate::values::{Value, quoted};
use chrono::DateTime;
use hstream_query::engine::Rows;
use hstreamdb_proto::api::RecordId;
use hstreamdb_proto::sql_error::Fault;
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

/// Shard, batch and index of a record.
pub(crate) type RecordPosition = (u64, u64, u32);

const DAMAGED: &str = "the record is damaged";

/// The reasons under which records that cannot be read are counted.
pub(crate) const NO_ROW: &str = "no JSON object";
pub(crate) const WRONG_TYPE: &str = "wrong type";

/// The reason and the detailed message for a dropped row.
pub(crate) type Refusal = (&'static str, Fault);

/// The records of a step that are JSON objects.
#[derive(Debug)]
pub(crate) struct Records<'a> {
    rows: Vec<Row<'a>>,
    /// Payloads converted from JSON text to the Struct encoding.
    converted: Vec<u8>,
}

#[derive(Debug)]
struct Row<'a> {
    batch: &'a Rows<'a>,
    index: u32,
    header: &'a [u8],
    fields: Fields<'a>,
}

#[derive(Debug)]
enum Fields<'a> {
    Stored(&'a [u8]),
    Converted(Range<usize>),
    /// Converted from a text with a number that may have lost digits.
    Rounded(Range<usize>),
}

impl<'a> Records<'a> {
    /// Extracts the rows from batches. Each row has at least the wanted fields, or all fields if none are specified.
    /// Records that are not JSON objects are reported to `left_out`.
    pub(crate) fn read(
        batches: &'a [Rows<'a>],
        wanted: Option<&Columns>,
        mut left_out: impl FnMut(RecordPosition, Fault),
    ) -> Records<'a> {
        let rows = Vec::with_capacity(batches.iter().map(|batch| batch.records.len()).sum());
        let mut records = Records { rows, converted: Vec::new() };
        let wanted = wanted.filter(|columns| columns.others.iter().all(|(column, _)| *column != Column::Row));
        let is_wanted = |name: &[u8]| wanted.is_none_or(|columns| columns.needs(name));
        for batch in batches {
            for (index, record) in (batch.first..).zip(batch.records) {
                match header_and_fields(record, &mut records.converted, &is_wanted) {
                    Ok((header, fields)) => records.rows.push(Row { batch, index, header, fields }),
                    Err(error) => left_out((batch.shard, batch.lsn, index), error),
                }
            }
        }
        records
    }

    pub(crate) fn len(&self) -> usize {
        self.rows.len()
    }

    #[inline]
    pub(crate) fn place(&self, row: usize) -> RecordPosition {
        let Row { batch, index, .. } = &self.rows[row];
        (batch.shard, batch.lsn, *index)
    }

    /// When a row was appended, in milliseconds since 1970.
    #[inline]
    pub(crate) fn time_ms(&self, row: usize) -> u64 {
        self.rows[row].batch.time_ms
    }

    /// Approximate size of a row in bytes.
    #[inline]
    pub(crate) fn bytes(&self, row: usize) -> usize {
        self.fields(row).len()
    }

    /// The encoded `HStreamRecord` of a row.
    pub(crate) fn record(&self, row: usize) -> &'a [u8] {
        let Row { batch, index, .. } = self.rows[row];
        &batch.records[(index - batch.first) as usize]
    }

    /// If a row is JSON text, that text and whether one of its numbers may have lost digits.
    pub(crate) fn json(&self, row: usize) -> Option<(&'a [u8], bool)> {
        let fields = &self.rows[row].fields;
        (!matches!(fields, Fields::Stored(_)))
            .then(|| (fields_of(self.record(row)), matches!(fields, Fields::Rounded(_))))
    }

    /// The partition key of a row.
    pub(crate) fn key(&self, row: usize) -> &'a str {
        header_key(self.rows[row].header)
    }

    /// A row as a Struct. Two Structs with different field names merge by concatenation.
    #[inline]
    pub(crate) fn fields(&self, row: usize) -> &[u8] {
        match &self.rows[row].fields {
            Fields::Stored(fields) => fields,
            Fields::Converted(range) | Fields::Rounded(range) => &self.converted[range.clone()],
        }
    }

    /// Like [`Records::fields`], with all digits of the numbers that these columns read from JSON text. The columns can
    /// also be in `parts`, which name objects.
    pub(crate) fn exact_fields<'c>(
        &self,
        row: usize,
        columns: impl Iterator<Item = &'c DeclaredColumn> + Clone,
        parts: &[&str],
    ) -> Cow<'_, [u8]> {
        let mut exact = Vec::new();
        if let Fields::Rounded(_) = self.rows[row].fields {
            let json = fields_of(self.record(row));
            let is_exact = |name: &[u8]| {
                columns.clone().any(|column| column.keeps_digits() && column.accepts_name(name))
            };
            struct_codec::write_exact_fields(&mut exact, json, &is_exact);
            if !parts.is_empty() {
                struct_codec::write_exact_parts(&mut exact, json, parts, &is_exact);
            }
        }
        if exact.is_empty() { self.fields(row).into() } else { [self.fields(row), &exact].concat().into() }
    }

    /// Reads the columns of a row that a query names, into `values`.
    ///
    /// # Errors
    /// The row is corrupt, or a value does not fit its declared column.
    pub(crate) fn columns<'v>(
        &'v self,
        row: usize,
        columns: &Columns,
        values: &mut Vec<Value<'v>>,
    ) -> Result<(), Refusal> {
        values.clear();
        values.resize_with(columns.count, || Value::Null);
        self.fill_rest(row, self.fields(row), columns, values).map_err(|why| (NO_ROW, why))?;
        self.convert(row, columns, values)
    }

    /// Learns the order of a row's fields, for [`Records::fill_in_order`].
    pub(crate) fn field_order(&self, row: usize, columns: &Columns) -> FieldOrder<'_> {
        FieldOrder::of(self.fields(row), &columns.fields)
    }

    /// Like [`Records::columns`], for a slice of NULLs. It is faster if the row has its fields in the given order.
    #[inline(always)]
    pub(crate) fn fill_in_order<'v>(
        &'v self,
        row: usize,
        (columns, order): (&Columns, &FieldOrder<'_>),
        values: &mut [Value<'v>],
    ) -> Result<(), Refusal> {
        let rest =
            order.read(self.fields(row), |index, value| struct_codec::read_into(value, &mut values[index]));
        match rest.map_err(|name| (NO_ROW, damaged(name)))? {
            [] if columns.others.is_empty() => {}
            rest => self.fill_rest(row, rest, columns, values).map_err(|why| (NO_ROW, why))?,
        }
        self.convert(row, columns, values)
    }

    /// Gives the values of declared columns their types.
    #[inline(always)]
    fn convert<'v>(&'v self, row: usize, columns: &Columns, values: &mut [Value<'v>]) -> Result<(), Refusal> {
        if !columns.declared.is_empty() && matches!(self.rows[row].fields, Fields::Rounded(_)) {
            self.restore_digits(row, columns, values)?;
        }
        for (column, index) in &columns.declared {
            let value = &mut values[*index];
            if !column.data_type.is_some_and(|data_type| data_type.holds(value)) {
                self.convert_value(row, column, value)?;
            }
        }
        Ok(())
    }

    #[inline(never)]
    fn restore_digits(&self, row: usize, columns: &Columns, values: &mut [Value<'_>]) -> Result<(), Refusal> {
        let exact = columns.declared.iter().filter(|(column, _)| column.keeps_digits());
        if exact.clone().next().is_some()
            && let Cow::Owned(fields) =
                self.exact_fields(row, exact.clone().map(|(column, _)| &**column), &[])
        {
            for (column, index) in exact {
                let value = column.read(struct_codec::entries(&fields).map_while(|entry| entry));
                values[*index] = value.map_err(|why| (WRONG_TYPE, why))?.into_owned();
            }
        }
        Ok(())
    }

    #[inline(never)]
    fn convert_value<'v>(
        &'v self,
        row: usize,
        column: &DeclaredColumn,
        value: &mut Value<'v>,
    ) -> Result<(), Refusal> {
        let converted = match std::mem::replace(value, Value::Null) {
            // The field may have another spelling.
            Value::Null => column.read(struct_codec::entries(self.fields(row)).map_while(|entry| entry)),
            stored => column.fit(stored),
        };
        *value = converted.map_err(|why| (WRONG_TYPE, why))?;
        Ok(())
    }

    /// Reads the columns in `fields`, which are the last fields of the row, and the metadata columns.
    fn fill_rest<'v>(
        &'v self,
        row: usize,
        fields: &'v [u8],
        columns: &Columns,
        values: &mut [Value<'v>],
    ) -> Result<(), Fault> {
        for field in struct_codec::entries(fields) {
            let (name, value) = field.ok_or(DAMAGED)?;
            let name = Name::new(name);
            match columns.fields.find(name) {
                Some(index) => struct_codec::read_into(value, &mut values[index])
                    .ok_or_else(|| damaged(&name.to_text()))?,
                None if name.is_text() => {}
                None => return Err(DAMAGED.into()),
            }
        }
        for (column, place) in &columns.others {
            values[*place] = self.other(row, column);
        }
        Ok(())
    }

    /// The value of a metadata column, such as `@key`.
    fn other(&self, row: usize, column: &Column) -> Value<'_> {
        let Row { batch, index, header, .. } = &self.rows[row];
        match column {
            Column::Presence(field) => {
                let mut fields = struct_codec::entries(self.fields(row)).map_while(|entry| entry);
                Value::Boolean(fields.any(|(name, _)| name == field.as_bytes()))
            }
            Column::Key => Value::text(self.key(row)),
            Column::Id => {
                let id = RecordId { shard_id: batch.shard, batch_id: batch.lsn, batch_index: *index };
                Value::text(id.to_string())
            }
            Column::Time => i64::try_from(batch.time_ms)
                .ok()
                .and_then(DateTime::from_timestamp_millis)
                .map_or(Value::Null, Value::Timestamp),
            Column::Attributes => {
                let entries = header_fields(header).filter(|(number, _)| *number == 2);
                let mut attributes: Vec<_> =
                    entries.filter_map(|(_, entry)| struct_codec::member(entry)).collect();
                attributes.sort_unstable();
                Value::object(
                    attributes.iter().map(|(name, text)| (*name, quoted(&String::from_utf8_lossy(text)))),
                )
            }
            Column::Row => whole_row(self.fields(row)),
            Column::Field(_) | Column::Declared(_) | Column::Hidden(_) => Value::Null,
        }
    }
}

/// The columns that a query names, for [`Records::columns`].
#[derive(Debug)]
pub(crate) struct Columns {
    fields: FieldIndex,
    others: Vec<(Column, usize)>,
    declared: Vec<(Arc<DeclaredColumn>, usize)>,
    count: usize,
}

impl Columns {
    /// Selects the wanted columns.
    pub(crate) fn new(columns: &[Column], wanted: &[bool]) -> Columns {
        let mut fields = Vec::new();
        let mut others = Vec::new();
        let mut declared = Vec::new();
        for (index, column) in columns.iter().enumerate().filter(|(index, _)| wanted[*index]) {
            match (column, column.field()) {
                (Column::Declared(column), _) => declared.push((column.clone(), index)),
                (_, Some(name)) => fields.push((name, index)),
                (_, None) => others.push((column.clone(), index)),
            }
        }
        // The last column with a name gets the field. A declared column that gets nothing looks for the field itself.
        let names = declared.iter().map(|(column, index)| (column.name.clone(), *index));
        Columns { fields: FieldIndex::new(names.chain(fields)), others, declared, count: columns.len() }
    }

    /// Whether a column can get its value from a field with this name.
    #[inline(always)]
    fn needs(&self, name: &[u8]) -> bool {
        self.fields.find(Name::new(name)).is_some()
            || self.declared.iter().any(|(column, _)| column.accepts_name(name))
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.fields.is_empty() && self.others.is_empty()
    }
}

/// The value of [`Column::Row`].
fn whole_row(fields: &[u8]) -> Value<'_> {
    let members = struct_codec::members(fields)
        .map_while(|member| member)
        .filter(|(name, _)| !name.starts_with(HIDDEN));
    let mut values = BTreeMap::from_iter(
        members.map(|(name, value)| (name, struct_codec::read(value).unwrap_or(Value::Null))),
    );
    values
        .remove(WHOLE_ROW)
        .unwrap_or_else(|| Value::object(values.iter().map(|(name, value)| (*name, value.to_json()))))
}

/// Decodes the value of a field.
#[inline(always)]
pub(crate) fn read_field<'a>(name: &str, value: &'a [u8]) -> Result<Value<'a>, Fault> {
    struct_codec::read(value).ok_or_else(|| damaged(name))
}

#[cold]
fn damaged(field: &str) -> Fault {
    format!("{field} is damaged").into()
}

/// Returns a record's header, and its fields if it is an object. Converts the wanted fields of a JSON text payload.
#[inline(always)]
fn header_and_fields<'a>(
    record: &'a [u8],
    converted: &mut Vec<u8>,
    is_wanted: &impl Fn(&[u8]) -> bool,
) -> Result<(&'a [u8], Fields<'a>), Fault> {
    let (header, payload) = take_apart(record).ok_or(DAMAGED)?;
    // A Struct begins with this byte. Some clients write text under the JSON flag.
    if is_json(header) && payload.first().is_none_or(|first| *first == 0x0a) {
        return Ok((header, Fields::Stored(payload)));
    }
    let start = converted.len();
    let is_rounded = struct_codec::write_wanted(converted, payload, is_wanted)
        .map_err(|error| format!("the payload is not a JSON object: {error}"))?;
    let range = start..converted.len();
    Ok((header, if is_rounded { Fields::Rounded(range) } else { Fields::Converted(range) }))
}
