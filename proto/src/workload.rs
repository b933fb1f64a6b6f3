//! A consumer's description of its application, from which the server schedules records and explains waits.
//!
//! It is encoded like the [`directives`], with one kind per field. A server that lacks them skips them.

use crate::api::RecordId;
use crate::directives;

const ACTIVITY: u32 = 29;
const OVERDUE_CALLS: u32 = 30;
const BACKLOG: u32 = 31;
const BUSY_LANES: u32 = 32;
const CALL_RECORDS: u32 = 33;
const FAILURE_COST: u32 = 34;
const HAS_SKIPPED: u32 = 35;
const EXCUSED_FAILURES: u32 = 45;

/// The state of an application.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Activity {
    /// The consumer has not reported one.
    #[default]
    Unknown = 0,
    /// It waits for records, and none is buffered.
    Idle = 1,
    /// It waits for further records to fill a batch.
    Filling = 2,
    /// It does not ask for records, or all its handlers are running.
    Busy = 3,
    /// It is paused.
    Paused = 4,
    /// A handler is idle, because every buffered record waits for its lane.
    Ordered = 5,
    /// Like [`Ordered`](Self::Ordered), and those records fill the buffer.
    Crowded = 6,
    /// It starts no further record. This is final.
    Stopping = 7,
}

/// The records that an application processes one call at a time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Lanes {
    /// Those of a shard.
    Shards = 1,
    /// Those of a key.
    Keys = 2,
}

/// The description. A call begins with the default.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Workload {
    /// The state of the application.
    pub activity: Activity,
    /// The number of handler calls that have exceeded their time limit and have not ended.
    pub overdue_calls: u64,
    /// Set while records queue for their lane. It allows the server to limit each lane.
    pub backlog: Option<Lanes>,
    /// With a backlog, the number of lanes that have a running call.
    pub busy_lanes: u64,
    /// The most records that one call takes, or 0 if it takes a batch as delivered.
    pub call_records: u64,
    /// The handler time of a failed record, as a multiple of that of a successful one. 0 counts as 1.
    pub failure_cost: u64,
    /// Whether records of failed calls are left to their ack timeout.
    pub has_skipped: bool,
    /// Retries with up to this many failed attempts succeed, so they need not be divided.
    pub excused_failures: u64,
}

impl Workload {
    /// The largest number of entries that a change takes.
    pub const MAX_ENTRIES: usize = 8;

    fn fields(self) -> [(u32, u64); Self::MAX_ENTRIES] {
        [
            (ACTIVITY, self.activity as u64),
            (OVERDUE_CALLS, self.overdue_calls),
            (BACKLOG, self.backlog.map_or(0, |lanes| lanes as u64)),
            (BUSY_LANES, self.busy_lanes),
            (CALL_RECORDS, self.call_records),
            (FAILURE_COST, self.failure_cost),
            (HAS_SKIPPED, u64::from(self.has_skipped)),
            (EXCUSED_FAILURES, self.excused_failures),
        ]
    }

    /// Encodes the fields that differ from `earlier` as entries of the id list.
    pub fn changes_from(self, earlier: Workload) -> impl Iterator<Item = RecordId> {
        let changed = self.fields().into_iter().zip(earlier.fields()).filter(|(new, old)| new != old);
        changed.map(|((batch_index, argument), _)| RecordId {
            shard_id: 0,
            batch_id: argument.saturating_add(1),
            batch_index,
        })
    }

    /// Applies the changes among the directives of a message.
    pub fn update(&mut self, ids: &[RecordId]) {
        use Activity::{Busy, Crowded, Filling, Idle, Ordered, Paused, Stopping};
        for (entry, _) in directives::groups(ids) {
            let argument = entry.batch_id.saturating_sub(1);
            match entry.batch_index {
                ACTIVITY if self.activity != Stopping => {
                    let mut known = [Idle, Filling, Busy, Paused, Ordered, Crowded, Stopping].into_iter();
                    self.activity = known.find(|activity| *activity as u64 == argument).unwrap_or_default();
                }
                OVERDUE_CALLS => self.overdue_calls = argument,
                BACKLOG => {
                    self.backlog =
                        [Lanes::Shards, Lanes::Keys].into_iter().find(|lanes| *lanes as u64 == argument);
                }
                BUSY_LANES => self.busy_lanes = argument,
                CALL_RECORDS => self.call_records = argument,
                FAILURE_COST => self.failure_cost = argument,
                HAS_SKIPPED => self.has_skipped = argument > 0,
                EXCUSED_FAILURES => self.excused_failures = argument,
                _ => {}
            }
        }
    }
}
