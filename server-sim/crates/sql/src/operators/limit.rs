//! Ends a continuous query after a number of results.

use bytes::Bytes;
use hstream_query::engine::{Cause, Holdup, Operator, Rows, ShardProgress, SqlError, Step};
use hstream_query::part_of;
use std::time::Duration;

/// The key of the number of emitted results. No key of a group or of a pipeline starts with this byte.
const KEY: &[u8] = &[0x10];

/// `LIMIT` over another operator.
pub(crate) struct Limit {
    input: Box<dyn Operator>,
    limit: u64,
    emitted: u64,
}

impl Limit {
    pub(crate) fn new(input: Box<dyn Operator>, limit: u64) -> Limit {
        Limit { input, limit, emitted: 0 }
    }
}

impl Operator for Limit {
    fn restore(&mut self, key: &[u8], state: &[u8]) -> Result<bool, SqlError> {
        if key != KEY {
            return self.input.restore(key, state);
        }
        let count = state
            .try_into()
            .map_err(|_| Cause::State.error("the stored row count of this query cannot be read"))?;
        self.emitted = u64::from_be_bytes(count);
        Ok(true)
    }

    fn step(&mut self, rows: &[Rows<'_>], watermark_ms: u64) -> Result<Step, SqlError> {
        if self.is_finished() {
            return Ok(Step::default());
        }
        let mut step = self.input.step(rows, watermark_ms)?;
        step.results.truncate(usize::try_from(self.limit - self.emitted).unwrap_or(usize::MAX));
        if !step.results.is_empty() {
            self.emitted += step.results.len() as u64;
            step.changes
                .push((Bytes::from_static(KEY), Some(Bytes::copy_from_slice(&self.emitted.to_be_bytes()))));
        }
        Ok(step)
    }

    fn is_finished(&self) -> bool {
        self.emitted >= self.limit
    }

    fn due_ms(&self) -> Option<u64> {
        self.input.due_ms().filter(|_| !self.is_finished())
    }

    fn clock_due_ms(&self) -> Option<u64> {
        self.input.clock_due_ms().filter(|_| !self.is_finished())
    }

    fn holdup(&mut self) -> Option<Holdup> {
        self.input.holdup()
    }

    fn pace(&self) -> Duration {
        self.input.pace()
    }

    fn observe_commit(&mut self, is_open: bool) {
        self.input.observe_commit(is_open);
    }

    fn observe_shards(&mut self, shards: &[ShardProgress]) {
        self.input.observe_shards(shards);
    }

    fn is_busy(&self) -> bool {
        !self.is_finished() && self.input.is_busy()
    }

    fn needs_time_order(&self) -> bool {
        self.input.needs_time_order()
    }

    fn leading_sources(&self) -> Vec<usize> {
        self.input.leading_sources()
    }

    fn max_step_rows(&self) -> usize {
        self.input.max_step_rows()
    }

    fn part(&self, part: u32, each: &mut dyn FnMut(&[u8], &[u8])) {
        self.input.part(part, each);
        if self.emitted > 0 && part_of(KEY) == part {
            each(KEY, &self.emitted.to_be_bytes());
        }
    }

    fn held_bytes(&self) -> usize {
        self.input.held_bytes()
    }
}

#[cfg(test)]
mod tests {
    use crate::testing::{States, batch, change, object, operator, restarted, values};

    #[test]
    fn a_query_ends_at_its_limit_across_a_restart() {
        let (text, mut states) = ("SELECT n FROM s WHERE n > 0 EMIT CHANGES LIMIT 3", States::new());
        let rows = [0, 1, 2].map(|n| object(&format!(r#"{{"n": {n}}}"#)));
        let mut first = operator(text);
        let step = first.step(&[batch(&rows)], 0).unwrap();
        assert_eq!(step.results.iter().map(values).collect::<String>(), " 1 2");
        assert!(!first.is_finished());
        change(&mut states, step);
        let mut second = restarted(operator(text), &*first, &states);
        assert_eq!(
            second.step(&[batch(&rows)], 0).unwrap().results.iter().map(values).collect::<String>(),
            " 1"
        );
        assert!(second.is_finished());
        assert_eq!(second.step(&[batch(&rows)], 0).unwrap().results, []);
    }
}
