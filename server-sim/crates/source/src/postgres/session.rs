//! Opens connections with the settings that make values independent of the role and the database.

use super::{config::Config, slot, wire};
use hstream_airbyte::{failure::Result, postgres::error::ErrorContext as _};
use postgres::Client;
use std::time::Duration;

/// With `row_security` off, a policy causes an error instead of a partial snapshot. Some timeouts exist only in
/// newer versions.
const SETTINGS: &str = "
    SET statement_timeout = 0; SET search_path = pg_catalog; SET row_security = off;
    SET DateStyle = 'ISO, YMD'; SET IntervalStyle = iso_8601; SET TimeZone = 'UTC'; SET extra_float_digits = 3;
    SET bytea_output = hex; SET standard_conforming_strings = on; SET quote_all_identifiers = off; SET jit = off;
    SELECT set_config(name, '0', false) FROM pg_settings
    WHERE name IN ('idle_in_transaction_session_timeout', 'idle_session_timeout', 'transaction_timeout')";

/// Opens an ordinary connection. It waits only briefly for locks, because other sessions queue behind a waiting one.
pub fn ordinary(config: &Config) -> Result<Client> {
    let mut client = hstream_airbyte::postgres::connect(&config.server, &config.own_name).map_err(|mut failure| {
        if failure.message.contains("pg_hba.conf") {
            let database = &config.server.database;
            let user = &config.server.user;
            failure.message += &format!(
                "; add the line `host {database:?} {user:?} ADDRESS/32 scram-sha-256` to pg_hba.conf, with this \
                 machine's address, and run SELECT pg_reload_conf()"
            );
        }
        failure
    })?;
    let sql = format!(
        "{SETTINGS}; SET lock_timeout = '3s'; SET statement_timeout = '60s'; SET default_transaction_read_only = off;
         SET default_transaction_isolation = 'read committed'"
    );
    client.batch_execute(&sql).reason("set up the session")?;
    Ok(client)
}

/// Opens a replication connection. Its lock timeout also limits how long a new slot waits for open transactions.
pub fn replication(config: &Config) -> Result<wire::Connection> {
    let mut connection = wire::connect(&config.server, &config.own_name)?;
    connection.query(&format!("{SETTINGS}; SET lock_timeout = '10min'"), "set up the replication session")?;
    // A scan with a row filter can be silent for long. TCP keepalives detect a dead server sooner.
    connection.set_read_timeout(Duration::from_secs(3600))?;
    Ok(connection)
}

/// Returns the process of PostgreSQL that serves a connection.
pub fn process(connection: &mut wire::Connection) -> Result<i32> {
    const DOING: &str = "identify the session";
    slot::cell(&connection.query("SELECT pg_backend_pid()", DOING)?, 0, DOING)
}
