//! Tests of the statements that declare, show and fill the columns of streams.

use crate::sql::lifecycle::{outcome, result_of};
use crate::sql::schemas::warnings;
use crate::sql::with_tokens::{ADMIN, Server};
use crate::sql::{TIMEOUT, results, start};
use hstream_testkit::{Port, eventually};
use hstreamdb::{Client, ErrorKind, OnMisfit, Record};
use serde_json::{Value, json};
use tempfile::TempDir;

/// Runs statements, and returns the rows of the last.
pub async fn rows(client: &Client, statements: &[&str]) -> Value {
    let mut last = Value::Null;
    for sql in statements {
        last = result_of(client, sql).await;
    }
    last
}

pub async fn assert_refused(client: &Client, sql: &str, reason: &str) {
    let error = client.execute(sql, ()).await.expect_err(sql).to_string();
    assert!(error.contains(reason), "{sql}: {error}");
}

/// Returns the texts of the rows that have this field.
pub fn texts<'a>(rows: &'a Value, field: &str) -> Vec<&'a str> {
    rows.as_array().unwrap().iter().filter_map(|row| row[field].as_str()).collect()
}

async fn shown(client: &Client, resource: &str) -> String {
    texts(&rows(client, &[&format!("SHOW CREATE {resource};")]).await, "create_statement").join("\n")
}

