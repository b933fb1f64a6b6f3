//! The user's configuration, and its schema for `spec`.

use crate::{
    failure::{Failure, Result},
    permissions::Permissions,
};
use serde_json::{Map, Value, json};
use std::{fmt, path::PathBuf};

/// The parsed configuration.
#[derive(Debug)]
pub struct Config {
    pub place: Target,
    /// The name of the table or file, if there is only one stream. Default: the stream's name.
    pub table: Option<String>,
}

#[derive(Debug)]
pub enum Target {
    Postgres(Server),
    /// The file of the database.
    Sqlite(PathBuf),
    /// The folder of the files.
    JsonLines(PathBuf),
}

/// The connection settings for PostgreSQL.
#[derive(Debug, Clone)]
pub struct Server {
    /// A name, an address, or the folder of a Unix socket.
    pub host: String,
    pub port: u16,
    pub user: String,
    pub password: Option<Secret>,
    pub database: String,
    pub schema: Option<String>,
    pub encryption: Encryption,
    /// PEM text.
    pub certificates: Option<String>,
}

/// A string that `Debug` does not reveal.
#[derive(Clone)]
pub struct Secret(pub String);

impl fmt::Debug for Secret {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("***")
    }
}

/// The `sslmode` values, as defined by libpq.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Encryption {
    Disable,
    Prefer,
    Require,
    VerifyCa,
    VerifyFull,
}

const ENCRYPTIONS: [(&str, Encryption); 5] = [
    ("disable", Encryption::Disable),
    ("prefer", Encryption::Prefer),
    ("require", Encryption::Require),
    ("verify-ca", Encryption::VerifyCa),
    ("verify-full", Encryption::VerifyFull),
];

/// Returns the answer to `spec`. One flat object describes all three targets.
pub fn spec() -> Value {
    let modes = ENCRYPTIONS.map(|(name, _)| name);
    let property = |order: u32, title: &str, kind: &str, description: &str| json!({"order": order, "title": title, "type": kind, "description": description});
    let with = |mut property: Value, more: Value| {
        if let (Value::Object(property), Value::Object(more)) = (&mut property, more) {
            property.extend(more);
        }
        property
    };
    let required = |kind: &str, keys: &[&str]| json!({"if": {"properties": {"type": {"const": kind}}, "required": ["type"]}, "then": {"required": keys}});
    json!({
        "supportsIncremental": true,
        "supported_destination_sync_modes": ["append", "append_dedup", "overwrite"],
        "connectionSpecification": {
            "$schema": "http://json-schema.org/draft-07/schema#",
            "title": "PostgreSQL, SQLite or files of JSON lines",
            "type": "object",
            "properties": {
                "type": with(
                    property(0, "Kind", "string", "The target: a PostgreSQL database, a SQLite database or files of JSON \
                         lines."),
                    json!({"enum": ["postgresql", "sqlite", "jsonl"], "default": "postgresql"})),
                "host": with(
                    property(1, "Host", "string", "PostgreSQL: name or address of the server, or the folder of its Unix socket. The operator may allow only some with --hosts."),
                    json!({"examples": ["db.example.com"]})),
                "port": with(
                    property(2, "Port", "integer", "PostgreSQL: port of the server."),
                    json!({"default": 5432, "minimum": 1, "maximum": 65535})),
                "user": property(3, "User", "string", "PostgreSQL: user name. The user needs the right to create tables, or to \
                     write to the existing table."),
                "password": with(
                    property(4, "Password", "string", "PostgreSQL: password of the user."),
                    json!({"airbyte_secret": true})),
                "database": property(5, "Database", "string", "PostgreSQL: name of the database."),
                "schema": property(6, "Schema", "string", "PostgreSQL: schema of the tables; by default the first one in the search path of the user."),
                "table": with(
                    property(7, "Table", "string", "Name of the table or file, if there is one stream; by default the name of the stream."),
                    json!({"examples": ["orders"]})),
                "sslmode": with(
                    property(8, "Encryption", "string", "PostgreSQL: TLS mode, which controls encryption and certificate \
                         verification as in libpq."),
                    json!({"enum": modes, "default": "prefer"})),
                "ca_certificate": with(
                    property(9, "CA certificates", "string", "PostgreSQL: PEM text of the certificates to trust; by default those of the system."),
                    json!({"multiline": true})),
                "path": with(
                    property(10, "Path", "string", "SQLite: the file of the database. JSON lines: the folder of the files. Relative to the folder that the operator has named with --files."),
                    json!({"examples": ["orders.db"]})),
            },
            "allOf": [
                required("postgresql", &["host", "user", "database"]),
                required("sqlite", &["path"]),
            ],
        },
    })
}

