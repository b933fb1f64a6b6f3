//! Tests that `Serde` reads back what it accepts, and converts other writers' values without loss.

use super::{Codec, Serde, StrictSerde, interval};
use crate::{allocations, parameters::Parameters, record::Record};
use chrono::{DateTime, NaiveDate, NaiveDateTime, TimeDelta, Utc};
use hstreamdb_proto::label::SqlValue;
use proptest::prelude::*;
use rust_decimal::Decimal;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de::DeserializeOwned};
use serde_json::{Value as Json, json};
use std::{
    collections::{BTreeMap, HashMap, HashSet},
    fmt::Debug,
    sync::atomic::{AtomicU32, Ordering},
    time::Duration,
};
use uuid::Uuid;

/// Declares the types of a test.
macro_rules! models {
    ($($model:item)*) => {$(#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)] $model)*};
}

models! {
    struct Field<T> { v: T }
    struct Created { id: u8 }
    struct Refunded { id: u8 }
    #[serde(untagged)]
    enum Untagged { Created(Created), Refunded(Refunded), Whole(i64), Float(f64), Text(String) }
    #[serde(tag = "type")]
    enum Tagged<T> { Paid { v: T }, Created(Created), Closed }
    #[serde(tag = "kind", content = "data")]
    enum Adjacent<T> { One(T), Two(T, T), Nothing }
    enum External<T> { One(T), Named { v: T }, Nothing }
    struct Within<T> { id: u8, #[serde(flatten)] rest: T }
    struct Flat<T> { id: u8, #[serde(flatten)] rest: BTreeMap<String, T> }
    #[serde(rename_all = "camelCase", deny_unknown_fields)]
    struct Renamed<T> {
        #[serde(alias = "old")]
        first_value: T,
        #[serde(rename = "2nd", default = "Option::default", skip_serializing_if = "Option::is_none")]
        second: Option<T>,
    }
}

trait Model: Serialize + DeserializeOwned + PartialEq + Debug + Clone + 'static {}
impl<T: Serialize + DeserializeOwned + PartialEq + Debug + Clone + 'static> Model for T {}

/// Returns the reason for a refusal of the strict codec. An accepted value must read back equal.
#[track_caller]
fn append<T: Model>(value: &T) -> Result<(), String> {
    let record = StrictSerde::new().encode(value).map_err(|error| error.to_string())?;
    assert_eq!(&Serde::<T>::new().decode(&record.into()).unwrap(), value);
    Ok(())
}

#[track_caller]
fn assert_refused<T: Model>(value: T, start: &str) {
    let reason = append(&value).unwrap_err();
    assert!(reason.starts_with(start), "{reason}");
}

/// Returns what the default codec reads back, or `None` if it refuses the value.
fn converted<T: Model>(value: &T) -> Option<T> {
    let record = Serde::new().encode(value).ok()?;
    Some(Serde::<T>::new().decode(&record.into()).unwrap())
}

fn decode<T: Model>(record: &Json) -> Result<T, String> {
    let record = Record::hrecord(&crate::HRecord::from_labelled_json(&record.to_string()).unwrap());
    Serde::new().decode(&record.into()).map_err(|error| error.to_string())
}

fn read<T: Model>(v: Json) -> Result<T, String> {
    decode::<Field<T>>(&json!({"v": v})).map(|field| field.v)
}

#[test]
fn attributes_that_lose_a_value_fail_a_strict_append() {
    fn seven() -> u8 {
        7
    }
    fn is_zero(number: &u8) -> bool {
        *number == 0
    }
    models! {
        struct Lopsided { #[serde(rename(serialize = "n"), default)] count: u8 }
        struct WriteOnly { #[serde(skip_deserializing)] total: u8 }
        struct ReadOnly { #[serde(skip_serializing)] secret: u8 }
        struct WrongDefault { #[serde(skip_serializing_if = "is_zero", default = "seven")] count: u8 }
    }

    // The default codec's result must not vouch for the strict one.
    assert_eq!(converted(&WriteOnly { total: 7 }), Some(WriteOnly { total: 0 }));
    assert_eq!(converted(&Field::<Option<Option<u8>>> { v: Some(None) }), Some(Field { v: None }));
    assert_eq!(converted(&ReadOnly { secret: 1 }), None);
    // A value that happens to equal the default must not vouch for the others.
    append(&Lopsided { count: 0 }).unwrap();
    assert_refused(Lopsided { count: 7 }, r#"field "n": the value would read back changed"#);
    append(&WriteOnly { total: 0 }).unwrap();
    assert_refused(WriteOnly { total: 7 }, r#"field "total": the value would read back changed"#);
    assert_refused(ReadOnly { secret: 1 }, "the value would not read back (missing field `secret`)");
    append(&WrongDefault { count: 1 }).unwrap();
    assert_refused(Field { v: vec![WrongDefault { count: 0 }] }, r#"field "v[0].count": "#);
    assert_refused(Flat { id: 1, rest: [("id".to_owned(), 2)].into() }, r#"field "id": two values"#);
    append(&Field { v: Some(Some(1)) }).unwrap();
    append(&Field::<Option<Option<u8>>> { v: None }).unwrap();
    assert_refused(Field::<Option<Option<u8>>> { v: Some(None) }, r#"field "v": Some of a value"#);
    assert_refused(Field { v: Some(()) }, r#"field "v": Some of a value"#);
}

#[test]
fn conversions_and_validators_are_checked_for_every_value() {
    fn lower<'de, D: Deserializer<'de>>(text: D) -> Result<String, D::Error> {
        String::deserialize(text).map(|text| text.to_lowercase())
    }
    models! {
        struct Login { #[serde(deserialize_with = "lower")] name: String }
        #[serde(try_from = "u8")]
        struct Even(u8);
    }
    impl TryFrom<u8> for Even {
        type Error = &'static str;

        fn try_from(number: u8) -> Result<Self, Self::Error> {
            number.is_multiple_of(2).then_some(Even(number)).ok_or("it is odd")
        }
    }

    assert_eq!(converted(&Login { name: "Ann".into() }), Some(Login { name: "ann".into() }));
    append(&Login { name: "ann".into() }).unwrap();
    assert_refused(Login { name: "Ann".into() }, r#"field "name": the value would read back changed"#);
    for v in [vec![], vec![None], vec![Some(Even(2))]] {
        append(&Field { v }).unwrap();
    }
    assert_refused(
        Field { v: vec![Some(Even(3))] },
        r#"field "v[0]": the value would not read back (it is odd)"#,
    );
    assert_refused(Tagged::Paid { v: Even(3) }, r#"field "v": the value would not read back (it is odd)"#);
}

#[test]
fn a_value_that_survives_a_conversion_does_not_vouch_for_others() {
    fn doubled<S: Serializer>(
        number: impl std::borrow::Borrow<u8>,
        serializer: S,
    ) -> Result<S::Ok, S::Error> {
        serializer.serialize_u8(number.borrow() * 2)
    }
    models! {
        struct With { #[serde(serialize_with = "doubled")] n: u8 }
        struct Crossed {
            #[serde(rename(serialize = "b"))]
            a: bool,
            #[serde(rename(serialize = "a"))]
            b: bool,
        }
        enum CrossedVariant {
            V {
                #[serde(rename(deserialize = "b"))]
                a: u8,
                #[serde(rename(deserialize = "a"))]
                b: u8,
            },
        }
        #[serde(into = "Created")]
        struct Converted { id: u8 }
        enum Alike { A, #[serde(rename(serialize = "A"))] B }
    }
    impl From<Converted> for Created {
        fn from(converted: Converted) -> Self {
            Created { id: converted.id * 2 }
        }
    }
    #[derive(Debug, Clone, PartialEq, Deserialize)]
    struct Scalar(u8);
    impl Serialize for Scalar {
        fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
            doubled(self.0, serializer)
        }
    }
    #[derive(Debug, Clone, PartialEq, Deserialize)]
    struct Newtype(u8);
    impl Serialize for Newtype {
        fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
            serializer.serialize_newtype_struct("Newtype", &(self.0 * 2))
        }
    }
    #[track_caller]
    fn assert_second_refused<T: Model>(values: [T; 2]) {
        assert_eq!(values.clone().map(|v| converted(&Field { v }).is_some()), [true, false]);
        let [first, second] = values.clone().map(|v| append(&Field { v }));
        assert!(first.is_ok() && second.is_err(), "{first:?} {second:?}");
        let [first, second] = values.map(|v| append(&Field { v: vec![Some(Box::new(v))] }));
        assert!(first.is_ok() && second.is_err(), "{first:?} {second:?}");
    }

    assert_second_refused([0, 5].map(|n| With { n }));
    assert_second_refused([false, true].map(|b| Crossed { a: false, b }));
    assert_second_refused([1, 2].map(|b| CrossedVariant::V { a: 1, b }));
    assert_second_refused([0, 5].map(|id| Converted { id }));
    assert_second_refused([0, 5].map(Scalar));
    assert_second_refused([0, 5].map(Newtype));
    assert_second_refused([Alike::A, Alike::B]);
}

#[test]
fn a_generated_default_is_not_a_second_conversion() {
    fn next() -> u32 {
        static NEXT: AtomicU32 = AtomicU32::new(1);
        NEXT.fetch_add(1, Ordering::Relaxed)
    }
    models! {
        struct Numbered { id: u8, #[serde(skip_deserializing, default = "next")] number: u32 }
    }

    assert_eq!(converted(&Numbered { id: 7, number: 0 }).unwrap().id, 7);
}

#[test]
fn a_refusal_in_a_flattened_struct_names_its_field_or_none() {
    let within = Within { id: 1, rest: Field { v: i128::MAX } };
    assert_refused(within.clone(), r#"field "v": "#);
    assert_refused(Field { v: within.clone() }, r#"field "v.v": "#);
    assert_refused(Tagged::Paid { v: within }, r#"field "v.v": "#);
    let rest = ["a", "z"].map(|name| (name.to_owned(), i128::MAX));
    assert_refused(Flat { id: 1, rest: [rest[0].clone()].into() }, r#"field "a": "#);
    assert_refused(Flat { id: 1, rest: rest.into() }, "the value would not read back");
}

#[test]
fn an_ambiguous_variant_is_refused_and_a_tag_names_the_event() {
    models! {
        #[serde(untagged)]
        enum Inline { Created { id: u8 }, Refunded { id: u8 } }
    }

    append(&Inline::Created { id: 1 }).unwrap();
    assert_refused(Inline::Refunded { id: 1 }, "the value would read back as another variant");
    append(&Field { v: Untagged::Created(Created { id: 1 }) }).unwrap();
    let refunded = Field { v: Untagged::Refunded(Refunded { id: 1 }) };
    assert_eq!(converted(&refunded), None);
    assert_refused(refunded, r#"field "v": the value would read back as another variant"#);
    append(&Field { v: Untagged::Float(1.5) }).unwrap();
    assert_refused(Field { v: Untagged::Float(1.0) }, r#"field "v": "#);
    assert_eq!(decode(&json!({"type": "Created", "id": 1})), Ok(Tagged::<u8>::Created(Created { id: 1 })));
    // Serde cannot buffer 128-bit integers.
    assert_refused(
        Tagged::Paid { v: Field { v: i128::MAX } },
        r#"field "v.v": the value would not read back"#,
    );
}

#[test]
fn sets_and_json_values_are_compared_by_content() {
    append(&Field { v: (0..50).map(|n| vec![n, n + 1]).collect::<HashSet<_>>() }).unwrap();
    append(&Tagged::Paid { v: (0..50).map(|n| (n.to_string(), n)).collect::<HashMap<_, _>>() }).unwrap();
    let codec = Serde::<Json>::new();
    let written = json!({"whole": [2.0, 1e18, 1e300], "on": {"$date": "soon"}});
    let expected = json!({"whole": [2, 1_000_000_000_000_000_000_u64, 1e300], "on": {"$date": "soon"}});
    assert_eq!(codec.decode(&codec.encode(&written).unwrap().into()).unwrap(), expected);
    for lookalike in [json!({"$date": "2026-01-31"}), json!({"$numberDouble": "NaN"})] {
        assert_refused(json!({"v": lookalike}), r#"field "v": the object has the form of the type label"#);
    }
    let lookalike = BTreeMap::from([("$date".to_owned(), "2026-01-31".to_owned())]);
    assert_refused(
        Field { v: Tagged::Paid { v: lookalike } },
        r#"field "v.v": the object has the form of the type label"#,
    );
}

#[test]
fn a_plain_type_is_read_back_once_for_each_shape() {
    models! {
        struct Id(Uuid);
        struct Order { id: Id, lines: Vec<Renamed<String>>, state: Box<External<Decimal>>, at: Option<DateTime<Utc>> }
    }

    let order = |lines: usize| Order {
        id: Id(Uuid::max()),
        lines: vec![Renamed { first_value: "x".repeat(lines), second: None }; lines],
        state: Box::new(External::Named { v: lines.into() }),
        at: None,
    };
    let (codec, longer) = (Serde::new(), order(3));
    codec.encode(&order(9)).unwrap();
    assert_eq!(allocations::count(|| codec.encode(&longer).unwrap()).1, 1);
}

#[test]
fn derived_and_standard_types_are_not_read_back_again() {
    models! {
        struct Unit;
        struct Pair(u8, Unit);
        enum Step { Move { from: Pair, to: Option<Box<Pair>> }, Both(u8, Created), Stop }
    }

    let pair = Pair(0, Unit);
    let steps = [
        Step::Move { from: pair.clone(), to: Some(pair.into()) },
        Step::Both(0, Created { id: 0 }),
        Step::Stop,
    ];
    let first_value = (steps, Duration::ZERO, 0..1, BTreeMap::from([(String::new(), Created { id: 0 })]));
    let (codec, value) = (Serde::new(), Renamed { second: Some(first_value.clone()), first_value });
    codec.encode(&value).unwrap();
    assert_eq!(allocations::count(|| codec.encode(&value).unwrap()).1, 1);
}

#[test]
fn plain_strings_of_other_writers_are_read_where_nothing_is_lost() {
    assert_eq!(read(json!("9007199254740993")), Ok((1_i64 << 53) + 1));
    assert_eq!(read(json!(i128::MIN.to_string())), Ok(i128::MIN));
    for midnight in [json!("2026-01-31T01:00:00+01:00"), json!({"$timestamp": "2026-01-31T00:00:00.000Z"})] {
        assert_eq!(read(midnight), Ok(NaiveDate::from_ymd_opt(2026, 1, 31)));
    }
    assert!(read::<NaiveDate>(json!({"$timestamp": "2026-01-31T00:00:01Z"})).is_err());
    for interval in [json!("P1DT1.5S"), json!({"$interval": "PT24H1.500000000S"})] {
        assert_eq!(read(interval), Ok(Duration::from_millis(86_401_500)));
    }
    assert_eq!(read(json!({"$interval": "PT-1.5S"})), Ok(TimeDelta::milliseconds(-1500)));
    for lossy in ["P1M", "PT-1S", "PT0.0000001S"] {
        assert!(read::<Duration>(json!({"$interval": lossy})).is_err(), "{lossy}");
    }
}

#[test]
fn a_duration_can_be_stored_as_an_interval() {
    models! {
        struct Lap {
            #[serde(with = "interval")]
            time: Duration,
            #[serde(with = "interval::option", default)]
            wait: Option<Duration>,
        }
    }

    let time = Duration::from_micros(90_061_000_001);
    for lap in [Lap { time, wait: None }, Lap { time: Duration::ZERO, wait: Some(time) }] {
        append(&lap).unwrap();
        append(&Tagged::Paid { v: lap.clone() }).unwrap();
        append(&Within { id: 1, rest: External::Named { v: lap.clone() } }).unwrap();
        assert_eq!(serde_json::from_value::<Lap>(json!(lap)).unwrap(), lap);
    }
    for stored in [json!("PT2S"), json!({"$interval": "PT2S"}), json!({"secs": 2, "nanos": 0})] {
        let v = Lap { time: Duration::from_secs(2), wait: None };
        assert_eq!(decode(&json!({"type": "Paid", "v": {"time": stored}})), Ok(Tagged::Paid { v }));
    }
    for lossy in ["P1M", "PT-1S", "PT0.0000001S"] {
        assert!(decode::<Lap>(&json!({"time": lossy})).is_err(), "{lossy}");
    }
    assert_refused(Lap { time: Duration::from_nanos(1), wait: None }, r#"field "time": an interval holds"#);
}

#[test]
fn a_decimal_with_too_many_digits_is_never_rounded() {
    let refusal = r#"field "v": rust_decimal cannot hold all digits"#;
    for long in ["0.12345678901234567890123456789", "1234567890123456789.0123456789012345678", "1e-29"] {
        for stored in [json!({"$numberDecimal": long}), json!(long)] {
            assert!(read::<Decimal>(stored.clone()).unwrap_err().starts_with(refusal), "{stored}");
            let event = json!({"type": "Paid", "v": stored});
            assert!(decode::<Tagged<Decimal>>(&event).is_err(), "{stored}");
            assert_eq!(decode(&event), Ok(Tagged::Paid { v: long.to_owned() }));
        }
    }
    let flattened = decode::<Flat<Decimal>>(&json!({"id": 1, "v": 1e-30}));
    assert!(flattened.unwrap_err().starts_with(refusal));
    assert_eq!(read(json!({"$numberDecimal": format!("1.5{}", "0".repeat(36))})), Ok(Decimal::new(15, 1)));
    assert_eq!(read(json!({"$numberDecimal": Decimal::MAX.to_string()})), Ok(Decimal::MAX));
}

#[test]
fn parameters_get_the_types_of_stored_values() {
    let local: NaiveDateTime = "2026-01-31T13:00:00".parse().unwrap();
    let values = (Decimal::new(1250, 2), Uuid::max(), local, u64::MAX, 2.0, None::<u8>);
    let expected = [
        SqlValue::Decimal("12.50".into()),
        Uuid::max().to_string().into(),
        "2026-01-31T13:00:00".into(),
        SqlValue::Decimal(u64::MAX.to_string()),
        SqlValue::Float(2.0),
        SqlValue::Null,
    ];
    assert_eq!(Parameters::from_serialize(&values).unwrap(), Parameters::positional(expected));
    assert_eq!(Parameters::from_serialize(&Created { id: 7 }).unwrap(), Parameters::named([("id", 7)]));
    assert!(Parameters::from_serialize(&7).unwrap_err().message().contains("(value,)"));
}

/// Appends a value in every kind of model. The models that serde does not buffer must accept it, if `is_storable`.
fn append_everywhere<T: Model>(v: &T, is_storable: bool) {
    let direct = [
        append(&Field { v: v.clone() }),
        append(&Field { v: (vec![v.clone(); 2], BTreeMap::from([(-1_i128, v.clone())])) }),
        append(&Renamed { first_value: v.clone(), second: None }),
        append(&Field { v: [External::One(v.clone()), External::Named { v: v.clone() }, External::Nothing] }),
    ];
    assert!(!is_storable || direct.iter().all(Result::is_ok), "{v:?}: {direct:?}");
    let _accepted_or_refused = [
        append(&Renamed { first_value: v.clone(), second: Some(v.clone()) }),
        append(&Field { v: [Tagged::Paid { v: v.clone() }, Tagged::Closed] }),
        append(&Field {
            v: [Adjacent::One(v.clone()), Adjacent::Two(v.clone(), v.clone()), Adjacent::Nothing],
        }),
        append(&Flat { id: 1, rest: [("v".to_owned(), v.clone())].into() }),
    ];
}

fn texts() -> impl Strategy<Value = String> {
    prop_oneof![".{0,4}", "-?[0-9]{1,40}", r"\$(date|numberLong|binary)", "2026-01-31"]
}

fn untagged() -> impl Strategy<Value = Untagged> {
    prop_oneof![
        any::<u8>().prop_map(|id| Untagged::Created(Created { id })),
        any::<u8>().prop_map(|id| Untagged::Refunded(Refunded { id })),
        any::<i64>().prop_map(Untagged::Whole),
        (-8..8).prop_map(|halves| Untagged::Float(f64::from(halves) / 2.0)),
        texts().prop_map(Untagged::Text),
    ]
}

proptest! {
    #![proptest_config(hstream_testkit::sample::seeded())]

    #[test]
    fn every_accepted_value_reads_back_equal(
        (signed, unsigned, shift) in (any::<i128>(), any::<u64>(), 0..128_u32),
        floats in (proptest::num::f32::ANY, proptest::num::f64::ANY),
        (mantissa, scale) in (any::<(u32, u32, u32)>(), 0_u32..=28),
        nanoseconds in any::<i64>(),
        nested in any::<Option<Option<bool>>>(),
        map in prop::collection::btree_map(texts(), texts(), 0..3),
        variant in untagged(),
    ) {
        let time = DateTime::from_timestamp_nanos(nanoseconds);
        let decimal = Decimal::from_parts(mantissa.0, mantissa.1, mantissa.2, signed < 0, scale);
        append_everywhere(&(signed >> shift), true);
        append_everywhere(&(unsigned >> (shift / 2), (), Duration::from_nanos(unsigned)), true);
        append_everywhere(&floats, floats.0.is_finite() && floats.1.is_finite());
        append_everywhere(&(decimal, Uuid::from_u128(signed.unsigned_abs())), true);
        append_everywhere(&(time, time.naive_utc(), time.date_naive(), time.time()), true);
        append_everywhere(&nested, nested != Some(None));
        append_everywhere(&BTreeMap::from([(time.date_naive(), 1)]), true);
        append_everywhere(&BTreeMap::from([(unsigned, true)]), true);
        let is_label = SqlValue::from_label(json!(map).as_object().unwrap()).is_some();
        append_everywhere(&map, !is_label);
        append_everywhere(&variant, false);
    }
}
