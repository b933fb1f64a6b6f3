//! The settings of the MySQL source.

use super::{
    definition::Definition,
    name::{self, TableName},
};
use crate::{
    catalog::StreamName,
    policy::{CONTINUE_REMEDY, Policy, with_purpose, with_shared_settings},
    selection::{Selection, list_text},
    source::connector_id,
};
use hstream_airbyte::{
    failure::{Failure, Result},
    permissions::Permissions,
    settings::{Secret, Settings},
    tls::{self, ENCRYPTIONS, Encryption},
};
use serde_json::{Value, json};

#[derive(Debug, Clone)]
pub struct Config {
    pub host: String,
    pub port: u16,
    pub user: String,
    pub password: Option<Secret>,
    pub database: String,
    /// The tables that are named, and not only matched by the pattern.
    pub tables: Vec<TableName>,
    pub selection: Selection,
    pub policy: Policy,
    pub encryption: Encryption,
    /// PEM text.
    pub certificates: Option<String>,
    /// The id under which this reader registers as a replica.
    pub server_id: u32,
    pub takes_snapshots: bool,
    /// Whether a gap in the log leads to a new snapshot instead of a failure.
    pub recovers_by_snapshot: bool,
}

pub fn spec() -> Value {
    let text = |description: &str| json!({"type": "string", "description": description});
    with_shared_settings(json!({
        "hstream": {"confirmations": true, "status": true},
        "connectionSpecification": {
            "title": "MySQL and MariaDB",
            "type": "object",
            "required": ["host", "user", "database"],
            "properties": {
                "host": text("The server's name or address."),
                "port": {"type": "integer", "default": 3306},
                "user": text("It needs SELECT on the tables, REPLICATION SLAVE and REPLICATION CLIENT."),
                "password": {"type": "string", "airbyte_secret": true},
                "database": text("The database of the tables that name no other one."),
                "table": text("The table to capture."),
                "tables": {"type": ["string", "array"], "items": {"type": "string"},
                    "description": "Several tables, as a list or separated by commas."},
                "sslmode": {"type": "string", "enum": ENCRYPTIONS.map(|(name, _)| name), "default": "prefer"},
                "ca_certificate": text("The certificates of the server's issuer, as PEM text."),
                "server_id": {"type": "integer",
                    "description": "A replica id that no other reader has. By default it is derived from the connector's id."},
                "snapshot": {"type": "boolean", "default": true, "description": "Whether to copy the existing rows first."},
                "on_lost_position": {"type": "string", "enum": ["fail", "snapshot"], "default": "fail",
                    "description": "What to do if the binlog no longer has all changes."},
                "serverTimeZone": text("It has no effect, because TIMESTAMP values are always read in UTC."),
            },
        },
    }))
}

impl Config {
    pub fn of(settings: &Settings, permissions: &Permissions) -> Result<Config> {
        let settings = &with_purpose(settings)?;
        let database = settings.required("database", "the database of the tables")?;
        let config = Config {
            host: settings.required("host", "the MySQL or MariaDB server")?,
            port: settings.port(3306)?,
            user: settings.required("user", "the MySQL user")?,
            password: settings.text("password")?.map(Secret),
            tables: tables(settings, &database)?,
            selection: Selection::of(settings, &database)?,
            policy: Policy::of(settings)?,
            database,
            encryption: settings.choice("sslmode", &ENCRYPTIONS)?.unwrap_or(Encryption::Prefer),
            certificates: settings.text("ca_certificate")?,
            server_id: settings
                .number("server_id", 1..=u32::MAX.into())?
                .map_or_else(derived_server_id, |id| id as u32),
            takes_snapshots: settings.boolean("snapshot")?.unwrap_or(true),
            recovers_by_snapshot: settings
                .choice("on_lost_position", &[("fail", false), ("snapshot", true)])?
                .unwrap_or(false),
        };
        if config.host.starts_with('/') {
            return Err(Failure::config(
                "\"host\" must be a name or an address; this source does not use Unix sockets",
            ));
        }
        permissions.server(&config.host, config.port)?;
        if config.recovers_by_snapshot && !config.takes_snapshots {
            return Err(Failure::config(
                "\"on_lost_position\" cannot be snapshot while \"snapshot\" is false; the \"purpose\" copy also sets it",
            ));
        }
        if config.policy.repairs_by_snapshot && !config.takes_snapshots {
            return Err(Failure::config(
                "\"on_schema_change\" cannot be snapshot while \"snapshot\" is false, nor follow",
            ));
        }
        if config.certificates.is_some() {
            // The client library would report a malformed certificate only as a failed handshake.
            tls::client_config(config.encryption, config.certificates.as_deref())?;
        }
        Ok(config)
    }