impl Config {
    /// Parses the `--config` file.
    ///
    /// # Errors
    /// A key is missing, invalid or unknown, or the operator does not allow the target. Messages
    /// never quote a value, which may be a secret.
    pub fn parse(text: &str, permissions: &Permissions) -> Result<Config> {
        let object = serde_json::from_str::<Value>(text).ok();
        let Some(Value::Object(object)) = object else {
            return Err(Failure::config("the configuration must be a JSON object"));
        };
        let known = spec();
        let known = known["connectionSpecification"]["properties"]
            .as_object()
            .map(|known| known.keys().cloned().collect::<Vec<_>>());
        let known = known.unwrap_or_default();
        // Ignore `stream` and dotted keys. The upstream sink has them, and they belong to the
        // runtime.
        let unknown =
            object.keys().find(|key| !known.contains(key) && *key != "stream" && !key.contains('.'));
        if let Some(unknown) = unknown {
            return Err(Failure::config(format!(
                "there is no setting {unknown:?}; there are {}",
                known.join(", ")
            )));
        }
        let keys = Keys(&object);
        let kind = keys.text("type")?.unwrap_or_else(|| "postgresql".to_owned());
        let place = match &*kind {
            "postgresql" => {
                let server = Server::of(&keys)?;
                permissions.server(&server.host, server.port)?;
                Target::Postgres(server)
            }
            "sqlite" => {
                let path = keys.required("path", "the file of the SQLite database")?;
                Target::Sqlite(permissions.file(&path, false)?)
            }
            "jsonl" => Target::JsonLines(permissions.file(&keys.text("path")?.unwrap_or_default(), true)?),
            _ => return Err(Failure::config("\"type\" must be postgresql, sqlite or jsonl")),
        };
        Ok(Config { place, table: keys.text("table")? })
    }
}

impl Server {
    fn of(keys: &Keys<'_>) -> Result<Server> {
        let port = match keys.0.get("port") {
            None | Some(Value::Null) => Some(5432),
            Some(Value::String(port)) => port.trim().parse().ok(),
            Some(port) => port.as_u64().and_then(|port| u16::try_from(port).ok()),
        };
        let encryption = match keys.text("sslmode")? {
            None => Some(Encryption::Prefer),
            Some(mode) => ENCRYPTIONS.iter().find(|(name, _)| *name == mode).map(|(_, mode)| *mode),
        };
        Ok(Server {
            host: keys.required(
                "host",
                "the PostgreSQL server; for files set \"type\" to \"sqlite\" or \"jsonl\"",
            )?,
            port: port
                .filter(|port| *port > 0)
                .ok_or_else(|| Failure::config("\"port\" must be a number from 1 to 65535"))?,
            user: keys.required("user", "the PostgreSQL user")?,
            password: keys.text("password")?.map(Secret),
            database: keys.required("database", "the PostgreSQL database")?,
            schema: keys.text("schema")?,
            encryption: encryption.ok_or_else(|| {
                let modes = ENCRYPTIONS.map(|(name, _)| name).join(", ");
                Failure::config(format!("\"sslmode\" must be one of {modes}"))
            })?,
            certificates: keys.text("ca_certificate")?,
        })
    }
}

struct Keys<'a>(&'a Map<String, Value>);

impl Keys<'_> {
    /// Reads a string. An empty string counts as missing, because forms send it for blank fields.
    fn text(&self, key: &str) -> Result<Option<String>> {
        match self.0.get(key) {
            None | Some(Value::Null) => Ok(None),
            Some(Value::String(text)) => Ok(Some(text.clone()).filter(|text| !text.is_empty())),
            Some(_) => Err(Failure::config(format!("{key:?} must be a string"))),
        }
    }

    fn required(&self, key: &str, meaning: &str) -> Result<String> {
        self.text(key)?.ok_or_else(|| Failure::config(format!("{key:?} is missing: it names {meaning}")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(config: Value) -> Result<Config> {
        Config::parse(&config.to_string(), &Permissions::default())
    }

    #[test]
    fn upstream_sink_config_is_accepted() {
        let config = json!({"host": "db", "port": "5433", "user": "u", "password": "hidden", "database": "d", "table": "t",
            "stream": "s", "task.reader.fromOffset": "EARLIEST"});
        let config = parse(config).unwrap();
        let Target::Postgres(server) = &config.place else { panic!("{config:?}") };
        assert_eq!((&*server.host, server.port, &*server.user, &*server.database), ("db", 5433, "u", "d"));
        assert_eq!(server.password.as_ref().unwrap().0, "hidden");
        assert_eq!((config.table.as_deref(), server.encryption), (Some("t"), Encryption::Prefer));
        assert!(!format!("{config:?}").contains("hidden"));
    }

    #[test]
    fn mistakes_are_named_and_values_are_not_repeated() {
        let server = json!({"host": "hidden", "user": "hidden", "database": "hidden", "password": "hidden"});
        for (key, value, message) in [
            (
                "tabel",
                json!("hidden"),
                "there is no setting \"tabel\"; there are ca_certificate, database, host",
            ),
            ("port", json!("hidden"), "\"port\" must be a number from 1 to 65535"),
            ("port", json!(0), "\"port\" must be"),
            ("sslmode", json!("hidden"), "\"sslmode\" must be one of disable, prefer"),
            ("password", json!(["hidden"]), "\"password\" must be a string"),
            ("host", json!(""), "\"host\" is missing"),
            ("type", json!("hidden"), "\"type\" must be postgresql, sqlite or jsonl"),
        ] {
            let mut config = server.clone();
            config[key] = value;
            let failure = parse(config).unwrap_err();
            assert!(
                failure.message.starts_with(message) && !failure.message.contains("hidden"),
                "{key}: {failure}"
            );
        }
        assert!(
            Config::parse("\"hidden", &Permissions::default())
                .unwrap_err()
                .message
                .contains("must be a JSON object")
        );
    }

    #[test]
    fn the_spec_describes_every_setting() {
        let spec = spec();
        let properties = spec["connectionSpecification"]["properties"].as_object().unwrap();
        for (name, property) in properties {
            assert!(property["title"].is_string() && property["description"].is_string(), "{name}");
        }
        let secrets = properties
            .iter()
            .filter(|(_, property)| property["airbyte_secret"] == true)
            .map(|(name, _)| &**name);
        assert_eq!(secrets.collect::<Vec<_>>(), ["password"]);
    }
}
