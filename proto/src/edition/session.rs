//! The entries for the sessions of the PostgreSQL port.

use super::{Entry, Scope};

pub(super) static E2028: &[Entry] = &[
    Entry {
        scope: Scope::Session,
        option: "DURATION",
        value: "UNLIMITED",
        with: "A stream from `CREATE STREAM`, also with `AS SELECT`, keeps its records until you set a limit.",
        without: "Records expire after seven days.",
    },
    Entry {
        scope: Scope::Session,
        option: "START",
        value: "EARLIEST",
        with: "A new query that writes to a stream includes the stored records, as a view does.",
        without: "It starts with the next append.",
    },
    Entry {
        scope: Scope::Session,
        option: "STATE",
        value: "REBUILD",
        with: "A refresh, or the replacement of a query that writes to a stream, is refused if it would discard totals.",
        without: "Only the replacement of a view is refused.",
    },
    Entry {
        scope: Scope::Session,
        option: "keep_position",
        value: "true",
        with: "A new PostgreSQL or SQLite sink stores its position with its rows, and applies each change once.",
        without: "It can repeat changes after a crash, and lose them in a failover of the database.",
    },
    Entry {
        scope: Scope::Session,
        option: "hstream.online",
        value: "on",
        with: "Reads get the previous rows of a view until its rebuild ends.",
        without: "They wait for the rebuild.",
    },
    Entry {
        scope: Scope::Session,
        option: "hstream.utc_dates",
        value: "off",
        with: "In a session outside UTC, a view or query that takes a date from an instant must name its time zone.",
        without: "It takes the date in UTC, with a warning that drivers hide.",
    },
    Entry {
        scope: Scope::Session,
        option: "hstream.max_source_outage",
        value: "5min",
        with: "A captured table and its views stay readable for five minutes while their source retries.",
        without: "Reads fail as soon as the source does.",
    },
];
