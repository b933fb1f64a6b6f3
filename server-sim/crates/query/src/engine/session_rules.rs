//! The ways in which a statement of a PostgreSQL session differs from the same text on another port.

use hstream_zone::Zone;
use hstreamdb_proto::sql_value::pg_datetime::DateOrder;

macro_rules! session_rules {
    ($($(#[$doc:meta])* $name:ident,)*) => {
        /// Each rule is off by default, and for every stored query.
        #[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
        pub struct SessionRules {
            $($(#[$doc])* pub $name: bool,)*
            /// The zone of times without an offset, and of the calendar.
            pub zone: Zone,
            /// The order of the fields in a literal such as `'01/02/03'`.
            pub date_order: DateOrder,
        }

        impl SessionRules {
            /// The rules of gRPC and REST.
            pub const NONE: SessionRules =
                SessionRules { $($name: false,)* zone: Zone::UTC, date_order: DateOrder::Mdy };
            /// The rules of the PostgreSQL port.
            pub const POSTGRESQL: SessionRules = SessionRules { $($name: true,)* ..SessionRules::NONE };
        }
    };
}

session_rules! {
    /// PostgreSQL's further forms are accepted, such as `VALUES` as a query and `OPERATOR(…)`. Forms that would have
    /// another meaning than there are refused.
    syntax,
    /// The relations, functions and types of `pg_catalog` exist.
    catalog,
    /// Result columns have PostgreSQL's names, also twice. An undeclared record is the column `record`.
    column_labels,
    /// Documents follow `jsonb`: its `null`, its exact numbers, its operators and its text.
    jsonb,
    /// A string literal is read like the text of a parameter of the type that its place needs.
    literals,
    /// A `REAL` has 32 bits, and the precision of a time rounds it or is refused.
    precision,
    /// Functions that give rows can stand in `FROM` and within select items.
    set_functions,
    /// A parameter has a type, and does not adapt to the value that it is compared with.
    typed_parameters,
    /// A value for a declared column is computed and cast as in PostgreSQL, also for a stream.
    assignment_casts,
    /// `NOW()` is the same for all rows of a change.
    one_now,
    /// `INSERT … VALUES` can exceed the size limit of a statement.
    long_inserts,
    /// `INSERT … SELECT` into a stream runs once, and is no continuous query.
    copies_once,
    /// A change waits for its outcome and reports its count. One that reveals stored rows needs the right to read.
    row_counts,
    /// A strict change fails if one of its sources may lack rows.
    complete_reads,
    /// Strict mode is also the default of statements that do not accept the option.
    always_strict,
    /// A definition is refused if it would mean something else without these rules.
    checks_meaning,
    /// A table without a primary key is a declared stream that keeps its records. pandas creates no other kind.
    keyless_tables,
}
