//! A connection to PostgreSQL that keeps no state between transactions, so that it works through a pooler.

use super::{
    location::Location,
    watchdog::{Call, ORDINARY, WHOLE_TABLE},
};
use crate::{bookkeeping::Bookkeeping, name::quoted};
use hstream_airbyte::{
    failure::{Failure, Result},
    postgres::{Server, error::ErrorContext as _},
};
use postgres::{
    Client, Error, Row,
    error::SqlState,
    types::{FromSqlOwned, ToSql, Type},
};

/// Builds the settings of each transaction, from those that this version of PostgreSQL has:
///
/// - Timestamps without a zone are in UTC.
/// - Backslashes in string literals are literal.
/// - Long transactions do not time out, but waits for a lock do.
/// - Keepalives release the locks of a client whose machine is gone.
/// - Statements run once, so compiling them would take longer than it saves.
/// - Commits are durable before their state is echoed. Stricter settings stay.
const SETTINGS: &str = "SELECT string_agg(format('SET LOCAL %I = %L', name, value), '; ') FROM pg_settings JOIN (VALUES
        ('TimeZone', 'UTC'), ('DateStyle', 'ISO, YMD'), ('standard_conforming_strings', 'on'),
        ('statement_timeout', '0'), ('transaction_timeout', '0'), ('idle_in_transaction_session_timeout', '0'),
        ('lock_timeout', '5min'), ('jit', 'off'), ('synchronous_commit', 'on'),
        ('tcp_keepalives_idle', '60'), ('tcp_keepalives_interval', '10'), ('tcp_keepalives_count', '6'),
        ('tcp_user_timeout', '120000')
    ) AS wanted (name, value) USING (name) WHERE name <> 'synchronous_commit' OR setting = 'off'";

/// Takes an advisory lock whose number is "hstream" in ASCII.
pub const CREATION_LOCK: &str = "SELECT pg_advisory_xact_lock(x'6873747265616d'::bigint)";

/// Identifies the cluster and its timeline, which a promotion or a recovery to an earlier time changes.
const TIMELINE: &str = "SELECT system_identifier || '/' || left(pg_walfile_name(pg_current_wal_lsn()), 8) FROM pg_control_system()";

/// Switches ordinary triggers off, including those of foreign keys.
const AS_REPLICA: &str = "SET LOCAL session_replication_role = replica";

/// The failure of a mirror's table that is locked for longer than the other tables should wait.
pub const LOCKED: &str = "another session has held a lock on the table for more than 3 s, as a long query or pg_dump does; the table catches up after that";

const APPLICATION: &str = "hstream-destination";

pub struct Connection {
    pub client: Client,
    pub server: Server,
    /// The value of `server_version_num`.
    pub version: i32,
    pub is_replica: bool,
    /// Whether [`Connection::in_savepoint`] fails with [`LOCKED`] instead of waiting.
    pub yields_to_locks: bool,
    /// The timeline that every transaction must find.
    pub timeline: Option<String>,
    /// The statements that start a transaction.
    begin: String,
}

impl Connection {
    /// # Errors
    /// The server is unreachable or rejects the user.
    pub fn open(server: &Server) -> Result<Connection> {
        let _call = Call::within(ORDINARY);
        let client = hstream_airbyte::postgres::connect(server, APPLICATION)?;
        let mut connection = Connection {
            client,
            server: server.clone(),
            version: 0,
            is_replica: false,
            yields_to_locks: false,
            timeline: None,
            begin: String::new(),
        };
        let version = "SELECT current_setting('server_version_num')::int4";
        connection.version =
            connection.value(version, &[], "read the version of the server")?.unwrap_or_default();
        let settings: Option<String> = connection.value(SETTINGS, &[], "read the settings of the server")?;
        connection.begin = format!("BEGIN; {}", settings.unwrap_or_default());
        Ok(connection)
    }

