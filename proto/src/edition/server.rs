//! The entries that the server resolves: for statements, for sinks and for its flags.

use super::{Entry, Scope};

pub(super) static E2027: &[Entry] = &[
    Entry {
        scope: Scope::Statement,
        option: "DURATION",
        value: "UNLIMITED",
        with: "A stream from `CREATE STREAM`, also with `AS SELECT`, keeps its records until you set a limit.",
        without: "Records expire after seven days.",
    },
    Entry {
        scope: Scope::Statement,
        option: "IF_NOT_EXISTS",
        value: "TRUE",
        with: "Creating a stream, table, view, query or connector that exists succeeds, and changes nothing.",
        without: "It fails. A repeated `INSERT … SELECT` starts a second query.",
    },
    Entry {
        scope: Scope::Statement,
        option: "ONLINE",
        value: "TRUE",
        with: "Replacing a view checks its readers first, and updates the views over it. Reads get the previous rows until a rebuild ends.",
        without: "Its readers keep the previous definition, and reads wait for the rebuild.",
    },
    Entry {
        scope: Scope::Statement,
        option: "START",
        value: "EARLIEST",
        with: "A new view, or a new query that writes to a stream, includes the stored records.",
        without: "It starts with the next append.",
    },
    Entry {
        scope: Scope::Statement,
        option: "STRICT",
        value: "TRUE",
        with: "A statement over only tables follows PostgreSQL's rules. A duplicate key or a failed row is an error.",
        without: "`INSERT` replaces the row with its key, and a failed row gives a warning.",
    },
    Entry {
        scope: Scope::Statement,
        option: "WAIT",
        value: "TRUE",
        with: "A change of a table returns its row count or its error.",
        without: "A change by key returns once it is stored.",
    },
    Entry {
        scope: Scope::Sink,
        option: "keep_position",
        value: "true",
        with: "A new PostgreSQL or SQLite sink stores its position with its rows, and applies each change once.",
        without: "It can repeat changes after a crash, and lose them in a failover of the database.",
    },
    Entry {
        scope: Scope::Server,
        option: "auto-resume-queries",
        value: "true",
        with: "A query that was aborted for lack of memory resumes once a node has room.",
        without: "It waits for `RESUME QUERY`.",
    },
    Entry {
        scope: Scope::Server,
        option: "postgres-client-time-zone",
        value: "true",
        with: "A PostgreSQL session starts in the time zone that its client names when it connects.",
        without: "It starts in UTC, and only `SET TIME ZONE` changes that.",
    },
];

pub(super) static E2028: &[Entry] = &[Entry {
    scope: Scope::Statement,
    option: "STATE",
    value: "REBUILD",
    with: "A replacement or a refresh keeps the totals, computes them again, or is refused. A second `INSERT … SELECT` between the same streams needs `START`.",
    without: "It may discard totals, and then warns. That `INSERT` skips the stored records.",
}];
