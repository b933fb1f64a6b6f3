//! Tests of views of rows and of change columns.

use super::{changelog, expiring_view, view};
use crate::logical::operator_plans::Role;
use crate::operators::flow::{Origin, Output};
use crate::operators::group_by::pipeline_node::tests::harness::{Harness, push, sorted};
use hstream_testkit::sample::{seeded, some_or_all};
use proptest::collection::{btree_map, vec};
use proptest::prelude::*;
use std::collections::BTreeMap;

fn changes() -> Harness {
    Harness::new(|| changelog("op".to_owned(), true))
}

proptest! {
    #![proptest_config(ProptestConfig { cases: some_or_all(48, 1024), ..seeded() })]

    #[test]
    fn a_view_its_copy_and_a_changelog_follow_the_rows(
        steps in vec((btree_map(0..20u8, proptest::option::of(8..12u8), 0..12), any::<bool>()), 1..12),
    ) {
        let of = |role| Harness::new(move || view(vec!["id".to_owned(), "x".to_owned()], false, role));
        let (mut kept, mut copy, mut log) = (of(Role::View), of(Role::ViewCopy), changes());
        let mut rows = BTreeMap::new();
        for (step, restarts) in steps {
            let json = |id: u8, x: Option<u8>| x.map(|x| format!(r#"{{"id": {id}, "x": {x}}}"#)).unwrap_or_default();
            let input: Vec<_> = step.iter().map(|(id, x)| (*id, json(*id, *x))).collect();
            [&mut kept, &mut copy, &mut log].into_iter().for_each(|node| node.update(1_000, &input));
            let expected = step.into_iter().filter_map(|(id, x)| {
                let old = match x { Some(x) => rows.insert(id, x), None => rows.remove(&id) };
                let op = if x.is_none() { "delete" } else if old.is_none() { "insert" } else { "update" };
                Some(format!(" id={id} x={} op={op}", x.or(old).filter(|_| x != old)?))
            });
            prop_assert_eq!(sorted(log.take()), sorted(expected));
            let expected = sorted(rows.iter().map(|(id, x)| format!(" id={id} x={x}")));
            prop_assert_eq!(&kept.read("SELECT * FROM s"), &expected);
            prop_assert_eq!((&copy.current(), &copy.states, kept.emitted.len()), (&expected, &kept.states, 0));
            if restarts {
                [&mut kept, &mut copy, &mut log].into_iter().for_each(Harness::restart);
                copy.emit_current();
                prop_assert_eq!(&copy.current(), &expected);
            }
        }
    }
}

#[test]
fn a_changelog_forgets_settled_rows() {
    let mut log = changes();
    log.update(1, &[("a", r#"{"x": 1}"#)]);
    let mut input = Output::default();
    push(&mut input, Some(b"b"), 2, r#"{"op": "mine", "x": 2}"#);
    [b"a", b"b", b"c"].into_iter().for_each(|id| input.settle(id));
    log.run(input, 2);
    assert_eq!(log.take(), [" x=1 op=insert", " x=2 op=insert"]);
    assert_eq!((log.states.len(), log.node.held_bytes()), (0, 0));
}

#[test]
fn a_row_with_a_new_key_is_deleted_under_the_old_one() {
    let mut log = changes();
    for keys in [["x", "y"], ["y", "x"]] {
        let mut input = Output::default();
        [b"a", b"b"]
            .into_iter()
            .zip(keys)
            .for_each(|(id, key)| input.push(Some(id), Origin::at(1), key, |_| ()));
        log.emitted.clear();
        log.run(input, 1);
    }
    let found: Vec<_> = log.emitted.iter().map(|(_, key, fields)| format!("{key}{fields}")).collect();
    assert_eq!(found, ["x op=delete", "y op=delete", "y op=insert", "x op=insert"]);
}

#[test]
fn every_append_only_row_is_an_insert() {
    let mut log = Harness::new(|| changelog("op".to_owned(), false));
    log.append(1, &[r#"{"x": 1}"#, r#"{"x": 1}"#]);
    assert_eq!((log.take(), log.states.len()), (vec![" x=1 op=insert".to_owned(); 2], 0));
}

#[test]
fn star_view_has_the_fields_of_its_current_rows() {
    let mut all = Harness::new(|| view(vec!["n".to_owned()], true, Role::View));
    all.update(1, &[("a", r#"{"n": 1, "x": 2}"#), ("b", r#"{"n": 2, "y": 3}"#)]);
    assert_eq!(all.read("SELECT * FROM s"), [" x=2 y=NULL n=1", " x=NULL y=3 n=2"]);
    all.update(1, &[("a", "")]);
    assert_eq!(all.read("SELECT * FROM s"), [" y=3 n=2"]);
    assert_eq!(all.read("SELECT x, n FROM s"), [" x=NULL n=2"]);
}

#[test]
fn the_stored_format_is_fixed() {
    let create = || Harness::new(|| view(vec!["x".to_owned()], false, Role::View));
    let (mut by_id, mut by_number, mut log) = (create(), create(), changes());
    [&mut by_id, &mut log].into_iter().for_each(|node| node.update(1, &[("a", r#"{"x": true}"#)]));
    assert_eq!(by_id.stored(), ["0161 016b0a070a017812022001"]);
    assert_eq!(log.stored(), by_id.stored());
    for _ in 0..2 {
        by_number.append(1, &[r#"{"x": true}"#]);
        by_number.restart();
    }
    assert_eq!(
        by_number.stored(),
        [
            "0200000000000000000000000000000001 016b0a070a017812022001",
            "0200000000000000010000000000000001 016b0a070a017812022001"
        ]
    );
    assert!(by_id.node.restore(&[1, b'b'], &[1, b'k', 0x0a, 9]).is_err());
}

#[test]
fn append_only_rows_are_evicted_after_keep() {
    let mut copy = Harness::new(|| expiring_view(vec!["x".to_owned()], false, Role::ViewCopy, Some(1_000)));
    copy.append(100, &[r#"{"x": 1}"#; 200]);
    copy.append(600, &[r#"{"x": 2}"#]);
    copy.restart();
    assert_eq!((copy.current().len(), copy.node.wait_ms()), (201, Some(500)));
    copy.append(1_100, &[r#"{"x": 3}"#]);
    copy.restart();
    assert_eq!(copy.current(), [" x=2", " x=3"]);
    assert_eq!(copy.read("SELECT * FROM s"), copy.current());
}
