//! Prepares the publication and the slot, and takes the snapshots that cannot wait for the log.

use super::{
    config::Config,
    context::Context,
    continuity::{History, REMEDY},
    inspection::Inspection,
    lookup::Lookup,
    prerequisites::ServerFacts,
    progress::{LsnText, Position, Progress, TableProgress},
    protection, publication,
    roster::Roster,
    session,
    slot::{self, Purpose, Slot},
    snapshot::{Request, Snapshot},
    survey::Survey,
    table::Table,
    wire::Connection,
};
use crate::{
    catalog::StreamName,
    emitter::{self, Emitter},
    quiet::QuietPeriod,
    warnings::Warnings,
};
use hstream_airbyte::{
    failure::{Failure, Result},
    output,
};
use pg_walstream::Lsn;
use postgres::Client;

/// A source that is ready to follow the log.
pub struct Started<'a> {
    pub client: Client,
    pub connection: Connection,
    pub context: Context<'a>,
    pub roster: Roster,
    pub position: Position,
    /// The position that the runtime had saved before this run, if it is still valid.
    pub saved: Option<Lsn>,
    /// The end of the log at the start of this run.
    pub end: Lsn,
}

pub fn start<'a>(
    config: &'a mut Config,
    selected: &[StreamName],
    saved: Option<Progress>,
) -> Result<Started<'a>> {
    let mut client = session::ordinary(config)?;
    slot::end_stale_connections(&mut client, &config.own_name)?;
    let server = ServerFacts::of(&mut client, config)?;
    let mut found = protection::protect(&mut client, config)?;
    select(config, &mut found, selected)?;
    let config = &*config;
    let slot = Slot::find(&mut client, config.slot_name())?;
    server.admit(config, &found, slot.as_ref())?;
    let mut connection = session::replication(config)?;
    let history = History::of(&mut connection, saved.as_ref())?;
    slot.iter().try_for_each(|slot| slot.ensure_unused(config.slot_name()))?;

    // The position matters only if a table continues from it.
    let continued = saved
        .as_ref()
        .filter(|saved| found.tables.iter().any(|table| saved.since(&table.stream()).is_some()));
    let gap = continued
        .and_then(|saved| history.gap(saved, config.slot_name(), slot.as_ref(), found.publication.as_ref()));
    let resumed = continued.filter(|_| gap.is_none()).map(|saved| saved.position.lsn.0);
    let mut known = saved.map(|saved| saved.tables).unwrap_or_default();
    match gap {
        Some(gap) if config.recovers_by_snapshot => {
            output::log("WARN", &format!("{gap}; reading all tables again"))?;
            known.extend(found.tables.iter().map(|table| (table.stream(), TableProgress::default())));
        }
        Some(gap) => return Err(Failure::config(format!("changes may be missing, because {gap}; {REMEDY}"))),
        None => {}
    }
    if resumed.is_none() {
        known.values_mut().for_each(|table| (table.since, table.unfinished) = (None, None));
    }
    let is_reset = |table: &&Table| {
        !known.contains_key(&table.stream())
            && found.publication.as_ref().is_some_and(|old| old.includes(table))
    };
    let reset: Vec<u32> = found.tables.iter().filter(is_reset).map(|table| table.oid).collect();

    // PostgreSQL decodes a change with the publication as it was then, so the publication precedes the slot.
    if found.publication.is_none() {
        publication::create(&mut client, &config.own_name, &found.sound_tables(config))?;
    }
    let survey = Survey::take(&mut client, config)??;
    let mut emitter = Emitter::default();
    let publication = survey.publication.clone();
    emitter.timeline(&history.id(&publication), resumed.map(|lsn| lsn.0), history.end.0)?;
    let position = Position {
        lsn: LsnText(resumed.unwrap_or(Lsn(0))),
        system: history.system,
        timeline: history.timeline,
        slot: config.slot_name().to_owned(),
        publication: config.publication_name().to_owned(),
        publication_oid: publication.oid,
        own_name: config.own_name.clone(),
    };
    let mut started = Started {
        client,
        connection,
        context: Context {
            config,
            emitter,
            lookup: Lookup::new(config),
            publication,
            has_second_connection: emitter::has_transactions() && server.has_spare_sender(),
            has_unsaved_progress: false,
            quiet: QuietPeriod::default(),
            warnings: Warnings::default(),
        },
        roster: Roster::new(known, selected),
        position,
        saved: resumed,
        end: history.end,
    };
    started.roster.review(survey, &mut started.context)?;
    started.follow_until_snapshot(&reset);
    started.open_slot(slot, found.publication.is_some())?;
    Ok(started)
}

