//! Joins of two updating inputs.

use super::*;

proptest! {
    #![proptest_config(hstream_testkit::sample::seeded())]

    #[test]
    fn the_results_equal_a_nested_loop_over_the_current_rows(
        shape in Shape::any(),
        steps in prop::collection::vec(([any_changes(), any_changes()], any::<bool>(), any::<bool>()), 0..8),
    ) {
        let mut run = Run::new(Shape { updating: [true; 2], ..shape });
        let (mut left, mut right, mut names) = (BTreeMap::new(), BTreeMap::new(), 0);
        for ([one, other], drains, restores) in steps {
            let batches = [Batch::changing(&mut left, one, &mut names), Batch::changing(&mut right, other, &mut names)];
            run.step(batches, [0; 2]);
            if drains {
                run.drain(restores);
                let [left, right] = [&left, &right].map(|table| table.values().cloned().collect::<Vec<_>>());
                prop_assert_eq!(sorted(run.current.values().cloned()), shape.model(&left, &right));
            }
        }
        let deletions = Batch { deleted: (0..30).collect(), ..Batch::default() };
        run.step([deletions.clone(), deletions], [0; 2]);
        run.drain(false);
        prop_assert!(run.current.is_empty() && run.states.len() <= 1);
    }
}
