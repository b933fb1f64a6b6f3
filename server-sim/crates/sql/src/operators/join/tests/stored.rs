//! The stored format. `format-1.txt` must never change, because journals contain such entries.
//!
//! It has a section for each form of join: the entries after a step, and then the results that were still to come. All
//! but the join by event time stopped within a search.

use super::*;
use bytes::Bytes;

/// The operator of each section with its entries, not yet restored, and the expected results.
fn sections() -> Vec<(Run, &'static str)> {
    let within = Shape::within(JoinKind::Full, -10, 10);
    let shapes = [
        within,
        Shape { event_time: [true; 2], ..within },
        Shape { updating: [false, true], ..Shape::new(JoinKind::Left) },
        Shape { updating: [true; 2], ..Shape::new(JoinKind::Full) },
    ];
    let sections: Vec<_> = include_str!("format-1.txt").split("# ").skip(1).collect();
    assert_eq!(sections.len(), shapes.len());
    let sections = shapes.into_iter().zip(sections).map(|(shape, section)| {
        let (entries, results) = section.split_once("results: ").unwrap();
        let entries = entries.lines().skip(1).map(|line| line.split_once(' ').unwrap());
        let states = entries.map(|(key, state)| (unhex(key), unhex(state))).collect();
        (Run { states, ..Run::new(shape) }, results.trim_end())
    });
    sections.collect()
}

fn unhex(text: &str) -> Bytes {
    (0..text.len()).step_by(2).map(|start| u8::from_str_radix(&text[start..start + 2], 16).unwrap()).collect()
}

/// Ends the inputs. Returns the results with their times or ids.
fn finish(run: &mut Run) -> String {
    run.step(Default::default(), [END; 2]);
    run.drain(false);
    let appended = run.results.iter().map(|(names, time)| format!("{names} at {time}"));
    let current = run.current.iter().map(|(id, names)| format!("{names} as {id:?}"));
    appended.chain(current).collect::<Vec<_>>().join("; ")
}

#[test]
fn stored_entries_are_restored_and_written_again_unchanged() {
    for (mut run, expected) in sections() {
        run.states.iter().for_each(|(key, state)| assert!(run.node.restore(key, state).unwrap()));
        assert_eq!(run.parts(), run.states);
        assert_eq!(finish(&mut run), expected);
    }
}

#[test]
fn a_later_version_and_damaged_entries_are_refused() {
    for (run, _) in sections() {
        let restores = |changed: &Bytes, value: &[u8]| {
            let mut node = run.shape.node();
            run.states
                .iter()
                .all(|(key, state)| node.restore(key, if key == changed { value } else { state }).is_ok())
        };
        for (key, state) in &run.states {
            assert!(restores(key, state));
            match key[0] {
                0 => assert!(!restores(key, &[&[2], &state[1..]].concat())),
                2 => assert!(!restores(key, &[1; 33])),
                _ => assert!(!restores(key, &state[..state.len() - 1])),
            }
        }
    }
}
