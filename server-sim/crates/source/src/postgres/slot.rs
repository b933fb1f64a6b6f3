//! Reads, creates and drops replication slots.

use super::wire::{Connection, Row};
use hstream_airbyte::{
    failure::{Failure, Result},
    postgres::error::ErrorContext as _,
};
use pg_walstream::Lsn;
use postgres::Client;
use postgres_protocol::escape::escape_identifier;
use serde::Deserialize;
use std::time::{Duration, Instant};

/// How long a terminated process may take to release its slot.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(15);

const DESCRIPTION: &str = "
    SELECT json_build_object(
        'is_compatible', (plugin = 'pgoutput' AND database = current_database() AND NOT temporary
                          AND (to_jsonb(s) ->> 'two_phase')::bool IS NOT TRUE) IS TRUE,
        'is_invalid', (wal_status = 'lost' OR to_jsonb(s) ->> 'invalidation_reason' IS NOT NULL) IS TRUE,
        'has_failover', (to_jsonb(s) ->> 'failover')::bool IS TRUE,
        'holder', active_pid, 'holder_name', (SELECT application_name FROM pg_stat_activity WHERE pid = active_pid),
        'confirmed', coalesce(confirmed_flush_lsn - '0/0', 0), 'spare_bytes', safe_wal_size,
        'idle_seconds', greatest(0, extract(epoch FROM now() - (to_jsonb(s) ->> 'inactive_since')::timestamptz))::int8,
        'idle_timeout', (SELECT nullif(setting::int8, 0) FROM pg_settings WHERE name = 'idle_replication_slot_timeout'),
        'retained_bytes', greatest(0, CASE WHEN pg_is_in_recovery() THEN pg_last_wal_replay_lsn()
                                           ELSE pg_current_wal_lsn() END - restart_lsn))::text
    FROM pg_replication_slots s WHERE slot_name = $1::text::name";

#[derive(Debug, Deserialize)]
pub struct Slot {
    /// Whether it decodes this database with `pgoutput`, at each commit.
    pub is_compatible: bool,
    /// Whether PostgreSQL has removed WAL that the slot needs.
    pub is_invalid: bool,
    /// Whether standbys synchronize it.
    pub has_failover: bool,
    /// The process that uses it.
    pub holder: Option<i32>,
    /// Its `application_name`.
    pub holder_name: Option<String>,
    pub confirmed: u64,
    pub retained_bytes: u64,
    /// The WAL that can still be written before the slot exceeds `max_slot_wal_keep_size`.
    pub spare_bytes: Option<i64>,
    /// The time since a process has last used it.
    pub idle_seconds: u64,
    /// The idle seconds after which PostgreSQL 18 invalidates it.
    pub idle_timeout: Option<u64>,
}

impl Slot {
    pub fn find(client: &mut Client, name: &str) -> Result<Option<Slot>> {
        let doing = format!("look up the replication slot {name}");
        let Some(row) = client.query_opt(DESCRIPTION, &[&name]).reason(&doing)? else { return Ok(None) };
        let slot = serde_json::from_str(row.try_get(0).reason(&doing)?);
        slot.map(Some).map_err(|error| Failure::transient(format!("cannot {doing}: {error}")))
    }

    /// Fails if another client uses the slot.
    pub fn ensure_unused(&self, name: &str) -> Result<()> {
        let Some(pid) = self.holder else { return Ok(()) };
        Err(Failure::transient(format!(
            "the process {pid} of another client uses the replication slot {name}; stop that client, or run \
             SELECT pg_terminate_backend({pid})"
        )))
    }
}

/// Ends the replication connections that earlier runs of this connector have left, and waits until they are gone.
pub fn end_stale_connections(client: &mut Client, application: &str) -> Result<()> {
    let sql = "SELECT pg_terminate_backend(pid) FROM pg_stat_activity
               WHERE backend_type = 'walsender' AND application_name = $1 AND usename = session_user";
    let deadline = Instant::now() + RELEASE_TIMEOUT;
    while client.execute(sql, &[&application]).reason("end an earlier connection of this connector")? > 0 {
        if Instant::now() > deadline {
            return Err(Failure::transient(format!(
                "an earlier connection of this connector does not end; pg_stat_activity shows it as {application}"
            )));
        }
        std::thread::sleep(Duration::from_millis(50));
    }
    Ok(())
}

/// The purposes of a new slot.
#[derive(Debug, Clone, Copy)]
pub enum Purpose {
    Log,
    LogAndSnapshot,
    /// The slot ends with the connection.
    Snapshot,
}

/// Creates a slot, and returns its position. For a snapshot, the connection is then in a transaction that sees exactly
/// the commits before this position.
pub fn create(connection: &mut Connection, name: &str, purpose: Purpose) -> Result<Lsn> {
    let doing = format!("create the replication slot {name}");
    let options = match purpose {
        Purpose::Log => "LOGICAL pgoutput NOEXPORT_SNAPSHOT",
        Purpose::LogAndSnapshot => "LOGICAL pgoutput USE_SNAPSHOT",
        Purpose::Snapshot => "TEMPORARY LOGICAL pgoutput USE_SNAPSHOT",
    };
    if !matches!(purpose, Purpose::Log) {
        connection.query("BEGIN READ ONLY ISOLATION LEVEL REPEATABLE READ", &doing)?;
    }
    let rows = connection
        .query(&format!("CREATE_REPLICATION_SLOT {} {options}", escape_identifier(name)), &doing)?;
    cell(&rows, 1, &doing)
}

pub fn set_failover(connection: &mut Connection, name: &str, has_failover: bool) -> Result<()> {
    let sql = format!("ALTER_REPLICATION_SLOT {} (FAILOVER {has_failover})", escape_identifier(name));
    connection.query(&sql, &format!("change the replication slot {name}")).map(drop)
}

/// Returns the position up to which slots can read.
pub fn end_of_log(client: &mut Client) -> Result<Lsn> {
    let row = client.query_one("SELECT (pg_current_wal_flush_lsn() - '0/0')::int8", &[]);
    Ok(Lsn(row.and_then(|row| row.try_get::<_, i64>(0)).reason("read the end of the log")? as u64))
}

/// Drops a slot, if it exists.
pub fn remove(client: &mut Client, name: &str) -> Result<()> {
    let Some(slot) = Slot::find(client, name)? else { return Ok(()) };
    slot.ensure_unused(name)?;
    let dropped = client.execute("SELECT pg_drop_replication_slot($1::text::name)", &[&name]);
    dropped.map(drop).reason(&format!("drop the replication slot {name}"))
}

/// Parses a column of the answer to a replication command.
pub fn cell<T: std::str::FromStr>(rows: &[Row], column: usize, doing: &str) -> Result<T> {
    let parsed = rows.first().and_then(|row| row.get(column)?.as_ref()?.parse().ok());
    parsed.ok_or_else(|| Failure::system(format!("cannot {doing}: PostgreSQL's answer has an unknown form")))
}