    pub fn stream(&self, table: &TableName) -> StreamName {
        let namespace = (table.database != self.database).then(|| table.database.clone());
        StreamName { namespace, name: table.table.clone() }
    }

    pub fn table(&self, stream: &StreamName) -> TableName {
        TableName {
            database: stream.namespace.as_ref().unwrap_or(&self.database).clone(),
            table: stream.name.clone(),
        }
    }

    /// Returns whether the pattern chooses a table.
    pub fn matches(&self, table: &TableName) -> bool {
        self.selection.includes(&table.database, &table.table)
    }

    pub fn omits(&self, table: &TableName, column: &str) -> bool {
        self.selection.omits(&table.database, &table.table, column)
    }

    /// Notes a table's columns, in the order of the log. `knows_renames` tells that no statement since the last call
    /// was missed.
    pub fn track_omissions(&self, table: &TableName, definition: &Definition, knows_renames: bool) {
        let names = definition
            .columns
            .iter()
            .map(|column| &column.name)
            .filter(|name| !definition.key.contains(name));
        self.selection.omitted.track_names(table.parts(), &Vec::from_iter(names.cloned()), knows_renames);
    }

    pub fn omitted_key<'a>(&self, table: &TableName, definition: &'a Definition) -> Option<&'a String> {
        definition.key.iter().find(|column| self.omits(table, column))
    }

    /// Fails with the problem of one table, unless the others may continue without it.
    pub fn tolerate(&self, problem: &Failure) -> Result<()> {
        if self.policy.isolates_tables {
            return Ok(());
        }
        Err(Failure { message: format!("{problem}; {CONTINUE_REMEDY}"), kind: problem.kind })
    }
}

/// Returns an id in the upper half of the range, because operators usually choose small ones.
fn derived_server_id() -> u32 {
    connector_id().map_or_else(rand::random, |id| xxhash_rust::xxh3::xxh3_64(id.as_bytes()) as u32) | 1 << 31
}

fn tables(settings: &Settings, database: &str) -> Result<Vec<TableName>> {
    let (key, value) = match (settings.get("table"), settings.get("tables")) {
        (Some(table), None) => ("table", table),
        (None, Some(tables)) => ("tables", tables),
        (None, None) if settings.get("table_pattern").is_some() => return Ok(Vec::new()),
        (None, None) => {
            return Err(Failure::config(
                "\"table\" or \"tables\" is missing: it names what to capture, unless \"table_pattern\" does",
            ));
        }
        (Some(_), Some(_)) => return Err(Failure::config("set either \"table\" or \"tables\", not both")),
    };
    let invalid =
        || Failure::config(format!("{key:?} must have names such as orders, sales.orders or `a.b`"));
    let tables = list_text(value).and_then(|text| name::parse_list(&text, database)).ok_or_else(invalid)?;
    match tables.iter().enumerate().find(|(index, table)| tables[..*index].contains(table)) {
        Some((_, table)) => Err(Failure::config(format!("{key:?} names {table} twice"))),
        None => Ok(tables),
    }
}
