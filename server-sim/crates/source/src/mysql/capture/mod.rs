//! Runs a `read`: follows the binlog, and takes the snapshots that are due.

mod copying;
mod following;
mod start;

use super::{
    binlog::Interruption,
    config::Config,
    gaps::{self, Gaps},
    gtid::Gtids,
    origin::Origin,
    position::Position,
    prepared::Prepared,
    roster::Roster,
    table::TableState,
    timeline::{self, Timeline},
    transaction::Transactions,
};
use crate::{catalog::StreamName, emitter::Emitter, quiet::QuietPeriod, state::State};
use hstream_airbyte::failure::Failure;
use serde_json::json;
use std::time::{Duration, Instant};
use tokio::sync::watch;

/// Interval between looks at the tables, for repairs that the log does not show.
const REFRESH_INTERVAL: Duration = Duration::from_secs(60);

struct Capture<'a> {
    origin: Origin<'a>,
    roster: Roster,
    position: Position,
    timeline: Timeline,
    /// It stays open during snapshots, because a server finds a GTID only by reading its file from the start.
    reader: Option<Transactions>,
    /// While the position has no GTIDs: those that this run has read, and a later position that has them.
    read_gtids: Gtids,
    with_gtids: Option<Position>,
    gaps: Gaps,
    prepared: Prepared,
    emitter: Emitter,
    /// The last state that the runtime has saved. Under a runtime without confirmations, the run ends with the log.
    confirmed: Option<watch::Receiver<State>>,
    saved_at: Instant,
    /// The interval after which the next state is due, if the position has moved.
    save_interval: Option<Duration>,
    refresh_at: Option<Instant>,
    snapshot_at: Option<Instant>,
    quiet: QuietPeriod,
    has_warned_of_statements: bool,
}

pub async fn read(config: &Config, selected: &[StreamName], state: &State) -> Result<(), Failure> {
    config.selection.omitted.restore(state);
    let mut capture = Capture::start(config, selected, state).await?;
    while let Err(interruption) = capture.run().await {
        capture.emitter.flush()?;
        capture.recover(interruption).await?;
    }
    capture.save()
}

fn is_due(time: Option<Instant>) -> bool {
    time.is_some_and(|time| time <= Instant::now())
}

impl Capture<'_> {
    async fn run(&mut self) -> Result<(), Interruption> {
        loop {
            if is_due(self.snapshot_at) {
                self.take_snapshot().await?;
                self.plan_snapshot()?;
            } else if self.confirmed.is_some() {
                self.follow().await?;
            } else {
                self.catch_up().await?;
                let Some(time) = self.snapshot_at else { return Ok(()) };
                tokio::time::sleep_until(time.into()).await;
            }
        }
    }

    fn plan_snapshot(&mut self) -> Result<(), Failure> {
        self.snapshot_at =
            self.roster.next_snapshot_at().map(|due| self.quiet.end().map_or(due, |end| end.max(due)));
        if self.snapshot_at.is_none() { self.quiet.clear() } else { Ok(()) }
    }

    fn refresh_within(&mut self, delay: Duration) {
        let time = Instant::now() + delay;
        self.refresh_at = Some(self.refresh_at.map_or(time, |planned| planned.min(time)));
    }

    /// Asks the server about new and altered tables, and about GTIDs that it did not have before.
    async fn refresh(&mut self) -> Result<(), Failure> {
        self.save_if_moved()?;
        let mut session = self.origin.session().await?;
        let before = self.origin.captured.clone();
        self.roster.refresh(&mut session, &mut self.origin, &mut self.emitter).await?;
        if self.origin.captured.tables != before.tables {
            // Their changes were collected for the former tables. They are read again at their commit.
            self.prepared = Prepared::default();
            self.reader.iter_mut().for_each(|reader| reader.captured = self.origin.captured.clone());
        }
        if self.position.gtids.is_none() && self.with_gtids.is_none() && session.has_gtids() {
            self.with_gtids = Some(session.end_of_log().await?);
        }
        session.close().await;
        let may_change = self.origin.config.selection.has_pattern()
            || self.roster.entries.iter().any(|entry| entry.current.is_none());
        self.refresh_at = may_change.then(|| Instant::now() + REFRESH_INTERVAL);
        self.plan_snapshot()?;
        self.adopt_gtids()
    }

    /// Before the first snapshot, there is nothing to continue from.
    fn save_if_moved(&mut self) -> Result<(), Failure> {
        if self.save_interval.is_some()
            && self.roster.entries.iter().any(|entry| entry.table.is_some() || entry.has_lost_changes)
        {
            self.save()
        } else {
            Ok(())
        }
    }

    fn save(&mut self) -> Result<(), Failure> {
        let state = self.state();
        (self.saved_at, self.save_interval) = (Instant::now(), None);
        self.emitter.state(&state)
    }

    fn state(&mut self) -> State {
        let mut state = State { shared: json!(self.position), ..State::default() };
        self.origin.config.selection.omitted.save(&mut state);
        state.shared[gaps::FIELD] = json!(self.gaps);
        state.shared[timeline::FIELD] = json!(self.timeline);
        for entry in &mut self.roster.entries {
            let stream = self.origin.config.stream(&entry.name);
            if let Some(table) = &mut entry.table {
                table.state.snapshot.take_if(|snapshot| self.position.includes(snapshot));
                state.streams.insert(stream, table.state.entry(table.state.bookmark.as_ref()));
            } else if entry.has_lost_changes && !self.origin.config.takes_snapshots {
                state.streams.insert(stream, TableState::unfollowed_entry());
            }
        }
        state
    }
}
