//! Tests of a state whose keys share a journal part.

use super::{Harness, JOURNAL, SOURCES, batch_of};
use crate::engine::{Operator, Rows, SqlError, Step};
use crate::run::Run;
use crate::state_table::part_of;
use crate::stopped_view::StoppedView;
use hstream_store::ReadLimits;
use hstream_store::producer_table::ProducerLimits;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Adds an entry for each batch, and removes that of an earlier batch after every third.
#[derive(Default, Clone)]
struct Batches(Arc<Mutex<BTreeMap<Vec<u8>, Vec<u8>>>>);

impl Operator for Batches {
    fn restore(&mut self, key: &[u8], state: &[u8]) -> Result<bool, SqlError> {
        self.0.lock().insert(key.to_vec(), state.to_vec());
        Ok(true)
    }

    fn step(&mut self, rows: &[Rows<'_>], _: u64) -> Result<Step, SqlError> {
        let (mut step, mut entries) = (Step::default(), self.0.lock());
        for lsn in rows.iter().map(|rows| rows.lsn) {
            let key = lsn.to_be_bytes().to_vec();
            entries.insert(key.clone(), vec![1]);
            step.changes.push((key.into(), Some(vec![1].into())));
            if lsn % 3 == 0 {
                step.changes.extend(entries.pop_first().map(|(key, _)| (key.into(), None)));
            }
        }
        Ok(step)
    }

    fn part(&self, part: u32, each: &mut dyn FnMut(&[u8], &[u8])) {
        self.0
            .lock()
            .iter()
            .filter(|(key, _)| part_of(key) == part)
            .for_each(|(key, state)| each(key, state));
    }

    fn held_bytes(&self) -> usize {
        self.0.lock().len() * 9
    }
}

#[tokio::test]
async fn a_part_that_is_rewritten_in_pieces_survives_trims_and_restarts() {
    let harness = Harness::new(ProducerLimits::default()).await;
    let (log, [source, _]) = (&harness.log, SOURCES);
    for number in 1..=3 {
        let (live, trim_point) = (Batches::default(), log.trim_point(JOURNAL).unwrap());
        let mut run = Run::begin(harness.start(number, log), Box::new(live.clone())).await.unwrap();
        for _ in 0..50 {
            let lsn = log.append(source, batch_of(&["a".into()])).await.unwrap().lsn;
            let read =
                log.read(source, lsn, ReadLimits { max_batches: 1, max_bytes: 1 << 20 }).await.unwrap();
            run.step(read.batches.into_iter().map(|batch| (source, batch)).collect()).await.unwrap();
            let restored = Batches::default();
            StoppedView::load(log.clone(), JOURNAL, Box::new(restored.clone())).await.unwrap();
            assert_eq!(*restored.0.lock(), *live.0.lock());
        }
        assert!(log.trim_point(JOURNAL).unwrap() > trim_point);
        let parts: Vec<u32> = live.0.lock().keys().map(|key| part_of(key)).collect();
        assert!(parts.chunk_by(PartialEq::eq).any(|shared| shared.len() > 10), "{parts:?}");
    }
}
