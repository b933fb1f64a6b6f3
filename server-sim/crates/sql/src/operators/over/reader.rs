//! Reads the rows of a step, and encodes their partition keys, sort keys and function inputs.

use super::functions::Functions;
use super::row::{NUMBER_BYTES, NewRow, millis};
use super::sort_bytes;
use crate::expressions::aggregates::exact_codec;
use crate::expressions::evaluator::Evaluated;
use crate::expressions::sort_key::Direction;
use crate::logical::operator_plans::{OverFunction, OverPlan};
use crate::operators::event_time::time_of;
use crate::operators::flow::{Input, Origin};
use crate::operators::results::{NO_ROW, Results};
use crate::operators::scan::Scan;
use crate::state::state_codec;
use crate::values::Value;
use crate::values::record::Records;
use crate::values::struct_codec;
use hstream_query::engine::SqlError;
use hstreamdb_proto::sql_error::Fault;
use smallvec::SmallVec;

/// Whether a sort key starts with a time instead of the first `ORDER BY` value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Timing {
    Untimed,
    /// The time may be NULL.
    Optional,
    /// Without `ORDER BY`, the time is the row's own.
    Required,
}

#[derive(Debug)]
pub(super) struct Reader {
    /// Evaluates the partition keys, then the sort keys, then the inputs of the functions.
    scan: Scan,
    partition_keys: usize,
    directions: Vec<Direction>,
    timing: Timing,
    /// Whether later rows come first among peers, as in `ORDER BY @time DESC`.
    is_reversed: bool,
    text: String,
}

/// A row of the input. The reader reuses the buffers.
#[derive(Debug)]
pub(super) struct Incoming<'a> {
    records: &'a Records<'a>,
    row: usize,
    pub(super) id: &'a [u8],
    pub(super) partition_key: Vec<u8>,
    /// It is empty if the row has been reported as an error.
    pub(super) sort_key: Vec<u8>,
    inputs: Vec<u8>,
    is_reversed: bool,
}

impl Incoming<'_> {
    pub(super) fn is_valid(&self) -> bool {
        !self.sort_key.is_empty()
    }

    /// Sets the arrival number in the sort key.
    pub(super) fn number(&mut self, arrival: u64) {
        self.set_arrival(if self.is_reversed { !arrival } else { arrival }.to_be_bytes());
    }

    pub(super) fn set_arrival(&mut self, encoded: [u8; NUMBER_BYTES]) {
        if let Some(end) = self.sort_key.last_chunk_mut() {
            *end = encoded;
        }
    }

    pub(super) fn origin(&self) -> Origin {
        Origin { position: self.records.place(self.row), time_ms: self.records.time_ms(self.row) }
    }

    pub(super) fn parts(&self) -> NewRow<'_> {
        NewRow {
            sort_key: &self.sort_key,
            partition_key: &self.partition_key,
            id: self.id,
            inputs: &self.inputs,
            origin: self.origin(),
            key: self.records.key(self.row),
            fields: self.records.fields(self.row),
        }
    }
}

impl Reader {
    pub(super) fn new(plan: &OverPlan, timing: Timing) -> Reader {
        let mut expressions = plan.partition.clone();
        expressions.extend(plan.order.iter().map(|key| key.expression.clone()));
        for (_, function) in &plan.functions {
            match function {
                OverFunction::Offset { value, default, .. } => {
                    expressions.extend([value, default].map(Clone::clone))
                }
                OverFunction::Aggregate { inputs, .. } => expressions.extend_from_slice(inputs),
                OverFunction::RowNumber | OverFunction::Rank | OverFunction::DenseRank => {}
            }
        }
        Reader {
            scan: Scan::new(&plan.columns, None, expressions),
            partition_keys: plan.partition.len(),
            directions: plan.order.iter().map(|key| key.direction()).collect(),
            timing,
            is_reversed: plan.is_arrival_order && plan.order.iter().any(|key| key.is_descending),
            text: plan.text.clone(),
        }
    }

