//! Tests of `hstream sql` against real servers.

use crate::cluster::{Cluster, interrupt, parts};
use hstream_testkit::{HANG_TIMEOUT, RpcProxy};
use serde_json::Value;
use std::io::{BufRead as _, BufReader};

const REFUSAL: &str = "StreamNotFound (missing)";

#[test]
fn a_failed_statement_ends_the_run_unless_told_to_keep_going() {
    let cluster = Cluster::start(&[]);
    let (code, stdout, stderr) = cluster.run(&["sql", "-e", "DROP STREAM missing; SHOW VIEWS"]);
    assert_eq!((code, stdout.as_str(), stderr.lines().count()), (Some(1), "", 1), "{stderr}");
    assert!(stderr.contains(REFUSAL), "{stderr}");

    let utf16: Vec<u8> = "\u{feff}DROP STREAM missing;\r\nSELECT a\r\nFROM missing EMIT CHANGES"
        .encode_utf16()
        .flat_map(u16::to_le_bytes)
        .collect();
    cluster.file("a.sql", &utf16);
    let (code, _, stderr) = cluster.run(&["sql", "-f", "a.sql", "--keep-going"]);
    assert_eq!(
        (code, stderr.lines().filter(|line| line.contains(REFUSAL)).count()),
        (Some(1), 2),
        "{stderr}"
    );
    assert!(
        stderr.contains("hstream: a.sql: line 1: ") && stderr.contains("hstream: a.sql: line 2: "),
        "{stderr}"
    );

    let (code, _, stderr) = cluster.with_input(&["sql", "--json"], &utf16);
    let error: Value = serde_json::from_str(&stderr).unwrap();
    assert_eq!((code, &error["error"]["kind"]), (Some(1), &"not_found".into()), "{error}");
    assert_eq!(cluster.with_input(&["sql"], b"-- nothing\n"), (Some(0), String::new(), String::new()));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_mistake_is_marked_in_its_line() {
    let cluster = Cluster::start(&[]);
    let proxy = RpcProxy::start(cluster.server.port()).await.unwrap();
    let refusal = r#"{"error": 402, "message": "InvalidQuerySql", "extra": "Parse exception at <line 2, column 4>: found FORM"}"#;
    proxy.answer("ExecuteQuery", 3, refusal);
    cluster.file("a.sql", "\nEXPLAIN SELECT a,\n b FORM s;");
    let mut command = std::process::Command::new(env!("CARGO_BIN_EXE_hstream"));
    command.args(["sql", "--service-url", &proxy.url(), "-f", "a.sql"]).current_dir(cluster.dir.path());
    let (code, _, stderr) = parts(command.output().unwrap());
    let expected = "hstream: a.sql: Parse exception at <line 3, column 4>: found FORM\n b FORM s\n   ^\n";
    assert_eq!((code, stderr.as_str()), (Some(1), expected));
    let (_, _, stderr) = parts(command.arg("--json").output().unwrap());
    let error: Value = serde_json::from_str(&stderr).unwrap();
    assert_eq!(error["error"]["position"], serde_json::json!({"line": 3, "column": 4}));
}

/// Starts a server with three records in `rides`, and a view in which one of them fails.
fn with_rides() -> Cluster {
    let cluster = Cluster::start(&[("rides", 1)]);
    let script =
        "CREATE TABLE IF NOT EXISTS worst AS SELECT line, MAX(600 / delay) AS `a;b` FROM rides GROUP BY line;
                  INSERT INTO rides (line, delay) VALUES ('U1', 60), (E'U\\';', 300), ('U1', 0)";
    let printed = cluster.printed(&["sql", "-e", script]);
    assert!(printed.ends_with(" fills view worst.\n3 records stored.\n"), "{printed}");
    cluster
}

/// Returns the cells of the table row that starts with `first`.
fn cells<'a>(table: &'a str, first: &str) -> Vec<&'a str> {
    let mut rows =
        table.lines().map(|line| line.trim_matches('|').split('|').map(str::trim).collect::<Vec<_>>());
    rows.find(|cells| cells[0] == first).unwrap_or_else(|| panic!("no row {first} in\n{table}"))
}

