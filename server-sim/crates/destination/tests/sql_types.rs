//! Tests of the SQL types of query results, and of tables that hold type labels.

use crate::support::{Setup, catalog, record, sqlite, state};
use crate::tables::types;
use hstream_testkit::Postgres;
use serde_json::{Value, json};

/// Writes records whose primary key is `at`.
fn upsert(setup: &Setup, fields: &Value, records: &[Value]) {
    let keyed = json!({"destination_sync_mode": "append_dedup", "primary_key": [["at"]]});
    let lines: Vec<_> = records.iter().map(|data| record(&data.to_string())).chain([state(1)]).collect();
    setup.write_all(&catalog(fields.clone(), keyed), &lines);
}

const TEN: &str = "2026-01-05T10:00:00Z";
const ELEVEN: &str = "2026-01-05T11:00:00Z";

fn typed_fields() -> Value {
    json!({"at": {"type": "string", "format": "date-time"}, "n": {"type": "integer"}})
}

fn write_every_type(setup: &Setup) {
    let mut fields = typed_fields();
    fields["mean"] = json!({"type": "number", "hstream_type": "float"});
    fields["time"] = json!({"type": "string", "format": "time", "airbyte_type": "time_without_timezone"});
    fields["span"] = json!({"type": "string", "hstream_type": "interval"});
    fields["raw"] = json!({"type": "string", "hstream_type": "bytea"});
    let records = [
        json!({"at": TEN, "n": 1, "mean": null}),
        json!({"at": ELEVEN, "n": 3, "mean": "NaN"}),
        json!({"at": TEN, "n": 2.5, "mean": 0.1, "time": "10:00:00.5", "span": "P1M-2DT3H", "raw": "AP8="}),
    ];
    upsert(setup, &fields, &records);
}

/// Writes labels as an earlier server did, and then plain values with the same keys.
fn write_labels_then_plain_values(setup: &Setup, kind: &str) {
    let labelled = json!({"at": {"$timestamp": TEN}, "n": {"$numberLong": "1"}});
    upsert(setup, &json!({"at": {"type": kind}, "n": {"type": kind}}), &[labelled]);
    upsert(setup, &typed_fields(), &[json!({"at": TEN, "n": 2}), json!({"at": ELEVEN, "n": 3})]);
}

#[test]
fn sql_types_map_to_sqlite_values() {
    let setup = Setup::new(json!({"type": "sqlite", "path": "a.db"}));
    write_every_type(&setup);
    let rows = sqlite(&setup.file("a.db"), "SELECT at, n, typeof(n), mean, span, raw FROM users ORDER BY at");
    assert_eq!(rows[0], [TEN, "2.5", "real", "0.1", "P1M-2DT3H", "[0, 255]"]);
    assert_eq!(rows[1..], [[ELEVEN, "3", "integer", "NaN", "null", "null"]]);

    let setup = Setup::new(json!({"type": "sqlite", "path": "a.db"}));
    write_labels_then_plain_values(&setup, "object");
    let rows = sqlite(&setup.file("a.db"), "SELECT at, n, typeof(n) FROM users ORDER BY at");
    let key = |time: &str| json!({"$timestamp": time}).to_string();
    assert_eq!(rows, [[&key(TEN), "2", "text"], [&key(ELEVEN), "3", "text"]]);
}

/// Needs PostgreSQL.
mod system {
    use super::*;

    #[test]
    fn sql_types_map_to_postgres_column_types() {
        let postgres = Postgres::start().unwrap();
        let setup = |table: &str| {
            let mut config = postgres.config();
            config["table"] = json!(table);
            Setup::new(config)
        };
        write_every_type(&setup("typed"));
        let expected = [
            "at timestamp with time zone",
            "mean double precision",
            "n numeric",
            "raw bytea",
            "span interval",
            "time time without time zone",
        ];
        assert_eq!(types(&postgres, "typed"), expected);
        let rows = || postgres.query("SELECT n, mean, time, span, raw FROM typed ORDER BY at");
        assert_eq!(rows()[0], ["2.5", "0.1", "10:00:00.5", "1 mon -2 days +03:00:00", r"\x00ff"]);
        assert_eq!(rows()[1..], [["3", "NaN", "null", "null", "null"]]);

        // During an upgrade, an earlier server may send labels to the new table.
        let labelled = json!({"at": {"$timestamp": ELEVEN}, "n": {"$numberLong": "4"}});
        upsert(&setup("typed"), &json!({"at": {"type": "object"}, "n": {"type": "object"}}), &[labelled]);
        assert_eq!(postgres.query("SELECT n FROM typed ORDER BY at"), [["2.5"], ["4"]]);

        for (kind, sql) in [("object", "jsonb"), ("string", "text")] {
            write_labels_then_plain_values(&setup(kind), kind);
            assert_eq!(types(&postgres, kind), [format!("at {sql}"), format!("n {sql}")]);
            let rows =
                postgres.query(&format!("SELECT at::jsonb ->> '$timestamp', n FROM {kind} ORDER BY 1"));
            assert_eq!(rows, [[TEN, "2"], [ELEVEN, "3"]]);
        }
    }
}
