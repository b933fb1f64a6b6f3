//! The keywords that the shell completes.

/// Keywords that start a statement.
pub(super) const STATEMENT_KEYWORDS: &[&str] = &[
    "SELECT",
    "SHOW",
    "CREATE",
    "INSERT",
    "ALTER",
    "DROP",
    "DESCRIBE",
    "EXPLAIN",
    "TERMINATE",
    "PAUSE",
    "RESUME",
    "WITH",
];

/// Keywords that can follow a given keyword.
pub(super) const NEXT_KEYWORDS: &[(&str, &[&str])] = &[
    ("SHOW", &["STREAMS", "QUERIES", "VIEWS", "CONNECTORS", "FUNCTIONS"]),
    ("CREATE", &["STREAM", "VIEW", "MATERIALIZED", "TABLE", "SOURCE", "SINK", "OR"]),
    ("ALTER", &["STREAM"]),
    ("MATERIALIZED", &["VIEW"]),
    ("DROP", &["STREAM", "VIEW", "QUERY", "CONNECTOR"]),
    ("EXPLAIN", &["SELECT", "CREATE", "WITH"]),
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
    ("UNION", &["ALL", "DISTINCT", "SELECT"]),
    ("INNER", &["JOIN"]),
    ("OUTER", &["JOIN"]),
    ("CROSS", &["JOIN"]),
    ("FULL", &["JOIN", "OUTER"]),
    ("UNBOUNDED", &["PRECEDING", "FOLLOWING"]),
    ("FROM", WINDOWS),
    ("JOIN", &["HOP", "SESSION", "TUMBLE", "UNNEST"]),
];

/// Keywords inside statements, separated by spaces.
pub(super) const KEYWORDS: &str = "\
    ALL AND AS ASC BETWEEN BIGINT BOOLEAN BY BYTEA CASE CAST CHANGES CHANGE_COLUMN CROSS CURRENT DATE \
    DAY DEAD_LETTER_STREAM DECIMAL DESC DISTINCT DURATION EARLIEST ELSE EMIT END ESCAPE EXISTS FALSE \
    FILTER FINAL FLOAT FOLLOWING FROM FULL GRACE GROUP HAVING HOUR IDLE_TIMEOUT IF ILIKE IN INNER \
    INTEGER INTERVAL INTO IS JOIN JSONB KEEP LATEST LEFT LIKE LIMIT MINUTE MONTH NOT NULL NULLS OFFSET \
    ON OR ORDER ORDINALITY OUTER OVER PARTITION PRECEDING QUALIFY RANGE REPLICATE RIGHT ROW ROWS \
    SECOND SELECT SHARDS START STRING THEN TIME TIMESTAMP TIME_ZONE TRUE TTL UNBOUNDED UNION UNNEST \
    USING VALUES WEEK WHEN WHERE WITH WITHIN YEAR ZONE";

/// Windows over a stream.
pub(super) const WINDOWS: &[&str] = &["HOP", "SESSION", "TUMBLE"];
