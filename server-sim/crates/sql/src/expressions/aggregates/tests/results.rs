//! Tests of the results of aggregates, and of the calls that are refused.

use super::{Subject, bound, integers, values};
use crate::expressions::aggregates::REFERENCE;
use crate::values::{Type, Value};
use hstream_query::engine::StateFormat;
use proptest::prelude::*;

#[test]
fn aggregate_results_match_standard_sql() {
    let mut wrong = Vec::new();
    for (call, values, expected) in [
        ("COUNT(x)", r#"[1, null, "a"]"#, "2"),
        ("COUNT(DISTINCT x)", r#"[1, 1.0, d"1.00", "1", null, [1], [1], 2.5, d"2.50"]"#, "4"),
        ("APPROX_COUNT_DISTINCT(x)", r#"[1, 1.0, d"1.00", "1", null, [1], [1], 2.5, d"2.50"]"#, "4"),
        ("APPROX_COUNT_DISTINCT(x)", "[18446744073709551615, 18446744073709551614]", "2"),
        ("COUNT(*) FILTER (WHERE x > 1)", "[1, null, 2, 3]", "2"),
        ("COUNT(DISTINCT x) FILTER (WHERE t > 1)", "[1, 2, 2, 3]", "2"),
        ("SUM(x)", "[1, null, 2]", "3"),
        ("SUM(x)", "[1, 2.5, 1.5]", "5"),
        ("SUM(DISTINCT x)", "[1, 2, 1.0, 2]", "3"),
        ("SUM(6 / x) FILTER (WHERE x <> 0)", "[0, 2, 3]", "5"),
        ("SUM(x)", r#"[d"0.10", d"0.20", 1]"#, "1.30"),
        ("SUM(DISTINCT x)", r#"[d"0.10", d"0.1", d"0.20"]"#, "0.30"),
        ("SUM(x)", r#"[i"P1M2D", i"PT3H", i"P-1D"]"#, "P1M1DT3H"),
        ("AVG(x)", "[1, null, 2]", "1.5"),
        ("AVG(x)", "[9007199254740991, 9007199254740991]", "9007199254740991"),
        ("AVG(DISTINCT x)", "[1, 1, 1, 2]", "1.5"),
        ("AVG(x)", r#"[d"0.10", d"0.20"]"#, "0.15"),
        ("AVG(x)", r#"[i"P1M", i"P1D"]"#, "P15DT12H"),
        ("MAX(x)", "[-3, -7.5]", "-3"),
        ("MIN(x)", "[3, 2.0, null]", "2"),
        ("MIN(x)", r#"[3, d"2.50", 2.75]"#, "2.50"),
        ("MAX(x)", r#"["a", "ü", "b"]"#, "ü"),
        ("MIN(x)", r#"[{"$date": "2023-01-02"}, {"$date": "2022-12-31"}]"#, "2022-12-31"),
        ("TOPK(x, 2)", "[1, 3, 2.5, 3, null]", "[3,3]"),
        ("TOPKDISTINCT(x, 2)", "[1, 3, 2.5, 3, null]", "[3,2.5]"),
        ("TOPK(DISTINCT x, 3)", r#"["b", "a", "b"]"#, r#"["b","a"]"#),
        ("FIRST(x)", "[null, 1]", "NULL"),
        ("FIRST(x) IGNORE NULLS", "[null, 1]", "1"),
        ("LAST(x) FILTER (WHERE t < 3)", "[1, 2, 3]", "2"),
        ("LATEST_BY_OFFSET(x, FALSE)", "[1, null]", "NULL"),
        ("LAST(t ORDER BY x)", "[5, null, 7]", "2"),
        ("LAST(t ORDER BY x NULLS FIRST)", "[7, null, 7, 5]", "3"),
        ("FIRST(t ORDER BY x DESC NULLS LAST, t DESC)", "[7, null, 7, 5]", "3"),
        ("MAX_BY(x, t)", r#"[1, {"a":2}, null]"#, r#"{"a":2}"#),
        ("VARIANCE(x)", "[1000000000004, 1000000000007, 1000000000013, 1000000000016]", "30"),
        ("VAR_SAMP(x)", "[5]", "NULL"),
        ("VAR_POP(x)", "[5]", "0"),
        ("STDDEV_POP(DISTINCT x)", "[1, 1, 1, 5]", "2"),
        ("CORR(x, t)", "[5, 5, 5]", "NULL"),
        ("COVAR_POP(x, t)", "[2, null, 6]", "2"),
        ("BIT_XOR(DISTINCT x)", "[1, 1, 2]", "3"),
        ("MEDIAN(x)", "[-1e308, 1e308]", "0"),
        ("MEDIAN(DISTINCT x)", "[1, 1, 1, 2, 9]", "2"),
        ("MEDIAN(x)", r#"[i"PT1H", i"PT2H"]"#, "PT1H30M"),
        ("MEDIAN(x)", r#"[{"$date": "2023-01-02"}, {"$date": "2023-01-03"}]"#, "2023-01-02T12:00:00Z"),
        ("PERCENTILE_CONT(0.25) WITHIN GROUP (ORDER BY x DESC)", "[10, 20]", "17.5"),
        ("QUANTILE_CONT(x, [0, 0.5, 1])", "[10, 30, 20, 40]", "[10,25,40]"),
        ("PERCENTILE_DISC(0.5) WITHIN GROUP (ORDER BY x)", r#"["d", "a", "c", "b"]"#, "b"),
        ("MODE(x)", "[3, 3, 1, 1, 2]", "1"),
        ("MODE() WITHIN GROUP (ORDER BY x DESC)", "[1, 1, 3, 3, 2]", "3"),
        ("ARRAY_AGG(x)", r#"[2, null, "a", [1]]"#, r#"[2,null,"a",[1]]"#),
        ("ARRAY_AGG(x) FILTER (WHERE t > 1)", "[1, null, 3]", "[null,3]"),
        ("ARRAY_AGG(DISTINCT x)", "[2, null, 1, 2, null]", "[1,2,null]"),
        ("ARRAY_AGG(t ORDER BY x DESC)", "[1, 2, 1, null]", "[4,2,1,3]"),
        ("JSON_OBJECT_AGG(t, x) FILTER (WHERE t > 1)", r#"[1, null, "a"]"#, r#"{"2":null,"3":"a"}"#),
        ("STRING_AGG(x, ', ')", r#"["", "a", null, 7]"#, ", a, 7"),
        ("STRING_AGG(DISTINCT x, '' ORDER BY x DESC)", r#"["a", "b", "a"]"#, "ba"),
        ("LISTAGG(x, '|') WITHIN GROUP (ORDER BY t DESC)", r#"["a", "b"]"#, "b|a"),
    ] {
        let mut subject = Subject::of(call, values);
        let before = subject.text();
        subject.restart();
        if before != expected || subject.text() != expected || !subject.failures.is_empty() {
            wrong.push(format!(
                "{call} of {values}: {before}, restored {}, {:?}",
                subject.text(),
                subject.failures
            ));
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[test]
fn every_name_gives_the_result_of_the_reference_and_null_without_rows() {
    for entry in REFERENCE {
        let (written, rest) = entry.example.split_once('(').unwrap();
        let identity = |name: &str| bound(&format!("{name}({rest}")).unwrap().0.identity;
        for name in entry.names {
            let call = format!("{name}({rest}");
            assert_eq!(
                Subject::of(&call, "[1, 4, 4, null, 2]").column.value(0).to_json(),
                entry.result,
                "{call}"
            );
            assert_eq!(identity(name), identity(written));
            let empty = if entry.names[0].contains("COUNT") { "0" } else { "NULL" };
            assert_eq!(Subject::of(&call, "[]").text(), empty, "{call}");
        }
    }
}

#[test]
fn values_that_an_aggregate_does_not_take_are_reported() {
    let stray = "n/a (STRING) is not INTEGER, and cannot be compared";
    let earlier = &format!("the earlier value {stray}");
    for (call, values, expected, why) in [
        ("SUM(x)", r#"[1, "x", 2]"#, "3", "x (STRING) is not a number"),
        ("SUM(x)", "[1e308, 1e308, 1]", "1e308", "with 1e308 the sum is too large"),
        ("AVG(x)", "[true, 2]", "2", "TRUE (BOOLEAN) is not a number"),
        ("AVG(x)", r#"[i"P1D", i"P1D", 2, 4]"#, "3", "earlier INTERVAL values are not numbers"),
        ("SUM(x)", r#"[i"P2147483647D", i"P1D"]"#, "NULL", "the sum is too large for an INTERVAL"),
        ("MAX(x)", r#"[5, "n/a", 9]"#, "9", stray),
        ("MAX(x)", r#"["n/a", 5, 9]"#, "9", earlier),
        ("MIN(x)", "[[0], 1]", "1", "[0] (JSONB) is not a value with an order"),
        ("TOPK(x, 2)", r#"[1, "n/a"]"#, "[1]", stray),
        ("TOPK(x, 3)", r#"["n/a", 5, 9]"#, "[9,5]", earlier),
        ("MAX_BY(t, x)", r#"["n/a", 9, 5]"#, "2", earlier),
        ("QUANTILE_DISC(x, 1)", r#"["n/a", 9, 5]"#, "9", earlier),
        ("MEDIAN(x)", r#"["n/a", 9, 5]"#, "7", "n/a (STRING) is not a number"),
        ("BOOL_OR(x)", "[1, false]", "FALSE", "1 (INTEGER) is not a BOOLEAN"),
        (
            "VAR_POP(x)",
            "[1e200, -1e200]",
            "NULL",
            "the variance is too large for a FLOAT, so the result is NULL",
        ),
    ] {
        let mut subject = Subject::of(call, values);
        subject.restart();
        assert_eq!(
            (subject.text(), subject.failures),
            (expected.into(), vec![why.into()]),
            "{call} of {values}"
        );
    }
}

#[test]
fn sums_of_integers_are_exact_beyond_64_bits() {
    for (format, beyond) in
        [(StateFormat::Basic, "9.223372036854776e18"), (StateFormat::Exact, "9223372036854775809")]
    {
        let mut sum = Subject::in_format("SUM(x)", format);
        sum.add(0, &integers([i64::MAX, 2]));
        assert_eq!(sum.text(), beyond);
        sum.add(0, &integers([-i64::MAX, -1]));
        assert_eq!(sum.column.value(0), Value::Integer(1));
    }
}

#[test]
fn a_sum_of_decimals_with_too_many_digits_is_rounded() {
    let mut sum = Subject::new("SUM(x)");
    sum.add(0, &vec![values(r#"[d"0.3333333333333333333333333333"]"#).remove(0); 300]);
    assert_eq!(sum.text(), "99.99999999999999999999999999");
    sum.add(0, &values(r#"[d"10000000000000000000000000000"]"#));
    assert_eq!(sum.text(), "10000000000000000000000000100");
    sum.restart();
    sum.add(0, &values(r#"[d"-10000000000000000000000000000"]"#));
    assert_eq!(sum.text(), "99.99999999999999999999999999");
}

#[test]
fn aggregates_take_decimals_of_38_digits() {
    let rows = r#"[d"100000000000.000000000000000000", d"1.000000000000000000", 100000000000]"#;
    for (call, expected) in [
        ("SUM(x)", "200000000001.000000000000000000"),
        ("AVG(x)", "66666666667.000000000000000000"),
        ("MAX(x)", "100000000000.000000000000000000"),
        ("COUNT(DISTINCT x)", "2"),
    ] {
        let mut subject = Subject::of(call, rows);
        subject.restart();
        assert_eq!((subject.text().as_str(), &subject.failures[..]), (expected, &[][..]), "{call}");
    }
}

#[test]
fn a_sum_beyond_38_digits_is_null_and_reported() {
    let nines = "9".repeat(38);
    let rows = format!(r#"[d"{nines}", d"{nines}"]"#);
    let mut sum = Subject::of("SUM(x)", &rows);
    assert_eq!(sum.text(), "NULL");
    assert_eq!(sum.failures, ["the sum has too many digits for a DECIMAL, so it is NULL"]);
    sum.restart();
    sum.add(0, &values(&format!(r#"[d"-{nines}"]"#)));
    assert_eq!(sum.text(), nines);
    assert_eq!(Subject::of("AVG(x)", &rows).text(), nines);
}

#[test]
fn a_sum_has_the_stored_form_of_release_0_6_if_it_fits() {
    let long = [&[5, 30, 1, 7][..], &[0; 31]].concat();
    for (rows, stored, text) in [
        (r#"[d"1.50"]"#, &[3, 3, 0xac, 2, 0][..], "1.50"),
        // That release ignores the last byte.
        (r#"[d"1e30", d"-1e30", d"1.50"]"#, &[3, 3, 0xac, 2, 0, 1], "1.50"),
        (r#"[d"7e-30"]"#, &long, "0.000000000000000000000000000007"),
    ] {
        assert_eq!(Subject::of("SUM(x)", rows).store().0[0], stored, "{rows}");
        let mut restored = Subject::new("SUM(x)");
        restored.column.read(0, stored).unwrap();
        assert_eq!((restored.text().as_str(), restored.store().0[0].as_slice()), (text, stored));
    }
}

#[test]
fn a_cast_keeps_its_stored_identity() {
    let identity = |call: &str| super::bound(call).unwrap().0.identity;
    assert_eq!(identity("SUM(x::DECIMAL(38, 2))"), r#"SUM(::DECIMAL 28 2("x"))"#);
    assert_eq!(identity("SUM(x::DECIMAL(38, 30))"), r#"SUM(::DECIMAL 38 30("x"))"#);
}

#[test]
fn an_average_of_narrow_decimals_keeps_its_released_digits() {
    assert_eq!(
        Subject::of("AVG(x)", r#"[d"1.00", d"1.00", d"2.00"]"#).text(),
        "1.3333333333333333333333333333"
    );
    let thirds = r#"[d"7.3333333333333333333333333333", d"7.3333333333333333333333333333", 1]"#;
    assert_eq!(Subject::of("AVG(x)", thirds).text(), "5.2222222222222222222222222223");
}

#[test]
fn common_states_stay_small() {
    for (call, bytes) in [("COUNT(x)", 8), ("SUM(x)", 16), ("AVG(x)", 24), ("MAX(x)", size_of::<Value<'_>>())]
    {
        assert_eq!(Subject::of(call, "[1, 2.5]").column.held_bytes(), 2 * bytes, "{call}");
    }
}

#[test]
fn a_collection_that_is_too_large_is_null_and_reported() {
    let mut subject = Subject::new("STRING_AGG(x, ',')");
    let large = [Value::text("x".repeat(1 << 20))];
    (0..3).for_each(|_| subject.add(0, &large));
    subject.restart();
    assert_eq!(subject.column.value(0).kind(), Type::Text);
    subject.add(0, &large);
    subject.restart();
    subject.add(0, &values(r#"["a"]"#));
    assert_eq!((subject.text().as_str(), subject.pages.len(), subject.failures.len()), ("NULL", 0, 2));
    assert!(subject.failures[1].contains("so the result is NULL"));
}

#[test]
fn calls_that_cannot_succeed_are_refused() {
    for (call, expected) in [
        ("SUM('a')", "SUM: a (STRING) is not a number or an interval"),
        ("AVG(x > 1)", "AVG needs a number or an interval, but its argument has the type BOOLEAN"),
        ("MAX([1])", "is not a value with an order"),
        ("CORR(x, 'a')", "CORR: a (STRING) is not a number"),
        ("COUNT_IF(x + 1)", "COUNT_IF needs a BOOLEAN"),
        ("SUM(x, t)", "SUM takes 1 argument, not 2"),
        ("TOPK(x)", "TOPK takes 2 arguments, not 1"),
        ("TOPK(x, 0)", "the second argument of TOPK must be a number from 1 to 1000"),
        ("QUANTILE_CONT(x, 95)", "the fraction of QUANTILE_CONT must be a constant from 0 to 1"),
        ("PERCENTILE_CONT(0.5)", "PERCENTILE_CONT needs a value and a fraction"),
        ("STRING_AGG(x, t)", "the separator of STRING_AGG must be a constant string"),
        ("ARRAY_AGG(DISTINCT x ORDER BY t)", "with DISTINCT, ARRAY_AGG can be ordered only by its argument"),
        ("LAST(DISTINCT x)", "LAST does not support DISTINCT"),
        ("SUM(x) WITHIN GROUP (ORDER BY t)", "SUM does not take WITHIN GROUP"),
        ("LATEST_BY_OFFSET(x, 3)", "must be TRUE to ignore NULLs, or FALSE"),
    ] {
        let error = bound(call).map(drop).unwrap_err();
        assert!(error.contains(expected), "{call}: {error}");
    }
    assert!(bound("SUM(NULL)").is_ok());
}

/// Aggregates whose result does not depend on the order of rows.
const UNORDERED: [&str; 11] = [
    "MIN(x)",
    "MAX(x)",
    "TOPK(x, 3)",
    "TOPKDISTINCT(x, 3)",
    "COUNT(DISTINCT x)",
    "APPROX_COUNT_DISTINCT(x)",
    "SUM(x)",
    "AVG(x)",
    "MEDIAN(x)",
    "QUANTILE_DISC(x, [0.1, 0.5])",
    "APPROX_PERCENTILE(x, 0.5)",
];

/// Adds the rows to two groups alternately, with restarts, and merges the groups.
fn merged(call: &str, rows: &[Value<'_>], batch: usize, absorbs: bool) -> Subject {
    let mut subject = Subject::new(call);
    for (number, rows) in rows.chunks(batch).enumerate() {
        subject.add((number as u32 + 1) % 2, rows);
        subject.restart();
    }
    if absorbs {
        subject.column.absorb(0, 1);
    } else {
        subject.column.join(0, 1);
    }
    subject.restart();
    subject
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 24, ..hstream_testkit::sample::seeded() })]

    #[test]
    fn results_do_not_depend_on_row_order_merges_or_restarts(
        rows in prop::sample::subsequence(
            values(r#"[1, 2, 2, d"2.0", d"2.00", 2.5, -7, "n/a", "", true, null, i"P1D", {"$date": "2023-01-02"}, [1]]"#),
            0..14,
        ).prop_shuffle(),
        batch in 1usize..5,
        absorbs: bool,
    ) {
        let reversed: Vec<_> = rows.iter().rev().cloned().collect();
        for call in UNORDERED {
            let mut plain = Subject::new(call);
            plain.add(0, &rows);
            prop_assert_eq!(merged(call, &reversed, batch, absorbs).text(), plain.text(), "{}", call);
        }
    }

    #[test]
    fn merged_groups_equal_one_group(rows in prop::collection::vec(-40i64..40, 0..700), batch in 100usize..300, absorbs: bool) {
        let rows = integers(rows);
        for call in [
            "FIRST(x)", "LAST(x)", "MIN_BY(t, x)", "LAST(t ORDER BY x)", "MODE(x)", "SUM(DISTINCT x)", "BIT_XOR(x)",
            "ARRAY_AGG(x ORDER BY x, t DESC)", "COLLECT_SET(x)", "MEDIAN(x)", "STDDEV(x)", "CORR(x, t)", "REGR_INTERCEPT(x, t)",
        ] {
            let mut plain = Subject::new(call);
            plain.add(0, &rows);
            match (merged(call, &rows, batch, absorbs).column.value(0), plain.column.value(0)) {
                (Value::Float(found), Value::Float(expected)) => prop_assert!((found - expected).abs() < 1e-9, "{}", call),
                (found, expected) => prop_assert_eq!(found, expected, "{}", call),
            }
        }
    }

    #[test]
    fn percentiles_equal_those_of_a_sorted_list(mut rows in prop::collection::vec(-500i64..500, 1..1500), percent in 0usize..=100) {
        let mut subject = Subject::new(&format!("QUANTILE_DISC(x, {})", percent as f64 / 100.0));
        subject.add(0, &integers(rows.clone()));
        rows.sort_unstable();
        let rank = (percent * rows.len()).div_ceil(100).saturating_sub(1);
        prop_assert_eq!(subject.column.value(0), Value::Integer(rows[rank]));
    }
}
