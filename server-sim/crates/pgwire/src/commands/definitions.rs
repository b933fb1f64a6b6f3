//! The table of settings. A value that would change results is refused, unless the server honours it.

use crate::error::{Error, Result, code};

pub(super) const TIME_ZONE: &str = "TimeZone";
pub(super) const SEARCH_PATH: &str = "search_path";
pub(super) const ONLINE: &str = "hstream.online";
pub(super) const USER: &str = "session_authorization";
pub(super) const ISOLATION: &str = "transaction_isolation";
pub(super) const READ_ONLY: &str = "transaction_read_only";
pub(super) const DEFERRABLE: &str = "transaction_deferrable";

/// The settings of one transaction, and those that they start from.
pub(super) const TRANSACTION_MODES: [(&str, &str); 3] = [
    (ISOLATION, "default_transaction_isolation"),
    (READ_ONLY, "default_transaction_read_only"),
    (DEFERRABLE, "default_transaction_deferrable"),
];

/// The server provides the first two, which PostgreSQL treats alike.
pub(super) const ISOLATION_LEVELS: [&str; 4] =
    ["read committed", "read uncommitted", "repeatable read", "serializable"];

const MESSAGE_LEVELS: [&str; 11] =
    ["debug5", "debug4", "debug3", "debug2", "debug1", "debug", "log", "info", "notice", "warning", "error"];

/// The units of time in milliseconds.
const UNITS: [(&str, u32); 5] =
    [("d", 86_400_000), ("h", 3_600_000), ("min", 60_000), ("s", 1000), ("ms", 1)];

pub(super) struct Definition {
    pub name: &'static str,
    pub default: &'static str,
    rule: Rule,
    /// Whether the client is told of each change.
    pub is_reported: bool,
    /// It is also the hint for a refused value.
    pub description: &'static str,
}

/// The values that a setting accepts.
#[derive(Clone, Copy)]
enum Rule {
    ReadOnly,
    /// Only the value that it has. PostgreSQL has others.
    Fixed,
    Any,
    /// Printable ASCII, cut to the length of a name.
    Label,
    Boolean,
    Choice(&'static [&'static str]),
    Milliseconds,
    Isolation,
    Encoding,
    DateStyle,
    TimeZone,
    FloatDigits,
    SearchPath,
}

const fn plain(
    name: &'static str,
    default: &'static str,
    rule: Rule,
    description: &'static str,
) -> Definition {
    Definition { name, default, rule, is_reported: false, description }
}

const fn reported(
    name: &'static str,
    default: &'static str,
    rule: Rule,
    description: &'static str,
) -> Definition {
    Definition { is_reported: true, ..plain(name, default, rule, description) }
}

const NO_EFFECT: &str = "Has no effect on this server.";
const ALONE: &str = "Each statement commits alone and sees the latest data, as with READ COMMITTED.";
const TOKEN: &str = "The rights are those of the token. Connect with another token to change them.";
const LOCALE: &str = "Strings compare by code point, and formats do not depend on a locale.";
const VERSION: &str = "The release of PostgreSQL whose protocol and catalog the server follows.";