/// Also stores records that do not fit the declared columns.
async fn append(client: &Client, stream: &str, records: &[Value]) {
    let producer = client.producer(stream).on_misfit(OnMisfit::Ignore).build().await.unwrap();
    for record in records {
        let fields = hstreamdb::HRecord::from_labelled_json(&record.to_string()).unwrap();
        producer.append(Record::hrecord(&fields)).await.unwrap().await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_declaration_survives_other_changes_and_a_kill_and_ends_with_its_stream() {
    let (folder, port) = (TempDir::new().unwrap(), Port::keep());
    let server = start(folder.path(), port.number());
    let client = Client::connect(&server.url()).await.unwrap();
    let statements = [
        r#"CREATE STREAM "my-orders" (id int8 NOT NULL, "Unit ""price""" numeric(12, 2), x TEXT) WITH (SHARDS = 2);"#,
        r#"ALTER STREAM "my-orders" ADD tags STRING[], at DATETIME, DROP COLUMN X, ALTER COLUMN ID TYPE INT;"#,
        r#"ALTER STREAM "my-orders" SET (DURATION = UNLIMITED, RETENTION_BYTES = 5000);"#,
    ];
    rows(&client, &statements).await;
    server.kill().unwrap();
    let _server = start(folder.path(), port.number());
    let expected = r#"CREATE STREAM "my-orders" (id INTEGER NOT NULL, "Unit ""price""" DECIMAL(12,2), tags TEXT[], at TIMESTAMP) WITH (SHARDS = 2, REPLICATE = 1, DURATION = UNLIMITED, RETENTION_BYTES = 5000);"#;
    assert_eq!(shown(&client, r#"STREAM "my-orders""#).await, expected);
    rows(&client, &[r#"DROP STREAM "my-orders";"#, expected]).await;
    assert_eq!(shown(&client, r#"STREAM "my-orders""#).await, expected);

    let other = warnings(&client, r#"CREATE STREAM "my-orders" (id INT);"#).await;
    assert!(other[0].contains("with other columns, (id INTEGER NOT NULL, "), "{other:?}");
    assert_eq!(outcome(&client, expected).await, (json!([]), Vec::new()));
    let described = rows(
        &client,
        &[r#"DROP STREAM "my-orders";"#, r#"CREATE STREAM "my-orders";"#, r#"DESCRIBE "my-orders";"#],
    )
    .await;
    assert_eq!(described[0]["description"].get("declaredColumns"), None);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_proposal_of_describe_runs_and_fits_the_stored_records() {
    let server = Server::start("");
    let client = server.client(ADMIN).await;
    rows(&client, &["CREATE STREAM s;"]).await;
    let records = [
        json!({"at": "2024-01-15T10:00:00Z", "day": "2024-01-15", "from": "a", "n": 1, "id": 1, "ID": "x", "t": "10:00:00.5"}),
        json!({"at": "2024-01-15T10:00:00.5Z", "n": 2.5, "price €": {"$numberDecimal": "1.50"}, "tags": ["a"], "": 1}),
    ];
    append(&client, "s", &records).await;
    let described = rows(&client, &["DESCRIBE s;"]).await;
    let proposal = described[0]["description"]["proposedDeclaration"].as_str().unwrap();
    assert_eq!(
        proposal,
        r#"ALTER STREAM s ADD COLUMNS ("ID" TEXT, at TIMESTAMPTZ, day DATE, "from" TEXT, "id" BIGINT, n DOUBLE PRECISION, "price €" DECIMAL, t TIME, tags TEXT[]);"#
    );
    assert_eq!(warnings(&client, proposal).await, [""; 0]);
    let description = &rows(&client, &["DESCRIBE s;"]).await[0]["description"];
    assert_eq!(
        description["declaredColumns"][1],
        json!({"name": "at", "type": "TIMESTAMPTZ", "notNull": false, "isQuoted": false})
    );
    assert_eq!((description.get("proposedDeclaration"), &description["sampledRecords"]), (None, &json!(2)));
    let result = rows(&client, &["DESCRIBE SELECT day FROM s;"]).await;
    assert_eq!(result[0]["description"]["columns"][0]["type"], "DATE");
    assert_eq!(rows(&client, &["SELECT N FROM s ORDER BY at DESC LIMIT 1;"]).await, json!([{"n": 2.5}]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn alter_advises_altering_a_table_that_follows_the_stream() {
    let server = Server::start("");
    let client = server.client(ADMIN).await;
    rows(&client, &["CREATE STREAM s (k INT);", "CREATE TABLE t (k INT PRIMARY KEY) FROM s;"]).await;
    let altered = warnings(&client, "ALTER STREAM s ADD COLUMN n INT;").await;
    assert_eq!(altered, ["the stream is read as before by table t; to apply the change, run ALTER TABLE"]);
    let (alter, insert) = ("ALTER TABLE t ADD COLUMN n INT;", "INSERT INTO s VALUES (1, 7);");
    assert_eq!(rows(&client, &[alter, insert, "SELECT n FROM t;"]).await, json!([{"n": 7}]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn alter_warns_about_misfits_and_readers_and_its_advice_works() {
    let server = Server::start("");
    let client = server.client(ADMIN).await;
    let view = "CREATE VIEW v (k, half) AS SELECT k, SUM(n) / 2 FROM s GROUP BY k";
    rows(&client, &["CREATE STREAM s;", view, &server.create_sink("export", "s")]).await;
    append(&client, "s", &[json!({"k": 1, "n": 7}), json!({"k": "one", "n": 1})]).await;
    let altered = warnings(&client, "ALTER STREAM s ADD COLUMNS (k INT, n INT);").await;
    let [misfits, readers, sinks] = &altered[..] else { panic!("{altered:?}") };
    assert!(misfits.starts_with("1 of the 2 newest records") && misfits.contains("column k"), "{misfits}");
    assert!(readers.contains("by view v;") && sinks.contains("by connector export "), "{altered:?}");
    let read = "SELECT half FROM v WHERE k = 1;";
    assert_eq!(rows(&client, &[read]).await, json!([{"half": 3.5}]));
    assert!(readers.contains("run REFRESH VIEW"), "{readers}");
    assert_eq!(rows(&client, &["REFRESH VIEW v;", read]).await, json!([{"half": 3}]));

    let kept =
        warnings(&client, "ALTER STREAM s ADD COLUMN IF NOT EXISTS K TEXT, DROP COLUMN IF EXISTS x;").await;
    assert_eq!(kept, ["the column is already declared as k INTEGER, and does not become K TEXT"]);
    assert_refused(&client, "ALTER STREAM s ADD x INT, ADD K INT;", "differ only in case").await;
    assert_refused(&client, "ALTER STREAM s DROP x;", "column x is not declared").await;
    assert_refused(&client, "ALTER STREAM s DROP k, DROP n;", "use DROP ALL COLUMNS").await;
    let statements = ["ALTER STREAM s DROP ALL COLUMNS;", "SELECT n / 2 AS half FROM s LIMIT 1;"];
    assert_eq!(rows(&client, &statements).await, json!([{"half": 3.5}]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn insert_converts_its_values_or_stores_nothing() {
    let server = Server::start("");
    let client = server.client(ADMIN).await;
    let statements = [
        "CREATE STREAM s (Id BIGINT NOT NULL, price DECIMAL(20,2), at TIMESTAMP);",
        "INSERT INTO s VALUES (1, 123456789012345678.91, '2024-01-15 12:00'), ('2', DEFAULT);",
        "INSERT INTO s (PRICE, id, @key) VALUES (0.1 + 0.2, 3, 'k');",
    ];
    rows(&client, &statements).await;
    let body =
        json!({"sql": "INSERT INTO s VALUES (?, ?, ?)", "params": [4, "2.5", "2024-01-15T12:00:00+02:00"]});
    server.post_json(ADMIN, "/v1/sql", &body).await.rest().await;
    for (sql, reason) in [
        ("INSERT INTO s VALUES (5), ('x');", "does not fit BIGINT"),
        ("INSERT INTO s (price) VALUES (5);", "NOT NULL"),
        ("INSERT INTO s (id) VALUES ('x') WITH (DIALECT = 1);", "does not fit BIGINT"),
        ("INSERT INTO s (id, prize) VALUES (5, 5);", "s has no column prize; did you mean price?"),
        (r#"INSERT INTO s VALUES '{"id": 5, "at": "noon"}'::JSONB;"#, "column at"),
    ] {
        assert_refused(&client, sql, reason).await;
    }
    let expected = json!([
        {"Id": 1, "price": "123456789012345678.91", "at": "2024-01-15T12:00:00Z"},
        {"Id": 2, "price": null, "at": null},
        {"Id": 3, "price": 0.3, "at": null},
        {"Id": 4, "price": 2.5, "at": "2024-01-15T10:00:00Z"},
    ]);
    assert_eq!(json!(results(&client, "s").await), expected);

    rows(&client, &["CREATE STREAM copy (id BIGINT NOT NULL, day DATE);"]).await;
    assert_refused(&client, "INSERT INTO copy SELECT * FROM s;", "copy has no column price").await;
    rows(&client, &["INSERT INTO copy SELECT id FROM s;"]).await;
    let is_complete = async || {
        (rows(&client, &["SELECT SUM(id) AS n FROM copy;"]).await == json!([{"n": 10}])).then_some(())
    };
    eventually("the query fills the stream", TIMEOUT, is_complete).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn show_create_recreates_each_kind_under_either_flag() {
    for flags in [&[][..], &["--sql-dialect", "1"]] {
        let server = Server::with_flags("", flags);
        let client = server.client(ADMIN).await;
        let statements = [
            "CREATE STREAM raw WITH (DURATION = INTERVAL 36 HOUR);",
            "CREATE STREAM s (a INT);",
            "ALTER STREAM s ADD b TEXT;",
            "CREATE STREAM old AS SELECT e[0:2] AS e FROM raw WITH (START = EARLIEST, DIALECT = 1); -- a slice",
            "CREATE STREAM typed AS SELECT a FROM s WITH (DIALECT = 2);",
            "ALTER STREAM typed ALTER a TYPE TEXT;",
            "CREATE TABLE v AS SELECT a, COUNT(*) AS n FROM s GROUP BY a WITH (DIALECT = 2);",
            "CREATE TABLE t (id INT PRIMARY KEY, name TEXT) WITH (DIALECT = 2);",
            &server.create_sink("export", "s"),
        ];
        rows(&client, &statements).await;
        let resources =
            ["STREAM raw", "STREAM s", "QUERY old", "STREAM typed", "TABLE v", "TABLE t", "CONNECTOR export"];
        let mut created = Vec::new();
        for resource in resources {
            created.push(shown(&client, resource).await);
        }
        assert_eq!(
            created[0],
            "CREATE STREAM raw WITH (SHARDS = 1, REPLICATE = 1, DURATION = INTERVAL 36 HOUR);"
        );
        assert_eq!(shown(&client, "STREAM t").await, created[5]);
        let table = &rows(&client, &["DESCRIBE t;"]).await[0]["description"];
        assert_eq!(
            (&table["primaryKey"], &table["declaredColumns"][0]["notNull"]),
            (&json!(["id"]), &json!(true))
        );
        let listed = &rows(&client, &["SHOW TABLES;"]).await[0]["views"];
        assert_eq!((&listed[0]["isTable"], &listed[1]["viewId"]), (&json!(true), &json!("v")));

        rows(&client, &["DROP CONNECTOR export;", "DROP TABLE t;"]).await;
        for stream in ["raw", "s", "old", "typed"] {
            rows(&client, &[&format!("DROP STREAM {stream} CASCADE;")]).await;
        }
        rows(&client, &Vec::from_iter(created.iter().flat_map(|statements| statements.lines()))).await;
        for (resource, before) in resources.iter().zip(&created) {
            assert_eq!(&shown(&client, resource).await, before);
        }
        assert_eq!(rows(&client, &["DESCRIBE QUERY old;"]).await[0]["description"]["settings"]["dialect"], 1);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn show_create_masks_secrets_and_names_a_namespace() {
    let server = Server::start("");
    let client = server.client(ADMIN).await;
    let source =
        r#"CREATE SOURCE CONNECTOR crm FROM fixture WITH (config = '{"password": "hunter2"}'::JSONB);"#;
    rows(&client, &[source]).await;
    let (connector, warned) = outcome(&client, "SHOW CREATE CONNECTOR crm;").await;
    assert!(!connector.to_string().contains("hunter2"), "{connector}");
    assert!(warned[0].contains("masked"), "{warned:?}");

    rows(&client, &["CREATE STREAM eu_s (a INT);"]).await;
    let view = "CREATE VIEW v AS SELECT A, COUNT(*) AS n FROM s GROUP BY A;";
    client.create_query_with_namespace("q", view, "eu_").await.unwrap();
    let (created, warned) = outcome(&client, "SHOW CREATE VIEW eu_v;").await;
    assert_eq!(texts(&created, "create_statement"), [view.replace(';', " WITH (START = EARLIEST);")]);
    assert!(warned[0].contains("namespace"), "{warned:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn columns_and_values_reach_only_the_tokens_with_the_right() {
    let server = Server::start("stranger read:other write:other manage:other\nmanager manage:s\n");
    let (admin, stranger, manager) =
        (server.client(ADMIN).await, server.client("stranger").await, server.client("manager").await);
    let view = "CREATE VIEW v AS SELECT salary, COUNT(*) AS n FROM s GROUP BY salary;";
    rows(&admin, &["CREATE STREAM s (salary INT NOT NULL);", "CREATE STREAM other;", view]).await;
    append(&admin, "s", &[json!({"salary": "confidential", "note": "confidential"})]).await;
    for sql in [
        "INSERT INTO s (salery) VALUES (1);",
        "INSERT INTO s SELECT salery FROM other;",
        "SELECT salery FROM s;",
        "SELECT salery FROM v;",
        "CREATE STREAM IF NOT EXISTS s (a INT);",
        "ALTER STREAM s ADD SALARY INT;",
        "SHOW CREATE STREAM s;",
        "SHOW CREATE VIEW v;",
        "DESCRIBE s;",
    ] {
        let error = stranger.execute(sql, ()).await.expect_err(sql);
        assert!(
            error.kind() == ErrorKind::PermissionDenied && !error.to_string().contains("salary"),
            "{sql}: {error}"
        );
    }
    assert!(!format!("{:?}", outcome(&stranger, "EXPLAIN SELECT * FROM s;").await).contains("salary"));
    for sql in ["ALTER STREAM s ADD note INT;", "DESCRIBE s;"] {
        let answer = format!("{:?}", outcome(&manager, sql).await);
        assert!(answer.contains("salary") && !answer.contains("confidential"), "{answer}");
    }
    assert!(
        rows(&admin, &["DESCRIBE s;"]).await[0]["description"]["warning"]
            .to_string()
            .contains("confidential")
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn show_create_keeps_the_idempotency_window() {
    let server = Server::start("");
    let client = server.client(ADMIN).await;
    let create = "CREATE STREAM s WITH (IDEMPOTENCY_WINDOW = INTERVAL 1 HOUR);";
    let alter = "ALTER STREAM t SET (IDEMPOTENCY_WINDOW = INTERVAL 90 SECOND);";
    rows(&client, &[create, "CREATE STREAM t AS SELECT * FROM s;", alter]).await;
    let other = "CREATE STREAM IF NOT EXISTS s WITH (IDEMPOTENCY_WINDOW = INTERVAL 2 HOUR);";
    assert!(warnings(&client, other).await.concat().contains("idempotency_window_secs"));
    for (name, secs) in [("t", 90), ("s", 3600)] {
        let shown = rows(&client, &[&format!("SHOW CREATE STREAM {name};")]).await;
        rows(&client, &[&format!("DROP STREAM {name} CASCADE;")]).await;
        rows(&client, &texts(&shown, "create_statement")).await;
        assert_eq!(client.stream_storage(name).await.unwrap().idempotency_window_secs, Some(secs));
    }
}

mod embedded {
    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_restored_backup_has_the_declarations() {
        let folder = TempDir::new().unwrap();
        let [data, backup, restored] = ["data", "backup", "restored"].map(|name| folder.path().join(name));
        let server = start(&data, 0);
        rows(&Client::connect(&server.url()).await.unwrap(), &["CREATE STREAM s (id INT NOT NULL);"]).await;
        for (command, directory) in [("backup", &data), ("restore", &restored)] {
            let mut program = std::process::Command::new(env!("CARGO_BIN_EXE_hstream-server"));
            let output = program.arg(command).arg(&backup).arg("--data-dir").arg(directory).output().unwrap();
            assert!(output.status.success(), "{output:?}");
        }
        let server = start(&restored, 0);
        let created = shown(&Client::connect(&server.url()).await.unwrap(), "STREAM s").await;
        assert!(created.starts_with("CREATE STREAM s (id INTEGER NOT NULL) WITH"), "{created}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn alter_and_describe_warn_about_a_misspelt_column() {
    let server = Server::start("");
    let client = server.client(ADMIN).await;
    rows(&client, &["CREATE STREAM s;"]).await;
    let times = json!({"Amount": 5, "a": "2026-01-01T10:00", "b": "2026-01-01 10:00+02", "c": "10:30"});
    append(&client, "s", &[times]).await;
    let proposal = &rows(&client, &["DESCRIBE s;"]).await[0]["description"]["proposedDeclaration"];
    assert!(proposal.as_str().unwrap().ends_with("a TIMESTAMP, b TIMESTAMPTZ, c TIME);"), "{proposal}");
    let expected =
        "none of the 1 newest records has the column amuont; did you mean Amount, which is not declared?";
    let altered = warnings(&client, "ALTER STREAM s ADD COLUMNS (amuont DECIMAL(12,2), note TEXT);").await;
    assert_eq!(altered, [expected]);
    assert_eq!(rows(&client, &["DESCRIBE s;"]).await[0]["description"]["warning"], expected);
    let corrected = warnings(&client, "ALTER STREAM s ADD COLUMN amount INT, DROP COLUMN amuont;").await;
    assert_eq!(corrected, [""; 0]);
}
