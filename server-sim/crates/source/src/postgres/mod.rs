//! Captures the changes of PostgreSQL tables: a snapshot, then logical replication with `pgoutput`.
//!
//! `start` checks the database, sets up the publication and the slot, and takes snapshots. `log` then follows the slot,
//! while `feedback` and `watch` run on their own threads.

mod changes;
mod column_type;
mod config;
mod continuity;
mod feedback;
mod inspection;
mod layout;
mod log;
mod lookup;
mod names;
mod progress;
mod protection;
mod publication;
mod refusal;
mod session;
mod slot;
mod snapshot;
mod start;
mod status;
mod table;
mod value;
mod watch;
mod wire;

use crate::{
    catalog::{self, StreamName},
    emitter::Emitter,
    source::{Source, Status},
    state::State,
};
use config::Config;
use feedback::Feedback;
use hstream_airbyte::{
    failure::{Failure, Result},
    permissions::Permissions,
    settings::Settings,
};
use inspection::Inspection;
use progress::Progress;
use serde_json::Value;
use slot::Slot;

#[derive(Debug)]
pub struct Postgres(Config);

impl Postgres {
    /// Without a connector id, the derived name changes with the list of tables, so the saved one wins.
    fn config(&self, state: &State) -> Config {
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
        Inspection::checked(&mut session::ordinary(&self.0)?, &self.0, None).map(drop)
    }

    fn discover(&self) -> Result<Vec<Value>> {
        let mut client = session::ordinary(&self.0)?;
        let found = Inspection::of(&mut client, &self.0, None)?;
        let keyless = found.tables.iter().filter(|table| table.key().is_none());
        let key_problems = keyless.flat_map(|table| found.identity_problems(table, &self.0));
        inspection::refuse(found.unresolved.iter().cloned().chain(key_problems).collect())?;
        let mut streams = Vec::new();
        for table in &found.tables {
            let columns =
                table.typed_columns(&mut client)?.into_iter().map(|(name, kind)| (name, kind.schema()));
            streams.push(catalog::table(&table.stream(), &columns.collect::<Vec<_>>(), table.key_columns()));
        }
        Ok(streams)
    }

    fn read(&self, selected: &[StreamName], state: State) -> Result<()> {
        if selected.is_empty() {
            return Err(Failure::config("no stream is selected"));
        }
        let (config, feedback, mut emitter) = (self.config(&state), Feedback::listen(), Emitter::default());
        let started = start::start(&config, selected, Progress::of(&state)?, &mut emitter)?;
        log::follow(&config, started, &feedback, emitter)
    }

    fn status(&self, state: &State) -> Result<Status> {
        let config = self.config(state);
        let mut client = session::ordinary(&config)?;
        let slot = Slot::find(&mut client, config.slot_name())?;
        let status = status::of(&config, slot.as_ref(), !state.streams.is_empty());
        // No other command runs while the source is paused or has failed.
        let mut warnings = match protection::protect(&mut client, &config, None) {
            Ok(found) => status::table_warnings(&found, state),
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