#[rustfmt::skip]
pub(super) static DEFINITIONS: &[Definition] = &[
    reported("application_name", "", Rule::Label, "The name of the client program."),
    plain("array_nulls", "on", Rule::Fixed, "NULL in an array constant is a null value."),
    plain("bytea_output", "hex", Rule::Fixed, "Bytes are shown in hexadecimal."),
    plain("check_function_bodies", "on", Rule::Boolean, NO_EFFECT),
    reported("client_encoding", "UTF8", Rule::Encoding, "The server converts no text, so the client must use UTF8."),
    plain("client_min_messages", "notice", Rule::Choice(&MESSAGE_LEVELS), "The level \"error\" hides warnings."),
    reported("DateStyle", "ISO, MDY", Rule::DateStyle, "Dates have the ISO form. TO_CHAR gives others."),
    plain("default_table_access_method", "heap", Rule::Fixed, "There is one kind of table."),
    plain("default_tablespace", "", Rule::Fixed, "There are no tablespaces."),
    plain("default_transaction_deferrable", "off", Rule::Boolean, NO_EFFECT),
    plain("default_transaction_isolation", "read committed", Rule::Isolation, ALONE),
    reported("default_transaction_read_only", "off", Rule::Boolean, "Whether new transactions refuse writes."),
    plain("enable_seqscan", "on", Rule::Boolean, NO_EFFECT),
    plain("escape_string_warning", "on", Rule::Boolean, NO_EFFECT),
    plain("extra_float_digits", "1", Rule::FloatDigits, "Floats have their shortest exact form, as with 1 to 3."),
    plain(ONLINE, "off", Rule::Boolean, "Whether a replacement checks its readers first, and serves the previous rows during a rebuild."),
    plain("idle_in_transaction_session_timeout", "0", Rule::Milliseconds, "Ends a session that is idle for this long in a transaction."),
    plain("idle_session_timeout", "0", Rule::Milliseconds, "Ends a session that is idle for this long outside a transaction."),
    reported("in_hot_standby", "off", Rule::ReadOnly, "Every node accepts writes."),
    reported("integer_datetimes", "on", Rule::ReadOnly, "Binary times are integers."),
    reported("IntervalStyle", "postgres", Rule::Fixed, "Intervals are shown in the style \"postgres\"."),
    reported("is_superuser", "off", Rule::ReadOnly, TOKEN),
    plain("jit", "off", Rule::Boolean, NO_EFFECT),
    plain("lc_collate", "C", Rule::ReadOnly, LOCALE),
    plain("lc_ctype", "C", Rule::ReadOnly, LOCALE),
    plain("lc_messages", "C", Rule::Fixed, LOCALE),
    plain("lc_monetary", "C", Rule::Fixed, LOCALE),
    plain("lc_numeric", "C", Rule::Fixed, LOCALE),
    plain("lc_time", "C", Rule::Fixed, LOCALE),
    plain("lock_timeout", "0", Rule::Milliseconds, NO_EFFECT),
    plain("max_identifier_length", "63", Rule::ReadOnly, "The length of names that clients can rely on."),
    plain("max_index_keys", "32", Rule::ReadOnly, NO_EFFECT),
    plain("max_parallel_workers_per_gather", "0", Rule::Any, NO_EFFECT),
    plain("max_prepared_transactions", "0", Rule::ReadOnly, "There is no two-phase commit."),
    plain("plan_cache_mode", "auto", Rule::Any, NO_EFFECT),
    plain("role", "none", Rule::Fixed, TOKEN),
    plain("row_security", "on", Rule::Boolean, NO_EFFECT),
    plain(SEARCH_PATH, "\"$user\", public", Rule::SearchPath, "The path must include \"public\", which has all streams, tables and views."),
    reported("server_encoding", "UTF8", Rule::ReadOnly, "The encoding of stored text."),
    reported("server_version", concat!("15.0 (HStreamDB ", env!("CARGO_PKG_VERSION"), ")"), Rule::ReadOnly, VERSION),
    plain("server_version_num", "150000", Rule::ReadOnly, VERSION),
    reported(USER, "", Rule::Fixed, TOKEN),
    reported("standard_conforming_strings", "on", Rule::Fixed, "Backslashes are escapes only in E'…'."),
    plain("statement_timeout", "0", Rule::Milliseconds, "Cancels a statement that takes this long."),
    plain("synchronous_commit", "on", Rule::Any, NO_EFFECT),
    reported(TIME_ZONE, "UTC", Rule::TimeZone, "Sessions compute and show times in UTC. Use AT TIME ZONE for local times."),
    plain(DEFERRABLE, "off", Rule::Boolean, NO_EFFECT),
    plain(ISOLATION, "read committed", Rule::Isolation, ALONE),
    plain(READ_ONLY, "off", Rule::Boolean, "Whether this transaction refuses writes."),
    plain("work_mem", "4MB", Rule::Any, NO_EFFECT),
    plain("xmloption", "content", Rule::Any, NO_EFFECT),
];

pub(super) fn find(name: &str) -> Option<&'static Definition> {
    DEFINITIONS.iter().find(|definition| definition.name.eq_ignore_ascii_case(name))
}

