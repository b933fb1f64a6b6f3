//! Starts a run at its saved position, or anew if that is lost.

use super::Capture;
use crate::{
    catalog::StreamName,
    confirmations,
    emitter::{self, Emitter},
    mysql::{
        binlog::Interruption,
        check,
        config::Config,
        definition::describe,
        gaps::Gaps,
        gtid::Gtids,
        name::TableName,
        origin::Origin,
        position::{Location, Position},
        prepared::Prepared,
        resume,
        roster::{Entry, Roster},
        session::Session,
        table::{Cause, Table},
        timeline::Timeline,
    },
    quiet::QuietPeriod,
    state::State,
};
use hstream_airbyte::failure::{Failure, Result};
use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};
use tokio::sync::watch;

const CONFIRMATION_TIMEOUT: Duration = Duration::from_secs(120);

impl<'a> Capture<'a> {
    pub(super) async fn start(
        config: &'a Config,
        selected: &[StreamName],
        state: &State,
    ) -> Result<Capture<'a>> {
        let mut session = Session::open(config).await?;
        check::require_log_settings(&session)?;
        let origin = Origin::new(config, &session);
        let mut roster = Roster::default();
        for name in names(config, selected, state, &mut session).await? {
            let table = Table::restore(&name, state, &origin).await?;
            let mut entry = Entry::new(name, table);
            entry.has_lost_changes =
                entry.table.is_none() && state.streams.contains_key(&config.stream(&entry.name));
            roster.entries.push(entry);
        }
        let saved = resume::saved_position(state)?
            .filter(|_| roster.entries.iter().any(|entry| entry.table.is_some()));
        let mut capture = Capture {
            origin,
            roster,
            position: session.end_of_log().await?,
            timeline: Timeline::new(),
            reader: None,
            read_gtids: Gtids::Mysql(BTreeMap::new()),
            with_gtids: None,
            gaps: Gaps::of(state),
            prepared: Prepared::default(),
            emitter: Emitter::default(),
            confirmed: confirmations::are_sent().then(confirmed_states),
            saved_at: Instant::now(),
            save_interval: None,
            refresh_at: None,
            snapshot_at: None,
            quiet: QuietPeriod::default(),
            has_warned_of_statements: false,
        };
        let started = match saved {
            Some(saved) => capture.resume(saved, Timeline::of(state), &mut session).await,
            None => Ok(capture.start_at_position()?),
        };
        session.close().await;
        match started {
            Ok(()) => capture.refresh().await?,
            Err(interruption) => capture.recover(interruption).await?,
        }
        Ok(capture)
    }

    fn start_at_position(&mut self) -> Result<()> {
        self.emitter.timeline(&self.timeline.id, None, self.position.location.number())
    }

    async fn resume(
        &mut self,
        saved: Position,
        timeline: Option<Timeline>,
        session: &mut Session,
    ) -> std::result::Result<(), Interruption> {
        let config = self.origin.config;
        let end = self.position.location.number();
        let file = resume::verify(config, session, &saved).await?;
        // MariaDB servers may share their id, and GTIDs can outlive a reset of the files.
        let mut is_same_log = saved.server == session.server
            && Location::start_of(&file).number() >= Location::start_of(&saved.location.file).number();
        let unsaved = timeline.as_ref().and_then(Timeline::unsaved);
        if let Some(number) = unsaved.filter(|_| is_same_log) {
            let has_it =
                |end: &Location| (Location::start_of(&end.file).number()..=end.number()).contains(&number);
            is_same_log = session.log_files().await?.iter().any(has_it);
        }
        match timeline.filter(|timeline| is_same_log && timeline.reached <= end) {
            Some(timeline) => self.timeline = timeline,
            None => self.save_interval = Some(Duration::ZERO),
        }
        self.position = saved;
        self.emitter.timeline(&self.timeline.id, Some(self.timeline.reached), end)?;
        if unsaved.is_some() && !is_same_log {
            for entry in &mut self.roster.entries {
                let Some(table) = &mut entry.table else { continue };
                let change = format!(
                    "after a failover or a crash, the database may lack the last changes of {} that were captured",
                    entry.name
                );
                table.state.is_outdated |= config.recovers_by_snapshot;
                table.mark_stale(Cause::Unlogged, change, config, &mut self.emitter)?;
            }
        }
        Ok(())
    }

    /// Prepares new snapshots after a gap, if the settings allow that.
    pub(super) async fn recover(&mut self, interruption: Interruption) -> Result<()> {
        let reason = match interruption {
            Interruption::Failed(failure) => return Err(failure),
            Interruption::Gap(reason) => reason,
        };
        if !self.origin.config.recovers_by_snapshot {
            return Err(Failure::config(format!(
                "{reason}. To start again, reset every table of the connector, or set \"on_lost_position\" to snapshot"
            )));
        }
        self.gaps
            .report(format!("{reason}. The streams lack the changes from there to their new snapshots"))?;
        (self.position, self.timeline) = (self.origin.end_of_log().await?, Timeline::new());
        (self.reader, self.prepared) = (None, Prepared::default());
        (self.read_gtids, self.with_gtids) = (Gtids::Mysql(BTreeMap::new()), None);
        for entry in &mut self.roster.entries {
            (entry.table, entry.current) = (None, None);
        }
        self.start_at_position()?;
        self.refresh().await?;
        self.save_without_tables().await
    }

    /// A gap can close again, for example when a replica catches up, and the old state must not be used once a snapshot
    /// has emptied a stream.
    async fn save_without_tables(&mut self) -> Result<()> {
        self.confirmed.iter_mut().for_each(watch::Receiver::mark_unchanged);
        self.save()?;
        let Some(confirmed) = &mut self.confirmed else { return Ok(()) };
        let saved =
            async { while confirmed.changed().await.is_ok() && !confirmed.borrow().streams.is_empty() {} };
        let result = tokio::time::timeout(CONFIRMATION_TIMEOUT, saved).await;
        result
            .map_err(|_| Failure::transient("the runtime has not confirmed the state before a new snapshot"))
    }
}

fn confirmed_states() -> watch::Receiver<State> {
    let (sender, receiver) = watch::channel(State::default());
    confirmations::listen(move |state| drop(sender.send_replace(state)));
    receiver
}

/// Returns the tables to start with. The runtime's catalog lacks those that cannot be captured at the moment.
async fn names(
    config: &Config,
    selected: &[StreamName],
    state: &State,
    session: &mut Session,
) -> Result<Vec<TableName>> {
    let mut names = Vec::new();
    for name in &config.tables {
        if selected.contains(&config.stream(name))
            || config.policy.isolates_tables && describe(session, name, config).await?.is_err()
        {
            names.push(name.clone());
        }
    }
    // With the extension, the roster adds the other tables that match.
    let known = if emitter::has_transactions() {
        Vec::from_iter(state.streams.keys())
    } else {
        Vec::from_iter(selected)
    };
    let known = known.into_iter().map(|stream| config.table(stream));
    names.extend(known.filter(|name| config.matches(name) && !config.tables.contains(name)));
    Ok(names)
}
