//! Captures the changes of PostgreSQL tables: a snapshot, then logical replication with `pgoutput`.
//!
//! `start` checks the database, sets up the publication and the slot, and takes the first snapshots. `log` then follows
//! the slot, while `feedback`, `watch` and the `preparation` of a later snapshot run on their own threads. `roster` has
//! the tables. `drift` finds the migrations that leave their copies wrong, and `tally` the rows that bypass the log.

mod captured;
mod changes;
mod column_type;
mod config;
mod context;
mod continuity;
mod copy_row;
mod drift;
mod feedback;
mod fill;
mod inspection;
mod key_order;
mod layout;
mod listing;
mod locks;
mod log;
mod lookup;
mod names;
mod preparation;
mod prerequisites;
mod probe;
mod progress;
mod protection;
mod publication;
mod refusal;
mod relation;
mod roster;
mod session;
mod shape;
mod slot;
mod snapshot;
mod start;
mod status;
mod survey;
mod table;
mod tally;
mod value;
mod watch;
mod watchdog;
mod wire;

use crate::{
    catalog::StreamName,
    lineage::Lineage,
    source::{Source, Status},
    state::State,
};
use config::Config;
use feedback::Feedback;
use hstream_airbyte::{failure::Result, permissions::Permissions, settings::Settings};
use inspection::Inspection;
use layout::Layout;
use lookup::Lookup;
use progress::Progress;
use serde_json::Value;
use slot::Slot;

#[derive(Debug)]
pub struct Postgres(Config);

impl Postgres {
    /// Applies the state. Without a connector id, the derived name changes with the list of tables, so the saved one
    /// wins.
    fn config(&self, state: &State) -> Config {
        self.0.selection.omitted.restore(state);
        let saved = state.shared["own_name"].as_str().filter(|_| crate::source::connector_id().is_none());
        Config { own_name: saved.unwrap_or(&self.0.own_name).to_owned(), ..self.0.clone() }
    }
}

impl Source for Postgres {
    fn spec() -> Value {
        config::spec()
    }

    fn new(settings: &Settings, permissions: &Permissions) -> Result<Self> {
        Config::of(settings, permissions).map(Postgres)
    }

    fn check(&self) -> Result<()> {
        prerequisites::check(&mut session::ordinary(&self.0)?, &self.0)
    }

    fn discover(&self) -> Result<Vec<Value>> {
        let config = &self.0;
        let mut lookup = Lookup::new(&self.0);
        let found = Inspection::of(lookup.client()?, config)?;
        let mut streams = Vec::new();
        let mut problems: Vec<_> = found.unresolved.iter().map(|(_, problem)| problem.clone()).collect();
        for table in &found.tables {
            match Layout::of(table, &Lineage::default(), &mut lookup)? {
                Some(layout) => streams.push(layout.entry),
                None => problems.extend(found.identity_problems(table, config)),
            }
        }
        if !config.policy.isolates_tables {
            inspection::refuse(problems)
                .map_err(|failure| prerequisites::naming_the_option(failure, config))?;
        }
        Ok(streams)
    }

    fn read(&self, selected: &[StreamName], state: State) -> Result<()> {
        let mut config = self.config(&state);
        let feedback = Feedback::listen();
        log::follow(start::start(&mut config, selected, Progress::of(&state)?)?, &feedback)
    }

    fn status(&self, state: &State) -> Result<Status> {
        let config = self.config(state);
        let mut client = session::ordinary(&config)?;
        let slot = Slot::find(&mut client, config.slot_name())?;
        let status = status::of(&config, slot.as_ref(), !state.streams.is_empty());
        // No other command runs while the source is paused or has failed.
        let mut warnings = match protection::protect(&mut client, &config) {
            Ok(found) => [status::table_warnings(&found, state), found.setting_warnings(&config)].concat(),
            Err(failure) => vec![failure.message],
        };
        warnings.splice(..0, status.warning);
        Ok(Status { retained_bytes: status.retained_bytes, ..Status::of_warnings(&warnings) })
    }

    fn cleanup(&self, state: &State) -> Result<()> {
        let config = self.config(state);
        let mut client = session::ordinary(&config)?;
        slot::end_stale_connections(&mut client, &config.own_name)?;
        if config.slot.as_ref() != Some(&config.own_name) {
            slot::remove(&mut client, &config.own_name)?;
        }
        if config.publication.as_ref() != Some(&config.own_name) {
            publication::remove(&mut client, &config.own_name)?;
        }
        Ok(())
    }
}
