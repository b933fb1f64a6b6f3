//! Reads the rows of a step and adds them to their groups.

use super::rows::Rows;
use super::table::Table;
use super::turns::Turns;
use super::window::{Late, Windows};
use crate::expressions::evaluator::Evaluated;
use crate::logical::select::{Grouping, Select};
use crate::operators::batches::take_front;
use crate::operators::event_time::{time_of, time_of_any_number};
use crate::operators::results::{NO_ROW, Results};
use crate::operators::scan::Scan;
use crate::state::watermark::Watermark;
use crate::values::record::{RecordPosition, Records};
use hashbrown::{DefaultHashBuilder, HashSet};
use hstream_query::engine::{self, SqlError};
use hstream_query::in_parallel;

/// Only one thread at a time changes the table, so further threads would mostly wait.
const MAX_THREADS: usize = 4;
/// With fewer chunks, waking a thread costs more than it saves.
const MIN_CHUNKS_PER_THREAD: usize = 2;
/// Threads take larger chunks than usual, because the table moves to the cache of another core with each.
const PARALLEL_CHUNK_FACTOR: usize = 4;

/// The reason under which values are counted that an aggregate rejects.
pub(super) const LEFT_OUT: &str = "left out of an aggregate";

/// The input stage of a grouped query.
#[derive(Debug)]
pub(super) struct Input {
    reader: Reader,
    /// Evaluates only the event time. Set if `WHERE` can drop rows.
    unfiltered: Option<Scan>,
    /// It stays empty. Each step fills a copy, so that an idle query keeps no buffers.
    rows: Rows,
}

/// The part of an [`Input`] that threads share.
#[derive(Debug)]
struct Reader {
    scan: Scan,
    /// Number of `GROUP BY` expressions.
    by: usize,
    /// The index and the text of the event-time expression.
    time: Option<(usize, String)>,
    any_number_is_time: bool,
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
        let reader = Reader {
            scan: scan(select, grouping),
            by: grouping.by.len(),
            time: grouping.time.as_ref().map(|time| (grouping.by.len() + inputs, time.text.clone())),
            any_number_is_time: select.rules.any_number_is_time,
            aggregates: grouping.aggregates.iter().map(|aggregate| aggregate.text.clone()).collect(),
        };
        Input {
            reader,
            unfiltered: unfiltered
                .map(|time| Scan::new(&select.columns, None, vec![time.expression.clone()])),
            rows: Rows::new(select.rules.state_format)
                .with_labelled_decimals(select.rules.labels_decimal_keys),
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
        self.reader.scan.refresh_now();
        let Input { reader, unfiltered, rows } = self;
        let rows = &mut rows.clone();
        let records = reader.records(batches, results);
        reader.scan.read(&records, results, |evaluated, results| {
            let chunk = Chunk { records: &records, evaluated };
            reader.read_keys(chunk, rows, watermark.as_deref_mut(), results);
            reader.aggregate(chunk, rows, (table, windows), results, &check)
        })?;
        match (unfiltered, watermark) {
            (Some(scan), Some(watermark)) => note_filtered(scan, batches, watermark),
            _ => Ok(()),
        }
    }

