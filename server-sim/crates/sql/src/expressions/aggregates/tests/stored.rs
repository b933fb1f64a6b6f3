//! Tests of the stored states of aggregates.

use super::{Subject, bound, integers, values};
use crate::expressions::aggregates::REFERENCE;
use crate::values::Value;
use hstream_query::engine::StateFormat;
use proptest::prelude::*;

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Each line of the fixture has a call, its values, its identity, its stored state and its result. Lines must never
/// change.
#[test]
fn stored_states_keep_their_bytes_and_identities() {
    let fixture = include_str!("format-2.txt");
    let mut found = String::new();
    for line in fixture.lines() {
        let [call, values, ..] = line.split(" | ").collect::<Vec<_>>()[..] else { panic!("{line}") };
        let mut subject = Subject::of(call, values);
        let ([state, _], _) = subject.store();
        subject.restart();
        let identity = subject.aggregate.function.identity();
        found += &format!("{call} | {values} | {identity} | {} | {}\n", hex(&state), subject.text());
    }
    assert!(found == fixture, "found:\n{found}");
}

#[test]
fn pages_keep_their_keys_and_bytes() {
    let mut subject = Subject::new("COUNT(DISTINCT x)");
    subject.add(0, &[Value::text("a".repeat(2043)), Value::Integer(1)]);
    let ([state, _], _) = subject.store();
    assert_eq!(hex(&state), "0301020002030200");
    let pages = [[&[0xfe, 0x0f, 5, 0xfb, 0x0f][..], &[b'a'; 1019]].concat(), vec![b'a'; 1024]];
    assert_eq!(subject.pages, [vec![1, 0], vec![1, 1]].into_iter().zip(pages).collect());
}

