//! Builds Arrow arrays from the values of records.

use super::{
    cells::is_map_key,
    declared, extensions,
    field_index::FieldIndex,
    fixed_width::{self, MALFORMED, Refusal},
    mismatch::Mismatch,
    period::Frequency,
    value::{Cursor, Value},
};
use arrow_array::builder::make_view;
use arrow_buffer::{ArrowNativeType, BooleanBufferBuilder, Buffer, NullBufferBuilder, i256};
use arrow_data::ArrayData;
use arrow_schema::{ArrowError, DataType, FieldRef, Fields};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use hstreamdb::bindings::declared::{ColumnType, DeclaredColumn, Scalar, sql_value::Type};
use std::collections::HashMap;

/// The settings for values that a schema does not describe exactly.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Rules {
    /// Skips the fields that have no column.
    pub ignores_extra: bool,
    /// Whether the application gave the schema. Only then does an integer column take digits in a string, and
    /// a float column round a decimal.
    pub is_declared: bool,
    /// The argument `exact`.
    pub is_exact: bool,
}

/// The columns of a record or of a struct.
pub struct Columns {
    index: FieldIndex,
    columns: Vec<Column>,
    rows: usize,
    ignores_extra: bool,
    /// The fields that are skipped in any case.
    skipped: &'static [&'static str],
    /// The columns that also take a field in another letter case.
    caseless: Vec<usize>,
}

impl Columns {
    /// Fails for repeated names and unsupported types.
    pub fn new(fields: &Fields, rules: Rules) -> Result<Self, Mismatch> {
        let mut index = FieldIndex::default();
        let mut columns = Vec::new();
        for field in fields {
            let column = match index.find(field.name(), None) {
                Some(_) => Err(Mismatch::new("several columns have this name")),
                None => Column::new(field, rules),
            };
            columns.push(column.map_err(|mismatch| mismatch.in_field(field.name()))?);
            index.add(field.name());
        }
        Ok(Columns {
            index,
            columns,
            rows: 0,
            ignores_extra: rules.ignores_extra,
            skipped: &[],
            caseless: Vec::new(),
        })
    }

    /// Skips the fields with these names, which have no column.
    pub fn skipping(self, skipped: &'static [&'static str]) -> Self {
        Columns { skipped, ..self }
    }

    /// Lets the columns of a declared stream take the names and the values that SQL accepts for them.
    pub fn following(mut self, declared: &[DeclaredColumn], rules: Rules) -> Self {
        for column @ DeclaredColumn { name, is_quoted, .. } in declared {
            let Some(position) = self.index.find(name, None) else { continue };
            self.columns[position].follow(declared::type_of(column), rules);
            self.caseless.extend((!is_quoted).then_some(position));
        }
        self
    }

    pub fn rows(&self) -> usize {
        self.rows
    }

    /// Returns the number of cells that a row takes even if it has no fields.
    pub fn cells_per_row(&self) -> usize {
        self.columns.iter().map(Column::cells_per_row).fold(0, usize::saturating_add)
    }

    /// Adds a row from the next `count` fields. After an error, the columns are unusable.
    pub fn push(&mut self, count: usize, cursor: &mut Cursor<'_>) -> Result<(), Mismatch> {
        let mut previous = None;
        let mut filled = 0;
        let mut respelled = Vec::new();
        for _ in 0..count {
            let name = cursor.name();
            let Some(position) = self.index.find(name, previous) else {
                if !self.ignores_extra && !self.skipped.contains(&name) {
                    let reason = "the schema has no such field, and ignore_extra is not set";
                    return Err(Mismatch::new(reason).in_field(name));
                }
                let is_named =
                    |position: &&usize| self.columns[**position].field.name().eq_ignore_ascii_case(name);
                respelled
                    .extend(self.caseless.iter().find(is_named).map(|position| (name, *position, *cursor)));
                cursor.skip();
                continue;
            };
            let column = &mut self.columns[position];
            if column.nulls.len() > self.rows {
                return Err(repeated(name));
            }
            column.push_next(cursor).map_err(|mismatch| mismatch.in_field(name))?;
            (previous, filled) = (Some(position), filled + 1);
        }
        if filled < self.columns.len() {
            // As in SQL, the exact spelling wins, and then the greatest.
            respelled.sort_unstable_by_key(|(name, ..)| std::cmp::Reverse(*name));
            for (name, position, mut cursor) in respelled {
                if self.columns[position].nulls.len() == self.rows {
                    self.columns[position]
                        .push_next(&mut cursor)
                        .map_err(|mismatch| mismatch.in_field(name))?;
                }
            }
            for column in self.columns.iter_mut().filter(|column| column.nulls.len() == self.rows) {
                column
                    .push(Value::Null, cursor)
                    .map_err(|mismatch| mismatch.in_field(column.field.name()))?;
            }
        }
        self.rows += 1;
        Ok(())
    }

    pub fn finish(self) -> Result<Vec<ArrayData>, ArrowError> {
        self.columns.into_iter().map(Column::finish).collect()
    }
}

