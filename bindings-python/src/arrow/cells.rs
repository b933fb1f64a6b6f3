//! [`Cells`]: writes the cells of an Arrow array into structured records.

use super::{
    extensions,
    mismatch::Mismatch,
    scalar::{self, Scalar, ScalarReader},
};
use arrow_array::{
    Array, ArrayRef, OffsetSizeTrait,
    cast::AsArray as _,
    types::{Int16Type, Int32Type, Int64Type, RunEndIndexType},
};
use arrow_buffer::NullBuffer;
use arrow_schema::{DataType, Field, Fields};
use hstreamdb::bindings::{StructEncoder, label};
use std::{borrow::Cow, ops::Range};

/// The argument `nan`: the stored form of NaN and the infinities.
#[derive(Debug, Default, Clone, Copy)]
pub enum NonFinite {
    #[default]
    Error,
    Keep,
    Null,
}

impl NonFinite {
    pub fn from_name(name: &str) -> Option<Self> {
        match name {
            "error" => Some(NonFinite::Error),
            "keep" => Some(NonFinite::Keep),
            "null" => Some(NonFinite::Null),
            _ => None,
        }
    }
}

/// The encoder of a record, and the buffer for the text of a cell.
#[derive(Debug, Default)]
pub struct Output {
    pub encoder: StructEncoder,
    pub text: String,
    pub non_finite: NonFinite,
}

impl Output {
    fn begin(&mut self, begin: fn(&mut StructEncoder)) -> Result<(), Mismatch> {
        let too_deep = || Mismatch::new("the value is nested too deeply for a record");
        self.encoder.can_nest().then(|| begin(&mut self.encoder)).ok_or_else(too_deep)
    }

    fn scalar(&mut self, scalar: Scalar<'_>) -> Result<(), Mismatch> {
        match scalar {
            Scalar::Null => self.encoder.null(),
            Scalar::Bool(truth) => self.encoder.bool(truth),
            // It is small enough to be exact.
            Scalar::Integer(number) => self.encoder.number(number as f64),
            Scalar::Float(number) if number.is_finite() => self.encoder.number(number),
            Scalar::Float(number) => return self.non_finite(number),
            Scalar::Text(text) => self.encoder.text(text),
            Scalar::Formatted => self.encoder.text(&self.text),
            Scalar::Labelled(label) => {
                self.begin_label(label)?;
                self.encoder.end();
            }
            Scalar::Binary => {
                self.begin(StructEncoder::begin_object)?;
                self.encoder.name(label::name::BINARY);
                self.begin_label(label::name::BASE64)?;
                self.encoder.name(label::name::SUBTYPE);
                self.encoder.text("00");
                self.encoder.end();
                self.encoder.end();
            }
        }
        Ok(())
    }

    #[cold]
    fn non_finite(&mut self, number: f64) -> Result<(), Mismatch> {
        match self.non_finite {
            NonFinite::Error => Err(Mismatch::new(
                "a record cannot store NaN or an infinity as a number; pass nan=\"keep\" or nan=\"null\"",
            )),
            NonFinite::Null => self.scalar(Scalar::Null),
            NonFinite::Keep => {
                let infinity = if number > 0.0 { "Infinity" } else { "-Infinity" };
                self.text.replace_range(.., if number.is_nan() { "NaN" } else { infinity });
                self.scalar(Scalar::Labelled(label::name::FLOAT))
            }
        }
    }

    /// Begins an object with a field that has the buffered text.
    fn begin_label(&mut self, name: &str) -> Result<(), Mismatch> {
        self.begin(StructEncoder::begin_object)?;
        self.encoder.name(name);
        self.encoder.text(&self.text);
        Ok(())
    }
}

type Lookup<'a, T> = Box<dyn Fn(usize) -> T + Send + Sync + 'a>;

pub struct Cells<'a> {
    nulls: Option<&'a NullBuffer>,
    content: Content<'a>,
}

enum Content<'a> {
    Scalars(ScalarReader<'a>),
    /// A dictionary or a run-end encoded array, with the index of each cell's value.
    Encoded(Lookup<'a, usize>, Box<Cells<'a>>),
    List(Lookup<'a, Range<usize>>, Box<Cells<'a>>),
    /// With the keys and the values.
    Map(Lookup<'a, Range<usize>>, Box<[Cells<'a>; 2]>),
    /// Sorted by name, which saves the encoder from sorting each record.
    Struct(Vec<(&'a str, Cells<'a>)>),
}

