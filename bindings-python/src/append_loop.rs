//! Detects a loop that spends its time waiting for one append after another.

use crate::{advice::Advice, handler_context, receipt};
use hstreamdb::AppendOutcome;
use pyo3::prelude::*;
use std::{
    cell::Cell,
    time::{Duration, Instant},
};

/// The number of consecutive appends that are judged together.
const SERIES_LENGTH: u32 = 1000;
/// The share of its time that such a loop waits.
const MIN_WAITING_SHARE: f64 = 0.8;

static USE_BATCHES: Advice = Advice::new(
    "this loop waits for the disk after each record; append_many stores a list much faster. For records that arrive \
     one at a time, use producer.submit or, with asyncio, await the appends together",
);

/// Appends of which each began after the end of the previous one.
#[derive(Clone, Copy)]
struct Series {
    began: Instant,
    appends: u32,
    waited: Duration,
    waits_since: Option<Instant>,
}

thread_local! {
    static SERIES: Cell<Option<Series>> = const { Cell::new(None) };
}

/// Notes the start of a single append, whose result comes from [`end`].
pub fn begin(py: Python<'_>) {
    // A handler has to wait for its append.
    let is_handler = || matches!(handler_context::calling_handler(py), Ok(Some(_)));
    let series = SERIES
        .get()
        .filter(|series| series.waits_since.is_none() && (series.appends < SERIES_LENGTH || !is_handler()));
    SERIES.set(series.map(|series| Series { waits_since: Some(Instant::now()), ..series }));
}

/// Returns the id of the record.
pub fn end(py: Python<'_>, outcome: AppendOutcome) -> PyResult<Py<PyAny>> {
    let now = Instant::now();
    let mut series = Series { began: now, appends: 0, waited: Duration::ZERO, waits_since: None };
    if let Some(Series { began, appends, waited, waits_since: Some(since) }) = SERIES.get() {
        if appends < SERIES_LENGTH {
            series =
                Series { began, appends: appends + 1, waited: waited + (now - since), waits_since: None };
        } else if waited > (now - began).mul_f64(MIN_WAITING_SHARE) {
            USE_BATCHES.give(py);
        }
    }
    SERIES.set(Some(series));
    receipt::only_id(py, outcome)
}
