//! Decodes row images, as a table map event lays them out.
//!
//! The client library's decoder allocates for each value, and needs metadata that servers do not log by default.

use super::{
    cell::Cell,
    column::Kind,
    decimal,
    moment::Moment,
    record::Field,
    wire::{Input, bit},
};

/// The type of the optional metadata with the column names, which `binlog_row_metadata=FULL` adds.
const COLUMN_NAMES: u8 = 4;
const BIGINT: u8 = 8;

/// The start of a table map event.
#[derive(Debug)]
pub struct TableMap<'a> {
    /// The number by which the following rows events refer to the table.
    pub id: u64,
    pub database: &'a [u8],
    pub table: &'a [u8],
    /// The types and metadata of the columns.
    pub columns: &'a [u8],
}

impl<'a> TableMap<'a> {
    pub fn parse(data: &'a [u8]) -> Option<TableMap<'a>> {
        let mut input = Input(data);
        let id = input.little(6)?;
        let _flags = input.take(2)?;
        let database = input.prefixed(1)?;
        let _end = input.byte()?;
        let table = input.prefixed(1)?;
        let _end = input.byte()?;
        Some(TableMap { id, database, table, columns: input.0 })
    }
}

/// The encoding of a column's values.
#[derive(Debug, Clone, Copy)]
enum Storage {
    Signed(usize),
    Unsigned(usize),
    Float,
    Double,
    Year,
    Date,
    /// These three have the bytes of their fraction.
    Time(usize),
    DateTime(usize),
    Timestamp(usize),
    Decimal(usize),
    Bit(usize),
    /// These two have the bytes of their length.
    String(usize),
    Json(usize),
}

#[derive(Debug)]
pub struct Layout(Vec<Storage>);

impl Layout {
    /// Returns `None` unless everything that the event says about the columns agrees with `fields`.
    ///
    /// With `has_hidden_hashes`, the event may have further columns: MariaDB's hashes for unique keys on long values.
    pub fn new(columns: &[u8], fields: &[Field], has_hidden_hashes: bool) -> Option<Layout> {
        let mut input = Input(columns);
        let types = input.packed_bytes()?;
        let mut metadata = Input(input.packed_bytes()?);
        let (types, hidden) = types.split_at_checked(fields.len())?;
        hidden.iter().all(|code| has_hidden_hashes && *code == BIGINT).then_some(())?;
        input.take((types.len() + hidden.len()).div_ceil(8))?;
        while let Some(kind) = input.byte() {
            let mut values = Input(input.packed_bytes()?);
            if kind == COLUMN_NAMES {
                fields
                    .iter()
                    .all(|field| values.packed_bytes() == Some(field.name.as_bytes()))
                    .then_some(())?;
            }
        }
        let visible =
            types.iter().zip(fields).map(|(code, field)| storage(*code, &mut metadata, &field.kind));
        visible.chain(hidden.iter().map(|_| Some(Storage::Unsigned(8)))).collect::<Option<_>>().map(Layout)
    }

    pub fn width(&self) -> usize {
        self.0.len()
    }

    /// Reads one row image into `cells`. `present` has a bit for each column in the image.
    pub fn read<'a>(&self, input: &mut Input<'a>, present: &[u8], cells: &mut Vec<Cell<'a>>) -> Option<()> {
        let count = (0..self.0.len()).filter(|column| bit(present, *column)).count();
        let nulls = input.take(count.div_ceil(8))?;
        cells.clear();
        let mut index = 0;
        for (column, storage) in self.0.iter().enumerate() {
            if bit(present, column) {
                cells.push(if bit(nulls, index) { Cell::Null } else { storage.read(input)? });
                index += 1;
            } else {
                cells.push(Cell::Absent);
            }
        }
        Some(())
    }
}