    /// Like [`Input::add`] without a watermark, on several threads if there are many rows.
    ///
    /// Each thread decodes and evaluates a chunk of its own. The chunks then enter the table in the order of their
    /// rows, so every aggregate has the same result as with one thread.
    ///
    /// # Errors
    /// The values of the rows take too much memory.
    pub(super) fn add_in_parallel(
        &mut self,
        batches: &[engine::Rows<'_>],
        (table, windows): (&mut Table, &mut Windows),
        results: &mut Results,
    ) -> Result<(), SqlError> {
        self.reader.scan.refresh_now();
        let reader = &self.reader;
        let mut rest = batches.iter().copied().collect();
        let chunk_rows = PARALLEL_CHUNK_FACTOR * reader.scan.chunk_rows();
        let chunks = std::iter::repeat_with(|| take_front(&mut rest, chunk_rows));
        let chunks: Vec<_> = chunks.take_while(|chunk| !chunk.is_empty()).collect();
        let turns = Turns::new((table, windows, results, Ok(())));
        in_parallel(MAX_THREADS.min(chunks.len() / MIN_CHUNKS_PER_THREAD), || {
            let mut rows = self.rows.clone();
            let mut errors = Results::default();
            loop {
                let mut task = turns.start();
                let Some(batches) = chunks.get(task.number) else { return };
                let records = reader.records(batches, &mut errors);
                let added =
                    reader.scan.read_in_chunks(&records, chunk_rows, &mut errors, |evaluated, errors| {
                        let chunk = Chunk { records: &records, evaluated };
                        reader.read_keys(chunk, &mut rows, None, errors);
                        let (table, windows, ..) = task.state();
                        reader.aggregate(chunk, &rows, (table, windows), errors, &|_| Ok(()))
                    });
                let (_, _, results, outcome) = task.state();
                results.take_errors(&mut errors);
                *outcome = std::mem::replace(outcome, Ok(())).and(added);
                if outcome.is_err() {
                    return;
                }
            }
        });
        turns.into_state().3
    }
}

/// Rows that satisfy `WHERE`, with the values of their expressions.
#[derive(Clone, Copy)]
struct Chunk<'a> {
    records: &'a Records<'a>,
    evaluated: &'a Evaluated<'a>,
}

impl Chunk<'_> {
    fn position(self, index: usize) -> RecordPosition {
        self.records.place(self.evaluated.rows[index])
    }

    fn append_time(self, index: usize) -> i64 {
        i64::try_from(self.records.time_ms(self.evaluated.rows[index])).unwrap_or(0)
    }
}

impl Reader {
    fn records<'a>(&self, batches: &'a [engine::Rows<'a>], results: &mut Results) -> Records<'a> {
        Records::read(batches, Some(self.scan.named()), |row, why| results.leave_out(NO_ROW, row, why))
    }

    /// Fills `rows` with the group key and the time of each row.
    fn read_keys(
        &self,
        chunk: Chunk<'_>,
        rows: &mut Rows,
        mut watermark: Option<&mut Watermark>,
        results: &mut Results,
    ) {
        let time = |index| {
            let Some((expression, text)) = &self.time else { return Ok(chunk.append_time(index)) };
            let value = chunk.evaluated.result(*expression, index);
            let time = if self.any_number_is_time { time_of_any_number(&value) } else { time_of(&value) };
            let time = time.map_err(|why| ("no time", why.about(text)))?;
            if let Some(watermark) = &mut watermark {
                watermark.note(chunk.position(index).0, chunk.append_time(index), time);
            }
            Ok(time)
        };
        rows.read(chunk.evaluated, self.by, time, |index, (reason, why)| {
            results.leave_out(reason, chunk.position(index), why)
        });
    }

    /// Adds each row to its group in each of its windows.
    fn aggregate(
        &self,
        chunk: Chunk<'_>,
        rows: &Rows,
        (table, windows): (&mut Table, &mut Windows),
        results: &mut Results,
        check: &dyn Fn(&Table) -> Result<(), SqlError>,
    ) -> Result<(), SqlError> {
        let count = chunk.evaluated.rows.len();
        let mut groups = Vec::with_capacity(count);
        let mut is_reported = vec![false; count];
        for back in 0..windows.per_row() {
            windows.assign(table, rows, back, &mut groups, |index, late| {
                // A row that is late for several windows counts once.
                if !std::mem::replace(&mut is_reported[index], true) {
                    results.leave_out("late", chunk.position(index), late_message(late).into());
                }
            });
            table.add(chunk.evaluated, self.by, &groups, |index, aggregate, why| {
                // Report the error once: the row's other windows reject the same value.
                if let (0, Some(aggregate)) = (back, self.aggregates.get(aggregate)) {
                    results.leave_out(LEFT_OUT, chunk.position(index), why.about(aggregate));
                }
            });
            check(table)?;
        }
        Ok(())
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