#[test]
fn a_view_prints_its_columns_in_order_and_reports_failed_rows() {
    let cluster = with_rides();
    let select = "SELECT line, CAST(`a;b` AS INTEGER) AS a FROM worst ORDER BY a LIMIT 1";
    let (code, stdout, stderr) = cluster.run(&["sql", "-e", select]);
    assert_eq!((code, stdout.as_str()), (Some(0), "{\"line\":\"U';\",\"a\":2}\n"), "{stderr}");
    assert!(stderr.starts_with("hstream: warning: ") && stderr.lines().count() == 1, "{stderr}");

    let (_, stdout, stderr) = cluster.run(&["sql", "--json", "-e", select]);
    assert_eq!(stdout, "{\"a\":2,\"line\":\"U';\"}\n");
    assert_eq!(serde_json::from_str::<Value>(&stderr).unwrap()["warning"]["rows"], 1);

    let views = cluster.printed(&["sql", "-e", "SHOW VIEWS"]);
    assert_eq!(cells(&views, "worst")[1..5], ["running", "3", "1", "0"], "{views}");
    assert!(views.contains("\nworst: 1 row dropped ("), "{views}");
    let query = cells(&views, "worst")[7];
    let queries = cluster.printed(&["sql", "-e", "SHOW QUERIES"]);
    assert_eq!(cells(&queries, "Query")[2..7], ["Read", "Written", "Dropped", "Behind", "Lag"]);
    assert_eq!((cells(&queries, query)[2], cells(&queries, query)[4]), ("3", "1"));
    let stats = cluster.printed(&["stats", "query"]);
    assert!(cells(&stats, query).contains(&"3"), "{stats}");

    let (code, _, stderr) = cluster.run(&["sql", "-e", "DROP STREAM rides"]);
    assert!(code == Some(1) && stderr.contains(&format!("TERMINATE QUERY {query}")), "{stderr}");
    assert!(!stderr.contains("subscriptions first"), "{stderr}");

    let (code, stdout, stderr) = cluster.run(&["sql", "-e", &format!("PAUSE QUERY \"{query}\"; {select}")]);
    assert!(code == Some(0) && stdout.ends_with("\"a\":2}\n") && stderr.contains("paused"), "{stderr}");
}

#[test]
fn constants_descriptions_and_functions_are_printed() {
    let cluster = with_rides();
    let sql = |sql: &str| cluster.printed(&["sql", "-e", sql]);
    assert_eq!(sql("SELECT 1 AS z, DATE '2026-01-05' AS a"), "{\"z\":1,\"a\":\"2026-01-05\"}\n");
    assert_eq!(cells(&sql("DESCRIBE rides"), "delay"), ["delay", "INTEGER", "3"]);
    assert!(cells(&sql("DESCRIBE worst"), "a;b")[1].contains("MAX"));
    assert!(sql("SHOW FUNCTIONS").contains("| COALESCE("));
    assert_eq!(cluster.printed(&["read", "rides", "-n", "1", "-o", "csv"]), "delay,line\n60,U1\n");
}

#[test]
fn a_push_query_ends_at_its_limit_and_warns_while_it_runs() {
    let cluster = with_rides();
    let limited = "SELECT line, delay FROM rides EMIT CHANGES LIMIT 1 WITH (START = EARLIEST); SELECT 2 AS n";
    assert_eq!(cluster.printed(&["sql", "-e", limited]), "{\"line\":\"U1\",\"delay\":60}\n{\"n\":2}\n");

    let failing = "SELECT line FROM rides WHERE 1 / delay > 5 EMIT CHANGES WITH (START = EARLIEST)";
    let mut child = cluster.spawn(&["sql", "-e", failing]);
    let stderr = BufReader::new(child.stderr.take().unwrap());
    let (sender, receiver) = std::sync::mpsc::channel();
    std::thread::spawn(move || stderr.lines().for_each(|line| drop(sender.send(line.unwrap()))));
    let warning = receiver.recv_timeout(HANG_TIMEOUT);
    interrupt(&child);
    assert_eq!(child.wait().unwrap().code(), Some(0));
    assert!(warning.as_ref().unwrap().starts_with("hstream: warning: "), "{warning:?}");
    assert_eq!(receiver.iter().count(), 0, "an unchanged warning is printed once");
}

#[test]
fn a_plain_select_prints_stored_rows() {
    let cluster = with_rides();
    for (sql, expected) in [
        ("SELECT * FROM rides LIMIT 1", "{\"line\":\"U1\",\"delay\":60}\n"),
        ("WITH late AS (SELECT * FROM rides WHERE delay > 0) SELECT COUNT(*) AS n FROM late", "{\"n\":2}\n"),
        ("(SELECT MAX(delay) AS n FROM rides) UNION ALL (SELECT 1) ORDER BY n", "{\"n\":1}\n{\"n\":300}\n"),
    ] {
        assert_eq!(cluster.printed(&["sql", "-e", sql]), expected, "{sql}");
    }
}

#[test]
fn a_long_scan_shows_its_progress_on_a_terminal_until_ctrl_c() {
    // Runs a command on a pseudo-terminal, and types Ctrl-C when it shows progress.
    const TERMINAL: &str = "
import os, pty, signal, sys
signal.alarm(int(sys.argv.pop(1)))
pid, terminal = pty.fork()
if pid == 0:
    os.execv(sys.argv[1], sys.argv[1:])
shown = b''
while b'MiB' not in shown:
    shown += os.read(terminal, 1024)
os.write(terminal, b'\\x03')
print(shown.decode(), os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1]))
";
    let cluster = Cluster::start(&[("s", 1)]);
    cluster.file("rows", "{\"n\": 1}\n".repeat(3000));
    cluster.printed(&["append", "s", "rows"]);
    let endless = "SELECT a.n FROM s AS a, s AS b, s AS c WHERE a.n + b.n + c.n < 0";
    let mut command = std::process::Command::new("python3");
    command.args([
        "-c",
        TERMINAL,
        &HANG_TIMEOUT.as_secs().to_string(),
        env!("CARGO_BIN_EXE_hstream"),
        "--service-url",
        &cluster.url,
        "sql",
        "-e",
        endless,
    ]);
    let (_, shown, stderr) = parts(command.output().unwrap());
    assert!(shown.contains("\rRead ") && shown.contains(" of 3000 records ("), "{shown} {stderr}");
    assert!(shown.ends_with(" 130\n"), "{shown} {stderr}");
}

