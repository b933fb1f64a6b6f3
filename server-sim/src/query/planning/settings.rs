//! The settings with which an interface runs a statement. They are the only way in which interfaces differ.

use crate::query::definitions::versions::fields::DefaultDialect;
use hstream_query::engine::{SessionRules, Zone};
use hstreamdb_proto::sql_value::pg_datetime::DateOrder;

/// An option in the text of a statement takes precedence over its setting.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) struct Settings {
    /// The default dialect of the node that the client called.
    pub default_dialect: DefaultDialect,
    /// The default of `STRICT`. Without one, a change of a strict table is strict.
    pub strict: Option<bool>,
    /// Without that default, a statement over only tables is strict.
    pub strict_over_tables: bool,
    /// The default of `SKIP_ERRORS` for a `SELECT` and a view.
    pub skips_errors: bool,
    /// The default of `WAIT`.
    pub wait: bool,
    /// `START = EARLIEST` is the default of a new view, and of a new query that writes to a stream.
    pub from_earliest: bool,
    /// `DURATION = UNLIMITED` is the default of the stream that a new query creates.
    pub keeps_records: bool,
    /// The default of `IF_NOT_EXISTS`.
    pub if_not_exists: bool,
    /// That default accepts only an equal resource, because the caller would not notice the warning about another one.
    pub refuses_differences: bool,
    /// The default of `ONLINE`.
    pub online: bool,
    /// `STATE = REBUILD` is the default, and a second `INSERT … SELECT` between the same streams needs `START`.
    pub keeps_totals: bool,
    /// `keep_position` is the default of a new database sink.
    pub keeps_position: bool,
    /// The call must create a query, so no default may turn `INSERT … SELECT` into a single copy.
    pub creates_query: bool,
    /// Any `SELECT` is a stored push query, with or without `EMIT`.
    pub is_push: bool,
    /// `CREATE`, `ALTER` and `DROP` have PostgreSQL's effect, or are refused. Otherwise they only warn, but drivers
    /// hide that.
    pub checks_definitions: bool,
    /// A query is refused if it would take dates in UTC, and its session is in another zone.
    pub refuses_utc_dates: bool,
    /// The rules that the engine applies.
    pub session: SessionRules,
}

impl Settings {
    /// The settings of the PostgreSQL port. It has the latest dialect, whatever the default of its node is.
    pub(crate) const POSTGRESQL: Settings = Settings {
        strict: Some(true),
        from_earliest: true,
        keeps_records: true,
        keeps_totals: true,
        keeps_position: true,
        checks_definitions: true,
        session: SessionRules::POSTGRESQL,
        ..Settings::new(None)
    };

    /// The settings of a statement that a client sends with gRPC or REST.
    pub(crate) const fn of_client(default_dialect: DefaultDialect) -> Settings {
        Settings {
            strict_over_tables: true,
            wait: true,
            from_earliest: true,
            keeps_records: true,
            if_not_exists: true,
            online: true,
            keeps_totals: true,
            keeps_position: true,
            ..Settings::new(default_dialect)
        }
    }

    /// Settings without defaults, for a text that has all its options: a stored or forwarded one, or the server's own.
    pub(crate) const fn new(default_dialect: DefaultDialect) -> Settings {
        Settings {
            default_dialect,
            strict: None,
            strict_over_tables: false,
            skips_errors: false,
            wait: false,
            from_earliest: false,
            keeps_records: false,
            if_not_exists: false,
            refuses_differences: false,
            online: false,
            keeps_totals: false,
            keeps_position: false,
            creates_query: false,
            is_push: false,
            checks_definitions: false,
            refuses_utc_dates: false,
            session: SessionRules::NONE,
        }
    }

    /// Applies the fields `strict` and `wait` of a request.
    pub(crate) fn with_defaults(self, strict: bool, wait: bool) -> Settings {
        Settings { strict: strict.then_some(true), wait: wait || self.wait, ..self }
    }

    /// Applies the `TimeZone` of a session.
    pub(crate) fn in_zone(self, zone: Zone) -> Settings {
        Settings { session: SessionRules { zone, ..self.session }, ..self }
    }

    /// Applies the `DateStyle` of a session.
    pub(crate) fn with_date_order(self, date_order: DateOrder) -> Settings {
        Settings { session: SessionRules { date_order, ..self.session }, ..self }
    }

    /// Removes the rules that a stored definition cannot have.
    pub(crate) fn for_definition(self) -> Settings {
        Settings {
            session: SessionRules { keyless_tables: self.session.keyless_tables, ..SessionRules::NONE },
            ..self
        }
    }
}
