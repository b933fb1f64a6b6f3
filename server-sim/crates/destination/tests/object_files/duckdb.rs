//! Reads files back with DuckDB, which `make test-system` installs.

use std::{path::Path, process::Command};

const PYTHON: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../.setup/py/bin/python");
const SCRIPT: &str = r#"
import duckdb, json, sys
db = duckdb.connect(config={"autoinstall_known_extensions": False, "threads": 1})
db.execute("SET TimeZone = 'UTC'; SET enable_progress_bar = false")
rows = lambda sql: db.execute(f"SELECT COLUMNS(*)::VARCHAR FROM ({sql})").fetchall()
line = lambda row: "|".join("NULL" if value is None else value for value in row)
print(json.dumps([[line(row) for row in rows(sql)] for sql in sys.argv[1:]]))
"#;

/// Runs queries in `folder`. Returns the rows of each, with `|` between the values.
pub fn query<const N: usize>(folder: &Path, queries: [&str; N]) -> [Vec<String>; N] {
    let output = Command::new(PYTHON).args(["-c", SCRIPT]).args(queries).current_dir(folder).output();
    let output = output.expect("`make test-system` has installed DuckDB");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    serde_json::from_slice::<Vec<Vec<String>>>(&output.stdout).unwrap().try_into().unwrap()
}
