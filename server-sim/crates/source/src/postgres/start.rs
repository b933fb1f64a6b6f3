//! Prepares the publication and the slot, and takes the snapshots that are due.

use super::{
    config::Config,
    continuity::{History, REMEDY},
    inspection::Inspection,
    progress::{LsnText, Position, Progress, TableIdentity, TableProgress},
    protection,
    publication::{self, Publication},
    session,
    slot::{self, Purpose, Slot},
    snapshot,
    table::Table,
    wire::Connection,
};
use crate::{catalog::StreamName, emitter::Emitter};
use hstream_airbyte::{
    failure::{Failure, Result},
    output,
};
use pg_walstream::Lsn;
use postgres::Client;
use std::collections::BTreeMap;

/// A source that is ready to follow the log.
pub struct Started {
    pub client: Client,
    pub connection: Connection,
    pub tables: Vec<Table>,
    pub progress: Progress,
    /// The position that the runtime had saved before this run, if it is still valid.
    pub saved: Option<Lsn>,
    /// The end of the log at the start of this run.
    pub end: Lsn,
}

pub fn start(
    config: &Config,
    selected: &[StreamName],
    saved: Option<Progress>,
    emitter: &mut Emitter,
) -> Result<Started> {
    let mut client = session::ordinary(config)?;
    slot::end_stale_connections(&mut client, &config.own_name)?;
    protection::protect(&mut client, config, None)?;
    let Inspection { tables, publication: existing, .. } =
        Inspection::checked(&mut client, config, Some(selected))?;
    let mut connection = session::replication(config)?;
    let history = History::of(&mut connection, saved.as_ref())?;
    let slot = Slot::find(&mut client, config.slot_name())?;
    slot.iter().try_for_each(|slot| slot.ensure_unused(config.slot_name()))?;

    // The position matters only if a table continues from it.
    let continued =
        saved.as_ref().filter(|saved| selected.iter().any(|stream| saved.since(stream).is_some()));
    let gap =
        continued.and_then(|saved| history.gap(saved, config.slot_name(), slot.as_ref(), existing.as_ref()));
    match &gap {
        Some(gap) if config.recovers_by_snapshot => {
            output::log("WARN", &format!("{gap}; reading all tables again"))?
        }
        Some(gap) => return Err(Failure::config(format!("changes may be missing, because {gap}; {REMEDY}"))),
        None => {}
    }
    let resumed = continued.filter(|_| gap.is_none()).map(|saved| saved.position.lsn.0);

    // PostgreSQL decodes a change with the publication as it was then, so the publication precedes the slot.
    let publication = prepare_publication(&mut client, config, existing.as_ref(), &tables)?;
    let planned = plan(config, &tables, &publication, saved.as_ref(), gap.is_some())?;
    let needs_snapshot = planned.values().any(|table| table.since.is_none());
    // The source's own slot is replaced unless it has changes that are still needed.
    let is_usable =
        |slot: &&Slot| slot.is_compatible && !slot.is_invalid && existing.is_some() && !needs_snapshot;
    let kept = slot.as_ref().filter(|slot| config.slot.is_some() || resumed.is_some() || is_usable(slot));
    let (first, snapshot_position) = match kept {
        Some(slot) if !needs_snapshot => (Lsn(slot.confirmed), None),
        Some(_) => {
            let position =
                create_slot(&mut connection, &format!("{}_snapshot", config.own_name), Purpose::Snapshot)?;
            (position, Some(position))
        }
        None => {
            slot::remove(&mut client, &config.own_name)?;
            let purpose = if needs_snapshot { Purpose::LogAndSnapshot } else { Purpose::Log };
            let position = create_slot(&mut connection, &config.own_name, purpose)?;
            (position, needs_snapshot.then_some(position))
        }
    };
    let position = Position {
        lsn: LsnText(resumed.unwrap_or(first)),
        system: history.system,
        timeline: history.timeline,
        slot: config.slot_name().to_owned(),
        publication: config.publication_name().to_owned(),
        publication_oid: publication.oid,
        own_name: config.own_name.clone(),
    };
    let mut progress = Progress { position, tables: planned };
    emitter.state(&progress.state())?;
    remove_replaced(&mut client, config)?;

    if let Some(position) = snapshot_position {
        snapshot::take(&mut connection, &mut client, config, &tables, position, &mut progress, emitter)?;
        if kept.is_some() {
            connection.query(
                &format!("DROP_REPLICATION_SLOT {}_snapshot", config.own_name),
                "drop the snapshot's slot",
            )?;
        }
    }
    Ok(Started { client, connection, tables, progress, saved: resumed, end: history.end })
}

fn prepare_publication(
    client: &mut Client,
    config: &Config,
    existing: Option<&Publication>,
    tables: &[Table],
) -> Result<Publication> {
    if config.publication.is_none() {
        publication::maintain(client, &config.own_name, existing, tables)?;
    }
    let name = config.publication_name();
    Publication::find(client, name)?
        .ok_or_else(|| Failure::transient(format!("the publication {name} was just dropped")))
}

/// Decides which tables need a snapshot.
fn plan(
    config: &Config,
    tables: &[Table],
    publication: &Publication,
    saved: Option<&Progress>,
    has_gap: bool,
) -> Result<BTreeMap<StreamName, TableProgress>> {
    let mut planned = BTreeMap::new();
    for table in tables {
        let identity = TableIdentity::of(table, Some(publication));
        let since = match saved.and_then(|saved| saved.tables.get(&table.stream())) {
            _ if has_gap => None,
            None => (!config.takes_snapshot).then_some(LsnText(Lsn(0))),
            Some(saved) => match saved.identity.change(&identity) {
                Some(change) => {
                    output::log("WARN", &format!("the table {} {change}; reading it again", table.sql_name))?;
                    None
                }
                None => saved.since,
            },
        };
        planned.insert(table.stream(), TableProgress { identity, since });
    }
    Ok(planned)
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
