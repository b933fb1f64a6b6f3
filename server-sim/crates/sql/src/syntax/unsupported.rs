//! Names the standard statements and clauses that this dialect lacks.

pub(crate) const SUBQUERIES: &str = "a subquery is not supported here: move it to FROM, and join it";
const NULL_TESTS: &str = "ISNULL and NOTNULL are not supported: use IS NULL or IS NOT NULL";
const TRANSACTIONS: &str = "transactions are not supported: each statement takes effect by itself";
const RIGHTS: &str = "GRANT and REVOKE are not supported: rights belong to tokens";

/// The first word of a statement, and the reason for refusing it.
pub(super) const STATEMENTS: [(&str, &str); 12] = [
    ("VALUES", "VALUES is supported only in INSERT and in FROM (VALUES …)"),
    ("MERGE", "MERGE is not supported: INSERT into a table replaces the row with the same key"),
    (
        "TRUNCATE",
        "TRUNCATE is not supported here: it empties a table; for a stream, use `hstream stream trim`",
    ),
    (
        "ALTER",
        "ALTER is not supported, except for ALTER STREAM, ALTER TABLE and SET (HOLD_RECORDS = …): CREATE OR REPLACE changes a query",
    ),
    ("BEGIN", TRANSACTIONS),
    ("COMMIT", TRANSACTIONS),
    ("ROLLBACK", TRANSACTIONS),
    ("GRANT", RIGHTS),
    ("REVOKE", RIGHTS),
    ("SET", "SET is not supported: give options in WITH (…), such as WITH (START = EARLIEST)"),
    ("USE", "USE is not supported: there are no databases or schemas"),
    ("COPY", "COPY is not supported: use `hstream append` and `hstream read`"),
];

/// The word after `EXPLAIN`, and the reason for refusing it.
pub(super) const AFTER_EXPLAIN: [(&str, &str); 4] = [
    ("ANALYZE", "EXPLAIN ANALYZE is not supported: SHOW QUERIES has the statistics"),
    ("UPDATE", "EXPLAIN UPDATE is not supported: explain a SELECT with the same WHERE"),
    ("DELETE", "EXPLAIN DELETE is not supported: explain a SELECT with the same WHERE"),
    ("TRUNCATE", "EXPLAIN TRUNCATE is not supported"),
];

/// The word after the named queries of `WITH`, and the reason for refusing it.
pub(super) const AFTER_WITH: [(&str, &str); 3] = [
    ("INSERT", "WITH before INSERT is not supported: put it before the SELECT"),
    ("UPDATE", "WITH before UPDATE is not supported: use a subquery in WHERE or FROM"),
    ("DELETE", "WITH before DELETE is not supported: use a subquery in WHERE or USING"),
];

/// The word after `CREATE`, and the reason for refusing it.
pub(super) const OBJECTS: [(&str, &str); 7] = [
    ("INDEX", "indexes are not supported with OR REPLACE, or in dialect 1"),
    ("UNIQUE", "unique indexes are not supported: only the primary key of a table is unique"),
    ("FUNCTION", "user-defined functions are not supported"),
    ("DATABASE", "databases are not supported"),
    ("SCHEMA", "schemas are not supported"),
    ("TEMPORARY", "temporary streams and views are not supported"),
    ("TEMP", "temporary streams and views are not supported"),
];

/// A word in a `SELECT`, and the reason for refusing it.
pub(super) const CLAUSES: [(&str, &str); 11] = [
    ("ASOF", "ASOF JOIN is not supported: join a view, which has the latest value of each key"),
    ("EXCLUDE", "* EXCLUDE is not supported: list the columns"),
    ("LATERAL", "LATERAL is supported only before a subquery, UNNEST or GENERATE_SERIES"),
    ("ISNULL", NULL_TESTS),
    ("NOTNULL", NULL_TESTS),
    ("TABLESAMPLE", "TABLESAMPLE is not supported: use WHERE RANDOM() < …"),
    ("MATCH_RECOGNIZE", "MATCH_RECOGNIZE is not supported"),
    ("PIVOT", "PIVOT is not supported: use aggregates with FILTER (WHERE …)"),
    ("UNPIVOT", "UNPIVOT is not supported"),
    (
        "INTO",
        "SELECT INTO is not supported: use INSERT INTO … SELECT for a copy, or CREATE STREAM … AS SELECT for a continuous query",
    ),
    (
        "FOR",
        "FOR UPDATE, FOR SHARE and FOR SYSTEM_TIME are not supported: instead of locking a row, use \
         INSERT … ON CONFLICT, or an UPDATE with the expected values in its WHERE; a plain JOIN with a view reads its \
         current rows",
    ),
];

pub(super) fn reason(word: &str, table: &[(&str, &'static str)]) -> Option<&'static str> {
    table.iter().find(|(known, _)| known.eq_ignore_ascii_case(word)).map(|(_, reason)| *reason)
}