impl<'a> Cells<'a> {
    /// Returns the rows of columns. Fails for repeated names and unsupported types.
    pub fn of_columns(fields: &'a Fields, columns: &'a [ArrayRef]) -> Result<Self, Mismatch> {
        let mut named = Vec::new();
        for (field, column) in fields.iter().zip(columns) {
            let cells = Cells::new(field, column).map_err(|mismatch| mismatch.in_field(field.name()))?;
            named.push((field.name().as_str(), cells));
        }
        named.sort_by_key(|(name, _)| *name);
        if let Some(pair) = named.windows(2).find(|pair| pair[0].0 == pair[1].0) {
            return Err(Mismatch::new("several columns have this name; rename them").in_field(pair[0].0));
        }
        Ok(Cells { nulls: None, content: Content::Struct(named) })
    }

    pub fn new(field: &Field, array: &'a dyn Array) -> Result<Self, Mismatch> {
        let unsupported = || {
            let name =
                field.extension_type_name().map_or_else(|| array.data_type().to_string(), str::to_owned);
            let details = field.extension_type_metadata().unwrap_or_default();
            Mismatch::new(format!(
                "a record cannot store {name}{details}; cast the column, for example to strings"
            ))
        };
        if extensions::is_opaque(field, array.data_type()) {
            return Err(unsupported());
        }
        let list = |ranges, item: &Field, items: &'a ArrayRef| {
            Cells::new(item, items).map(|items| Content::List(ranges, Box::new(items)))
        };
        let content = match array.data_type() {
            DataType::Struct(fields) => Cells::of_columns(fields, array.as_struct().columns())?.content,
            DataType::List(item) => {
                let array = array.as_list::<i32>();
                list(between(array.value_offsets()), item, array.values())?
            }
            DataType::LargeList(item) => {
                let array = array.as_list::<i64>();
                list(between(array.value_offsets()), item, array.values())?
            }
            DataType::ListView(item) => {
                let array = array.as_list_view::<i32>();
                list(spans(array.value_offsets(), array.value_sizes()), item, array.values())?
            }
            DataType::LargeListView(item) => {
                let array = array.as_list_view::<i64>();
                list(spans(array.value_offsets(), array.value_sizes()), item, array.values())?
            }
            DataType::FixedSizeList(item, size) => {
                let size = usize::try_from(*size).map_err(|_| unsupported())?;
                let ranges = Box::new(move |index| index * size..(index + 1) * size);
                list(ranges, item, array.as_fixed_size_list().values())?
            }
            DataType::Map(..) => {
                let array = array.as_map();
                let (key, value) = array.entries_fields();
                if !is_map_key(key) {
                    return Err(Mismatch::new(
                        "the keys of a map must be strings, integers, decimals, dates or UUIDs; cast them",
                    ));
                }
                let entries = [Cells::new(key, array.keys())?, Cells::new(value, array.values())?];
                Content::Map(between(array.value_offsets()), Box::new(entries))
            }
            DataType::Dictionary(..) => {
                let array = array.as_any_dictionary();
                // Without values, all cells are null.
                let keys = if array.values().is_empty() { Vec::new() } else { array.normalized_keys() };
                Content::Encoded(
                    Box::new(move |index| keys[index]),
                    Box::new(Cells::new(field, array.values())?),
                )
            }
            DataType::RunEndEncoded(ends, values) => match ends.data_type() {
                DataType::Int16 => runs::<Int16Type>(values, array)?,
                DataType::Int32 => runs::<Int32Type>(values, array)?,
                _ => runs::<Int64Type>(values, array)?,
            },
            _ => Content::Scalars(scalar::reader(array, field).ok_or_else(unsupported)?),
        };
        Ok(Cells { nulls: array.nulls(), content })
    }

    fn is_null(&self, index: usize) -> bool {
        self.nulls.is_some_and(|nulls| nulls.is_null(index))
    }

    /// Reads a cell of an array of scalars.
    pub fn scalar(&self, index: usize, text: &mut String) -> Result<Scalar<'a>, Mismatch> {
        match &self.content {
            _ if self.is_null(index) => Ok(Scalar::Null),
            Content::Scalars(read) => {
                text.clear();
                read(index, text).map_err(Mismatch::new)
            }
            Content::Encoded(lookup, values) => values.scalar(lookup(index), text),
            _ => Err(Mismatch::new("the value is not a scalar")),
        }
    }

    /// Writes a cell. After an error, the output is unusable.
    pub fn write(&self, index: usize, output: &mut Output) -> Result<(), Mismatch> {
        match &self.content {
            _ if self.is_null(index) => return output.scalar(Scalar::Null),
            Content::Scalars(_) => {
                let scalar = self.scalar(index, &mut output.text)?;
                return output.scalar(scalar);
            }
            Content::Encoded(lookup, values) => return values.write(lookup(index), output),
            Content::List(ranges, items) => {
                output.begin(StructEncoder::begin_list)?;
                for (position, item) in ranges(index).enumerate() {
                    items.write(item, output).map_err(|mismatch| mismatch.in_item(position))?;
                }
            }
            Content::Map(ranges, entries) => {
                output.begin(StructEncoder::begin_object)?;
                write_entries(ranges(index), entries, output)?;
            }
            Content::Struct(fields) => {
                output.begin(StructEncoder::begin_object)?;
                for (name, cells) in fields {
                    output.encoder.name(name);
                    cells.write(index, output).map_err(|mismatch| mismatch.in_field(name))?;
                }
            }
        }
        output.encoder.end_plain().map_err(Mismatch::new)
    }
}

