//! The rows of `pg_settings`, and of the zones that a session can choose.

use super::rows::{Rows, UNSET, text};
use crate::values::interval::Interval;
use crate::values::{Value, quoted};
use hstream_query::engine::Session;
use hstream_zone::Zone;
use std::time::SystemTime;

pub(super) fn fill(session: &Session, rows: &mut Rows<'_>) {
    for row in session.facts.settings.iter().flat_map(|settings| settings.rows()) {
        rows.add(&|column| match column {
            "enumvals" if !row.choices.is_empty() => Value::array(row.choices.iter().copied().map(quoted)),
            _ => row.columns.iter().find(|(name, _)| *name == column).map_or(UNSET, |(_, value)| text(value)),
        });
    }
}

pub(super) fn fill_zones(rows: &mut Rows<'_>) {
    let now = SystemTime::now().into();
    for (zone, is_dst) in Zone::all_at(now) {
        let micros = i64::from(zone.offset_at(now).local_minus_utc()) * 1_000_000;
        rows.add(&|column| match column {
            "name" => Value::text(zone.to_string()),
            "abbrev" => Value::text(zone.abbreviation_at(now)),
            "utc_offset" => Value::Interval(Interval { months: 0, days: 0, micros }),
            _ => Value::Boolean(is_dst),
        });
    }
}