struct Column {
    field: FieldRef,
    nulls: NullBufferBuilder,
    content: Content,
    /// Set if the column belongs to a declared stream.
    declared: Option<ColumnType>,
    /// Whether the declared type is narrower than the Arrow type.
    converts_all: bool,
}

enum Content {
    Null,
    Boolean(BooleanBufferBuilder),
    /// Numbers and times.
    Fixed(FixedValues, Notation),
    WideDecimal(FixedValues, u8, i8),
    FixedBinary {
        values: FixedValues,
        is_uuid: bool,
    },
    Bytes {
        ends: Vec<usize>,
        bytes: Vec<u8>,
        format: Format,
    },
    Dictionary {
        keys: FixedValues,
        key_type: DataType,
        /// The key of each value, by its text or else by its JSON text.
        known: HashMap<Vec<u8>, i64>,
        values: Box<Column>,
    },
    List {
        ends: Vec<usize>,
        items: Box<Column>,
    },
    FixedList {
        size: usize,
        items: Box<Column>,
    },
    Map {
        ends: Vec<usize>,
        entry: DataType,
        keys: Box<Column>,
        items: Box<Column>,
    },
    Struct(Columns),
}

/// A further stored form that a column of numbers takes.
#[derive(Clone, Copy)]
enum Notation {
    None,
    Digits,
    RoundedDecimal,
    Boolean,
    Period(Frequency),
    /// SQL writes a `TIMESTAMP` as a time in UTC.
    WallClock,
}

impl Notation {
    fn of(field: &FieldRef, rules: Rules) -> Self {
        match field.extension_type_name() {
            _ if matches!(field.data_type(), DataType::Timestamp(_, None)) && rules.is_exact => {
                Notation::WallClock
            }
            _ if field.data_type().is_floating() && rules.is_declared => Notation::RoundedDecimal,
            _ if !field.data_type().is_integer() || !rules.is_declared => Notation::None,
            Some(extensions::BOOL8) => Notation::Boolean,
            Some(extensions::PERIOD) => Frequency::of(field).map_or(Notation::None, Notation::Period),
            _ => Notation::Digits,
        }
    }

    /// Replaces a value in this notation with its number.
    #[inline]
    fn resolve(self, value: Value<'_>) -> Result<Value<'_>, Refusal> {
        match (self, value) {
            (Notation::Boolean, Value::Bool(truth)) => Ok(Value::Integer(truth.into())),
            (Notation::WallClock, Value::Timestamp(text)) => Ok(Value::Timestamp(text.trim_end_matches('Z'))),
            (Notation::Period(frequency), Value::Text(text)) => {
                frequency.number(text).map(Value::Integer).ok_or(MALFORMED)
            }
            (Notation::RoundedDecimal, Value::Decimal(text)) => {
                let number: f64 = text.parse().map_err(|_| MALFORMED)?;
                number.is_finite().then_some(Value::Float(number, None)).ok_or(fixed_width::INEXACT)
            }
            // A text such as `007` would not come back.
            (Notation::Digits, Value::Text(text)) => {
                let is_exact = text.parse().is_ok_and(|number: i128| number.to_string() == text);
                is_exact.then_some(Value::Decimal(text)).ok_or(MALFORMED)
            }
            _ => Ok(value),
        }
    }
}

#[derive(Clone, Copy)]
enum Format {
    Text,
    Json,
    Binary,
}

struct FixedValues {
    bytes: Vec<u8>,
    width: usize,
}

impl FixedValues {
    fn new(width: usize) -> Self {
        FixedValues { bytes: Vec::new(), width }
    }

