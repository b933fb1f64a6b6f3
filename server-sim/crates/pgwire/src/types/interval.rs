//! The text of intervals in each `IntervalStyle`.

use super::buffer::{put, put_digits};
use super::datetime::{write_clock, write_fraction};
use super::style::IntervalStyle;
use bytes::BytesMut;
use hstreamdb_proto::sql_value::interval::{Interval, SECOND};
use std::fmt::Write as _;

const MINUTE: i64 = 60 * SECOND;
const HOUR: i64 = 60 * MINUTE;

/// Reads the output of any style.
pub(super) fn parse(text: &str) -> Option<Interval> {
    // PostgreSQL reads `1:30.5` as minutes and seconds, and SQL as hours and minutes.
    if text.split(' ').any(|part| part.matches(':').count() == 1 && part.contains('.')) {
        return None;
    }
    Interval::parse(text.trim_start_matches('@'))
}

pub(super) fn write(interval: Interval, style: IntervalStyle, out: &mut BytesMut) {
    match style {
        IntervalStyle::Postgres => write_postgres(interval, out),
        IntervalStyle::Verbose => write_verbose(interval, out),
        IntervalStyle::Iso => {
            let _ = write!(out, "{interval}");
        }
    }
}

fn write_postgres(Interval { months, days, micros }: Interval, out: &mut BytesMut) {
    let mut previous = 0;
    let separator = |previous: i32, is_positive: bool| match previous {
        0 => "",
        ..0 if is_positive => " +",
        _ => " ",
    };
    for (count, unit) in [(months / 12, " year"), (months % 12, " mon"), (days, " day")] {
        if count != 0 {
            put(out, separator(previous, count > 0));
            write_count(count.into(), unit, out);
            previous = count;
        }
    }
    if micros != 0 || previous == 0 {
        put(out, separator(previous, micros > 0));
        put(out, if micros < 0 { "-" } else { "" });
        write_clock(micros.unsigned_abs(), out);
    }
}

fn write_verbose(Interval { months, days, micros }: Interval, out: &mut BytesMut) {
    let months = i64::from(months);
    let days = i64::from(days);
    // The first field is shown as positive, and `ago` negates them all.
    let Some(sign) = [months, days, micros].into_iter().map(i64::signum).find(|sign| *sign != 0) else {
        return put(out, "@ 0");
    };
    put(out, "@");
    let counts = [months / 12, months % 12, days, micros / HOUR, micros % HOUR / MINUTE];
    for (count, unit) in counts.into_iter().zip([" year", " mon", " day", " hour", " min"]) {
        if count != 0 {
            put(out, " ");
            write_count(count * sign, unit, out);
        }
    }
    let rest = micros % MINUTE * sign;
    if rest != 0 {
        put(out, if rest < 0 { " -" } else { " " });
        put_digits(out, rest.abs() / SECOND);
        write_fraction(rest.unsigned_abs(), out);
        put(out, if rest.abs() == SECOND { " sec" } else { " secs" });
    }
    put(out, if sign < 0 { " ago" } else { "" });
}

fn write_count(count: i64, unit: &str, out: &mut BytesMut) {
    put_digits(out, count);
    put(out, unit);
    put(out, if count == 1 { "" } else { "s" });
}
