//! `VALUES`: emits constant rows once.

use crate::operators::flow::{END, Input, Origin};
use crate::operators::node::{InterimRows, Mode, Node, Outcome};
use crate::values::record;
use bytes::Bytes;
use hstream_query::engine::SqlError;
use hstream_query::part_of;

/// The state key that says that the rows were emitted.
const KEY: &[u8] = &[0];

/// In a continuous query the rows are an updating flow, so that a join looks them up like those of a view. The input
/// only gives the time.
#[derive(Debug)]
pub(crate) struct Values {
    records: Vec<Bytes>,
    mode: Mode,
    is_emitted: bool,
}

impl Values {
    pub(crate) fn new(records: Vec<Bytes>, mode: Mode) -> Values {
        Values { records, mode, is_emitted: false }
    }
}

impl Node for Values {
    fn step(&mut self, inputs: &[Input<'_>], outcome: &mut Outcome) -> Result<i64, SqlError> {
        let now = inputs[0].watermark;
        let is_continuous = self.mode == Mode::Continuous;
        if !std::mem::replace(&mut self.is_emitted, true) {
            self.emit_current(part_of(KEY), if is_continuous { now } else { 0 }, outcome)?;
            outcome.changes.set(|out| out.extend_from_slice(KEY), |_| ());
        }
        Ok(if is_continuous { now } else { END })
    }

    fn emit_current(&self, part: u32, time_ms: i64, outcome: &mut Outcome) -> Result<(), SqlError> {
        if part == part_of(KEY) {
            for (number, row) in (0_u32..).zip(&self.records) {
                let id = number.to_be_bytes();
                let (_, fields) = record::key_and_fields(row);
                let id = (self.mode == Mode::Continuous).then_some(&id[..]);
                outcome.rows.push(id, Origin::at(time_ms), "", |out| out.extend_from_slice(fields));
            }
        }
        Ok(())
    }

    /// No row ever has a previous version.
    fn emits_old_rows(&self) -> bool {
        true
    }

    fn interim_rows(&self, _: InterimRows) -> InterimRows {
        InterimRows::Never
    }

    fn describe(&self) -> Vec<String> {
        vec![match self.records.len() {
            1 => "Starts with one constant row.".to_owned(),
            rows => format!("Starts with {rows} constant rows."),
        }]
    }

    fn restore(&mut self, _: &[u8], _: &[u8]) -> Result<bool, SqlError> {
        self.is_emitted = true;
        Ok(true)
    }

    fn part(&self, part: u32, each: &mut dyn FnMut(&[u8], &[u8])) {
        if self.is_emitted && part_of(KEY) == part {
            each(KEY, &[]);
        }
    }
}