    /// Adds the low bytes of a number. The packages are built only for little-endian machines.
    #[inline]
    fn push(&mut self, bits: i128) {
        let end = self.bytes.len() + self.width;
        // A copy of constant size is faster.
        self.bytes.extend_from_slice(&bits.to_le_bytes());
        self.bytes.truncate(end);
    }

    fn push_zeros(&mut self) {
        self.bytes.resize(self.bytes.len() + self.width, 0);
    }
}

impl Column {
    fn new(field: &FieldRef, rules: Rules) -> Result<Self, Mismatch> {
        let unsupported = || Mismatch::new(format!("records cannot be read as {}", field.data_type()));
        let child = |field: &FieldRef| Column::new(field, rules).map(Box::new);
        let bytes = |format| Content::Bytes { ends: Vec::new(), bytes: Vec::new(), format };
        let size = |size: i32| usize::try_from(size).map_err(|_| unsupported());
        let extension = field.extension_type_name();
        let content = match field.data_type() {
            DataType::Null => Content::Null,
            DataType::Boolean => Content::Boolean(BooleanBufferBuilder::new(0)),
            text if text.is_string() && extension == Some(extensions::JSON) => bytes(Format::Json),
            text if text.is_string() => bytes(Format::Text),
            DataType::Binary | DataType::LargeBinary | DataType::BinaryView => bytes(Format::Binary),
            DataType::FixedSizeBinary(width) => Content::FixedBinary {
                values: FixedValues::new(size(*width)?),
                is_uuid: extension == Some(extensions::UUID),
            },
            DataType::Dictionary(key, value) if key.is_integer() => Content::Dictionary {
                keys: FixedValues::new(fixed_width::width(key).ok_or_else(unsupported)?),
                key_type: DataType::clone(key),
                known: HashMap::new(),
                values: child(&arrow_schema::Field::new("", DataType::clone(value), false).into())?,
            },
            DataType::List(item) | DataType::LargeList(item) => {
                Content::List { ends: Vec::new(), items: child(item)? }
            }
            DataType::FixedSizeList(item, count) => {
                Content::FixedList { size: size(*count)?, items: child(item)? }
            }
            DataType::Map(entry, false) => match entry.data_type() {
                DataType::Struct(pair) if pair.len() == 2 && is_map_key(&pair[0]) => Content::Map {
                    ends: Vec::new(),
                    entry: entry.data_type().clone(),
                    keys: child(&pair[0])?,
                    items: child(&pair[1])?,
                },
                _ => return Err(unsupported()),
            },
            DataType::Struct(fields) => Content::Struct(Columns::new(fields, rules)?),
            DataType::Decimal256(precision, scale) => {
                Content::WideDecimal(FixedValues::new(size_of::<i256>()), *precision, *scale)
            }
            other => {
                let width = fixed_width::width(other).ok_or_else(unsupported)?;
                Content::Fixed(FixedValues::new(width), Notation::of(field, rules))
            }
        };
        Ok(Column {
            field: field.clone(),
            nulls: NullBufferBuilder::new(0),
            content,
            declared: None,
            converts_all: false,
        })
    }