fn write_entries(range: Range<usize>, entries: &[Cells<'_>; 2], output: &mut Output) -> Result<(), Mismatch> {
    let [keys, values] = entries;
    let mut sorted = Vec::with_capacity(range.len());
    for entry in range {
        let name = match keys.scalar(entry, &mut output.text)? {
            Scalar::Text(name) => Cow::Borrowed(name),
            Scalar::Integer(number) => number.to_string().into(),
            Scalar::Formatted | Scalar::Labelled(_) => output.text.clone().into(),
            _ => return Err(Mismatch::new("a key of the map is null")),
        };
        sorted.push((name, entry));
    }
    sorted.sort_unstable();
    let mut previous = None;
    for (name, entry) in &sorted {
        if previous.replace(name) == Some(name) {
            return Err(Mismatch::new("the map has this key several times").in_field(name));
        }
        output.encoder.name(name);
        values.write(*entry, output).map_err(|mismatch| mismatch.in_field(name))?;
    }
    Ok(())
}

/// Returns whether the values have an exact text, which can name a field.
pub fn is_map_key(field: &Field) -> bool {
    match (decoded_type(field.data_type()), field.extension_type_name()) {
        (_, Some(extensions::BOOL8)) => false,
        (DataType::Date32 | DataType::Date64, _)
        | (DataType::FixedSizeBinary(16), Some(extensions::UUID)) => true,
        (other, _) => other.is_string() || (other.is_numeric() && !other.is_floating()),
    }
}

/// Returns the type of the values of a dictionary or a run-end encoded array, or else the type itself.
pub fn decoded_type(data_type: &DataType) -> &DataType {
    match data_type {
        DataType::Dictionary(_, values) => decoded_type(values),
        DataType::RunEndEncoded(_, values) => decoded_type(values.data_type()),
        _ => data_type,
    }
}

fn between<T: OffsetSizeTrait>(offsets: &[T]) -> Lookup<'_, Range<usize>> {
    Box::new(|index| offsets[index].as_usize()..offsets[index + 1].as_usize())
}

fn spans<'a, T: OffsetSizeTrait>(offsets: &'a [T], sizes: &'a [T]) -> Lookup<'a, Range<usize>> {
    Box::new(|index| offsets[index].as_usize()..offsets[index].as_usize() + sizes[index].as_usize())
}

fn runs<'a, T: RunEndIndexType>(field: &Field, array: &'a dyn Array) -> Result<Content<'a>, Mismatch> {
    let array = array.as_run::<T>();
    let values = Cells::new(field, array.values())?;
    Ok(Content::Encoded(Box::new(|index| array.get_physical_index(index)), Box::new(values)))
}
