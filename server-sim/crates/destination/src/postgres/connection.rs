//! From the settings to a session.

use super::{
    encryption,
    error::{self, ErrorContext as _},
};
use crate::{
    config::{Encryption, Server},
    failure::Result,
    name::quoted,
};
use postgres::{Client, Config, NoTls, config::SslMode};
use std::time::Duration;

/// How long the server may take to answer a new connection.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(15);
/// After this time without an answer to what was sent, the connection counts as dead.
const DEAD_CONNECTION_TIMEOUT: Duration = Duration::from_secs(60);

/// What the session relies on, as far as this version of PostgreSQL has it. Times without a zone are in UTC. A backslash in a text
/// is a backslash. No limit ends a long transaction, but waiting for a lock does end. Locks of a client whose machine has gone are
/// soon free.
const SESSION: &str = "SELECT set_config(name, value, false) FROM pg_settings JOIN (VALUES
        ('TimeZone', 'UTC'), ('DateStyle', 'ISO, YMD'), ('standard_conforming_strings', 'on'),
        ('statement_timeout', '0'), ('transaction_timeout', '0'), ('idle_in_transaction_session_timeout', '0'),
        ('idle_session_timeout', '0'), ('lock_timeout', '5min'),
        ('tcp_keepalives_idle', '60'), ('tcp_keepalives_interval', '10'), ('tcp_keepalives_count', '6'),
        ('tcp_user_timeout', '120000')
    ) AS wanted (name, value) USING (name)";

/// A commit is durable before its state goes back. Stricter settings stay.
const DURABLE: &str = "SELECT set_config('synchronous_commit', 'on', false) WHERE current_setting('synchronous_commit') = 'off'";

/// Opens a session.
///
/// # Errors
/// When there is no way to the server, or it refuses the user.
pub fn connect(server: &Server) -> Result<Client> {
    let mut config = Config::new();
    config
        .host(&server.host)
        .port(server.port)
        .user(&server.user)
        .dbname(&server.database)
        .application_name("hstream-destination")
        .connect_timeout(CONNECT_TIMEOUT)
        .tcp_user_timeout(DEAD_CONNECTION_TIMEOUT)
        .keepalives_idle(DEAD_CONNECTION_TIMEOUT)
        .ssl_mode(match server.encryption {
            Encryption::Disable => SslMode::Disable,
            Encryption::Prefer => SslMode::Prefer,
            _ => SslMode::Require,
        });
    if let Some(password) = &server.password {
        config.password(&password.0);
    }
    let client = match server.encryption {
        Encryption::Disable => config.connect(NoTls),
        _ => config.connect(encryption::connector(server)?),
    };
    let mut client = client.map_err(|error| error::of_connecting(&error, server))?;
    for settings in [SESSION, DURABLE] {
        client.batch_execute(settings).reason("set up the session")?;
    }
    Ok(client)
}

/// Where the tables lie if the stream does not say.
pub fn schema(client: &mut Client, server: &Server) -> Result<String> {
    if let Some(schema) = &server.schema {
        return Ok(schema.clone());
    }
    const OPERATION: &str = "ask for the schema of the user";
    let row = client.query_one("SELECT current_schema()::text", &[]).reason(OPERATION)?;
    Ok(row.try_get::<_, Option<String>>(0).reason(OPERATION)?.unwrap_or_else(|| "public".to_owned()))
}

/// Creates a schema that is not there. `IF NOT EXISTS` alone would ask for a right that it does not need.
pub fn create_schema(client: &mut Client, schema: &str) -> Result<()> {
    let doing = format!("create the schema {schema:?}");
    if client.query_opt("SELECT 1 FROM pg_namespace WHERE nspname = $1", &[&schema]).reason(&doing)?.is_none()
    {
        client.batch_execute(&format!("CREATE SCHEMA IF NOT EXISTS {}", quoted(schema))).reason(&doing)?;
    }
    Ok(())
}
