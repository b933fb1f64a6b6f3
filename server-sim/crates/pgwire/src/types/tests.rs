//! Round trips and fuzzing. `tests/postgresql` compares the forms with PostgreSQL's.

use super::Format::{Binary, Text};
use super::*;
use crate::backend::Column;
use bytes::BytesMut;
use hstreamdb_proto::sql_value::decimal::Decimal;
use hstreamdb_proto::sql_value::interval::{DAY, Interval};
use hstreamdb_proto::sql_value::pg_type::ENTRIES;
use hstreamdb_proto::sql_value::{Value, struct_codec};
use rand::prelude::*;

/// Characters that have a meaning in some format.
const MARKS: &str = "\\\\\"\"{},;|'\t\r\n .:-+/eNx0179é";

/// Runs a case many times with the seed of this test run.
pub(crate) fn repeat(case: fn(&mut StdRng)) {
    let mut random = StdRng::seed_from_u64(hstream_testkit::sample::seed());
    (0..hstream_testkit::sample::some_or_all(2000, 100_000)).for_each(|_| case(&mut random));
}

pub(crate) fn column(name: &str, pg_type: PgType) -> Column {
    Column { name: name.to_owned(), field: Some(name.to_owned()), pg_type }
}

pub(crate) fn any_type(random: &mut StdRng) -> PgType {
    let names = "bool bytea int2 int4 int8 oid text varchar jsonb float4 float8 date time timestamp timestamptz interval numeric uuid";
    let scalar = PgType::named(names.split(' ').choose(random).unwrap()).unwrap();
    PgType { levels: *[0, 0, 0, 1, 2].choose(random).unwrap(), ..scalar }
}

/// A value other than NULL.
pub(crate) fn any_value(random: &mut StdRng, pg_type: PgType) -> Value<'static> {
    if let Some(levels) = pg_type.levels.checked_sub(1) {
        return Value::array((0..2).map(|_| match levels == 0 && random.random_bool(0.2) {
            true => "null".to_owned(),
            false => any_value(random, PgType { levels, ..pg_type }).to_json(),
        }));
    }
    let text: String = (0..random.random_range(0..6)).flat_map(|_| MARKS.chars().choose(random)).collect();
    let number = random.random::<i64>() >> random.random_range(0..64);
    let time = |count| datetime_input::of_count(pg_type.base, count).unwrap();
    match pg_type.base {
        Base::Bool => Value::Boolean(random.random()),
        Base::Bytea => Value::Bytes(number.to_le_bytes().to_vec().into()),
        Base::Text | Base::VarChar => Value::text(text),
        Base::Jsonb => Value::object([(&*text, Value::array([number.to_string()]).to_json())]),
        Base::Float4 => Value::Float(number::widened(number as f32 / 1e9)),
        Base::Float8 => Value::Float(number as f64 * 10_f64.powi(random.random_range(-30..30))),
        Base::Date => time(number % 4_000_000 + 2_000_000),
        Base::Time => time(number.rem_euclid(DAY)),
        Base::Timestamp | Base::TimestampTz => time(number % (4_000_000 * DAY) + 2_000_000 * DAY),
        Base::Interval => Value::Interval(Interval {
            months: random.random_range(-30..30),
            days: random.random_range(-2..3),
            micros: number,
        }),
        Base::Numeric => {
            let mantissa = (random.random::<i128>() % 10_i128.pow(38)) >> random.random_range(0..128);
            Value::Decimal(Decimal::new(mantissa, random.random_range(0..=38)).unwrap())
        }
        Base::Uuid => Value::text(format!("{:08x}-9c0b-4ef8-bb6d-6bb9bd380a11", number as u32)),
        base => Value::Integer(random.random_range(number::range(base).unwrap())),
    }
}