#[test]
fn tables_declarations_and_missing_fields_are_printed() {
    let cluster = with_rides();
    let sql = |sql: &str| cluster.printed(&["sql", "-e", sql]);
    let (code, _, stderr) = cluster.run(&["sql", "-e", "SELECT LINE, dealy FROM rides"]);
    let warnings = "hstream: warning: no record of rides had the field LINE; did you mean line?\n\
                    hstream: warning: no record of rides had the field dealy; did you mean delay?\n";
    assert_eq!((code, stderr.as_str()), (Some(0), warnings));
    assert!(sql("DESCRIBE rides").contains("To declare these fields as columns:\nALTER STREAM rides"));

    assert_eq!(sql("CREATE TABLE lines (line TEXT PRIMARY KEY, cars INT)"), "Table lines created.\n");
    sql("INSERT INTO lines VALUES ('U1', 6), ('U2', 4)");
    assert_eq!(sql("UPDATE lines SET cars = 8 WHERE line = 'U2'"), "1 row updated.\n");
    assert_eq!(sql("DELETE FROM lines WHERE line = 'U2' AND cars = 0"), "0 rows deleted.\n");
    assert_eq!(
        sql("DELETE FROM lines WHERE line = 'U2' WITH (WAIT = FALSE)"),
        "Deletion stored for 1 key.\n"
    );
    assert_eq!(cells(&sql("DESCRIBE lines"), "line"), ["line", "TEXT", "yes"]);
    assert_eq!(cells(&sql("SHOW TABLES"), "lines")[1], "yes");
    assert!(sql("SHOW CREATE TABLE lines").starts_with("CREATE TABLE lines ("));
    assert_eq!(sql("DROP STREAM rides CASCADE"), "Dropped view worst, stream rides.\n");
}

#[test]
fn changes_return_their_outcome_and_flags_make_statements_strict_and_limited() {
    let cluster = Cluster::start(&[]);
    let script = "CREATE TABLE t (k INT PRIMARY KEY, a INT); INSERT INTO t VALUES (1, 1), (2, 0); \
                  UPDATE t SET a = a - 1 WHERE k IN (1, 2) AND a > 0; DELETE FROM t WHERE k = 2 RETURNING k, a";
    let expected = "Table t created.\n2 rows written.\n1 row updated.\n{\"k\":2,\"a\":0}\n";
    assert_eq!(cluster.printed(&["sql", "-e", script]), expected);
    let streams = "CREATE STREAM s; INSERT INTO s (a) VALUES (0); CREATE STREAM copy AS SELECT a FROM s; \
                   CREATE VIEW v AS SELECT COUNT(*) AS n FROM s; EXPLAIN SELECT a FROM s; SHOW VIEWS; DROP VIEW v";
    cluster.printed(&["sql", "--strict", "-e", streams]);
    assert_eq!(cluster.run(&["sql", "-e", "SELECT 1 / a FROM s"]).0, Some(0));
    for (flag, sql, reason) in [
        ("--keep-going", "INSERT INTO t VALUES (1, 1)", "duplicate key"),
        ("--keep-going", "SELECT 1 / a FROM t", "division by zero"),
        ("--strict", "SELECT 1 / a FROM s", "division by zero"),
        ("--timeout=0s", "TRUNCATE t", "timeout"),
    ] {
        let (code, _, stderr) = cluster.run(&["sql", flag, "-e", sql]);
        assert!(code == Some(1) && stderr.contains(reason), "{sql}: {stderr}");
    }
}

#[test]
fn rows_are_printed_as_csv() {
    let cluster = Cluster::start(&[]);
    let script = "CREATE TABLE t (z BIGINT PRIMARY KEY, note TEXT, price DECIMAL(5,2)); \
        INSERT INTO t VALUES (9007199254740993, '=1,\"a\"', 1.5), (2, NULL, -3); SELECT * FROM t ORDER BY z;";
    let (code, stdout, stderr) = cluster.run(&["sql", "-o", "csv", "-e", script]);
    let expected = "z,note,price\n2,,-3.00\n9007199254740993,\"'=1,\"\"a\"\"\",1.50\n";
    assert_eq!((code, stdout.as_str()), (Some(0), expected), "{stderr}");
    assert!(stderr.contains("Table t created."), "{stderr}");
    assert_eq!(
        cluster.printed(&["sql", "-o", "csv", "-e", "SELECT price, z FROM t WHERE z = 0;"]),
        "price,z\n"
    );
}
