//! Joins of an append-only input with an updating one.

use super::*;

proptest! {
    #![proptest_config(hstream_testkit::sample::seeded())]

    #[test]
    fn a_row_sees_the_changes_up_to_its_own_step(
        shape in Shape::any().prop_filter("one side is preserved", |shape| shape.kind != JoinKind::Full),
        is_inner_table_left: bool,
        steps in prop::collection::vec((any_changes(), prop::collection::vec(any_row(), 0..15), any::<bool>()), 0..8),
    ) {
        let is_table_left = shape.kind == JoinKind::Right || shape.kind == JoinKind::Inner && is_inner_table_left;
        let mut run = Run::new(Shape { updating: [is_table_left, !is_table_left], ..shape });
        let (mut table, mut names, mut expected) = (BTreeMap::new(), 0, Vec::new());
        for (now, (changes, rows, restores)) in (0..).zip(steps) {
            let changes = Batch::changing(&mut table, changes, &mut names);
            let rows: Vec<_> = (0..).zip(rows).map(|(name, row)| Row { name, time: now, ..row }).collect();
            let current: Vec<_> = table.values().cloned().collect();
            let (batches, results) = match is_table_left {
                true => ([changes, Batch::of(&rows)], shape.model(&current, &rows)),
                false => ([Batch::of(&rows), changes], shape.model(&rows, &current)),
            };
            expected.extend(results);
            // The operator may still be busy with the rows of earlier steps.
            run.step(batches, [now + 1; 2]);
            if restores {
                run.restore();
            }
        }
        run.drain(true);
        prop_assert_eq!((run.take_sorted(), run.output), (sorted(expected.into_iter()), START + run.inputs[0]));
        prop_assert!(run.states.len() <= 1 + table.len());
    }
}

fn with_id(id: u8, row: Row) -> Row {
    Row { id: Some(id), ..row }
}

#[test]
fn results_keep_the_order_of_the_stream_and_are_not_journalled() {
    let mut run = Run::new(Shape { updating: [false, true], ..Shape::new(JoinKind::Left) });
    run.feed(&[], &[with_id(1, row(1, 1, 0))], [0; 2]);
    let results = run.feed(&[row(1, 1, 1), row(2, "null", 2), row(3, 2, 3)], &[], [3; 2]);
    assert_eq!((results, run.changes), (vec![at("l1 r1", 1), at("l2", 2), at("l3", 3)], 0));
}

#[test]
fn a_settled_row_stays_until_it_is_deleted() {
    let mut run = Run::new(Shape { updating: [false, true], ..Shape::new(JoinKind::Left) });
    run.step(
        [Batch::default(), Batch { settled: vec![1], ..Batch::of(&[with_id(1, row(1, 1, 0))]) }],
        [0; 2],
    );
    assert_eq!(run.feed(&[row(1, 1, 1)], &[], [1; 2]), [at("l1 r1", 1)]);
    run.step([Batch::default(), Batch { deleted: vec![1], ..Batch::default() }], [1; 2]);
    assert_eq!(run.feed(&[row(2, 1, 1)], &[], [1; 2]), [at("l2", 1)]);
}

#[test]
fn joins_that_cannot_be_maintained_are_refused() {
    let refusal = |plan| super::super::node(plan, Mode::Continuous).err().unwrap().text;
    for (kind, updating) in [
        (JoinKind::Right, [false, true]),
        (JoinKind::Full, [false, true]),
        (JoinKind::Left, [true, false]),
        (JoinKind::Semi, [true, false]),
        (JoinKind::Anti, [true, false]),
    ] {
        assert!(refusal(Shape { updating, ..Shape::new(kind) }.plan()).contains("is looked up once"));
    }
    assert!(refusal(Shape::new(JoinKind::Inner).plan()).ends_with("add WITHIN (INTERVAL …)"));
    let within = Shape { updating: [false, true], ..Shape::within(JoinKind::Inner, 0, 1) };
    assert!(refusal(within.plan()).ends_with("cannot have an interval"));
    let plan = Shape { updating: [true; 2], ..Shape::new(JoinKind::Inner) }.plan();
    let condition = Expression::call(Operation::Now, Vec::new());
    assert!(refusal(JoinPlan { condition, ..plan }).contains("NOW()"));
}
