//! Tests that a journal shrinks without further input.

use super::*;
use rand::RngCore as _;

const STATE_BYTES: usize = 100 << 10;

/// Replaces its one state in each step. It reports less memory than that state takes in the journal.
#[derive(Clone, Default)]
struct Noise(Arc<Mutex<Vec<u8>>>);

impl Operator for Noise {
    fn restore(&mut self, _: &[u8], state: &[u8]) -> Result<bool, SqlError> {
        *self.0.lock().unwrap() = state.to_vec();
        Ok(true)
    }

    fn step(&mut self, _: &[Rows<'_>], _: u64) -> Result<Step, SqlError> {
        let mut state = vec![0; STATE_BYTES];
        rand::rng().fill_bytes(&mut state);
        self.restore(b"k", &state)?;
        Ok(Step { changes: vec![("k".into(), Some(state.into()))], ..Step::default() })
    }

    fn part(&self, part: u32, each: &mut dyn FnMut(&[u8], &[u8])) {
        if part == part_of(b"k") {
            each(b"k", &self.0.lock().unwrap());
        }
    }

    fn held_bytes(&self) -> usize {
        0
    }
}

#[tokio::test(start_paused = true)]
async fn a_journal_shrinks_when_its_run_is_idle_restarted_or_ended_and_then_needs_no_timer() {
    // A blocking task keeps the clock from advancing while the store's thread writes.
    let (_running, ended) = std::sync::mpsc::channel::<()>();
    tokio::task::spawn_blocking(move || ended.recv());
    for case in ["idle", "restarted", "ended"] {
        let (harness, state) = (Harness::new(ProducerLimits::default()).await, Noise::default());
        let begin = async |number, state: &Noise| {
            Run::begin(harness.start(number, &harness.log), Box::new(state.clone())).await.unwrap()
        };
        let versions = async || harness.log.measure(JOURNAL, 0).await.unwrap().bytes as usize / STATE_BYTES;
        // A backup keeps the journal during the steps.
        let (start, backup) = (harness.start(1, &harness.log), Duration::from_secs(1 << 30));
        let gate = start.standstill.clone();
        drop(gate.begin(backup).await);
        let mut run = Run::begin(start, Box::new(state.clone())).await.unwrap();
        for _ in 0..5 {
            run.step(Vec::new()).await.unwrap();
        }
        assert!(versions().await >= 5, "{case}");
        drop(gate.begin(Duration::ZERO).await);
        if case == "restarted" {
            run = begin(2, &Noise::default()).await;
        }
        if case == "ended" {
            run.end().await.unwrap();
        } else {
            for _ in 0..PARTS {
                let Some(due) = run.next_shrink() else { break };
                tokio::time::advance(due.saturating_duration_since(tokio::time::Instant::now())).await;
                run.shrink().await.unwrap();
            }
            assert_eq!(run.next_shrink(), None, "{case}");
        }
        assert_eq!(versions().await, 1, "{case}");
        let restored = Noise::default();
        begin(3, &restored).await;
        assert!(*restored.0.lock().unwrap() == *state.0.lock().unwrap(), "{case}");
    }
}

/// Has random rows, all in one part.
struct Skewed(u32);

impl Skewed {
    const ROWS: u64 = 3000;
    const BYTES: usize = Self::ROWS as usize * 200;
}

impl Operator for Skewed {
    fn restore(&mut self, _: &[u8], _: &[u8]) -> Result<bool, SqlError> {
        Ok(true)
    }

    fn step(&mut self, _: &[Rows<'_>], _: u64) -> Result<Step, SqlError> {
        Ok(Step::default())
    }

    fn part(&self, part: u32, each: &mut dyn FnMut(&[u8], &[u8])) {
        let mut row = [0; 200];
        for key in (0..Self::ROWS).take_while(|_| part == self.0) {
            rand::rng().fill_bytes(&mut row);
            each(&key.to_be_bytes(), &row);
        }
    }

    fn held_bytes(&self) -> usize {
        Self::BYTES
    }
}

#[tokio::test]
async fn the_estimate_of_a_rewrite_does_not_assume_equal_parts() {
    for part in [0, PARTS - 1] {
        let harness = Harness::new(ProducerLimits::default()).await;
        let mut run = Run::begin(harness.start(1, &harness.log), Box::new(Skewed(part))).await.unwrap();
        let estimate = run.rewrite_bytes().unwrap();
        assert!(estimate.abs_diff(Skewed::BYTES) < Skewed::BYTES / 5, "part {part}: {estimate}");
    }
}
