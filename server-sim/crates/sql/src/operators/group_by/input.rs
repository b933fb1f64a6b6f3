//! Reads the rows of a step and adds them to their groups.

use super::rows::Rows;
use super::table::Table;
use super::window::{Late, Windows};
use crate::logical::select::{Grouping, Select};
use crate::operators::event_time::{time_in_first_release, time_of};
use crate::operators::results::{NO_ROW, Results};
use crate::operators::scan::Scan;
use crate::state::watermark::Watermark;
use crate::values::record::Records;
use hashbrown::{DefaultHashBuilder, HashSet};
use hstream_query::engine::{self, SqlError};

/// The reason under which values are counted that an aggregate rejects.
pub(super) const LEFT_OUT: &str = "left out of an aggregate";

/// The input stage of a grouped query.
#[derive(Debug)]
pub(super) struct Input {
    scan: Scan,
    /// Number of `GROUP BY` expressions.
    by: usize,
    /// The index and the text of the event-time expression.
    time: Option<(usize, String)>,
    follows_first_release: bool,
    /// Evaluates only the event time. Set if `WHERE` can drop rows.
    unfiltered: Option<Scan>,
    rows: Rows,
    /// The text of each aggregate.
    aggregates: Vec<String>,
}

/// The state that rows change.
pub(super) struct Target<'a> {
    pub(super) table: &'a mut Table,
    pub(super) windows: &'a mut Windows,
    pub(super) watermark: Option<&'a mut Watermark>,
}

/// Creates a scan that evaluates the `GROUP BY` expressions, then the aggregate inputs, then the event time.
pub(super) fn scan(select: &Select, grouping: &Grouping) -> Scan {
    let inputs = grouping.aggregates.iter().flat_map(|aggregate| &aggregate.inputs);
    let time = grouping.time.iter().map(|time| &time.expression);
    let expressions = grouping.by.iter().map(|key| &key.expression).chain(inputs).chain(time);
    let filter = select.filter.as_ref().map(|(condition, _)| condition.clone());
    Scan::new(&select.columns, filter, expressions.cloned().collect())
}

impl Input {
    pub(super) fn new(select: &Select, grouping: &Grouping) -> Input {
        let inputs: usize = grouping.aggregates.iter().map(|aggregate| aggregate.inputs.len()).sum();
        let unfiltered = grouping.time.as_ref().filter(|_| select.filter.is_some());
        Input {
            scan: scan(select, grouping),
            by: grouping.by.len(),
            time: grouping.time.as_ref().map(|time| (grouping.by.len() + inputs, time.text.clone())),
            unfiltered: unfiltered
                .map(|time| Scan::new(&select.columns, None, vec![time.expression.clone()])),
            follows_first_release: grouping.follows_first_release,
            rows: Rows::new(select.dialect).with_labelled_decimals(grouping.follows_first_release),
            aggregates: grouping.aggregates.iter().map(|aggregate| aggregate.text.clone()).collect(),
        }
    }

    pub(super) fn hasher(&self) -> DefaultHashBuilder {
        self.rows.hasher().clone()
    }

    /// Adds rows to their groups, and calls `check` whenever the table may have grown.
    ///
    /// # Errors
    /// `check` failed, or the values of the rows take too much memory.
    pub(super) fn add(
        &mut self,
        batches: &[engine::Rows<'_>],
        Target { table, windows, mut watermark }: Target<'_>,
        results: &mut Results,
        check: impl Fn(&Table) -> Result<(), SqlError>,
    ) -> Result<(), SqlError> {
        let Input { scan, by, time, follows_first_release, unfiltered, rows, aggregates } = self;
        scan.refresh_now();
        let records =
            Records::read(batches, Some(scan.named()), |row, why| results.leave_out(NO_ROW, row, why));
        let (mut groups, mut is_reported) = (Vec::new(), Vec::new());
        scan.read(&records, results, |evaluated, results| {
            let position = |index: usize| records.place(evaluated.rows[index]);
            let appended = |index: usize| i64::try_from(records.time_ms(evaluated.rows[index])).unwrap_or(0);
            let time = |index| {
                let Some((expression, text)) = time else { return Ok(appended(index)) };
                let value = evaluated.result(*expression, index);
                let time =
                    if *follows_first_release { time_in_first_release(&value) } else { time_of(&value) };
                let time = time.map_err(|why| ("no time", format!("{text}: {why}")))?;
                if let Some(watermark) = &mut watermark {
                    watermark.note(position(index).0, appended(index), time);
                }
                Ok(time)
            };
            rows.read(evaluated, *by, time, |index, (reason, why)| {
                results.leave_out(reason, position(index), why)
            });
            is_reported.clear();
            is_reported.resize(evaluated.rows.len(), false);
            for back in 0..windows.per_row() {
                windows.assign(table, rows, back, &mut groups, |index, late| {
                    // A row that is late for several windows counts once.
                    if !std::mem::replace(&mut is_reported[index], true) {
                        results.leave_out("late", position(index), late_message(late).to_owned());
                    }
                });
                table.add(evaluated, *by, &groups, |index, aggregate, why| {
                    // Report the error once: the row's other windows reject the same value.
                    if let (0, Some(aggregate)) = (back, aggregates.get(aggregate)) {
                        results.leave_out(LEFT_OUT, position(index), format!("{aggregate}: {why}"));
                    }
                });
                check(table)?;
            }
            Ok(())
        })?;
        match (unfiltered, watermark) {
            (Some(scan), Some(watermark)) => note_filtered(scan, batches, watermark),
            _ => Ok(()),
        }
    }
}

fn late_message(late: Late) -> &'static str {
    match late {
        Late::Closed => "its window has closed; WITH (GRACE = INTERVAL …) keeps windows open for longer",
        Late::Evicted => "the view has evicted its window; WITH (KEEP = INTERVAL …) keeps windows for longer",
    }
}

/// Notes the event time of the last row of each shard whose last batch had no row that satisfies `WHERE`.
fn note_filtered(
    scan: &mut Scan,
    batches: &[engine::Rows<'_>],
    watermark: &mut Watermark,
) -> Result<(), SqlError> {
    let appended = |time_ms: u64| i64::try_from(time_ms).unwrap_or(0);
    let mut shards = HashSet::new();
    let last = batches.iter().rev().filter(|batch| !batch.records.is_empty() && shards.insert(batch.shard));
    let last = last.filter(|batch| !watermark.has_row_since(batch.shard, appended(batch.time_ms)));
    let last: Vec<_> = last
        .map(|batch| engine::Rows { records: &batch.records[batch.records.len() - 1..], ..*batch })
        .collect();
    scan.refresh_now();
    // The query drops these rows, so their errors do not count.
    let records = Records::read(&last, Some(scan.named()), |_, _| ());
    scan.read(&records, &mut Results::default(), |evaluated, _| {
        for (index, row) in evaluated.rows.iter().enumerate() {
            if let Ok(time) = time_of(&evaluated.result(0, index)) {
                watermark.note_filtered(records.place(*row).0, appended(records.time_ms(*row)), time);
            }
        }
        Ok(())
    })
}
