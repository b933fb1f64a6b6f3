//! `UNION ALL`: merges several inputs.

use crate::operators::flow::{END, Input, Origin};
use crate::operators::node::{Node, Outcome};
use crate::values::record;
use hstream_query::engine::{Cause, SqlError};
use hstream_query::part_of;

/// The state key of [`Union::numbered`].
const KEY: &[u8] = &[0];

#[derive(Debug)]
pub(crate) struct Union {
    /// Whether each input is updating. If any is, so is the output.
    updating: Vec<bool>,
    /// The number of append-only rows that were given an id.
    numbered: u64,
}

impl Union {
    pub(crate) fn new(updating: Vec<bool>) -> Union {
        Union { updating, numbered: 0 }
    }
}

impl Node for Union {
    fn step(&mut self, inputs: &[Input<'_>], outcome: &mut Outcome) -> Result<i64, SqlError> {
        let has_ids = self.updating.contains(&true);
        let numbered = self.numbered;
        // The ids of different inputs must differ.
        let own_id = |input: usize, id: &[u8]| [&[input as u8], id].concat();
        let mut rows = Vec::new();
        for (number, input) in inputs.iter().enumerate() {
            rows.extend(input.batches.iter().enumerate().map(|(row, batch)| (number, row, batch)));
            input.deleted.iter().for_each(|id| outcome.rows.delete(&own_id(number, id)));
            input.settled.iter().for_each(|id| outcome.rows.settle(&own_id(number, id)));
        }
        rows.sort_by_key(|(_, _, batch)| batch.time_ms);
        // A flow has one batch for each row.
        for (number, row, batch) in rows {
            let id = has_ids.then(|| match inputs[number].ids.get(row) {
                Some(id) => own_id(number, id),
                None => {
                    self.numbered += 1;
                    let id = own_id(number, &self.numbered.to_be_bytes());
                    outcome.rows.settle(&id);
                    id
                }
            });
            let origin = Origin { position: (batch.shard, batch.lsn, batch.first), time_ms: batch.time_ms };
            let (key, fields) = record::key_and_fields(&batch.records[0]);
            outcome.rows.push(id.as_deref(), origin, key, |out| out.extend_from_slice(fields));
        }
        if self.numbered > numbered {
            outcome
                .changes
                .set(|out| out.extend_from_slice(KEY), |out| out.extend(self.numbered.to_be_bytes()));
        }
        Ok(inputs.iter().map(|input| input.watermark).min().unwrap_or(END))
    }

    fn is_repeatable(&self) -> bool {
        !self.updating.contains(&false)
    }

    fn describe(&self) -> Vec<String> {
        vec!["Merges the rows.".to_owned()]
    }

    fn restore(&mut self, _: &[u8], state: &[u8]) -> Result<bool, SqlError> {
        let count =
            state.try_into().map_err(|_| Cause::State.error("the stored state of a UNION cannot be read"))?;
        self.numbered = u64::from_be_bytes(count);
        Ok(true)
    }

    fn part(&self, part: u32, each: &mut dyn FnMut(&[u8], &[u8])) {
        if self.numbered > 0 && part_of(KEY) == part {
            each(KEY, &self.numbered.to_be_bytes());
        }
    }
}
