//! Views against their own `SELECT`: conditions on `NOW()`, `LIMIT`, open windows, and the warnings.

use super::tests::{Restarting, parse};
use crate::testing::field_values;
use hstream_query::engine::{Context, Dialect, Query, Source};

/// 2026-01-05 00:00 UTC
const START: u64 = 1_767_571_200_000;
const HOUR: u64 = 3_600_000;

fn view(select: &str) -> Restarting {
    Restarting::new(&format!("CREATE VIEW v AS {select}"))
}

/// The rows of a view in the order of a read.
fn read(view: &Restarting) -> Vec<String> {
    let mut rows =
        view.operator().snapshot(&parse("SELECT * FROM v").unwrap(), &context(false), usize::MAX).unwrap();
    rows.next_page(usize::MAX).iter().map(|row| field_values(row).trim().to_owned()).collect()
}

fn sorted(view: &Restarting) -> Vec<String> {
    let mut rows = read(view);
    rows.sort();
    rows
}

/// Appends rows to `s` some hours after the start.
fn append(view: &mut Restarting, hours: u64, rows: &[&str]) {
    view.step(&[("s", START + hours * HOUR, rows)], START + hours * HOUR);
}

fn wait(view: &mut Restarting, hours: u64) {
    view.step(&[], START + hours * HOUR);
}

fn context(needs_first_plan: bool) -> Context {
    let mut context = Context::new(Dialect::STANDARD);
    context.needs_first_plan = needs_first_plan;
    context
}

fn query(select: &str) -> Query {
    parse(&format!("CREATE VIEW v AS {select}")).unwrap_or_else(|error| panic!("{select}: {error}"))
}

fn warnings(select: &str) -> Vec<String> {
    let view = view(select);
    view.operator();
    super::bind(&view.query, &view.context).unwrap().warnings
}

