//! The settings of the PostgreSQL source.

use super::names::{self, TableName};
use crate::{
    catalog::StreamName,
    policy::{self, Policy},
    selection::Selection,
    source::{connector_id, connector_name},
};
use hstream_airbyte::{
    failure::{Failure, Result},
    permissions::Permissions,
    postgres::Server,
    settings::Settings,
    tls::ENCRYPTIONS,
};
use serde_json::{Value, json};
use xxhash_rust::xxh3::xxh3_64;

const DEFAULT_WARNING_BYTES: u64 = 1 << 30;

#[derive(Debug, Clone)]
pub struct Config {
    pub server: Server,
    pub tables: Vec<TableName>,
    pub selection: Selection,
    /// The tables that the runtime has discovered, but not selected.
    pub unselected: Vec<StreamName>,
    pub policy: Policy,
    /// Whether standbys synchronize the source's own slot. `None` leaves that as it is.
    pub has_failover_slot: Option<bool>,
    /// A slot that the user has created. The source never creates or drops it.
    pub slot: Option<String>,
    /// A publication that the user has created. The source never changes it.
    pub publication: Option<String>,
    /// The name of the slot and the publication that the source creates, and its `application_name`.
    pub own_name: String,
    /// Whether a table's existing rows are read when it is first captured.
    pub takes_snapshot: bool,
    /// Whether a lost position leads to a new snapshot instead of a failure.
    pub recovers_by_snapshot: bool,
    pub warning_bytes: u64,
}

pub fn spec() -> Value {
    let text = |description: &str| json!({"type": "string", "description": description});
    policy::with_shared_settings(json!({
        "hstream": {"confirmations": true, "status": true, "cleanup": true},
        "connectionSpecification": {
            "title": "PostgreSQL change capture",
            "type": "object",
            "required": ["host", "user", "database"],
            "properties": {
                "host": text("The primary server, not a connection pooler"),
                "port": {"type": "integer", "default": 5432, "minimum": 1, "maximum": 65535},
                "user": text("A role with the REPLICATION attribute"),
                "password": {"type": "string", "airbyte_secret": true},
                "database": text("The database that has the tables"),
                "table": text("One table, such as orders or sales.orders"),
                "tables": {
                    "type": ["string", "array"], "items": {"type": "string"},
                    "description": "Several tables, as a list or with commas between them",
                },
                "schema": {"type": "string", "default": "public", "description": "The schema of unqualified tables"},
                "sslmode": {"type": "string", "default": "prefer", "enum": ENCRYPTIONS.map(|(name, _)| name)},
                "ca_certificate": text("The trusted CAs as PEM text; by default those of the system"),
                "slot": text("An existing replication slot; by default the source creates and drops its own"),
                "failover_slot": {
                    "type": "boolean",
                    "description": "Whether standbys synchronize the source's own slot; needs PostgreSQL 17",
                },
                "publication": text("An existing publication; by default the source creates and drops its own"),
                "snapshot": {"type": "boolean", "default": true, "description": "Whether to read existing rows first"},
                "on_lost_position": {
                    "type": "string", "default": "fail", "enum": ["fail", "snapshot"],
                    "description": "What happens if the slot no longer has the changes after the saved position",
                },
                "retained_warning_bytes": {
                    "type": "integer", "default": DEFAULT_WARNING_BYTES, "minimum": 1,
                    "description": "The status has a warning if the slot retains more WAL",
                },
            },
        },
    }))
}

impl Config {
    pub fn of(settings: &Settings, permissions: &Permissions) -> Result<Config> {
        let settings = &policy::with_purpose(settings)?;
        let server = Server::of(settings, permissions, "the PostgreSQL server")?;
        let schema = names::schema(server.schema.as_deref())?;
        let selection = Selection::of(settings, &schema[1])?;
        let tables = match (settings.get("table"), settings.get("tables")) {
            (Some(table), None) => names::tables("table", table, &schema)?,
            (None, Some(tables)) => names::tables("tables", tables, &schema)?,
            (None, None) if selection.has_pattern() => Vec::new(),
            (None, None) => {
                return Err(Failure::config(
                    "\"table\" or \"tables\" is missing: name what to capture, or set \"table_pattern\"",
                ));
            }
            (Some(_), Some(_)) => {
                return Err(Failure::config("set either \"table\" or \"tables\", not both"));
            }
        };
        let identity = connector_id().unwrap_or_else(|| {
            let pattern = settings.get("table_pattern").map_or(String::new(), Value::to_string);
            tables.iter().fold(server.database.clone() + &pattern, |text, table| format!("{text},{table}"))
        });
        let config = Config {
            own_name: own_name(connector_name().as_deref().unwrap_or("source"), &identity),
            slot: settings.text("slot")?,
            publication: settings.text("publication")?,
            takes_snapshot: settings.boolean("snapshot")?.unwrap_or(true),
            recovers_by_snapshot: settings
                .choice("on_lost_position", &[("fail", false), ("snapshot", true)])?
                == Some(true),
            warning_bytes: settings
                .number("retained_warning_bytes", 1..=1 << 60)?
                .unwrap_or(DEFAULT_WARNING_BYTES),
            policy: Policy::of(settings)?,
            has_failover_slot: settings.boolean("failover_slot")?,
            unselected: Vec::new(),
            selection,
            server,
            tables,
        };
        if config.slot.is_some() && config.publication.is_none() && !config.takes_snapshot {
            return Err(Failure::config(
                "\"slot\" without a snapshot also needs \"publication\", because PostgreSQL cannot decode changes \
                 that are older than the publication",
            ));
        }
        if config.slot.is_some() && config.has_failover_slot.is_some() {
            return Err(Failure::config(
                "\"failover_slot\" applies only to the source's own slot: remove it, and create your \"slot\" with \
                 failover => true",
            ));
        }
        Ok(config)
    }

    pub fn slot_name(&self) -> &str {
        self.slot.as_ref().unwrap_or(&self.own_name)
    }

    /// Returns the name of the temporary slot of a later snapshot.
    pub fn snapshot_slot_name(&self) -> String {
        format!("{}_snapshot", self.own_name)
    }

    pub fn publication_name(&self) -> &str {
        self.publication.as_ref().unwrap_or(&self.own_name)
    }
}

/// Slot names have at most 63 lower-case letters, digits and underscores. This leaves room for a suffix.
fn own_name(connector: &str, identity: &str) -> String {
    let allowed =
        |letter: char| if letter.is_ascii_alphanumeric() { letter.to_ascii_lowercase() } else { '_' };
    let readable: String = connector.chars().take(28).map(allowed).collect();
    format!("hstream_{readable}_{:016x}", xxh3_64(format!("{connector}\0{identity}").as_bytes()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn own_names_are_valid_and_differ_by_connector() {
        assert!(own_name("Shop-Ü", "1").starts_with("hstream_shop___"));
        assert_ne!(own_name("shop", "1"), own_name("shop", "2"));
        assert_ne!(own_name("shop", "1"), own_name("Shop", "1"));
        assert!(own_name(&"x".repeat(200), "1").len() + "_snapshot".len() <= 63);
    }
}