    fn follow(&mut self, column_type: ColumnType, rules: Rules) {
        if let (Content::List { items, .. }, Some(element)) = (&mut self.content, column_type.element()) {
            return items.follow(element, rules);
        }
        let is_text = column_type.scalar.kind() == Type::Text;
        self.converts_all = is_text && rules.is_exact;
        self.declared = Some(if is_text && !rules.is_exact { Scalar::Text.into() } else { column_type });
    }

    /// Adds the next value of the cursor. A column that refuses a scalar is unchanged, and can try its converted form.
    #[inline]
    fn push_next(&mut self, cursor: &mut Cursor<'_>) -> Result<(), Mismatch> {
        let value = cursor.value();
        if self.converts_all {
            let refusal = Refusal::Value("does not fit the declared type");
            return self
                .push_converted(value, cursor)
                .unwrap_or_else(|| Err(refused(&self.field, value, refusal)));
        }
        self.push(value, cursor)
            .or_else(|mismatch| self.push_converted(value, cursor).and_then(Result::ok).ok_or(mismatch))
    }

    /// Returns `None` unless the value fits a declared type.
    #[inline(never)]
    fn push_converted(&mut self, value: Value<'_>, cursor: &mut Cursor<'_>) -> Option<Result<(), Mismatch>> {
        let converted = declared::convert(self.declared?, value)?;
        Some(declared::with_value(&converted, |value| self.push(value, cursor)))
    }

    fn cells_per_row(&self) -> usize {
        match &self.content {
            Content::Struct(columns) => columns.cells_per_row(),
            Content::FixedList { size, items } => items.cells_per_row().saturating_mul(*size),
            _ => 1,
        }
    }

    /// Adds a value that was just read from the cursor.
    fn push(&mut self, value: Value<'_>, cursor: &mut Cursor<'_>) -> Result<(), Mismatch> {
        let field = &self.field;
        let refuse = |refusal| refused(field, value, refusal);
        match (&mut self.content, value) {
            (_, Value::Null) if field.is_nullable() => {
                self.push_null();
                return Ok(());
            }
            (_, Value::Null) => {
                return Err(Mismatch::new("the value is null or missing, but the column is not nullable"));
            }
            (Content::WideDecimal(values, precision, scale), _) => {
                let units = fixed_width::wide_decimal(value, *precision, *scale).map_err(refuse)?;
                values.bytes.extend_from_slice(&units.to_le_bytes());
            }
            (Content::Fixed(values, notation), _) => {
                let value = notation.resolve(value).map_err(refuse)?;
                values.push(fixed_width::bits(value, field.data_type()).map_err(refuse)?);
            }
            (Content::Boolean(values), Value::Bool(truth)) => values.append(truth),
            (Content::Bytes { ends, bytes, format }, _) => {
                match (*format, value) {
                    (Format::Text, Value::Text(text)) => bytes.extend_from_slice(text.as_bytes()),
                    (Format::Text, _) => {
                        let text =
                            fixed_width::invalid_label_text(value).ok_or_else(|| refuse(Refusal::Type))?;
                        bytes.extend_from_slice(text.as_bytes());
                    }
                    (Format::Json, _) => cursor.write_json(value, bytes).map_err(|_| refuse(MALFORMED))?,
                    (Format::Binary, Value::Binary(text)) => push_base64(text, bytes).map_err(refuse)?,
                    _ => return Err(refuse(Refusal::Type)),
                }
                ends.push(bytes.len());
            }
            (Content::FixedBinary { values, is_uuid: true }, Value::Text(text)) => {
                values.push(uuid(text).ok_or_else(|| refuse(MALFORMED))?.swap_bytes().cast_signed());
            }
            (Content::FixedBinary { values, .. }, Value::Binary(text)) => {
                let end = values.bytes.len() + values.width;
                push_base64(text, &mut values.bytes).map_err(refuse)?;
                if values.bytes.len() != end {
                    return Err(refuse(OTHER_LENGTH));
                }
            }
            (Content::Dictionary { keys, key_type, known, values }, _) => {
                let key = dictionary_key(known, values, value, cursor)?;
                let full = |_| refuse(Refusal::Value("does not fit into the dictionary, which is full"));
                keys.push(fixed_width::bits(Value::Integer(key), key_type).map_err(full)?);
            }
            (Content::List { ends, items }, Value::List(count)) => {
                items.push_items(count, cursor)?;
                ends.push(items.nulls.len());
            }
            (Content::FixedList { size, .. }, Value::List(count)) if count != *size => {
                return Err(refuse(OTHER_LENGTH));
            }
            (Content::FixedList { items, .. }, Value::List(count)) => items.push_items(count, cursor)?,
            (Content::Map { ends, keys, items, .. }, Value::Object(count)) => {
                for _ in 0..count {
                    let name = cursor.name();
                    keys.push(Value::Text(name), cursor).map_err(|mismatch| mismatch.in_field(name))?;
                    items.push(cursor.value(), cursor).map_err(|mismatch| mismatch.in_field(name))?;
                }
                ends.push(items.nulls.len());
            }
            (Content::Struct(columns), Value::Object(count)) => columns.push(count, cursor)?,
            _ => return Err(refuse(Refusal::Type)),
        }
        self.nulls.append_non_null();
        Ok(())
    }