#[test]
fn rows_leave_their_groups_as_time_passes() {
    let mut recent =
        view("SELECT COUNT(*) AS n, SUM(v) AS total FROM s WHERE @time > NOW() - INTERVAL 3 HOUR AND v > 0");
    append(&mut recent, 0, &[r#"{"v": 1}"#, r#"{"v": -1}"#]);
    append(&mut recent, 2, &[r#"{"v": 10}"#]);
    assert_eq!(read(&recent), ["2 11"]);
    wait(&mut recent, 3);
    assert_eq!(read(&recent), ["1 10"]);
    wait(&mut recent, 5);
    assert_eq!(read(&recent), ["0 NULL"]);
}

#[test]
fn a_silent_device_appears_in_every_form_of_the_view() {
    let seen = "SELECT k, MAX(@time) AS last FROM s GROUP BY k";
    let recent = "SELECT k FROM s WHERE @time >= NOW() - INTERVAL 2 HOUR";
    for select in [
        format!("SELECT k FROM ({seen}) WHERE last < NOW() - INTERVAL 2 HOUR"),
        "SELECT k FROM s GROUP BY k HAVING MAX(@time) < NOW() - INTERVAL 2 HOUR AND COUNT(*) > 0".to_owned(),
        format!(
            "SELECT d.k FROM ({seen}) d LEFT JOIN s ON s.k = d.k AND s.@time >= NOW() - INTERVAL 2 HOUR WHERE s.k IS NULL"
        ),
        format!(
            "SELECT a.k FROM ({seen}) a LEFT JOIN ({seen}) b ON a.k = b.k AND a.last >= NOW() - INTERVAL 2 HOUR WHERE b.k IS NULL"
        ),
        format!("SELECT d.k FROM ({seen}) d WHERE NOT EXISTS (SELECT 1 FROM ({recent}) r WHERE r.k = d.k)"),
        format!(
            "SELECT a.k FROM ({seen}) a JOIN ({seen}) b ON a.k = b.k AND GREATEST(a.last, b.last) + INTERVAL 2 HOUR < NOW()"
        ),
    ] {
        let mut silent = view(&select);
        append(&mut silent, 0, &[r#"{"k": "a"}"#, r#"{"k": "b"}"#]);
        append(&mut silent, 1, &[r#"{"k": "b"}"#]);
        assert_eq!(sorted(&silent), [""; 0], "{select}");
        wait(&mut silent, 3);
        assert_eq!(sorted(&silent), ["a"], "{select}");
        append(&mut silent, 4, &[r#"{"k": "a"}"#]);
        assert_eq!(sorted(&silent), ["b"], "{select}");
        assert_eq!(warnings(&select), [""; 0], "{select}");
    }
}

#[test]
fn a_copy_of_a_view_follows_the_clock() {
    let mut count = view("SELECT COUNT(*) AS n FROM s");
    let inner = query("SELECT k FROM s GROUP BY k HAVING MAX(@time) > NOW() - INTERVAL 2 HOUR");
    count.context.sources = vec![Source::View { query: inner, context: context(false) }];
    wait(&mut count, 0);
    append(&mut count, 0, &[r#"{"k": "a"}"#, r#"{"k": "b"}"#]);
    assert_eq!(read(&count), ["2"]);
    wait(&mut count, 2);
    assert_eq!(read(&count), ["0"]);
}

#[test]
fn a_view_keeps_its_first_rows_in_order() {
    let rows = [r#"{"k": "a", "v": 5}"#, r#"{"k": "b", "v": 9}"#, r#"{"k": "c", "v": 7}"#];
    let later = [r#"{"k": "a", "v": 6}"#, r#"{"k": "d", "v": 7}"#];
    for (select, before, after) in [
        ("SELECT k, SUM(v) AS total FROM s GROUP BY k ORDER BY total DESC LIMIT 2", "b 9|c 7", "a 11|b 9"),
        ("SELECT k FROM s GROUP BY k ORDER BY SUM(v), k LIMIT 2 OFFSET 1", "c|b", "d|b"),
        ("SELECT k FROM s GROUP BY k ORDER BY k DESC OFFSET 2", "a", "b|a"),
        ("SELECT k FROM s GROUP BY k ORDER BY MAX(v) DESC, 1", "b|c|a", "b|c|d|a"),
        ("SELECT k, v FROM s ORDER BY v LIMIT 2", "a 5|c 7", "a 5|a 6"),
        ("SELECT k FROM s ORDER BY v LIMIT 0", "", ""),
        ("SELECT DISTINCT v FROM s ORDER BY v DESC LIMIT 3", "9|7|5", "9|7|6"),
        ("SELECT DISTINCT COUNT(*) AS n FROM s GROUP BY k ORDER BY n", "1", "1|2"),
        ("SELECT DISTINCT ON (k) k, v FROM s ORDER BY k, v DESC LIMIT 2", "a 5|b 9", "a 6|b 9"),
        ("SELECT SUM(v) AS total FROM (SELECT v FROM s ORDER BY v LIMIT 2)", "12", "11"),
    ] {
        let mut top = view(select);
        append(&mut top, 0, &rows);
        assert_eq!(read(&top).join("|"), before, "{select}");
        append(&mut top, 1, &later);
        assert_eq!(read(&top).join("|"), after, "{select}");
        assert_eq!(warnings(select), [""; 0], "{select}");
    }
}

#[test]
fn windows_below_other_operators_accept_any_order() {
    let hours = "SELECT k, window_end, COUNT(*) AS n FROM TUMBLE(s, at, INTERVAL 1 HOUR) GROUP BY k";
    let rank = "ROW_NUMBER() OVER (PARTITION BY window_start ORDER BY COUNT(*) DESC) = 1";
    for (select, rows) in [
        (format!("{hours} QUALIFY {rank}"), 4),
        (format!("SELECT window_end, MAX(n) AS top FROM ({hours}) GROUP BY window_end"), 4),
        (format!("SELECT n FROM ({hours}) WITH (KEEP = INTERVAL 1 DAY)"), 4),
        (format!("{hours} ORDER BY n DESC LIMIT 3"), 3),
    ] {
        let mut windows = view(&select);
        for hour in [15, 15, 12, 10, 11] {
            append(&mut windows, 0, &[&format!(r#"{{"k": 1, "at": "2025-06-01 {hour}:30"}}"#)]);
        }
        assert_eq!((read(&windows).len(), &windows.errors[..]), (rows, &[][..]), "{select}");
        wait(&mut windows, 26);
        assert_eq!(read(&windows), [""; 0], "{select}");
    }
}

#[test]
fn an_aggregate_over_all_windows_loses_none() {
    let select = "SELECT SUM(n) AS n FROM (SELECT COUNT(*) AS n FROM TUMBLE(s, at, INTERVAL 1 HOUR))";
    let mut total = view(select);
    append(&mut total, 0, &[r#"{"at": "2025-06-01 15:30"}"#, r#"{"at": "2025-06-01 10:30"}"#]);
    wait(&mut total, 1000);
    assert_eq!(read(&total), ["2"]);
    assert_eq!(warnings(select), [""; 0]);
}

#[test]
fn a_view_that_can_differ_from_its_select_says_so() {
    let within = "FROM s JOIN t ON s.k = t.k WITHIN (INTERVAL 1 HOUR)";
    let keep = "WITH (KEEP = INTERVAL 1 DAY)";
    for (select, expected) in [
        (
            "SELECT COUNT(*) FROM s WHERE v = (SELECT MAX(v) FROM s)".to_owned(),
            "each record of s is tested once",
        ),
        (
            "SELECT COUNT(*) FROM s JOIN (SELECT k FROM t GROUP BY k) d ON s.k = d.k".into(),
            "the rows that d has at that time",
        ),
        (
            "SELECT COUNT(*) FROM s WHERE UNIX_TIMESTAMP() % 2 = v".into(),
            "cannot tell when the result changes",
        ),
        ("SELECT COUNT(*) FROM s WHERE RANDOM() < 0.5".into(), "once for each row"),
        ("SELECT MAX(NOW() - at) FROM s".into(), "computes NOW() and random values once"),
        ("SELECT k, NOW() AS now FROM s ORDER BY k LIMIT 1".into(), "computes NOW() and random values once"),
        (
            format!("SELECT COUNT(*) FROM TUMBLE(s, at, INTERVAL 1 HOUR) WHERE at < NOW() {keep}"),
            "cannot take a row back",
        ),
        ("SELECT COUNT(*) FROM TUMBLE(s, at, INTERVAL 1 HOUR)".into(), "evicts old windows after 1 day"),
        (
            "SELECT MAX(n) FROM (SELECT COUNT(*) AS n FROM TUMBLE(s, INTERVAL 1 HOUR))".into(),
            "only when it closes",
        ),
        (format!("SELECT COUNT(*) {}", within.replace("JOIN", "LEFT JOIN")), "without a match"),
        (
            "SELECT COUNT(*) FROM s JOIN t ON t.at BETWEEN s.at AND s.at + INTERVAL 1 HOUR".into(),
            "drops a record",
        ),
        (
            "SELECT SUM(v) OVER (ORDER BY id) AS total FROM s".into(),
            "takes its first sort key as an event time",
        ),
        ("SELECT LEAD(v) OVER (ORDER BY @time) AS next FROM s".into(), "after the following rows"),
        ("SELECT SUM(v) OVER (ORDER BY @time) AS total FROM s".into(), "the same append time"),
    ] {
        let found = warnings(&select);
        assert!(matches!(&found[..], [only] if only.contains(expected)), "{select}: {found:?}");
    }
    for select in [
        "SELECT k, NOW() - MAX(at) AS silent FROM s GROUP BY k HAVING MAX(at) < NOW()".to_owned(),
        "SELECT k, COUNT(*) FROM s GROUP BY k WITH (TTL = INTERVAL 1 DAY)".into(),
        format!("SELECT COUNT(*) FROM TUMBLE(s, at, INTERVAL 1 HOUR) HAVING window_end > NOW() {keep}"),
        format!("SELECT COUNT(*) {within} WHERE s.at > NOW() - INTERVAL 1 DAY"),
        "WITH l AS (SELECT DISTINCT ON (k) k, at FROM s ORDER BY k, at) \
         SELECT a.k FROM l a FULL JOIN l b ON a.k = b.k AND b.at > NOW()"
            .into(),
        "SELECT COUNT(*) FROM s JOIN (VALUES (1)) AS c(k) ON s.k = c.k".into(),
        "SELECT LAG(v) OVER (ORDER BY @time) AS previous FROM s".into(),
    ] {
        assert_eq!(warnings(&select), [""; 0], "{select}");
    }
}

#[test]
fn a_query_that_writes_a_stream_tests_a_row_once() {
    let of = |select: &str| {
        super::bind(&parse(&format!("{select} EMIT CHANGES")).unwrap(), &context(false)).unwrap().warnings
    };
    assert!(of("SELECT SUM(v) OVER (ORDER BY id) FROM s")[0].contains("event time"));
    assert_eq!(of("SELECT SUM(v) OVER (ORDER BY CAST(at AS TIMESTAMP)) FROM s"), [""; 0]);
    let recent = parse("SELECT k FROM (SELECT k FROM s WHERE at < NOW()) EMIT CHANGES").unwrap();
    assert_eq!(super::bind(&recent, &context(false)).unwrap().second_plan_feature, None);
    assert_eq!(super::bind(&recent, &context(false)).unwrap().warnings, [""; 0]);
}

#[test]
fn a_stored_view_keeps_the_first_plan_and_says_how_to_upgrade() {
    for select in [
        "SELECT COUNT(*) FROM s WHERE at > NOW()",
        "SELECT MAX(n) FROM (SELECT COUNT(*) AS n FROM TUMBLE(s, at, INTERVAL 1 HOUR))",
    ] {
        let query = query(select);
        assert!(super::bind(&query, &context(false)).unwrap().second_plan_feature.is_some(), "{select}");
        let found = super::bind(&query, &context(true)).unwrap().warnings;
        assert!(matches!(&found[..], [only] if only.contains("create it again")), "{select}: {found:?}");
    }
    let plain = query("SELECT k, COUNT(*) FROM TUMBLE(s, at, INTERVAL 1 HOUR) WHERE at < NOW() GROUP BY k");
    assert_eq!(super::bind(&plain, &context(false)).unwrap().second_plan_feature, None);
}

#[test]
fn a_query_is_record_wise_unless_it_keeps_something_of_its_records() {
    for (select, is_record_wise) in [
        ("SELECT k FROM (SELECT k FROM s WHERE v > 1) x", true),
        ("SELECT k FROM s UNION ALL SELECT k FROM t", true),
        ("SELECT e FROM s, UNNEST(s.list) AS u (e)", true),
        ("SELECT s.k FROM s JOIN (VALUES (1)) AS one (k) ON s.k = one.k", true),
        ("SELECT k, COUNT(*) AS n FROM s GROUP BY k", false),
        ("SELECT LAG(v) OVER (PARTITION BY k) AS earlier FROM s", false),
        ("SELECT s.k FROM s JOIN t ON s.k = t.k WITHIN (INTERVAL 1 MINUTE)", false),
        ("SELECT x.n FROM s JOIN (SELECT k, SUM(v) AS n FROM t GROUP BY k) x ON s.k = x.k", false),
    ] {
        let query = parse(&format!("{select} EMIT CHANGES")).expect(select);
        let traits = super::bind(&query, &context(false)).expect(select).traits;
        assert_eq!(traits.is_record_wise, is_record_wise, "{select}");
    }
}