/// Matches a type code of `field_types.h`, and its metadata, with the column's type.
fn storage(code: u8, metadata: &mut Input<'_>, kind: &Kind) -> Option<Storage> {
    let mut fraction = |places: &u8| {
        (metadata.byte()? == *places && *places <= 6).then_some(usize::from(places.div_ceil(2)))
    };
    let length_bytes = |max_length: usize| Storage::String(if max_length < 256 { 1 } else { 2 });
    let is_string = matches!(kind, Kind::Text | Kind::Bytes { .. });
    Some(match (code, kind) {
        (_, Kind::Integer { bytes, is_unsigned }) => {
            matches!((code, bytes), (1, 1) | (2, 2) | (9, 3) | (3, 4) | (BIGINT, 8)).then_some(())?;
            if *is_unsigned { Storage::Unsigned(*bytes) } else { Storage::Signed(*bytes) }
        }
        (4, Kind::Float) => metadata.byte().map(|_| Storage::Float)?,
        (5, Kind::Double) => metadata.byte().map(|_| Storage::Double)?,
        (13, Kind::Year) => Storage::Year,
        (10 | 14, Kind::Date) => Storage::Date,
        (17, Kind::Timestamp(places)) => Storage::Timestamp(fraction(places)?),
        (18, Kind::DateTime(places)) => Storage::DateTime(fraction(places)?),
        (19, Kind::Time(places)) => Storage::Time(fraction(places)?),
        (246, Kind::Decimal { precision, scale }) if metadata.take(2)? == [*precision, *scale] => {
            Storage::Decimal(decimal::size(*precision, *scale)?)
        }
        (16, Kind::Bit(_)) => Storage::Bit(metadata.size(1)?.div_ceil(8) + metadata.size(1)?),
        (245, Kind::Json) => Storage::Json(metadata.size(1)?),
        (15, _) if is_string => length_bytes(metadata.size(2)?),
        // Vectors, blobs and geometries.
        (242 | 252 | 255, _) if is_string || *kind == Kind::Json => Storage::String(metadata.size(1)?),
        (254, _) => match (metadata.byte()?, metadata.size(1)?, kind) {
            (247, bytes, Kind::Enum(_)) | (248, bytes, Kind::Set(_)) => Storage::Unsigned(bytes),
            (247 | 248, ..) => return None,
            // Two bits of a fixed length are inverted, and stored in the type.
            (real_type, low, Kind::Text | Kind::Bytes { .. } | Kind::Uuid | Kind::Inet4 | Kind::Inet6) => {
                length_bytes(usize::from(!real_type & 0x30) << 4 | low)
            }
            _ => return None,
        },
        _ => return None,
    })
}

impl Storage {
    fn read<'a>(self, input: &mut Input<'a>) -> Option<Cell<'a>> {
        // Each byte of a fraction has two digits.
        let unit = |bytes: usize| 100_u64.pow(3 - bytes as u32);
        Some(match self {
            Storage::Signed(bytes) => {
                let unused = 64 - 8 * bytes;
                Cell::Signed((input.little(bytes)? << unused) as i64 >> unused)
            }
            Storage::Unsigned(bytes) => Cell::Unsigned(input.little(bytes)?),
            Storage::Float => Cell::Float(f32::from_bits(input.little(4)? as u32)),
            Storage::Double => Cell::Double(f64::from_bits(input.little(8)?)),
            Storage::Year => {
                Cell::Unsigned(input.little(1).map(|year| if year == 0 { 0 } else { 1900 + year })?)
            }
            Storage::Date => {
                let date = input.little(3)? as u32;
                Cell::Moment(Moment {
                    year: date >> 9,
                    month: date >> 5 & 15,
                    day: date & 31,
                    ..Moment::default()
                })
            }
            Storage::Time(bytes) => {
                // The seconds and the fraction form one signed number, with an offset that makes it sort as bytes.
                let bits = 8 * bytes;
                let number = input.big(3 + bytes)? as i64 - (0x80_0000 << bits);
                let seconds = number.abs() >> bits;
                let fraction = number.abs() & ((1 << bits) - 1);
                Cell::Moment(Moment::of_packed_time(
                    number.signum() * ((seconds << 24) + fraction * unit(bytes) as i64),
                ))
            }
            Storage::DateTime(bytes) => {
                let seconds = input.big(5)? & 0x7f_ffff_ffff;
                Cell::Moment(Moment::of_packed_date_time((seconds << 24) + input.big(bytes)? * unit(bytes)))
            }
            Storage::Timestamp(bytes) => Cell::Moment(Moment::of_unix_time(
                input.big(4)? as u32,
                (input.big(bytes)? * unit(bytes)) as u32,
            )?),
            Storage::Decimal(bytes) => Cell::BinaryDecimal(input.take(bytes)?),
            Storage::Bit(bytes) => Cell::Bytes(input.take(bytes)?),
            Storage::String(bytes) => Cell::Bytes(input.prefixed(bytes)?),
            Storage::Json(bytes) => Cell::BinaryJson(input.prefixed(bytes)?),
        })
    }
}
