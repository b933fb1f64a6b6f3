//! Text equals the server's own conversion, in every character set.

use super::server::{Flavour, Server};

/// Numbers whose bytes cover all characters of up to three bytes in the legacy sets, and samples of the longer ones.
const CODES: &str = "SELECT id - 1 code FROM n UNION ALL SELECT 9371648 + id FROM n WHERE id > 41000
    UNION ALL SELECT (129 + id % 126) << 24 | (48 + id DIV 126 % 10) << 16 | (129 + id % 125) << 8 | 48 + id % 7 FROM n WHERE id < 9000";

test_on!(text_equals_what_the_server_returns: Mysql, Mariadb);
fn text_equals_what_the_server_returns(flavour: Flavour) {
    let server = Server::start(flavour, &["--sql-mode=", "--group-concat-max-len=1000000"]);
    server.run("CREATE TABLE n (id INT PRIMARY KEY, n INT)");
    server.fill("n", 1 << 16, "0");
    let sets: Vec<_> =
        server.run("SHOW CHARACTER SET").into_iter().filter(|set| set[0] != "binary").collect();
    let names: Vec<&str> = sets.iter().map(|set| set[0].as_str()).collect();
    for name in &names {
        server.run(&format!("CREATE TABLE `{name}` (id INT PRIMARY KEY, c MEDIUMTEXT CHARACTER SET {name})"));
    }
    let (mut logged, mut copied) = (server.connector(&names.join(",")), server.connector(&names.join(",")));
    logged.read_to_end().unwrap();
    for (name, set) in names.iter().zip(&sets) {
        let rows = if name.starts_with("utf") || *name == "ucs2" {
            "SELECT 1, '\u{feff}aé日\u{ffff}😀\\\\'".to_owned()
        } else if set[3] == "1" {
            "SELECT id, CHAR(id - 1) FROM n WHERE id <= 256".to_owned()
        } else {
            format!(
                "SELECT code % 499, GROUP_CONCAT(CHAR(code) SEPARATOR '') FROM ({CODES}) codes
                 WHERE HEX(CHAR(code USING {name})) = HEX(CHAR(code)) AND CHAR_LENGTH(CHAR(code USING {name})) = 1 GROUP BY 1"
            )
        };
        server.run(&format!("INSERT INTO `{name}` {rows}"));
    }
    for connector in [&mut logged, &mut copied] {
        connector.read_to_end().unwrap();
        for name in &names {
            let (expected, mut rows) =
                (server.run(&format!("SELECT c FROM `{name}` ORDER BY id")), connector.store.rows(name));
            rows.sort_by_key(|row| row["id"].as_u64());
            assert!(!rows.is_empty() && rows.len() == expected.len(), "{name}");
            for (row, expected) in rows.iter().zip(expected) {
                assert_eq!(row["c"], expected[0], "{name}");
            }
        }
    }

    server.run("CREATE TABLE k (id VARCHAR(1) COLLATE sjis_bin PRIMARY KEY); INSERT INTO k VALUES (x'8540'), (x'8541')");
    assert!(
        server.connector("k").read_to_end().unwrap_err().message.contains("character set"),
        "both keys read as ?"
    );
}