impl Definition {
    /// Validates a new value, and returns it as `SHOW` prints it.
    pub(super) fn normalize(&self, value: &str, current: &str) -> Result<String> {
        let (name, lower) = (self.name, value.trim().to_ascii_lowercase());
        let invalid = || {
            Error::new(
                code::INVALID_PARAMETER_VALUE,
                format!("invalid value for parameter \"{name}\": \"{value}\""),
            )
        };
        let choose = |choices: &[&'static str]| choices.iter().copied().find(|choice| *choice == lower);
        let supported = match self.rule {
            Rule::ReadOnly => {
                return Err(Error::new(
                    code::CANT_CHANGE_RUNTIME_PARAM,
                    format!("parameter \"{name}\" cannot be changed"),
                ));
            }
            Rule::Fixed => {
                (value.eq_ignore_ascii_case(current) || boolean(&lower) == Some(current)).then_some(current)
            }
            Rule::Any => Some(value),
            Rule::Label => {
                let printable = |byte| if matches!(byte, b' '..=b'~') { char::from(byte) } else { '?' };
                return Ok(value.bytes().take(63).map(printable).collect());
            }
            Rule::Boolean => Some(boolean(&lower).ok_or_else(invalid)?),
            Rule::Choice(choices) => Some(choose(choices).ok_or_else(invalid)?),
            Rule::Milliseconds => return milliseconds(value).map(with_unit).ok_or_else(invalid),
            Rule::Isolation => {
                choose(&ISOLATION_LEVELS).ok_or_else(invalid)?;
                choose(&ISOLATION_LEVELS[..2])
            }
            Rule::Encoding => match lower.replace(|letter: char| !letter.is_alphanumeric(), "").as_str() {
                "utf8" | "unicode" => Some("UTF8"),
                // It asks for no conversion. psql chooses it in the C locale.
                "sqlascii" => Some("SQL_ASCII"),
                _ => None,
            },
            // The order applies only to forms of dates that the server refuses.
            Rule::DateStyle => lower.split(',').try_fold(current, |style, part| match part.trim() {
                "iso" => Some(style),
                "mdy" | "us" => Some("ISO, MDY"),
                "dmy" | "european" => Some("ISO, DMY"),
                "ymd" => Some("ISO, YMD"),
                _ => None,
            }),
            Rule::TimeZone => is_utc(&lower).then_some("UTC"),
            Rule::FloatDigits => choose(&["1", "2", "3"]),
            Rule::SearchPath => {
                let is_public =
                    |schema: &str| schema.eq_ignore_ascii_case("public") || schema == "\"public\"";
                value.split(',').map(str::trim).any(is_public).then_some(value)
            }
        };
        supported.map(str::to_owned).ok_or_else(|| {
            Error::new(code::FEATURE_NOT_SUPPORTED, format!("{name} \"{value}\" is not supported"))
                .with_hint(self.description)
        })
    }
}

fn boolean(text: &str) -> Option<&'static str> {
    match text {
        "on" | "true" | "t" | "yes" | "y" | "1" => Some("on"),
        "off" | "false" | "f" | "no" | "n" | "0" => Some("off"),
        _ => None,
    }
}

fn is_utc(zone: &str) -> bool {
    let zone = zone.strip_prefix("etc/").unwrap_or(zone);
    let names = ["utc", "uct", "gmt", "greenwich", "universal", "zulu", "z"];
    let offset = names.into_iter().find_map(|name| zone.strip_prefix(name)).unwrap_or(zone);
    names.contains(&zone) || matches!(offset.trim_start_matches(['+', '-']), "0" | "00" | "0:00" | "00:00")
}

/// Parses a time such as `1500` or `1.5s`.
pub(super) fn milliseconds(text: &str) -> Option<u32> {
    let text = text.trim();
    let number = text.trim_end_matches(char::is_alphabetic);
    let factor = match &text[number.len()..] {
        "" => 1.0,
        "us" => 0.001,
        unit => f64::from(UNITS.into_iter().find(|(name, _)| *name == unit)?.1),
    };
    let value = (number.trim_end().parse::<f64>().ok()? * factor).round_ties_even();
    (0.0..=f64::from(i32::MAX)).contains(&value).then_some(value as u32)
}

fn with_unit(milliseconds: u32) -> String {
    let unit = UNITS.into_iter().find(|(_, length)| milliseconds > 0 && milliseconds.is_multiple_of(*length));
    unit.map_or("0".to_owned(), |(name, length)| format!("{}{name}", milliseconds / length))
}
