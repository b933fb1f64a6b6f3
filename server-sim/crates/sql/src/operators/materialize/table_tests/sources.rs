//! Snapshots, migrations, and the comparison of a table with its capture source.

use super::{Running, view_query};
use crate::Sql;
use crate::testing::{RAW, field_values};
use bytes::Bytes;
use hstream_query::Engine as _;
use hstream_query::engine::{Action, TableChange, TableSchema};
use hstreamdb_proto::api::{HStreamRecord, HStreamRecordHeader};
use hstreamdb_proto::change::field::TRUNCATE_RECORD;
use hstreamdb_proto::change::{Position, attribute};
use prost::Message as _;
use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};
use serde_json::{Value, json};
use std::collections::BTreeSet;

const TABLE: &str = "CREATE TABLE t (id INT PRIMARY KEY, n INT) FROM s";
const POSITION: Position = Position { epoch: 1, transaction: 1, ordinal: 1 };

fn captured(json: &str, mark: &str) -> Bytes {
    let attributes =
        [(attribute::POSITION.into(), POSITION.to_string()), (attribute::SNAPSHOT.into(), mark.into())];
    let header = HStreamRecordHeader { flag: RAW, key: String::new(), attributes: attributes.into() };
    HStreamRecord { header: Some(header), payload: json.as_bytes().to_vec().into() }.encode_to_vec().into()
}

fn begin() -> Bytes {
    captured(TRUNCATE_RECORD, "begin")
}