pub(crate) fn damage(random: &mut StdRng, bytes: &mut Vec<u8>) {
    for _ in 0..random.random_range(1..4) {
        let start = random.random_range(0..=bytes.len());
        let end = bytes.len().min(start + random.random_range(0..3));
        let mark = *MARKS.as_bytes().choose(random).unwrap();
        let byte = *[mark, mark, mark, 0, 0x7f, 0x80, 0xff, random.random()].choose(random).unwrap();
        let count = *[end - start, end - start, 0, 1, 20].choose(random).unwrap();
        bytes.splice(start..end, vec![byte; count]);
    }
}

fn decode(pg_type: PgType, format: Format, bytes: &[u8]) -> Result<Value<'_>> {
    Decoder::default().parameter(pg_type, format, bytes)
}

/// Sends a value through a row.
fn encoded(pg_type: PgType, format: Format, value: &Value<'_>) -> Result<Vec<u8>> {
    let (mut row, mut out) = (Vec::new(), BytesMut::new());
    struct_codec::write_field(&mut row, "other", &Value::Null).unwrap();
    struct_codec::write_field(&mut row, "a", value).unwrap();
    let written =
        RowEncoder::new(&[column("a", pg_type)], &[format], Style::default()).data_row(&row, &mut out);
    assert_eq!(written.is_err(), out.is_empty());
    written.map(|()| out[11..].to_vec())
}

#[test]
fn values_read_back_in_both_formats() {
    repeat(|random| {
        let pg_type = any_type(random);
        let value = any_value(random, pg_type);
        for format in [Text, Binary] {
            let bytes = encoded(pg_type, format, &value).unwrap();
            let read = decode(pg_type, format, &bytes).map(|value| value.to_json());
            assert_eq!(read, Ok(value.to_json()), "{pg_type} {}", bytes.escape_ascii());
        }
    });
}

#[test]
fn damaged_parameters_are_refused_or_fit_their_type() {
    repeat(|random| {
        let (pg_type, format) = (any_type(random), *[Text, Binary].choose(random).unwrap());
        let mut bytes = encoded(pg_type, format, &any_value(random, pg_type)).unwrap();
        damage(random, &mut bytes);
        for pg_type in [pg_type, PgType { base: ENTRIES.choose(random).unwrap().base, ..pg_type }] {
            match decode(pg_type, format, &bytes) {
                Ok(value) => {
                    assert_eq!(encoded(pg_type, Text, &value).err(), None, "{}", bytes.escape_ascii())
                }
                Err(error) => assert!(!error.message.contains('\0')),
            }
        }
    });
}

#[test]
fn a_value_of_another_type_is_converted_or_refused() {
    for (name, json, expected) in [
        ("text", "true", Ok("true")),
        ("text", "1.5", Ok("1.5")),
        ("text", r#"{"aa":{"$numberDecimal":"1.50"},"b":[1,"x"]}"#, Ok(r#"{"b": [1, "x"], "aa": 1.50}"#)),
        ("numeric", "1e40", Ok("10000000000000000000000000000000000000000")),
        ("numeric(5,2)", "3", Ok("3.00")),
        ("float8", r#"{"$numberDouble":"-Infinity"}"#, Ok("-Infinity")),
        ("int2vector", "[1,2]", Ok("1 2")),
        ("int4", "2.5", Err("22003")),
        ("int2", "40000", Err("22003")),
        ("float4", "1e300", Err("22003")),
        ("numeric", r#""many""#, Err("42804")),
        ("int4[]", "[[1],[2,3]]", Err("42804")),
        ("text", r#""a\u0000b""#, Err("22021")),
    ] {
        let found = encoded(PgType::named(name).unwrap(), Text, &Value::of_any_json(json).unwrap());
        assert_eq!(
            found.as_deref().map_err(|error| error.code),
            expected.map(str::as_bytes),
            "{name} {json}"
        );
    }
}

#[test]
fn a_parameter_is_not_rounded_to_the_scale_of_its_column() {
    let value = decode(PgType::named("numeric(5,2)").unwrap(), Text, b"1.005").unwrap();
    assert_eq!(value.to_text(), "1.005");
}

#[test]
fn an_ambiguous_interval_is_refused() {
    assert_eq!(decode(Base::Interval.into(), Text, b"1:30.5").unwrap_err().code, "22007");
}