    /// Writes as a replica if the user may. Otherwise each statement checks its constraints, so that a bad row cannot
    /// fail the commit of all tables.
    pub fn serve_mirror(&mut self) -> Result<()> {
        const DOING: &str = "ask for the rights of the user";
        self.begin()?;
        let may_set = self.in_savepoint(|client| client.batch_execute(AS_REPLICA))?.is_ok();
        // An administrator may have made it the role's default.
        let is_set = "SELECT current_setting('session_replication_role') = 'replica'";
        self.is_replica = self.value(is_set, &[], DOING)? == Some(true);
        self.begin += &format!("; {}", if may_set { AS_REPLICA } else { "SET CONSTRAINTS ALL IMMEDIATE" });
        self.execute("ROLLBACK", DOING)
    }

    /// Makes later transactions fail on another timeline, if the server tells it.
    pub fn watch_timeline(&mut self) -> Result<()> {
        const DOING: &str = "read the timeline";
        if self.value("SELECT pg_is_in_recovery()", &[], DOING)? == Some(true) {
            return Err(Failure::transient(
                "this PostgreSQL server is a read-only standby; promote it, or name the primary",
            ));
        }
        self.timeline = self.value(TIMELINE, &[], DOING).ok().flatten();
        Ok(())
    }

    /// Starts a transaction. Connects again if the server or a pooler has closed the idle connection.
    pub fn begin(&mut self) -> Result<()> {
        let _call = Call::within(ORDINARY);
        if self.client.batch_execute(&self.begin).is_err() {
            self.client = hstream_airbyte::postgres::connect(&self.server, APPLICATION)?;
            // The statements may not suit this server, and the next run builds them again.
            let begun = self.client.batch_execute(&self.begin).reason("begin a transaction");
            begun.map_err(|failure| Failure::transient(failure.message))?;
        }
        if self.timeline.is_some() && self.value(TIMELINE, &[], "read the timeline")? != self.timeline {
            return Err(Failure::transient(
                "PostgreSQL has failed over or was restored, so it may have lost commits",
            ));
        }
        Ok(())
    }

    /// Runs statements that may take long. If they fail, the transaction continues without their effects.
    pub fn in_savepoint<T>(
        &mut self,
        statements: impl FnOnce(&mut Client) -> std::result::Result<T, Error>,
    ) -> Result<std::result::Result<T, Error>> {
        let timeout = if self.yields_to_locks { "SET LOCAL lock_timeout = '3s'" } else { "" };
        self.execute(&format!("SAVEPOINT hstream; {timeout}"), "set a savepoint")?;
        let _call = Call::within(WHOLE_TABLE);
        let result = statements(&mut self.client);
        match self.leave_savepoint(result)? {
            Err(error) if self.yields_to_locks && error.code() == Some(&SqlState::LOCK_NOT_AVAILABLE) => {
                Err(Failure::config(LOCKED))
            }
            result => Ok(result),
        }
    }

    /// Undoes all steps if one fails.
    pub fn atomically<T>(&mut self, steps: impl FnOnce(&mut Connection) -> Result<T>) -> Result<T> {
        self.execute("SAVEPOINT hstream", "set a savepoint")?;
        let result = steps(self);
        self.leave_savepoint(result)?
    }

    fn leave_savepoint<T, E>(
        &mut self,
        result: std::result::Result<T, E>,
    ) -> Result<std::result::Result<T, E>> {
        if result.is_ok() {
            let timeout = if self.yields_to_locks { "SET LOCAL lock_timeout = '5min'" } else { "" };
            self.execute(&format!("RELEASE hstream; {timeout}"), "release a savepoint")?;
        } else if let Err(failure) = self.execute("ROLLBACK TO hstream; RELEASE hstream", "undo a statement")
            // The first error says why the connection has ended.
            && !self.client.is_closed()
        {
            return Err(failure);
        }
        Ok(result)
    }

    /// Returns the statement that creates a schema, unless it exists. `IF NOT EXISTS` alone would need the CREATE
    /// privilege even then.
    pub fn schema_creation(&mut self, schema: &str) -> Result<Option<String>> {
        let found =
            self.rows("SELECT FROM pg_namespace WHERE nspname = $1::name", &[schema], "look for the schema")?;
        Ok(found.is_empty().then(|| format!("CREATE SCHEMA IF NOT EXISTS {}", quoted(schema))))
    }

