//! The table of the settings that have an effect. A value that the server does not honour is refused.

use super::inert::INERT;
use super::quantity::{MILLISECONDS, NO_UNIT, SECONDS};
use super::rule::Rule::{self, Any, Boolean, Choice, Except, Fixed, Integer, Locale, ReadOnly};
use super::rule::{Definition, plain};
use super::time_zone::UTC;
use hstreamdb_proto::edition;

pub(crate) const APPLICATION: &str = "application_name";
pub(crate) const BYTEA_OUTPUT: &str = "bytea_output";
pub(crate) const DATE_STYLE: &str = "DateStyle";
pub(crate) const ENCODING: &str = "client_encoding";
pub(crate) const EXIT_ON_ERROR: &str = "exit_on_error";
pub(crate) const FLOAT_DIGITS: &str = "extra_float_digits";
pub(crate) const INTERVAL_STYLE: &str = "IntervalStyle";
pub(crate) const MAX_SOURCE_OUTAGE: &str = "hstream.max_source_outage";
pub(crate) const ONLINE: &str = "hstream.online";
pub(crate) const SKIP_ERRORS: &str = "hstream.skip_errors";
pub(crate) const TRANSACTION_WRITES: &str = "hstream.transaction_writes";
pub(crate) const UTC_DATES: &str = "hstream.utc_dates";
pub(crate) const TIME_ZONE: &str = "TimeZone";
pub(crate) const SEARCH_PATH: &str = "search_path";
pub(crate) const USER: &str = "session_authorization";
pub(crate) const ISOLATION: &str = "transaction_isolation";
pub(crate) const READ_ONLY: &str = "transaction_read_only";
pub(crate) const DEFERRABLE: &str = "transaction_deferrable";

/// The settings of one transaction, and those that they start from.
pub(super) const TRANSACTION_MODES: [(&str, &str); 3] = [
    (ISOLATION, "default_transaction_isolation"),
    (READ_ONLY, "default_transaction_read_only"),
    (DEFERRABLE, "default_transaction_deferrable"),
];

pub(super) const DEFAULT_SOURCE_OUTAGE: &str = "5min";

pub(crate) const REPEATABLE_READ: &str = "repeatable read";
pub(crate) const ISOLATION_LEVELS: [&str; 4] =
    ["serializable", REPEATABLE_READ, "read committed", "read uncommitted"];

const MESSAGE_LEVELS: [&str; 11] =
    ["debug5", "debug4", "debug3", "debug2", "debug1", "debug", "log", "info", "notice", "warning", "error"];

/// `sql_standard` would also change the meaning of literals such as `'-1 day 2 hours'`.
const INTERVAL_STYLES: [&str; 4] = ["postgres", "postgres_verbose", "sql_standard", "iso_8601"];

const COUNT: Rule = Integer(NO_UNIT, 0, i32::MAX);
const TIMEOUT: Rule = Integer(MILLISECONDS, 0, i32::MAX);
const LEVEL: Rule = Except(&Choice(&ISOLATION_LEVELS), "serializable");
const ENGLISH: Rule = Locale(&["en_us"]);

const fn reported(
    name: &'static str,
    default: &'static str,
    rule: Rule,
    description: &'static str,
) -> Definition {
    Definition { is_reported: true, ..plain(name, default, rule, description) }
}

const ALONE: &str = "Each statement commits alone. Use READ COMMITTED, or REPEATABLE READ for a single read.";
const SOCKET: &str = "A session cannot change its socket. idle_session_timeout ends an abandoned session.";
const TOKEN: &str = "The rights are those of the token. Connect with another token to change them.";
const LOCALE: &str = "Strings compare by code point, and formats do not depend on a locale.";
const VERSION: &str = "The release of PostgreSQL whose protocol and catalog the server follows.";