    /// Calls `take` for each row, and reports the errors in its values.
    ///
    /// # Errors
    /// The values take too much memory.
    pub(super) fn read(
        &mut self,
        input: &Input<'_>,
        functions: &mut Functions,
        errors: &mut Results,
        mut take: impl FnMut(&mut Incoming<'_>, &mut Results),
    ) -> Result<(), SqlError> {
        if input.batches.is_empty() {
            return Ok(());
        }
        self.scan.refresh_now();
        let records = Records::read(input.batches, None, |row, why| errors.leave_out(NO_ROW, row, why));
        let [partition_key, sort_key, inputs] = Default::default();
        let is_reversed = self.is_reversed;
        let mut incoming =
            Incoming { records: &records, row: 0, id: &[], partition_key, sort_key, inputs, is_reversed };
        self.scan.read(&records, errors, |evaluated, errors| {
            for (index, row) in evaluated.rows.iter().copied().enumerate() {
                (incoming.row, incoming.id) = (row, input.ids.get(row).map_or(&[][..], |id| id));
                match self.write_keys(evaluated, index, &mut incoming) {
                    Ok(()) => self.write_inputs(evaluated, index, functions, &mut incoming, errors),
                    Err((reason, why)) => errors.leave_out_row(reason, (&records, row), why),
                }
                take(&mut incoming, errors);
            }
            Ok(())
        })
    }

    fn write_keys(
        &self,
        evaluated: &Evaluated<'_>,
        index: usize,
        row: &mut Incoming<'_>,
    ) -> Result<(), (&'static str, Fault)> {
        row.partition_key.clear();
        row.sort_key.clear();
        for key in 0..self.partition_keys {
            state_codec::write(&mut row.partition_key, &evaluated.result(key, index));
        }
        let mut keys = (self.partition_keys..).map(|key| evaluated.result(key, index));
        let mut directions = self.directions.iter();
        if self.timing != Timing::Untimed {
            let time = match directions.next().and_then(|direction| keys.next().zip(Some(direction))) {
                Some((value, direction)) => self.time(&value, *direction).map_err(|why| ("no time", why))?,
                None => millis(row.origin()).saturating_mul(1000),
            };
            row.sort_key.extend_from_slice(&sort_bytes::of_integer(time));
        }
        for (direction, key) in directions.zip(keys) {
            if let Err(why) = key.check_digits() {
                row.sort_key.clear();
                return Err(("no sort key", why));
            }
            sort_bytes::write(&mut row.sort_key, &key, *direction);
        }
        row.sort_key.extend_from_slice(&[0; NUMBER_BYTES]);
        Ok(())
    }

    /// Converts a value to microseconds. They are negated for a descending order.
    fn time(&self, value: &Value<'_>, direction: Direction) -> Result<i64, Fault> {
        let micros = match value {
            Value::Null if self.timing == Timing::Optional => {
                return Ok(if direction.nulls_first { i64::MIN } else { i64::MAX });
            }
            Value::Timestamp(time) => time.timestamp_micros(),
            _ => time_of(value)
                .map_err(|why| why.about(format_args!("the first sort key of {} must be a time", self.text)))?
                .saturating_mul(1000),
        };
        Ok(if direction.is_descending { micros.saturating_neg() } else { micros })
    }

    fn write_inputs(
        &self,
        evaluated: &Evaluated<'_>,
        index: usize,
        functions: &mut Functions,
        row: &mut Incoming<'_>,
        errors: &mut Results,
    ) {
        row.inputs.clear();
        let mut next = self.partition_keys + self.directions.len();
        for function in functions.with_inputs() {
            let inputs = next..next + function.input_count();
            next = inputs.end;
            let values: SmallVec<[Value<'_>; 2]> =
                inputs.map(|input| evaluated.result(input, index)).collect();
            function.check(&values, row.records.place(row.row), errors);
            struct_codec::sized(&mut row.inputs, |out| {
                values.iter().for_each(|value| exact_codec::write(out, value))
            });
        }
    }
}
