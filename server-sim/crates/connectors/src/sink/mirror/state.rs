//! The state of a mirror's run.

use super::lanes::Lanes;
use super::position::{MirrorPosition, Saver, Unconfirmed};
use super::table::{Condition, Table};
use crate::airbyte::{Rejected, StreamName};
use crate::error_stream::ErrorStream;
use crate::fencing::Fencing;
use crate::process::Process;
use crate::run::{Failure, Run};
use crate::sink::limits::Limits;
use crate::sink::pending_states::{Amount, StreamProgress};
use crate::sink::rejected::error_stream_of;
use crate::sink::stall_timer::StallTimer;
use crate::source_schemas::SourceSchemas;
use hstream_records::commit_log::Uncaptured;
use std::collections::HashMap;
use std::sync::Arc;
use tokio::time::Instant;

/// The input since the last state.
#[derive(Debug, Default)]
pub(super) struct Transaction {
    pub began: Option<Instant>,
    pub amount: Amount,
    pub moved: StreamProgress,
}

/// One run with its process.
pub(super) struct Mirror<'a> {
    pub run: &'a Run,
    pub sources: &'a SourceSchemas,
    pub process: &'a mut Process,
    pub saver: &'a Saver,
    pub stall_timer: &'a StallTimer,
    pub limits: Limits,
    /// A table keeps its index for the whole run.
    pub tables: Vec<Table>,
    /// The index of each table, by its name in the source.
    pub by_name: HashMap<String, usize>,
    pub lanes: Lanes,
    /// The positions of the tables that this run has not met yet. `None` until the destination has reported them.
    pub start: Option<MirrorPosition>,
    /// The destination's reports about such tables.
    pub early_reports: HashMap<StreamName, (Condition, MirrorPosition)>,
    /// The input that is not written yet.
    pub buffer: Vec<u8>,
    pub open: Transaction,
    pub unconfirmed: Unconfirmed,
    /// Whether the current commit ends inside a transaction of the source.
    pub is_partial: bool,
    /// The time of that commit in Unix microseconds.
    pub commit_time_us: i64,
    /// The condition of the tables in sync while the source delivers no changes.
    pub source_stop: Option<Condition>,
    /// The time at which the destination gets all conditions again.
    pub conditions_due: Instant,
    /// Whether tables are held because of a restore.
    pub is_restored: bool,
    pub uncaptured: Vec<Uncaptured>,
    /// `None` until the destination has the list.
    pub uncaptured_hash: Option<u64>,
    pub errors: ErrorStream,
    /// The rejected records that are not in the error stream yet.
    pub rejected: Vec<Rejected>,
    pub reported_failure: Option<Failure>,
}

impl<'a> Mirror<'a> {
    pub fn new(
        run: &'a Run,
        sources: &'a SourceSchemas,
        fencing: Arc<Fencing>,
        process: &'a mut Process,
        (saver, stall_timer): (&'a Saver, &'a StallTimer),
    ) -> Mirror<'a> {
        process.input.enlarge();
        let state_every = &run.settings.state_every;
        let limits = Limits::new(state_every, &run.settings.rotate_after);
        Mirror {
            run,
            sources,
            process,
            saver,
            stall_timer,
            limits: limits.declared(&sources.definition.extension, true, state_every),
            tables: Vec::new(),
            by_name: HashMap::new(),
            lanes: Lanes::new(run.records.clone()),
            start: None,
            early_reports: HashMap::new(),
            buffer: Vec::new(),
            open: Transaction::default(),
            unconfirmed: Unconfirmed::default(),
            is_partial: false,
            commit_time_us: 0,
            source_stop: None,
            conditions_due: Instant::now(),
            is_restored: false,
            uncaptured: Vec::new(),
            uncaptured_hash: None,
            errors: error_stream_of(run, fencing),
            rejected: Vec::new(),
            reported_failure: None,
        }
    }

    /// Whether the open transaction has reached the limits of `state_every`.
    pub fn is_state_due(&self) -> bool {
        self.open.began.is_some_and(|began| self.limits.state_due(self.open.amount, began) <= Instant::now())
    }
}
