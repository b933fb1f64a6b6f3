//! Measures the errors of the approximate aggregates. Run with `--nocapture` to see them.

use super::{Subject, integers};
use crate::expressions::functions::number;
use crate::values::Value;
use xxhash_rust::xxh3::xxh3_64;

#[test]
fn approximate_counts_have_the_stated_error() {
    const SETS: i64 = 40;
    let sizes = [256, 257, 2_000, 10_000, 40_000];
    let mut squares = [0.0; 5];
    for set in 0..SETS {
        let mut column = Subject::new("APPROX_COUNT_DISTINCT(x)").column;
        for count in 1..=sizes[4] {
            column.add_row(0, &[Value::Integer(set << 32 | count)]).unwrap();
            if let Some(index) = sizes.iter().position(|size| *size == count) {
                squares[index] += (number(&column.value(0)).unwrap() / count as f64 - 1.0).powi(2);
            }
        }
        assert!(column.held_bytes() < 4400);
    }
    let errors = squares.map(|squares| (squares / SETS as f64).sqrt());
    println!("standard errors for {sizes:?} values: {errors:?}");
    assert!(errors[0] == 0.0 && errors.iter().all(|error| *error < 0.02), "{errors:?}");
}

#[test]
fn merged_sketches_equal_the_sketch_of_all_rows() {
    let mut hashes = Vec::new();
    for call in ["APPROX_COUNT_DISTINCT(x)", "APPROX_PERCENTILE(x, 0.9)"] {
        let mut whole = Subject::new(call);
        whole.add(0, &integers(-1000..5000));
        let ([expected, _], _) = whole.store();
        hashes.push(xxh3_64(&expected));
        for split in [-900, 2000, 4900] {
            let mut parts = Subject::new(call);
            parts.add(0, &integers(split..5000));
            parts.add(1, &integers(-1000..split));
            parts.restart();
            parts.column.join(0, 1);
            assert_eq!(parts.store().0[0], expected, "{call}");
        }
    }
    // The hashes pin the stored forms, which are too long for the fixture.
    assert_eq!(hashes, [8_384_492_317_294_048_017, 5_277_713_023_682_055_793]);
}

#[test]
fn approximate_percentiles_have_the_stated_error() {
    const ROWS: usize = 20_000;
    let fractions: Vec<f64> = (0..=200).map(|step| f64::from(step) / 200.0).collect();
    let logarithmic = |decades: f64| move |share: f64| 10f64.powf(decades * share);
    type Distribution<'a> = &'a dyn Fn(f64) -> f64;
    let cases: [(&str, Distribution<'_>, f64); 5] = [
        ("4 decades", &logarithmic(4.0), 0.008),
        ("9 decades", &logarithmic(9.0), 0.016),
        ("both signs", &|share| (share * 20_000.0).round() - 7000.0, 0.016),
        ("timestamps of a day", &|share| (1.7e12 + 8.64e7 * share).round(), 1e-7),
        ("1000 values", &|share| (share * 999.0).round() / 7.0, 0.0),
    ];
    for (name, value_at, bound) in cases {
        let value = |rank: usize| value_at(rank as f64 / ROWS as f64);
        let mut subject = Subject::new(&format!("APPROX_PERCENTILE(x, {fractions:?})"));
        // 7919 is prime, so this visits every rank.
        subject.add(0, &(0..ROWS).map(|row| Value::of_number(value(row * 7919 % ROWS))).collect::<Vec<_>>());
        subject.restart();
        let result = subject.column.value(0);
        let errors = result.elements().unwrap().into_iter().enumerate().map(|(step, found)| {
            let exact = value((step * ROWS / 200).saturating_sub(1));
            (found.parse::<f64>().unwrap() - exact).abs() / exact.abs().max(f64::MIN_POSITIVE)
        });
        let error = errors.fold(0.0, f64::max);
        println!("largest relative error for {name}: {error}");
        assert!(error <= bound && subject.column.held_bytes() < 33 << 10, "{name}: {error}");
    }
}
