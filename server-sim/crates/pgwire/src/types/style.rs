//! The settings of a session that decide how values are read and written as text.

pub use hstreamdb_proto::sql_value::pg_datetime::DateOrder;

use hstream_zone::Zone;

/// The first part of `DateStyle`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DateForm {
    Iso,
    Sql,
    Postgres,
    German,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum IntervalStyle {
    Postgres,
    Verbose,
    Iso,
}

/// Binary forms do not depend on it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Style {
    pub zone: Zone,
    pub order: DateOrder,
    pub dates: DateForm,
    pub intervals: IntervalStyle,
    /// `extra_float_digits`. Above 0, a float has its shortest exact form.
    pub float_digits: i8,
    /// Whether `bytea_output` is `escape`.
    pub escapes_bytes: bool,
}

impl Style {
    /// Takes `DateStyle` and `IntervalStyle` as `SHOW` prints them.
    pub fn new(
        zone: Zone,
        date_style: &str,
        interval_style: &str,
        float_digits: i8,
        escapes_bytes: bool,
    ) -> Style {
        let (form, order) = date_style.split_once(", ").unwrap_or_default();
        let dates = match form {
            "SQL" => DateForm::Sql,
            "Postgres" => DateForm::Postgres,
            "German" => DateForm::German,
            _ => DateForm::Iso,
        };
        let order = match order {
            "DMY" => DateOrder::Dmy,
            "YMD" => DateOrder::Ymd,
            _ => DateOrder::Mdy,
        };
        let intervals = match interval_style {
            "postgres_verbose" => IntervalStyle::Verbose,
            "iso_8601" => IntervalStyle::Iso,
            _ => IntervalStyle::Postgres,
        };
        Style { zone, order, dates, intervals, float_digits, escapes_bytes }
    }
}

impl Default for Style {
    fn default() -> Style {
        Style::new(Zone::UTC, "ISO, MDY", "postgres", 1, false)
    }
}
