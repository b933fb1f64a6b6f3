//! The keywords that the shell completes.

/// Keywords that start a statement.
pub(super) const STATEMENT_KEYWORDS: &[&str] =
    &["SELECT", "SHOW", "CREATE", "INSERT", "DROP", "DESCRIBE", "EXPLAIN", "TERMINATE", "PAUSE", "RESUME"];

/// Keywords that can follow a given keyword.
pub(super) const NEXT_KEYWORDS: &[(&str, &[&str])] = &[
    ("SHOW", &["STREAMS", "QUERIES", "VIEWS", "CONNECTORS", "FUNCTIONS"]),
    ("CREATE", &["STREAM", "VIEW", "MATERIALIZED", "TABLE", "SOURCE", "SINK", "OR"]),
    ("MATERIALIZED", &["VIEW"]),
    ("DROP", &["STREAM", "VIEW", "QUERY", "CONNECTOR"]),
    ("EXPLAIN", &["SELECT", "CREATE"]),
    ("TERMINATE", &["QUERY"]),
    ("PAUSE", &["QUERY", "CONNECTOR"]),
    ("RESUME", &["QUERY", "CONNECTOR"]),
    ("INSERT", &["INTO"]),
    ("OR", &["REPLACE"]),
    ("REPLACE", &["STREAM", "VIEW", "MATERIALIZED", "TABLE"]),
    ("SOURCE", &["CONNECTOR"]),
    ("SINK", &["CONNECTOR"]),
    ("GROUP", &["BY"]),
    ("ORDER", &["BY"]),
    ("PARTITION", &["BY"]),
    ("EMIT", &["CHANGES", "FINAL"]),
    ("FROM", WINDOWS),
    ("JOIN", WINDOWS),
];

/// Keywords inside statements, separated by spaces.
pub(super) const KEYWORDS: &str = "\
    AND AS ASC BETWEEN BIGINT BOOLEAN BY BYTEA CASE CAST CHANGES CROSS DATE DAY DEAD_LETTER_STREAM \
    DECIMAL DESC DISTINCT DURATION EARLIEST ELSE EMIT END ESCAPE EXISTS FALSE FILTER FINAL FLOAT FROM \
    FULL GRACE GROUP HAVING HOUR IDLE_TIMEOUT IF ILIKE IN INNER INTEGER INTERVAL INTO IS JOIN JSONB KEEP \
    LATEST LEFT LIKE LIMIT MINUTE MONTH NOT NULL NULLS OFFSET ON OR ORDER OUTER PARTITION REPLICATE \
    RIGHT SECOND SELECT SHARDS START STRING THEN TIME TIMESTAMP TIME_ZONE TRUE TTL USING VALUES WEEK \
    WHEN WHERE WITH WITHIN YEAR ZONE";

/// Windows over a stream.
pub(super) const WINDOWS: &[&str] = &["HOP", "SESSION", "TUMBLE"];
