//! Tests of decimals. `tests/sql/decimals.py` compares their arithmetic with Python's.

use super::{Decimal, DecimalArithmetic as _, Rounding, Unrounded, digits_order};
use crate::values::Value;
use proptest::prelude::*;
use rust_decimal::{Decimal as Narrow, RoundingStrategy};

#[test]
fn a_value_is_no_larger_than_a_string_and_its_tag() {
    assert_eq!(size_of::<Value<'_>>(), size_of::<String>() + 8);
}

#[test]
fn text_is_exact_or_refused() {
    let (nines, zeros) = ("9".repeat(38), "0".repeat(75));
    let parsed = |text: &str| Decimal::parse(text).map(|number| number.to_string());
    for text in ["0", "-12.50", "0.003333333333333333333333333333", &nines, &format!("-0.{zeros}1")] {
        assert_eq!(parsed(text).as_deref(), Some(text));
    }
    for (text, expected) in [
        ("-0.0", "0.0"),
        ("+.5", "0.5"),
        ("7.", "7"),
        ("1_000", "1000"),
        ("1.50e1", "15.0"),
        ("1E+3", "1000"),
        ("0e99", "0"),
        (&format!("{nines}.000"), &nines),
        (&format!("{nines}00e-2"), &nines),
        (&format!("1.5{zeros}"), &format!("1.5{}", "0".repeat(36))),
    ] {
        assert_eq!(parsed(text).as_deref(), Some(expected), "{text}");
    }
    for text in
        ["", "-", ".", "_1", "1e", "1.2.3", "NaN", "1e38", "1e-77", "1e-2147483648", &format!("{nines}.1")]
    {
        assert_eq!(parsed(text), None, "{text}");
    }
}

#[test]
fn oversized_decimals_sort_among_the_numbers() {
    let labelled = |digits: String| format!(r#"{{"$numberDecimal":"{digits}"}}"#);
    let long = |whole: &str| labelled(format!("{whole}.{}1", "0".repeat(80)));
    let large = labelled("9".repeat(45));
    let ascending = [
        "true",
        &long("-2"),
        "-2",
        "0",
        &long("0"),
        "0.5",
        &long("9"),
        &long("10"),
        "1e40",
        &large,
        "1e50",
        "[]",
    ];
    let values = ascending.map(|json| Value::of_json(json).unwrap());
    for (left, one) in values.iter().enumerate() {
        for (right, other) in values.iter().enumerate() {
            assert_eq!(one.total_order(other), left.cmp(&right), "{one:?} and {other:?}");
        }
    }
}

fn narrow() -> impl Strategy<Value = Narrow> {
    (any::<i128>(), 32..128_u32, 0..=28_u32, 0..4_u32).prop_map(|(bits, shift, scale, zeros)| {
        let unit = 10_i128.pow(zeros);
        Narrow::from_i128_with_scale((bits >> shift) / unit * unit, scale)
    })
}

fn of_narrow(number: Narrow) -> Decimal {
    Decimal::new(number.mantissa(), number.scale()).unwrap()
}

fn any_decimal() -> impl Strategy<Value = Decimal> {
    (any::<i128>(), 1..128_u32, 0..=76_u32)
        .prop_map(|(bits, shift, scale)| Decimal::new(bits >> shift, scale).unwrap())
}

proptest! {
    #![proptest_config(hstream_testkit::sample::seeded())]

    #[test]
    fn rounding_is_the_same_in_128_and_256_bits(units in 1 - 10_i128.pow(38)..10_i128.pow(38), zeros in 0..38_u32) {
        use Rounding::{Ceiling, Floor, HalfAway, HalfEven, ToOdd, ToZero};
        let number = Decimal::new(units - units % 10_i128.pow(zeros), 76).unwrap();
        for scale in 0..=76 {
            for rounding in [ToZero, Floor, Ceiling, HalfAway, HalfEven, ToOdd] {
                assert_eq!(Unrounded::from(number).mantissa_at(scale, rounding), number.round(scale, rounding).mantissa());
            }
        }
    }

    /// Release 0.6 Joins computes with `rust_decimal` alone.
    #[test]
    fn narrow_numbers_keep_their_released_text(left in narrow(), right in narrow(), scale in 0..30_u32) {
        let (one, other) = (of_narrow(left), of_narrow(right));
        assert_eq!(one.to_string(), left.to_string());
        assert_eq!(one.cmp(&other), left.cmp(&right));
        let parts = |number: Decimal| (number.mantissa(), number.scale());
        let rounded = left.round_dp_with_strategy(scale, RoundingStrategy::MidpointAwayFromZero);
        assert_eq!(parts(one.round(scale, Rounding::HalfAway)), parts(of_narrow(rounded)));
        for (released, result) in [
            (left.checked_add(right), one.checked_add(other)),
            (left.checked_sub(right), one.checked_sub(other)),
            (left.checked_mul(right), one.checked_mul(other)),
            (left.checked_rem(right), one.checked_rem(other)),
        ] {
            if released.map(of_narrow) == result {
                assert_eq!(result.map(parts), released.map(of_narrow).map(parts));
            }
        }
        if let Some(quotient) = left.checked_div(right).filter(|quotient| quotient.abs() >= Narrow::new(1, 12)) {
            assert_eq!(one.checked_div(other).map(parts), Some(parts(of_narrow(quotient))));
        }
    }

    #[test]
    fn order_and_text_agree(left in any_decimal(), right in any_decimal()) {
        assert_eq!(left.cmp(&right), digits_order(&left.to_string(), &right.to_string()));
        let read = Decimal::parse(&left.to_string()).unwrap();
        assert_eq!((read.mantissa(), read.scale()), (left.mantissa(), left.scale()));
    }
}