    /// Runs steps for which the sink's own tables are in the schema of `table`.
    pub fn beside<T>(&mut self, table: &Location, steps: impl FnOnce(&mut Connection) -> T) -> T {
        let configured = self.server.schema.replace(table.schema.clone());
        let result = steps(self);
        self.server.schema = configured;
        result
    }

    /// Creates a table and its schema, which other sinks may be creating too.
    pub fn create_table(&mut self, location: &Location, columns: &str) -> Result<()> {
        let table = location.sql();
        let schema = self.schema_creation(&location.schema)?.unwrap_or_default();
        let sql = format!("{CREATION_LOCK}; {schema}; CREATE TABLE IF NOT EXISTS {table} ({columns})");
        self.execute(&sql, &format!("create the table {table}"))
    }

    pub fn execute(&mut self, sql: &str, doing: &str) -> Result<()> {
        let _call = Call::within(ORDINARY);
        self.client.batch_execute(sql).reason(doing)
    }

    /// Like [`Connection::execute`], for statements whose duration grows with the table or the transaction. The
    /// transaction can continue if they fail.
    pub fn execute_long(&mut self, sql: &str, doing: &str) -> Result<()> {
        self.in_savepoint(|client| client.batch_execute(sql))?.reason(doing)
    }

    /// Runs a query with text parameters, as an unnamed statement.
    pub fn rows(&mut self, sql: &str, texts: &[&str], doing: &str) -> Result<Vec<Row>> {
        let _call = Call::within(ORDINARY);
        let parameters: Vec<_> = texts.iter().map(|text| (text as &(dyn ToSql + Sync), Type::TEXT)).collect();
        self.client.query_typed(sql, &parameters).reason(doing)
    }

    /// Returns the first value of a query's result, or `None` if it is NULL or there is no row.
    pub fn value<T: FromSqlOwned>(&mut self, sql: &str, texts: &[&str], doing: &str) -> Result<Option<T>> {
        self.rows(sql, texts, doing)?.first().map_or(Ok(None), |row| row.try_get(0).reason(doing))
    }
}

impl Bookkeeping for Connection {
    fn own_table(&mut self, name: &str, columns: &str) -> Result<String> {
        let (location, exists) = Location::of_own_table(self, name)?;
        if !exists {
            self.create_table(&location, columns)?;
        }
        Ok(location.sql())
    }

    fn ensure_column(&mut self, table: &str, name: &str, sql_type: &str) -> Result<bool> {
        let found = "SELECT FROM pg_attribute WHERE attrelid = $1::regclass AND attname = $2::name";
        if !self.rows(found, &[table, name], &format!("look at the table {table}"))?.is_empty() {
            return Ok(true);
        }
        // Readers would queue behind a long wait for the lock.
        let sql = format!(
            "SET LOCAL lock_timeout = '1s'; ALTER TABLE {table} ADD IF NOT EXISTS {name} {sql_type}; SET LOCAL lock_timeout = '5min'"
        );
        Ok(self.atomically(|connection| connection.execute(&sql, "add a column")).is_ok())
    }

    fn tables_named(&mut self, name: &str) -> Result<Vec<(String, bool)>> {
        // Reading a view or a table with row security would run another user's code.
        const SCHEMAS: &str =
            "SELECT nspname::text FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace
            WHERE relname = $1::name AND relkind = 'r' AND relpersistence <> 't' AND NOT relrowsecurity
                AND has_schema_privilege(n.oid, 'USAGE') AND has_table_privilege(c.oid, 'SELECT')
                AND EXISTS (SELECT FROM pg_attribute WHERE attrelid = c.oid AND attname = 'connector_id')";
        let own = Location::of_own_table(self, name)?.0.schema;
        let schemas = self.texts(SCHEMAS, &[name], "look for the tables of other sinks")?.concat();
        Ok(schemas
            .iter()
            .map(|schema| (format!("{}.{}", quoted(schema), quoted(name)), *schema == own))
            .collect())
    }

    fn texts(&mut self, sql: &str, parameters: &[&str], doing: &str) -> Result<Vec<Vec<String>>> {
        let texts = |row: &Row| (0..row.len()).map(|column| row.try_get(column).reason(doing)).collect();
        self.rows(sql, parameters, doing)?.iter().map(texts).collect()
    }
}
