//! The values of `TimeZone`.

use hstream_zone::Zone;
use hstreamdb_proto::sql_value::interval::Interval;

pub(super) const UTC: &str = "UTC";

/// Returns the name that `SHOW` prints.
pub(super) fn normalize(value: &str) -> Option<String> {
    let lower = value.trim().to_ascii_lowercase();
    match lower.strip_prefix("interval") {
        Some(rest) => of_interval(rest.trim_start().strip_prefix('\'')?.strip_suffix('\'')?, 1),
        None if is_utc(&lower) => Some(UTC.to_owned()),
        None => Zone::of_setting(value.trim()).map(|(_, name)| name),
    }
}

/// Names the zone that is this interval east of UTC. Its last field has `field_seconds`.
pub(in crate::commands) fn of_interval(text: &str, field_seconds: i32) -> Option<String> {
    let fields = match text.trim().parse::<f64>() {
        Ok(fields) => fields.is_finite().then_some(fields as i32)?,
        Err(_) => {
            let interval =
                Interval::parse(text).filter(|interval| (interval.months, interval.days) == (0, 0))?;
            i32::try_from(interval.micros / 1_000_000).ok()? / field_seconds
        }
    };
    match fields.checked_mul(field_seconds)? {
        0 => Some(UTC.to_owned()),
        seconds => Zone::of_seconds_east(seconds).map(|(_, name)| name),
    }
}

/// Release 0.8 accepts these spellings, which are more than PostgreSQL's, and shows them as `UTC`.
fn is_utc(zone: &str) -> bool {
    let zone = zone.strip_prefix("etc/").unwrap_or(zone);
    let names = ["utc", "uct", "gmt", "greenwich", "universal", "zulu", "z"];
    let offset = names.into_iter().find_map(|name| zone.strip_prefix(name)).unwrap_or(zone);
    names.contains(&zone) || matches!(offset.trim_start_matches(['+', '-']), "0" | "00" | "0:00" | "00:00")
}
