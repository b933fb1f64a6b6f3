//! Records into PostgreSQL.
//!
//! | | |
//! | --- | --- |
//! | `connection` | from the settings to a session |
//! | `encryption` | whose certificate is accepted |
//! | `error` | errors of the server as sentences |
//! | `table` | one stream and its table: definition, growth, merging |
//! | `rows` | values as COPY takes them |
//!
//! Rows travel by COPY into a temporary table and from there, by one statement, into the table of the stream. That took three
//! quarters of the time of INSERT with arrays, and its errors name row and column.

mod connection;
mod encryption;
mod error;
mod rows;
mod table;

use crate::{
    catalog::{Catalog, EarlierRecords},
    config::Server,
    failure::{Failure, Result},
    message,
    name::{fit_to_limit, quoted},
    write::Store,
};
use ::postgres::Client;
use error::ErrorContext as _;
use table::{MAX_NAME, Table};

/// Rows of all streams that wait for their COPY, in bytes.
const MAX_BUFFERED_BYTES: usize = 2 << 20;

/// Which generation the records of a table are of. It exists only where a runtime has asked to replace older ones.
const GENERATIONS: &str = "_hstream_generations";

/// A session that writes the streams of a catalog.
pub struct Database {
    client: Client,
    tables: Vec<Table>,
    /// What the next transaction does first, by stream: it takes the older records away.
    replacing: Vec<Option<String>>,
    in_transaction: bool,
    waiting: usize,
}

impl Database {
    /// Connects and makes a table ready for every stream.
    ///
    /// # Errors
    /// When the server refuses; see [`error`].
    pub fn open(server: &Server, table: Option<&str>, catalog: &Catalog) -> Result<Database> {
        let mut client = connection::connect(server)?;
        let default = connection::schema(&mut client, server)?;
        let (mut tables, mut replacing) = (Vec::new(), Vec::new());
        for (number, stream) in catalog.streams.iter().enumerate() {
            let schema = stream.namespace.as_deref().map_or(&*default, |namespace| namespace);
            let schema = fit_to_limit(schema, MAX_NAME);
            let name = fit_to_limit(table.unwrap_or(&stream.name), MAX_NAME);
            let open = |client: &mut Client| -> Result<(Table, Option<String>)> {
                connection::create_schema(client, &schema)?;
                let table = Table::open(client, &schema, &name, stream, number)?;
                let replace = replace(client, &schema, &name, stream.older)?;
                Ok((table, replace))
            };
            client.batch_execute("BEGIN").reason("begin a transaction")?;
            let (table, replace) = open(&mut client)?;
            client.batch_execute("COMMIT").reason("create the tables")?;
            tables.push(table);
            replacing.push(replace);
        }
        Ok(Database { client, tables, replacing, in_transaction: false, waiting: 0 })
    }

    fn begin(&mut self) -> Result<()> {
        if self.in_transaction {
            return Ok(());
        }
        self.client.batch_execute("BEGIN").reason("begin a transaction")?;
        self.in_transaction = true;
        for replace in self.replacing.iter().flatten() {
            self.client.batch_execute(replace).reason("replace the older records")?;
        }
        Ok(())
    }

    fn flush(&mut self) -> Result<()> {
        for table in &mut self.tables {
            table.flush(&mut self.client)?;
        }
        self.waiting = 0;
        Ok(())
    }
}

impl Store for Database {
    fn write(&mut self, stream: usize, record: &str) -> Result<()> {
        self.begin()?;
        if let Some(table) = self.tables.get_mut(stream) {
            self.waiting += table.write(&mut self.client, record)?;
        }
        if self.waiting > MAX_BUFFERED_BYTES { self.flush() } else { Ok(()) }
    }

    fn commit(&mut self) -> Result<()> {
        if self.replacing.iter().any(Option::is_some) {
            self.begin()?;
        }
        if !self.in_transaction {
            return Ok(());
        }
        self.flush()?;
        self.client.batch_execute("COMMIT").reason("commit")?;
        self.in_transaction = false;
        self.replacing.fill(None);
        for table in &mut self.tables {
            if let Some(note) = table.committed() {
                message::log("WARN", &note)?;
            }
        }
        Ok(())
    }

    fn replaces(&self, stream: usize) -> bool {
        self.replacing.get(stream).is_some_and(Option::is_some)
    }
}

