//! The outcomes of appended records, for `ts/outcome.ts`.

use hstreamdb::AppendOutcome;
use napi_derive::napi;
use parking_lot::Mutex;

use crate::errors::to_json;
use crate::numbers::{Numbers, offset};
use crate::port::Port;

/// An error of the records `start..end` of a call.
#[napi(object, object_from_js = false)]
pub struct RangeError {
    pub start: u32,
    pub end: u32,
    /// JSON as in `errors.rs`.
    pub error: String,
}

/// The outcome of every record of a call.
#[napi(object, object_from_js = false)]
pub struct Appended {
    /// Three numbers per record; zeros where an error covers the record.
    pub ids: Numbers<u64>,
    pub errors: Vec<RangeError>,
}

impl Appended {
    /// Joins the outcomes of consecutive records.
    pub fn of(outcomes: impl IntoIterator<Item = AppendOutcome>) -> Self {
        let mut ids = Vec::new();
        let mut errors = Vec::new();
        for outcome in outcomes {
            let first = ids.len() / 3;
            ids.extend(outcome.ids.iter().flat_map(|id| {
                id.map_or([0; 3], |id| [id.shard_id, id.batch_id, u64::from(id.batch_index)])
            }));
            errors.extend(outcome.errors.iter().map(|(range, error)| RangeError {
                start: offset(first + range.start),
                end: offset(first + range.end),
                error: to_json(error),
            }));
        }
        Appended { ids: ids.into(), errors }
    }
}

/// Collects the outcomes of the posts of one native call, and sends them when the last post drops it.
pub struct Response {
    port: Port,
    to: f64,
    outcomes: Mutex<Vec<(usize, AppendOutcome)>>,
}

impl Response {
    pub fn new(port: Port, to: f64) -> Self {
        Response { port, to, outcomes: Mutex::default() }
    }

    /// Adds the outcome of the post that begins with the record `first`.
    pub fn add(&self, first: usize, outcome: AppendOutcome) {
        self.outcomes.lock().push((first, outcome));
    }
}

impl Drop for Response {
    fn drop(&mut self) {
        let mut outcomes = std::mem::take(self.outcomes.get_mut());
        outcomes.sort_by_key(|(first, _)| *first);
        self.port.notify(self.to, move || Appended::of(outcomes.into_iter().map(|(_, outcome)| outcome)));
    }
}
