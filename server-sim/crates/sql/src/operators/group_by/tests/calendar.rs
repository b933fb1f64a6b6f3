//! Tests of windows with time zones, offsets, weeks and months.

use super::simulation::*;
use crate::expressions::window::{Kind, Shape, Spec, Window};
use crate::testing;
use crate::values::interval::Interval;
use hstream_query::engine::{Dialect, Rules};
use proptest::prelude::*;

/// The bounds of the windows of one row.
fn windows(window: &str, options: &str, time: &str, dialect: Dialect) -> String {
    let options = if options.is_empty() { String::new() } else { format!("WITH ({options})") };
    let text = format!("VIEW SELECT window_start, window_end FROM {window} GROUP BY k {options}");
    let mut view = Simulation::in_dialect(&text, 1, dialect);
    view.append(0, [format!(r#"{{"at": "{time}"}}"#)]);
    view.catch_up();
    let rows = view.rows();
    view.restart();
    assert_eq!(view.rows(), rows, "{text}");
    rows.join(",").replace(":00Z", "").trim().to_owned()
}

#[test]
fn windows_follow_the_calendar() {
    let (berlin, kolkata) = ("TIME_ZONE = 'Europe/Berlin'", "TIME_ZONE = 'Asia/Kolkata'");
    for (size, options, time, expected) in [
        ("1 DAY", berlin, "2024-01-15T23:00:00Z", "2024-01-15T23:00 2024-01-16T23:00"),
        // Days of 23 and 25 hours.
        ("1 DAY", berlin, "2024-03-31T12:00:00Z", "2024-03-30T23:00 2024-03-31T22:00"),
        ("1 DAY", berlin, "2024-10-27T22:59:59Z", "2024-10-26T22:00 2024-10-27T23:00"),
        // The repeated hour has its own window.
        ("1 HOUR", berlin, "2024-10-27T01:30:00Z", "2024-10-27T01:00 2024-10-27T02:00"),
        ("6 HOUR", berlin, "2024-10-27T01:30:00Z", "2024-10-26T22:00 2024-10-27T05:00"),
        ("1 HOUR", kolkata, "2024-01-01T10:00:00Z", "2024-01-01T09:30 2024-01-01T10:30"),
        // Midnight did not exist on this day.
        (
            "1 DAY",
            "TIME_ZONE = 'America/Sao_Paulo'",
            "2018-11-04T12:00:00Z",
            "2018-11-04T03:00 2018-11-05T02:00",
        ),
        ("1 DAY", "TIME_ZONE = '-08:00'", "2024-01-01T07:00:00Z", "2023-12-31T08:00 2024-01-01T08:00"),
        ("1 DAY", "OFFSET = INTERVAL 6 HOUR", "2024-01-01T05:00:00Z", "2023-12-31T06:00 2024-01-01T06:00"),
        ("1 WEEK", "", "2024-01-07T23:00:00Z", "2024-01-01T00:00 2024-01-08T00:00"),
        ("7 DAY", "", "2024-01-07T23:00:00Z", "2024-01-04T00:00 2024-01-11T00:00"),
        ("1 WEEK", "OFFSET = INTERVAL '-1' DAY", "2024-01-07T23:00:00Z", "2024-01-07T00:00 2024-01-14T00:00"),
        ("1 WEEK", berlin, "2024-01-07T23:00:00Z", "2024-01-07T23:00 2024-01-14T23:00"),
        ("1 MONTH", "", "2024-02-29T23:59:59Z", "2024-02-01T00:00 2024-03-01T00:00"),
        ("1 MONTH", "", "1969-12-31T00:00:00Z", "1969-12-01T00:00 1970-01-01T00:00"),
        ("1 MONTH", berlin, "2024-02-29T23:00:00Z", "2024-02-29T23:00 2024-03-31T22:00"),
        ("1 MONTH", "OFFSET = INTERVAL 14 DAY", "2024-03-14T00:00:00Z", "2024-02-15T00:00 2024-03-15T00:00"),
        ("1 QUARTER", "", "2024-06-30T00:00:00Z", "2024-04-01T00:00 2024-07-01T00:00"),
        ("1 YEAR", "OFFSET = INTERVAL 3 MONTH", "2024-03-31T00:00:00Z", "2023-04-01T00:00 2024-04-01T00:00"),
    ] {
        let window = format!("TUMBLE(s, at, INTERVAL {size})");
        assert_eq!(windows(&window, options, time, Dialect::STANDARD), expected, "{size} {options} {time}");
    }
    assert_eq!(
        windows(
            "HOP(s, at, INTERVAL 2 MONTH, INTERVAL 1 MONTH)",
            berlin,
            "2024-04-10T00:00:00Z",
            Dialect::STANDARD
        ),
        "2024-02-29T23:00 2024-04-30T22:00, 2024-03-31T22:00 2024-05-31T22:00"
    );
    assert_eq!(
        windows("TUMBLE(s, at, INTERVAL 1 WEEK)", "", "2024-01-07T23:00:00Z", Dialect::FIRST),
        "2024-01-04T00:00 2024-01-11T00:00"
    );
}

#[test]
fn invalid_windows_are_refused() {
    for (window, options, expected) in [
        (
            "HOP(s, at, INTERVAL 2 SECOND, INTERVAL 10 SECOND)",
            "",
            "a step of 10 seconds is longer than the window of 2 seconds and would skip records: the order is HOP(stream, [time,] size, step)",
        ),
        ("HOP(s, INTERVAL 1 MONTH, INTERVAL 1 DAY)", "", "must both be in months"),
        ("SESSION(s, INTERVAL 1 MONTH)", "", "cannot use months"),
        ("SESSION(s, INTERVAL 1 DAY)", "WITH (TIME_ZONE = 'UTC')", "TUMBLE and HOP"),
        ("TUMBLE(s, INTERVAL 1 DAY)", "WITH (OFFSET = INTERVAL 1 MONTH)", "OFFSET can use months"),
        ("TUMBLE(s, INTERVAL 1 DAY)", "WITH (TIME_ZONE = 'Mars')", "Mars"),
        ("TUMBLE(s, INTERVAL 2000 YEAR)", "", "limited to 1000 years"),
    ] {
        let text = format!("SELECT COUNT(*) FROM {window} GROUP BY k EMIT CHANGES {options};");
        let error = testing::parsed(&text).unwrap_err().text;
        assert!(error.contains(expected), "{text}: {error}");
    }
    // Stored queries keep running.
    bound("SELECT COUNT(*) FROM HOP(s, INTERVAL 2 SECOND, INTERVAL 10 SECOND) GROUP BY k", Dialect::FIRST);
}

proptest! {
    #![proptest_config(hstream_testkit::sample::seeded())]

    #[test]
    fn tumbling_windows_cover_all_times_without_overlap(
        (zone, change) in prop::sample::select(vec![
            ("Europe/Berlin", 1_711_846_800_000),
            ("Europe/Berlin", 1_729_990_800_000),
            ("Australia/Lord_Howe", 1_712_415_600_000),
            // This zone skipped a whole day.
            ("Pacific/Apia", 1_325_239_200_000),
            ("America/New_York", crate::expressions::window::MAX_TIME_MS - DAY),
            ("Asia/Tokyo", DAY - crate::expressions::window::MAX_TIME_MS),
        ]),
        (count, unit) in prop::sample::select(vec![(7, "SECOND"), (25, "MINUTE"), (2, "HOUR"), (1, "DAY"), (1, "MONTH")]),
        (minutes, distance) in (-200..200_i64, -3 * HOUR..3 * HOUR),
    ) {
        let (size, offset) = (Interval::of(count, unit).unwrap(), Interval::of(minutes, "MINUTE"));
        let spec = Spec { kind: Kind::Tumble, size, step: None, offset, zone: Some(zone.to_owned()), is_weeks: false };
        let shape = Window::new(spec, Rules::LATEST).unwrap().shape;
        let Shape::Calendar(calendar) = shape else { panic!("{shape:?}") };
        let time = change + distance;
        let span = calendar.window(calendar.index(time)).unwrap();
        prop_assert!((span.first..span.last).contains(&time), "{:?}", span);
        prop_assert_eq!(calendar.index(span.last - 1), calendar.index(time));
        prop_assert_eq!(shape.starting_at(span.first), Some(span));
        prop_assert_eq!(calendar.start(calendar.index(span.last)), span.last);
    }
}