#[test]
fn the_first_dialect_writes_only_format_1() {
    for (call, json, expected) in [
        ("SUM(x)", "[9223372036854775807, 1]", "02000000000000e043"),
        ("SUM(x)", r#"[d"1.50", i"P1D"]"#, "02000000000000f83f"),
        ("AVG(x)", r#"[d"2.00", 1]"#, "01040106"),
        ("MAX(x)", r#"[d"1.50"]"#, "0104000000000000f83f"),
        ("TOPK(x, 2)", r#"[d"2.00", 1.0]"#, "0103040302"),
    ] {
        let mut subject = Subject::in_format(call, StateFormat::Basic);
        subject.add(0, &values(json));
        assert_eq!(hex(&subject.store().0[0]), expected, "{call} of {json}");
    }
}

#[test]
fn distinct_counts_have_no_cap_and_continue_from_hashes() {
    let mut first = Subject::in_format("COUNT(DISTINCT x)", StateFormat::Basic);
    first.add(0, &integers((0..25_000).chain(0..100)));
    assert_eq!((first.text().as_str(), first.failures.len()), ("25000", 0));
    let ([state, _], _) = first.store();
    let (hashes, []) = state[1..].as_chunks() else { panic!("whole hashes") };
    assert!(state[0] == 1 && hashes.iter().copied().map(u64::from_le_bytes).is_sorted());

    for (with_hashes, with_values) in [(0, 1), (1, 0)] {
        let mut standard = Subject::new("COUNT(DISTINCT x)");
        standard.column.read(with_hashes, &state).unwrap();
        standard.add(with_hashes as u32, &integers(24_990..25_010));
        assert_eq!(standard.column.value(with_hashes), Value::Integer(25_010));
        standard.add(with_values, &integers(24_900..25_020));
        standard.restart();
        standard.column.join(0, 1);
        standard.restart();
        standard.add(0, &integers([5, 25_015, 25_020]));
        assert_eq!(standard.text(), "25021");
    }
}

#[test]
fn a_step_stores_little_more_than_its_new_values() {
    for call in ["COUNT(DISTINCT x)", "MEDIAN(x)", "ARRAY_AGG(x)", "MODE(x)", "AVG(DISTINCT x)"] {
        let mut subject = Subject::new(call);
        subject.add(0, &integers(0..10_000));
        subject.restart();
        for step in 0..20 {
            subject.add(0, &integers((0..20).map(|row| 10_000 + 20 * step + row)));
            let (_, bytes) = subject.store();
            assert!(bytes < 1024 + 200, "{call}: {bytes}");
        }
        let value = subject.text();
        subject.restart();
        assert_eq!(subject.text(), value);
    }
}

#[test]
fn the_state_of_mode_grows_only_with_distinct_values() {
    let mut subject = Subject::new("MODE(x)");
    for _ in 0..20 {
        subject.add(0, &integers((0..1000).map(|row| row % 50).chain([17])));
        subject.restart();
        assert!(subject.pages.len() <= 4 && subject.column.held_bytes() < 16 << 10);
    }
    assert_eq!(subject.text(), "17");
}

#[test]
fn restored_pages_count_before_their_group_claims_them() {
    let mut subject = Subject::new("COUNT(DISTINCT x)");
    subject.add(0, &integers(0..5000));
    subject.store();
    let mut column = subject.aggregate.function.column(subject.format);
    subject.pages.iter().for_each(|(key, page)| column.restore_page(key, page).unwrap());
    assert!(subject.pages.len() > 10 && column.held_bytes() >= subject.pages.len() << 10);
}

#[test]
fn finished_and_removed_groups_free_their_pages_and_memory() {
    for call in ["COUNT(DISTINCT x)", "MEDIAN(x)", "STRING_AGG(x, ',' ORDER BY x DESC)", "MODE(x)"] {
        let mut subject = Subject::new(call);
        let empty = subject.column.held_bytes();
        (0..2).for_each(|group| subject.add(group, &integers(0..1000)));
        subject.store();
        let value = subject.text();
        assert!(subject.pages.len() >= 8 && subject.column.held_bytes() > 10_000, "{call}");
        subject.column.finish(0);
        subject.column.begin(1);
        assert_eq!(subject.column.held_bytes(), empty + subject.column.value(0).text_bytes(), "{call}");
        subject.restart();
        assert_eq!((subject.text(), subject.pages.len()), (value, 0), "{call}");
    }
    for format in [StateFormat::Basic, StateFormat::Exact] {
        let mut subject = Subject::in_format("COUNT(DISTINCT x)", format);
        subject.add(0, &integers([7, 8]));
        subject.column.finish(0);
        assert_eq!(subject.store().0[0], [2, 4]);
    }
}

#[test]
fn a_missing_page_is_an_error_and_a_surplus_page_is_deleted() {
    let mut subject = Subject::new("MEDIAN(x)");
    subject.add(0, &integers(0..1000));
    let ([state, _], _) = subject.store();
    subject.pages.pop_last();
    subject.column = subject.aggregate.function.column(StateFormat::Exact);
    subject.column.begin(0);
    subject.pages.iter().for_each(|(key, page)| subject.column.restore_page(key, page).unwrap());
    assert_eq!(subject.column.read(0, &state), None);
    subject.store();
    assert!(subject.pages.is_empty());
}

#[test]
fn different_functions_have_different_identities() {
    let calls = [
        "FIRST(x)",
        "ANY_VALUE(x)",
        "FIRST(x ORDER BY x)",
        "MIN_BY(x, x)",
        "FIRST(x) FILTER (WHERE x)",
        "SUM(x)",
    ];
    let calls = calls.into_iter().chain([
        "SUM(DISTINCT x)",
        "MEDIAN(x)",
        "QUANTILE_CONT(x, 0.4)",
        "QUANTILE_CONT(x, [0.4])",
    ]);
    let identities: std::collections::BTreeSet<_> =
        calls.map(|call| bound(call).unwrap().0.identity).collect();
    assert_eq!(identities.len(), 10);
    assert_eq!(bound("COUNT(1)").unwrap().0.identity, bound("count(*)").unwrap().0.identity);
}

proptest! {
    #![proptest_config(hstream_testkit::sample::seeded())]

    #[test]
    fn damaged_states_never_panic(entry in prop::sample::select(REFERENCE), index: prop::sample::Index, byte: u8, cuts: bool) {
        let mut subject = Subject::of(entry.example, "[1, 4, 4, null, 2.5]");
        let ([mut state, _], _) = subject.store();
        let index = index.index(state.len());
        state[index] = byte;
        state.truncate(if cuts { index + 1 } else { usize::MAX });
        if subject.column.read(1, &state).is_some() {
            subject.add(1, &integers([3]));
            subject.column.join(0, 1);
            subject.text();
            subject.store();
        }
    }
}
