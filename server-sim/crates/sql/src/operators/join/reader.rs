//! Evaluates the key and the time of the rows of one input.

use super::action::{DELETE, SET, SET_WITHOUT_KEY};
use super::columns::narrow;
use super::keys::KeyHasher;
use super::row::Row;
use crate::logical::operator_plans::JoinPlan;
use crate::operators::event_time::time_of;
use crate::operators::flow::{Input, Origin};
use crate::operators::results::{NO_ROW, Results};
use crate::operators::scan::Scan;
use crate::values::record::Records;
use hstream_query::engine::SqlError;
use hstreamdb_proto::sql_error::Fault;

/// A row of the input.
#[derive(Debug)]
pub(super) struct Arrival<'a> {
    pub(super) row: Row<'a>,
    /// The hash of the key. `None` if a value of the key is NULL or has failed.
    pub(super) hash: Option<u64>,
    /// `false` if the event time is NULL or invalid.
    pub(super) has_time: bool,
}

/// The input stage of one side.
#[derive(Debug)]
pub(super) struct Reader {
    /// Evaluates the keys, and then the event time.
    scan: Scan,
    side: usize,
    keys: usize,
    has_interval: bool,
    has_event_time: bool,
    name: String,
    hasher: KeyHasher,
}

impl Reader {
    pub(super) fn new(plan: &JoinPlan, side: usize, hasher: &KeyHasher) -> Reader {
        let index = side;
        let side = &plan.sides[side];
        let time = side.time.as_ref().filter(|_| plan.interval_ms.is_some());
        let mut expressions: Vec<_> = side.keys.iter().chain(time).cloned().collect();
        let columns = narrow(&plan.columns, &mut expressions);
        Reader {
            scan: Scan::new(&columns, None, expressions),
            side: index,
            keys: side.keys.len(),
            has_interval: plan.interval_ms.is_some(),
            has_event_time: time.is_some(),
            name: side.name.clone(),
            hasher: hasher.clone(),
        }
    }

    /// Calls `each` with the rows of an input. Without an interval, their time is 0.
    ///
    /// # Errors
    /// The values of the keys take too much memory.
    pub(super) fn read(
        &mut self,
        input: &Input<'_>,
        errors: &mut Results,
        mut each: impl FnMut(Arrival<'_>, &mut Results),
    ) -> Result<(), SqlError> {
        if input.batches.is_empty() {
            return Ok(());
        }
        self.scan.refresh_now();
        errors.failed.iter_mut().for_each(|failed| failed.input = self.side);
        let records = Records::read(input.batches, None, |row, why| errors.leave_out(NO_ROW, row, why));
        let mut key = Vec::new();
        self.scan.read(&records, errors, |evaluated, errors| {
            for (index, &row) in evaluated.rows.iter().enumerate() {
                let origin = Origin { position: records.place(row), time_ms: records.time_ms(row) };
                let hash =
                    self.hasher.encode((0..self.keys).map(|key| evaluated.result(key, index)), &mut key);
                let time = if self.has_event_time {
                    let value = Some(evaluated.result(self.keys, index)).filter(|value| !value.is_null());
                    let report = |why: Fault| {
                        errors.leave_out(
                            "no time",
                            origin.position,
                            why.about(format_args!("the time of {}", self.name)),
                        );
                    };
                    value.and_then(|value| time_of(&value).map_err(report).ok())
                } else {
                    Some(if self.has_interval { origin.time_ms.try_into().unwrap_or(i64::MAX) } else { 0 })
                };
                let row = Row {
                    time: time.unwrap_or(0),
                    origin,
                    id: input.ids.get(row).map_or(&[], |id| id),
                    key: if hash.is_some() { &key } else { &[] },
                    partition_key: records.key(row).as_bytes(),
                    fields: records.fields(row),
                };
                each(Arrival { row, hash, has_time: time.is_some() }, errors);
            }
            Ok(())
        })
    }

    /// Calls `each` with the changes of an updating input, and with the hashes of their keys. Deletions get the origin
    /// `now`.
    ///
    /// A settled row needs no action: it can still gain partners, and a view can still evict it.
    ///
    /// # Errors
    /// As [`Reader::read`].
    pub(super) fn read_changes(
        &mut self,
        (input, now): (&Input<'_>, Origin),
        errors: &mut Results,
        mut each: impl FnMut(u64, &Row<'_>),
    ) -> Result<(), SqlError> {
        self.read(input, errors, |Arrival { row, hash, .. }, _| {
            each(hash.unwrap_or(0), &Row { time: hash.map_or(SET_WITHOUT_KEY, |_| SET), ..row });
        })?;
        input.deleted.iter().for_each(|id| each(0, &Row { time: DELETE, origin: now, id, ..Row::EMPTY }));
        Ok(())
    }
}