/// Leaves out the tables that the runtime has not selected. If the runtime can add tables, a pattern decides alone.
fn select(config: &mut Config, found: &mut Inspection, selected: &[StreamName]) -> Result<()> {
    if config.selection.has_pattern() && emitter::has_transactions() {
        return Ok(());
    }
    if !config.policy.isolates_tables {
        if selected.is_empty() {
            return Err(Failure::config("no stream is selected"));
        }
        let unknown =
            selected.iter().find(|stream| found.tables.iter().all(|table| table.stream() != **stream));
        if let Some(stream) =
            unknown.filter(|_| found.unresolved.is_empty() && !config.selection.has_pattern())
        {
            return Err(Failure::config(format!(
                "the selected stream {stream} is not in \"table\" or \"tables\""
            )));
        }
    }
    // A table without a key is missing from the runtime's catalog, but is wanted once it is repaired.
    let is_wanted = |table: &Table| {
        selected.contains(&table.stream()) || (config.policy.isolates_tables && table.key().is_none())
    };
    config.unselected =
        found.tables.extract_if(.., |table| !is_wanted(table)).map(|table| table.stream()).collect();
    Ok(())
}

impl Started<'_> {
    /// Keeps emitting the changes of reset tables, because those of other tables can reference their rows.
    ///
    /// A source that fails at a bad row skips them instead: there, a reset is the way past that row.
    fn follow_until_snapshot(&mut self, reset: &[u32]) {
        for &oid in reset.iter().filter(|_| self.context.config.policy.isolates_tables) {
            if let Some(captured) = self.roster.get(oid) {
                captured.follows_from = captured.follows_from.or(self.saved);
            }
        }
    }

    /// Keeps or creates the slot, and sends the first state.
    fn open_slot(&mut self, slot: Option<Slot>, had_publication: bool) -> Result<()> {
        let Started { client, connection, context, roster, position, saved, .. } = self;
        let config = context.config;
        let can_wait = context.has_second_connection && saved.is_some();
        let due = roster.due(context).filter(|captured| !can_wait && captured.progress.identity.is_usable());
        let requests: Vec<Request> = due.map(Request::of).collect();
        // The source's own slot is replaced unless it has changes that are still needed.
        let is_usable =
            |slot: &Slot| slot.is_compatible && !slot.is_invalid && had_publication && requests.is_empty();
        let kept = slot.filter(|slot| config.slot.is_some() || saved.is_some() || is_usable(slot));
        let first = match &kept {
            Some(slot) if requests.is_empty() => Lsn(slot.confirmed),
            Some(_) => create_slot(connection, &config.snapshot_slot_name(), Purpose::Snapshot)?,
            None => {
                slot::remove(client, &config.own_name)?;
                let purpose = if requests.is_empty() { Purpose::Log } else { Purpose::LogAndSnapshot };
                create_slot(connection, &config.own_name, purpose)?
            }
        };
        position.lsn = LsnText(saved.unwrap_or(first));
        context.emitter.reach(position.lsn.0.0);
        roster.save(position, context)?;
        remove_replaced(client, config)?;

        if !requests.is_empty() {
            let snapshot = Snapshot::open(connection, first, requests, config)?;
            let has_given_way = snapshot.emit(connection, roster, position, context)?;
            if has_given_way {
                slot::end_stale_connections(client, &config.own_name)?;
                *connection = session::replication(config)?;
            } else if kept.is_some() {
                connection.query(
                    &format!("DROP_REPLICATION_SLOT {}", config.snapshot_slot_name()),
                    "drop the snapshot's slot",
                )?;
            }
        }
        let has_failover = kept.is_some_and(|slot| slot.has_failover);
        match config.has_failover_slot {
            Some(wanted) if wanted != has_failover => {
                slot::set_failover(connection, &config.own_name, wanted)
            }
            _ => Ok(()),
        }
    }
}

fn create_slot(connection: &mut Connection, name: &str, purpose: Purpose) -> Result<Lsn> {
    output::log(
        "INFO",
        &format!("creating the replication slot {name}, which waits for open transactions to end"),
    )?;
    slot::create(connection, name, purpose)
}

/// Drops the source's own slot and publication once the settings name the user's.
fn remove_replaced(client: &mut Client, config: &Config) -> Result<()> {
    if config.slot_name() != config.own_name {
        slot::remove(client, &config.own_name)?;
    }
    if config.publication_name() != config.own_name {
        publication::remove(client, &config.own_name)?;
    }
    Ok(())
}