#[rustfmt::skip]
pub(in crate::commands) static DEFINITIONS: &[Definition] = &[
    reported(APPLICATION, "", Rule::Label, "The name of the client program."),
    plain("array_nulls", "on", Fixed(&Boolean), "NULL in an array constant is a null value."),
    plain("backslash_quote", "safe_encoding", Except(&Choice(&["safe_encoding", "on", "off"]), "off"), "A backslash can escape a quote in E'...'."),
    plain(BYTEA_OUTPUT, "hex", Choice(&["escape", "hex"]), "The text form of bytes."),
    reported(ENCODING, "UTF8", Rule::Encoding, crate::encoding::SUPPORTED),
    plain("client_min_messages", "notice", Choice(&MESSAGE_LEVELS), "The level \"error\" hides warnings."),
    reported(DATE_STYLE, "ISO, MDY", Rule::DateStyle, "Dates have the form ISO, SQL, Postgres or German, and the order MDY, DMY or YMD."),
    plain("default_table_access_method", "heap", Fixed(&Any), "There is one kind of table."),
    plain("default_tablespace", "", Fixed(&Any), "There are no tablespaces."),
    plain("default_transaction_isolation", "read committed", LEVEL, ALONE),
    reported("default_transaction_read_only", "off", Boolean, "Whether new transactions refuse writes."),
    plain("default_with_oids", "off", Fixed(&Boolean), "Rows have no OIDs."),
    plain(EXIT_ON_ERROR, "off", Boolean, "Whether an error ends the session."),
    plain(FLOAT_DIGITS, "1", Integer(NO_UNIT, -15, 3), "Above 0, floats have their shortest exact form. Otherwise they are rounded."),
    plain(MAX_SOURCE_OUTAGE, DEFAULT_SOURCE_OUTAGE, TIMEOUT, "For how long reads accept a captured table whose source retries after a failure."),
    plain(ONLINE, "on", Boolean, "Whether a replacement checks its readers first, and serves the previous rows during a rebuild."),
    plain(SKIP_ERRORS, "off", Boolean, "Whether reads only warn of failed rows and stopped views, and new views skip failed rows."),
    plain(TRANSACTION_WRITES, "on", Boolean, "Whether a transaction block accepts writes, although ROLLBACK cannot undo them."),
    plain(UTC_DATES, "off", Boolean, "Whether a view or query may take dates in UTC, although the session is in another time zone."),
    plain("idle_in_transaction_session_timeout", "0", TIMEOUT, "Ends a session that is idle for this long in a transaction."),
    plain("idle_session_timeout", "0", TIMEOUT, "Ends a session that is idle for this long outside a transaction."),
    reported("in_hot_standby", "off", ReadOnly(&Boolean), "Every node accepts writes."),
    reported("integer_datetimes", "on", ReadOnly(&Boolean), "Binary times are integers."),
    reported(INTERVAL_STYLE, "postgres", Except(&Choice(&INTERVAL_STYLES), "sql_standard"), "Intervals have the form postgres, postgres_verbose or iso_8601. A sign always applies to one field."),
    reported("is_superuser", "off", ReadOnly(&Boolean), TOKEN),
    plain("lc_collate", "C", ReadOnly(&Any), LOCALE),
    plain("lc_ctype", "C", ReadOnly(&Any), LOCALE),
    plain("lc_messages", "C", ENGLISH, "Messages are in English."),
    plain("lc_monetary", "C", Locale(&[]), LOCALE),
    plain("lc_numeric", "C", ENGLISH, LOCALE),
    plain("lc_time", "C", ENGLISH, LOCALE),
    plain("local_preload_libraries", "", Fixed(&Any), "The server loads no libraries."),
    plain("max_identifier_length", "63", ReadOnly(&COUNT), "The length of names that clients can rely on."),
    plain("max_index_keys", "32", ReadOnly(&COUNT), "PostgreSQL's default, which drivers read."),
    plain("max_prepared_transactions", "0", ReadOnly(&COUNT), "There is no two-phase commit."),
    plain("quote_all_identifiers", "off", Fixed(&Boolean), "The catalog quotes a name only if necessary."),
    plain("restrict_nonsystem_relation_kind", "", Fixed(&Any), TOKEN),
    plain("role", "none", Fixed(&Any), TOKEN),
    plain(SEARCH_PATH, "\"$user\", public", Rule::SearchPath, "All streams, tables and views are in public. The relations of information_schema always need their schema."),
    plain("seed", "unavailable", Fixed(&Any), "RANDOM() has no seed. For a repeatable sample, filter by a hash of the key."),
    reported("server_encoding", "UTF8", ReadOnly(&Any), "The encoding of stored text."),
    reported("server_version", concat!("15.0 (HStreamDB ", env!("CARGO_PKG_VERSION"), ")"), ReadOnly(&Any), VERSION),
    plain("server_version_num", "150000", ReadOnly(&COUNT), VERSION),
    reported(USER, "", Fixed(&Any), TOKEN),
    plain("ssl_renegotiation_limit", "0", Fixed(&COUNT), "TLS is never renegotiated."),
    reported("standard_conforming_strings", "on", Fixed(&Boolean), "Backslashes are escapes only in E'...'."),
    plain("statement_timeout", "0", TIMEOUT, "Cancels a statement that takes this long."),
    plain("tcp_keepalives_count", "0", Fixed(&COUNT), SOCKET),
    plain("tcp_keepalives_idle", "0", Fixed(&Integer(SECONDS, 0, i32::MAX)), SOCKET),
    plain("tcp_keepalives_interval", "0", Fixed(&Integer(SECONDS, 0, i32::MAX)), SOCKET),
    plain("tcp_user_timeout", "0", Fixed(&TIMEOUT), SOCKET),
    plain("temp_tablespaces", "", Fixed(&Any), "There are no tablespaces."),
    reported(TIME_ZONE, UTC, Rule::TimeZone, "The time zone is a name such as Europe/Berlin, or a number of hours east of UTC."),
    plain("timezone_abbreviations", "Default", Fixed(&Any), "There is one set of abbreviations. Write an offset or the name of a zone."),
    plain(ISOLATION, "read committed", LEVEL, ALONE),
    plain(READ_ONLY, "off", Boolean, "Whether this transaction refuses writes."),
    plain("transform_null_equals", "off", Fixed(&Boolean), "A comparison with NULL is NULL. Use IS NULL."),
];

/// Clients may set it, but it has no effect, and no list has it.
static UNLISTED: Definition = plain("hstream.edition", edition::YEAR, Rule::Checked(edition::check), "");

pub(super) fn all() -> impl Iterator<Item = &'static Definition> {
    DEFINITIONS.iter().chain(INERT)
}

pub(in crate::commands) fn find(name: &str) -> Option<&'static Definition> {
    all().chain([&UNLISTED]).find(|definition| definition.name.eq_ignore_ascii_case(name))
}
