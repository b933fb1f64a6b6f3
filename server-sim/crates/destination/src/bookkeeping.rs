//! Access to the tables in which a sink keeps its own state, and the position that it stores there.

use hstream_airbyte::{
    failure::{Failure, Result},
    output,
};

pub const POSITIONS: &str = "_hstream_positions";
const COLUMNS: &str =
    "connector text NOT NULL, connector_id text NOT NULL, stream text NOT NULL, state text NOT NULL,
    updated_at text NOT NULL, PRIMARY KEY (connector_id, stream)";

/// Runs SQL that all databases understand, within the caller's transaction.
pub trait Bookkeeping {
    /// Creates a table unless it exists, and returns its quoted name.
    fn own_table(&mut self, name: &str, columns: &str) -> Result<String>;

    /// Adds a column to such a table unless it has it. Returns false if that is not possible now.
    fn ensure_column(&mut self, table: &str, name: &str, sql_type: &str) -> Result<bool>;

    /// Returns the quoted names of the readable tables with this name, and for each whether it is the sink's own.
    fn tables_named(&mut self, name: &str) -> Result<Vec<(String, bool)>>;

    /// Returns rows of text. The parameters must first occur in the order of their numbers.
    fn texts(&mut self, sql: &str, parameters: &[&str], doing: &str) -> Result<Vec<Vec<String>>>;
}

pub fn connector_name() -> String {
    std::env::var("HSTREAM_CONNECTOR_NAME").unwrap_or_default()
}

/// Unlike the name, it is new for a connector that is created again.
pub fn connector_id() -> String {
    std::env::var("HSTREAM_CONNECTOR_ID").unwrap_or_default()
}

/// The runtime's state that was committed together with the rows.
pub struct Position {
    table: String,
    connector_id: String,
    /// Tells the programs of one connector apart. It is empty for a mirror.
    stream: String,
    /// JSON text, which is `null` before the first commit.
    state: String,
}

impl Position {
    pub fn read(database: &mut dyn Bookkeeping, stream: &str) -> Result<Position> {
        let table = database.own_table(POSITIONS, COLUMNS)?;
        let connector_id = connector_id();
        // The update waits for a commit of the previous run that is still under way.
        let sql = format!(
            "INSERT INTO {table} (connector, connector_id, stream, state, updated_at) VALUES ($1, $2, $3, 'null', '')
             ON CONFLICT (connector_id, stream) DO UPDATE SET connector = excluded.connector RETURNING state"
        );
        let doing = format!("read the position from {table}");
        let state =
            database.texts(&sql, &[&connector_name(), &connector_id, stream], &doing)?.concat().concat();
        if serde_json::from_str::<serde::de::IgnoredAny>(&state).is_err() || state.contains('\n') {
            return Err(Failure::config(format!(
                "cannot {doing}: it is damaged; delete this connector's row"
            )));
        }
        Ok(Position { table, connector_id, stream: stream.to_owned(), state })
    }

    pub fn state(&self) -> &str {
        &self.state
    }

    /// Replaces the stored state, and fails as [`Position::verify`] does.
    pub fn store(&mut self, database: &mut dyn Bookkeeping, state: &str) -> Result<()> {
        let sql = format!(
            "UPDATE {} SET state = $1, updated_at = CAST(CURRENT_TIMESTAMP AS text)
             WHERE connector_id = $2 AND stream = $3 AND state = $4 RETURNING stream",
            self.table
        );
        let parameters = [state, &self.connector_id, &self.stream, &self.state];
        self.expect_row(&database.texts(&sql, &parameters, "store the position")?)?;
        state.clone_into(&mut self.state);
        Ok(())
    }

    /// Fails unless the database has the state that this run has committed last.
    pub fn verify(&self, database: &mut dyn Bookkeeping) -> Result<()> {
        let sql = format!(
            "SELECT stream FROM {} WHERE connector_id = $1 AND stream = $2 AND state = $3",
            self.table
        );
        self.expect_row(&database.texts(
            &sql,
            &[&self.connector_id, &self.stream, &self.state],
            "read the position",
        )?)
    }

    fn expect_row(&self, rows: &[Vec<String>]) -> Result<()> {
        if !rows.is_empty() {
            return Ok(());
        }
        Err(Failure::transient(format!(
            "{} does not have the position that the sink has committed, as after a failover or a restore of the \
             database; the next attempt resumes from the stored position",
            self.table
        )))
    }
}

/// Tells the runtime where to resume. `state` is JSON text.
pub fn send_position(state: &str) -> Result<()> {
    output::send(format!(r#"{{"type":"POSITION","position":{{"state":{state}}}}}"#).as_bytes())
}
