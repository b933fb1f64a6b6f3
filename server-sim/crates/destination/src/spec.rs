//! The answers to `spec` for databases, and for the program without `--type`.

use hstream_airbyte::tls::ENCRYPTIONS;
use serde_json::{Map, Value, json};

/// The settings of each database.
const POSTGRES: &[&str] =
    &["host", "port", "user", "password", "database", "schema", "table", "sslmode", "ca_certificate"];
const SQLITE: &[&str] = &["path", "table"];

fn property(name: &str) -> Value {
    let text = |title: &str, description: &str| json!({"title": title, "type": "string", "description": description});
    let with = |mut property: Value, key: &str, value: Value| {
        property[key] = value;
        property
    };
    match name {
        "type" => {
            json!({"title": "Kind", "type": "string", "enum": ["postgresql", "sqlite", "jsonl"], "default": "postgresql",
            "description": "The target: a PostgreSQL database, a SQLite database or files of JSON lines."})
        }
        "host" => with(
            text(
                "Host",
                "PostgreSQL: name or address of the server, or the folder of its Unix socket. The operator may allow only some.",
            ),
            "examples",
            json!(["db.example.com"]),
        ),
        "port" => {
            json!({"title": "Port", "type": "integer", "description": "PostgreSQL: port of the server.",
            "default": 5432, "minimum": 1, "maximum": 65535})
        }
        "user" => text(
            "User",
            "PostgreSQL: user name. The user needs the right to create tables, or to write to the existing table.",
        ),
        "password" => {
            with(text("Password", "PostgreSQL: password of the user."), "airbyte_secret", json!(true))
        }
        "database" => text("Database", "PostgreSQL: name of the database."),
        "schema" => text(
            "Schema",
            "PostgreSQL: schema of the tables; by default the first one in the search path of the user.",
        ),
        "table" => with(
            text(
                "Table",
                "Name of the table or file, if there is one stream; by default the name of the stream.",
            ),
            "examples",
            json!(["orders"]),
        ),
        "sslmode" => {
            json!({"title": "Encryption", "type": "string", "enum": ENCRYPTIONS.map(|(name, _)| name), "default": "prefer",
            "description": "PostgreSQL: TLS mode, which controls encryption and certificate verification as in libpq."})
        }
        "ca_certificate" => with(
            text(
                "CA certificates",
                "PostgreSQL: PEM text of the certificates to trust; by default those of the system.",
            ),
            "multiline",
            json!(true),
        ),
        "path" => with(
            text(
                "Path",
                "The file of the SQLite database or the folder of the JSON lines, relative to the operator's folder for exports.",
            ),
            "examples",
            json!(["orders.db"]),
        ),
        "infer_changes" => {
            json!({"title": "Infer changes", "type": "boolean", "default": true,
            "description": "Databases: upsert by the table's primary key, and apply deletions and truncations. If false, only append_dedup replaces or deletes rows."})
        }
        "fixed_types" => {
            json!({"title": "Fixed types", "type": "boolean", "default": false,
            "description": "If true, a value never changes the type of its column, and its record does not fit instead."})
        }
        _ => with(
            text(
                "Extra fields",
                "What happens to a field without a column; by default \"add\" in a table that the sink has created, and \"fail\" in any other.",
            ),
            "enum",
            json!(["fail", "add", "ignore"]),
        ),
    }
}

fn spec(title: &str, settings: &[&[&str]]) -> Value {
    let numbered = |(order, name): (usize, &str)| {
        let mut property = property(name);
        property["order"] = json!(order);
        (name.to_owned(), property)
    };
    let properties: Map<String, Value> = settings.concat().into_iter().enumerate().map(numbered).collect();
    json!({
        "supportsIncremental": true,
        "supported_destination_sync_modes": ["append", "append_dedup", "overwrite"],
        "connectionSpecification": {
            "$schema": "http://json-schema.org/draft-07/schema#", "title": title, "type": "object", "properties": properties,
        },
    })
}

fn of_one_database(title: &str, settings: &[&str], required: &[&str]) -> Value {
    let mut spec = spec(title, &[settings, &["extra_fields", "fixed_types"]]);
    spec["connectionSpecification"]["required"] = json!(required);
    spec["hstream"] = json!({"changes": true, "tables": true, "check_catalog": true, "state_every": "1s"});
    spec
}

/// Returns the answer for `--type postgresql`.
pub fn postgres() -> Value {
    of_one_database("PostgreSQL", POSTGRES, &["host", "user", "database"])
}

/// Returns the answer for `--type sqlite`.
pub fn sqlite() -> Value {
    of_one_database("SQLite", SQLITE, &["path"])
}

/// Returns the answer without `--type`. One flat object describes all three targets.
pub fn combined() -> Value {
    let required = |kind: &str, keys: &[&str]| json!({"if": {"properties": {"type": {"const": kind}}, "required": ["type"]}, "then": {"required": keys}});
    let mut spec =
        spec("PostgreSQL, SQLite or files of JSON lines", &[&["type"], POSTGRES, &["path", "infer_changes"]]);
    spec["connectionSpecification"]["allOf"] =
        json!([required("postgresql", &["host", "user", "database"]), required("sqlite", &["path"])]);
    spec["hstream"] = json!({"check_catalog": true});
    spec
}