fn row(id: u32, fields: &str, mark: &str) -> Bytes {
    captured(&format!(r#"{{"key":{{"id":{id}}},"value":{{"id":{id},{fields}}}}}"#), mark)
}

/// Each column has its name, its id, its JSON type and its type in the database.
fn declaration(key: &[&str], columns: &[(&str, u32, &str, &str)]) -> TableSchema {
    let columns = Value::from_iter(columns.iter().map(|(name, id, kind, own)| {
        (*name, json!({"type": [kind, "null"], "hstream_position": id, "hstream_source": {"type": own, "id": id}}))
    }));
    let json_schema = json!({"properties": {"value": {"properties": columns}}});
    TableSchema { key: key.iter().map(ToString::to_string).collect(), json_schema, ..TableSchema::default() }
}

impl Running {
    fn warnings(&self) -> String {
        self.operator.rows().unwrap().warnings().into_iter().map(|warning| warning.message).collect()
    }

    fn redefine(&mut self, statement: &str) {
        self.context.features = Sql.features();
        self.query = view_query(statement, &self.context);
        self.restart();
    }

    fn alter_with(&mut self, action: &str) {
        match Sql.parse(&format!("ALTER TABLE t {action}"), &self.reading("")) {
            Ok(Action::AlterTable(TableChange { statement, .. })) => self.redefine(&statement),
            other => panic!("{other:?}"),
        }
    }

    /// Returns the old and the new row of each change that followers get for these records.
    fn logged(&mut self, records: &[Bytes]) -> Vec<String> {
        self.operator.table().unwrap().record_changes(true);
        assert_eq!(self.feed(records), [""; 0]);
        let shown = |row: Option<&[u8]>| {
            field_values(&Bytes::copy_from_slice(row.unwrap_or_default())).trim().to_owned()
        };
        let changes = self.operator.table().unwrap().take_effects().changes;
        changes.iter().map(|change| format!("{}>{}", shown(change.old), shown(change.new))).collect()
    }
}

#[test]
fn a_restarted_or_large_snapshot_keeps_the_earlier_rows_until_its_end() {
    let table = Running::new(TABLE);
    for mut running in [table.reader("SELECT id, n FROM t"), table] {
        running.feed(&[1, 2].map(|id| row(id, r#""n":1"#, "")));
        running.feed(&[begin(), row(1, r#""n":2"#, ""), begin(), row(2, r#""n":3"#, "")]);
        assert_eq!(running.rows(), "1 2; 2 3");
        for first in (10..1010).step_by(200) {
            running.feed(&Vec::from_iter((first..first + 200).map(|id| row(id, r#""n":4"#, ""))));
        }
        assert_eq!(running.rows().split("; ").count(), 1002);
        running.feed(&[row(2, r#""n":3"#, "last")]);
        assert_eq!(running.rows().split("; ").count(), 1001);
    }
}

#[test]
fn a_snapshot_changes_only_the_rows_that_differ_and_removes_the_missing_ones_at_its_end() {
    let mut table = Running::new(TABLE);
    table.feed(&[1, 2, 3].map(|id| row(id, r#""n":1"#, "")));
    assert_eq!(table.logged(&[begin(), begin(), row(1, r#""n":1"#, "")]), [""; 0]);
    table.restart();
    assert_eq!(table.rows(), "1 1; 2 1; 3 1");
    assert_eq!(table.logged(&[row(3, r#""n":5"#, "last")]), ["3 1>3 5", "2 1>"]);

    table.feed(&[begin(), row(3, r#""n":5"#, "")]);
    table.operator.table().unwrap().observe_fullness(true);
    assert_eq!(table.logged(&[]), ["1 1>"], "a full table needs the room");
}

#[test]
fn snapshots_and_truncations_take_bounded_steps_in_any_order_and_across_restarts() {
    let (mut random, mut table) = (StdRng::seed_from_u64(1), Running::new(TABLE));
    let (mut rows, mut written) = (BTreeSet::new(), None::<BTreeSet<u32>>);
    for _ in 0..20 {
        let mut records = Vec::new();
        for _ in 0..3 {
            let ids = random.random_range(0..300)..random.random_range(301..600);
            match random.random_range(0..8) {
                0 => {
                    (rows, written) = (BTreeSet::new(), None);
                    records.push(captured(TRUNCATE_RECORD, "only"));
                }
                1..4 => {
                    written = Some(BTreeSet::new());
                    records.push(begin());
                }
                choice => {
                    let mark = |id| if choice > 5 && id + 1 == ids.end { "last" } else { "" };
                    records.extend(ids.clone().map(|id| row(id, r#""n":1"#, mark(id))));
                    written.iter_mut().chain([&mut rows]).for_each(|set| set.extend(ids.clone()));
                    rows = written.take_if(|_| choice > 5).unwrap_or(rows);
                }
            }
        }
        table.step_at(0, &records);
        while table.operator.is_busy() && random.random_range(0..4) > 0 {
            assert!(table.step_at(0, &[]).0 < 250);
        }
        table.restart();
        let found = BTreeSet::from_iter(
            table.rows().split("; ").filter_map(|row| row.split(' ').next()?.parse::<u32>().ok()),
        );
        assert_eq!(found, rows);
        assert!(written.is_some() || table.states.len() <= rows.len() + 1, "marks remain");
    }
}

#[test]
fn a_renamed_column_is_reported_until_it_is_repaired_and_followers_keep_its_name() {
    let mut table = Running::new(TABLE);
    table.feed(&[row(1, r#""n":1"#, ""), row(2, r#""m":2"#, "")]);
    table.restart();
    assert!(table.warnings().contains("captured rows lack column n"), "{}", table.warnings());
    table.alter_with("RENAME COLUMN n TO m");
    assert_eq!(table.rows(), "1 1; 2 NULL");
    assert!(table.warnings().contains("values of column m"), "{}", table.warnings());
    let snapshot = [begin(), row(1, r#""m":1"#, ""), row(2, r#""m":2"#, "last")];
    assert_eq!(table.logged(&snapshot), ["2 NULL NULL>2 2 2"]);
    assert_eq!(field_values(&table.operator.rows().unwrap().page(&[], 1)[0].fields).trim(), "1 1 1");
    assert_eq!(table.warnings(), "");
}

#[test]
fn a_new_column_is_reported_only_if_values_were_lost() {
    let mut table = Running::new(TABLE);
    table.feed(&[row(1, r#""n":1,"a":null,"b":2"#, "")]);
    table.alter_with("ADD COLUMN a INT, ADD COLUMN c INT");
    assert_eq!(table.warnings(), "");
    table.context.captured.verified = POSITION;
    table.restart();
    table.feed(&[row(1, r#""n":1,"a":null,"b":2"#, "")]);
    assert_eq!(table.warnings(), "");
    table.alter_with("ADD COLUMN b INT");
    assert!(table.warnings().contains("values of column b;"), "{}", table.warnings());
}

#[test]
fn other_differences_last_until_the_next_snapshot() {
    let mut table = Running::new("CREATE TABLE t (id INT PRIMARY KEY, j JSON) FROM s");
    table.context.captured.trimmed_shards = vec![crate::testing::batch_at(0, &[]).shard];
    let exact = r#""j":[0.30000000000000004,1.50,1e30,18446744073709551615,{"$ref":"a"}]"#;
    for (record, expected) in [
        (row(1, r#""j":1"#, ""), "lost the start"),
        (captured(r#"{"key":{"id":1,"j":1},"value":{"id":1,"j":1}}"#, ""), "another primary key"),
        (row(1, r#""j":{"a":[25000000000000000001]}"#, ""), "JSON in column j"),
        (row(1, r#""j":{"$numberLong":"5"}"#, ""), "JSON in column j"),
    ] {
        table.feed(&[record, row(2, exact, ""), row(u32::MAX, exact, "")]);
        table.restart();
        assert!(table.warnings().contains(expected), "{}", table.warnings());
        table.feed(&[begin(), row(1, exact, "last")]);
        assert_eq!(table.warnings(), "");
    }
    assert_eq!(table.operator.rows().unwrap().repaired_rows()["wrong type"], 4);
}

#[test]
fn a_table_takes_the_columns_types_and_key_of_each_migration() {
    let id = ("id", 1, "integer", "integer");
    let first = declaration(
        &["id"],
        &[id, ("n", 2, "integer", "int unsigned"), ("it's", 3, "string", "character varying(5)")],
    );
    let renamed =
        declaration(&["id"], &[id, ("m", 2, "integer", "bigint"), ("it's", 3, "integer", "smallint")]);
    let rekeyed =
        declaration(&["id", "k"], &[id, ("m", 2, "integer", "bigint"), ("k", 4, "string", "public.mood")]);
    let columns = Sql.source_schema(&first).unwrap().column_list();
    assert_eq!(columns, r#"(id INTEGER NOT NULL, n BIGINT, "it's" VARCHAR(5), PRIMARY KEY (id))"#);
    let mut table = Running::new("CREATE TABLE t (id INT PRIMARY KEY) FROM s");
    let migrate = |table: &mut Running, before, after| {
        table.redefine(&Sql.migrated_table(&table.query.text, before, after).unwrap());
    };
    migrate(&mut table, None, &first);
    table.feed(&[row(1, r#""n":1,"it's":"07""#, ""), row(2, r#""n":2,"it's":"x""#, "")]);
    migrate(&mut table, Some(&first), &renamed);
    table.feed(&[row(3, r#""n":3,"it's":"3""#, "")]);
    assert_eq!(table.rows(), "1 1 7; 2 2 NULL; 3 3 3");
    migrate(&mut table, Some(&renamed), &rekeyed);
    assert!(table.warnings().contains("another primary key"));
    let keyed =
        |k: &str, mark| captured(&json!({"key": {"id": 1, "k": k}, "value": {"m": 1}}).to_string(), mark);
    table.feed(&[begin(), keyed("a", ""), keyed("b", "last")]);
    assert_eq!([table.rows(), table.warnings()], ["1 1 a; 1 1 b", ""]);
    let lineage = Sql.table(&table.query, &table.context).unwrap().lineage;
    assert_eq!((lineage.current("n"), lineage.revisions.get("n"), lineage.revisions["it's"]), ("m", None, 2));
    let refused = Sql.parse("ALTER TABLE t DROP COLUMN m", &table.reading("")).unwrap_err();
    assert!(refused.text.contains("takes its columns from its source"), "{refused}");
}

#[test]
fn the_option_input_decides_whether_records_are_changes() {
    for (input, rows) in [("auto", "1 NULL"), ("changes", ""), ("rows", "1 NULL; 2 NULL")] {
        let mut table = Running::new(TABLE);
        table.redefine(&format!("{TABLE} WITH (INPUT = '{input}')"));
        table.append(&[
            r#"{"id": 1, "_hstream_change": "delete"}"#,
            r#"{"id": 2, "_ab_cdc_deleted_at": "now"}"#,
        ]);
        assert_eq!(table.rows(), rows, "{input}");
    }
}

#[test]
fn an_unreadable_last_row_ends_its_snapshot() {
    let mut table = Running::new(TABLE);
    table.feed(&[1, 2].map(|id| row(id, r#""n":1"#, "")));
    let too_deep = format!(r#""n":{}{}"#, "[".repeat(200), "]".repeat(200));
    let errors = table.feed(&[begin(), row(1, r#""n":1"#, ""), row(3, &too_deep, "last")]);
    assert_eq!((table.rows().as_str(), errors.len()), ("1 1", 1));
    table.feed(&[begin(), row(1, r#""n":1"#, "last")]);
    assert_eq!(table.operator.rows().unwrap().repaired_rows()["no JSON object"], 1);
}

#[test]
fn rows_and_records_from_before_skipped_migrations_get_the_exact_fills_and_names() {
    const LONG: &str = "0.12345678901234567890123";
    let id = ("id", 1, "integer", "integer");
    let first = declaration(&["id"], &[id, ("a", 2, "number", "numeric")]);
    let plain = declaration(
        &["id"],
        &[id, ("c", 2, "number", "numeric"), ("f", 3, "number", "numeric"), ("g", 4, "string", "text")],
    );
    let with = |facts: &[(&str, &str, Value)]| {
        let mut schema = plain.clone();
        for (column, fact, value) in facts {
            schema.json_schema["properties"]["value"]["properties"][column]["hstream_source"][fact] =
                value.clone();
        }
        schema
    };
    let last = with(&[
        ("c", "former_names", json!(["a", "b"])),
        ("f", "fill", json!(LONG)),
        ("g", "fill", json!(r#""it's\\""#)),
    ]);
    let migrated =
        |table: &Running, before, after| Sql.migrated_table(&table.query.text, before, after).unwrap();
    let mut table = Running::new("CREATE TABLE t (id INT PRIMARY KEY) FROM s");
    table.redefine(&migrated(&table, None, &first));
    table.feed(&[row(1, r#""a":1"#, "")]);
    table.redefine(&migrated(&table, Some(&first), &last));
    table.feed(&[row(2, &format!(r#""b":{LONG}"#), ""), row(3, r#""c":3,"f":null,"g":"x""#, "")]);
    assert_eq!(table.rows(), format!(r"1 1 {LONG} it's\; 2 {LONG} {LONG} it's\; 3 3 NULL x"));
    assert_eq!(table.warnings(), "");
    assert_eq!(migrated(&table, Some(&last), &plain), table.query.text);
    let unfit = with(&[("f", "fill", json!("[]"))]);
    table.redefine(&migrated(&table, Some(&last), &unfit));
    assert!(table.warnings().contains("default of column f"), "{}", table.warnings());
}