/// SQL that takes the older records away, if there are any that have to go.
fn replace(client: &mut Client, schema: &str, name: &str, older: EarlierRecords) -> Result<Option<String>> {
    const OPERATION: &str = "find out which generation the records are of";
    let table = format!("{}.{}", quoted(schema), quoted(name));
    let generations = format!("{}.{}", quoted(schema), quoted(GENERATIONS));
    // It is data, not SQL: a name in quotes of its own.
    let literal = format!("'{}'", name.replace('\'', "''"));
    let mark = match older {
        EarlierRecords::Stay => return Ok(None),
        EarlierRecords::Go => String::new(),
        EarlierRecords::GoWith(generation) => {
            let create = format!(
                "CREATE TABLE IF NOT EXISTS {generations} (table_name text PRIMARY KEY, generation numeric NOT NULL)"
            );
            client.batch_execute(&create).reason(OPERATION)?;
            let known = format!(
                "SELECT 1 FROM {generations} WHERE table_name = {literal} AND generation = {generation}"
            );
            if !client.simple_query(&known).reason(OPERATION)?.iter().all(is_no_row) {
                return Ok(None);
            }
            format!(
                "INSERT INTO {generations} VALUES ({literal}, {generation})
                 ON CONFLICT (table_name) DO UPDATE SET generation = excluded.generation;"
            )
        }
    };
    let any = client.simple_query(&format!("SELECT 1 FROM {table} LIMIT 1")).reason(OPERATION)?;
    if any.iter().all(is_no_row) {
        client.batch_execute(&mark).reason(OPERATION)?;
        return Ok(None);
    }
    // DELETE and not TRUNCATE: those who read the table see the older records until the new ones are there.
    Ok(Some(format!("DELETE FROM {table}; {mark}")))
}

fn is_no_row(message: &::postgres::SimpleQueryMessage) -> bool {
    !matches!(message, ::postgres::SimpleQueryMessage::Row(_))
}

/// Whether records could be written, without changing anything.
///
/// # Errors
/// When the server cannot be reached, refuses the user, or the user may not write.
pub fn check(server: &Server, table: Option<&str>) -> Result<()> {
    const OPERATION: &str = "ask for the rights of the user";
    let mut client = connection::connect(server)?;
    let schema = connection::schema(&mut client, server)?;
    let user = &server.user;
    let row = client
        .query_one(
            "SELECT pg_is_in_recovery() OR current_setting('default_transaction_read_only') = 'on',
                    has_database_privilege(current_database(), 'TEMPORARY'),
                    has_database_privilege(current_database(), 'CREATE'),
                    (SELECT has_schema_privilege(oid, 'CREATE') FROM pg_namespace WHERE nspname = $1),
                    (SELECT has_table_privilege(c.oid, 'INSERT') AND has_table_privilege(c.oid, 'SELECT')
                     FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace WHERE nspname = $1 AND relname = $2)",
            &[&&*fit_to_limit(&schema, MAX_NAME), &table.map(|table| fit_to_limit(table, MAX_NAME).into_owned())],
        )
        .reason(OPERATION)?;
    let get = |column: usize| row.try_get::<_, Option<bool>>(column).reason(OPERATION);
    let refused = |what: String| Err(Failure::config(what));
    if get(0)? == Some(true) {
        return refused(
            "this PostgreSQL server takes no changes: it is a standby or set to read-only; name the primary"
                .to_owned(),
        );
    }
    if get(1)? != Some(true) {
        return refused(format!(
            "the user {user:?} may not create temporary tables; GRANT TEMPORARY ON DATABASE allows it"
        ));
    }
    match (get(4)?, get(3)?, get(2)?) {
        (Some(true), ..) | (None, Some(true), _) | (None, None, Some(true)) => Ok(()),
        (Some(false), ..) => refused(format!(
            "the user {user:?} may not read and write the table {:?}; GRANT SELECT, INSERT, UPDATE ON TABLE allows it",
            table.unwrap_or_default()
        )),
        (None, Some(false), _) => refused(format!(
            "the user {user:?} may not create tables in the schema {schema:?}; GRANT CREATE ON SCHEMA allows it"
        )),
        _ => refused(format!(
            "there is no schema {schema:?}, and the user {user:?} may not create it; GRANT CREATE ON DATABASE allows it"
        )),
    }
}