    fn push_items(&mut self, count: usize, cursor: &mut Cursor<'_>) -> Result<(), Mismatch> {
        (0..count).try_for_each(|index| self.push_next(cursor).map_err(|error| error.in_item(index)))
    }

    fn push_null(&mut self) {
        self.nulls.append_null();
        match &mut self.content {
            Content::Null => {}
            Content::Boolean(values) => values.append(false),
            Content::Fixed(values, _)
            | Content::WideDecimal(values, ..)
            | Content::FixedBinary { values, .. }
            | Content::Dictionary { keys: values, .. } => values.push_zeros(),
            Content::Bytes { ends, .. } | Content::List { ends, .. } | Content::Map { ends, .. } => {
                ends.push(ends.last().copied().unwrap_or_default());
            }
            Content::FixedList { size, items } => (0..*size).for_each(|_| items.push_null()),
            Content::Struct(columns) => {
                columns.columns.iter_mut().for_each(Column::push_null);
                columns.rows += 1;
            }
        }
    }

    fn finish(self) -> Result<ArrayData, ArrowError> {
        let data_type = self.field.data_type();
        let array = ArrayData::builder(data_type.clone()).len(self.nulls.len()).align_buffers(true);
        let offsets = |ends: &[usize]| match data_type {
            DataType::LargeUtf8 | DataType::LargeBinary | DataType::LargeList(_) => offsets::<i64>(ends),
            _ => offsets::<i32>(ends),
        };
        let array = match self.content {
            // This type has no validity bitmap.
            Content::Null => return array.build(),
            Content::Boolean(mut values) => array.add_buffer(values.finish().into_inner()),
            Content::Fixed(values, _)
            | Content::WideDecimal(values, ..)
            | Content::FixedBinary { values, .. } => array.add_buffer(values.bytes.into()),
            Content::Bytes { ends, bytes, .. } => match data_type {
                DataType::Utf8View | DataType::BinaryView => array.add_buffer(views(&ends, &bytes)?),
                _ => array.add_buffer(offsets(&ends)?),
            }
            .add_buffer(bytes.into()),
            Content::Dictionary { keys, values, .. } => {
                array.add_buffer(keys.bytes.into()).add_child_data(values.finish()?)
            }
            Content::List { ends, items } => {
                array.add_buffer(offsets(&ends)?).add_child_data(items.finish()?)
            }
            Content::FixedList { items, .. } => array.add_child_data(items.finish()?),
            Content::Map { ends, entry, keys, items } => {
                let entries = ArrayData::builder(entry).len(keys.nulls.len());
                let entries = entries.child_data(vec![keys.finish()?, items.finish()?]).build()?;
                array.add_buffer(offsets(&ends)?).add_child_data(entries)
            }
            Content::Struct(columns) => array.child_data(columns.finish()?),
        };
        array.nulls(self.nulls.build()).build()
    }
}

const OTHER_LENGTH: Refusal = Refusal::Value("has another length");

#[cold]
fn refused(field: &FieldRef, value: Value<'_>, refusal: Refusal) -> Mismatch {
    let column = field.extension_type_name().map_or_else(|| field.data_type().to_string(), str::to_owned);
    let is_decimal = matches!(value, Value::Decimal(_)) && !field.data_type().is_floating();
    // A larger sample only adds places, so it leaves even less room for the whole part.
    let is_too_large = match (field.data_type(), fixed_width::digit_counts(value)) {
        (DataType::Decimal128(_, scale), Some((_, places))) => is_decimal && places <= i64::from(*scale),
        _ => false,
    };
    let mismatch = Mismatch::new(match refusal {
        Refusal::Type => format!("the column is {column}, but the value is {}", value.noun()),
        fixed_width::INEXACT if is_decimal => {
            format!(
                "the column is {column}, but the value is a decimal that does not fit exactly; \
             call as_table with a schema that has a float column for it, or ROUND the column in SQL"
            )
        }
        Refusal::Value(reason) => {
            format!("the column is {column}, but the value is {} that {reason}", value.noun())
        }
    });
    if is_too_large { mismatch.without_advice() } else { mismatch }
}

/// Returns the position of a value in a dictionary, and adds the value if it is new.
fn dictionary_key(
    known: &mut HashMap<Vec<u8>, i64>,
    values: &mut Column,
    value: Value<'_>,
    cursor: &mut Cursor<'_>,
) -> Result<i64, Mismatch> {
    let mut after = *cursor;
    let mut json = Vec::new();
    let identity = match value {
        Value::Text(text) if values.field.data_type().is_string() => text.as_bytes(),
        _ if values.field.data_type().is_string() => {
            return Err(refused(&values.field, value, Refusal::Type));
        }
        _ => {
            after.write_json(value, &mut json).map_err(|_| refused(&values.field, value, MALFORMED))?;
            &json
        }
    };
    if let Some(key) = known.get(identity) {
        *cursor = after;
        return Ok(*key);
    }
    let key = i64::try_from(known.len()).unwrap_or(i64::MAX);
    values.push(value, cursor)?;
    known.insert(identity.to_owned(), key);
    Ok(key)
}

fn repeated(name: &str) -> Mismatch {
    Mismatch::new("the record has several fields with this name").in_field(name)
}

fn push_base64(text: &str, bytes: &mut Vec<u8>) -> Result<(), Refusal> {
    BASE64_STANDARD.decode_vec(text, bytes).map_err(|_| MALFORMED)
}

/// Parses the hyphenated form.
fn uuid(text: &str) -> Option<u128> {
    if !text.split('-').map(str::len).eq([8, 4, 4, 4, 12]) {
        return None;
    }
    let mut digits = text.chars().filter(|letter| *letter != '-');
    digits.try_fold(0, |number, digit| Some((number << 4) | u128::from(digit.to_digit(16)?)))
}

fn offsets<T: ArrowNativeType>(ends: &[usize]) -> Result<Buffer, ArrowError> {
    let offset = |end: &usize| T::from_usize(*end).ok_or(ArrowError::OffsetOverflowError(*end));
    [0].iter().chain(ends).map(offset).collect::<Result<Vec<T>, _>>().map(Buffer::from_vec)
}

fn views(ends: &[usize], bytes: &[u8]) -> Result<Buffer, ArrowError> {
    let view = |(start, end): (&usize, &usize)| {
        let offset = i32::try_from(*start).map_err(|_| ArrowError::OffsetOverflowError(*start))?;
        Ok(make_view(&bytes[*start..*end], 0, offset.cast_unsigned()))
    };
    [0].iter().chain(ends).zip(ends).map(view).collect::<Result<Vec<u128>, _>>().map(Buffer::from_vec)
}
