//! The records that a scan may skip.

use super::*;
use hstream_query::engine::ScanRange;
use proptest::prelude::*;

/// Formats the times relative to [`START_MS`], and the keys.
fn shown(range: &ScanRange) -> String {
    let time =
        |time: Option<u64>| time.map(|time| (time as i64 - START_MS as i64).to_string()).unwrap_or_default();
    let keys = range.keys.as_ref().map(|keys| format!(" [{}]", keys.join(","))).unwrap_or_default();
    format!("{}..{}{keys}", time(range.from_ms), time(range.to_ms))
}

#[test]
fn conditions_on_time_and_key_narrow_the_range() {
    let context = Context::new(Dialect::STANDARD).with_parameters(
        r#"{"key": "p", "keys": ["q", "r"], "time": {"$timestamp": "2023-11-14T22:13:21Z"}}"#,
    );
    for (condition, expected) in [
        ("@time >= '2023-11-14 22:13:20'", "0.."),
        ("@time > '2023-11-14T23:13:20+01:00' AND a = 1", "1.."),
        ("TIMESTAMP '2023-11-14 22:13:20.0015' > @time", "..1"),
        ("@time >= TIMESTAMP '2023-11-14 22:13:20.0015'", "2.."),
        ("@time = '2023-11-14 22:13:20.0015'", ".. []"),
        ("@time BETWEEN 1700000000005 AND $time", "5..1000"),
        ("@time IN ($time, '2023-11-14 22:13:23', NULL)", "1000..3000"),
        ("NOT (@time < $time OR @key <> 'a')", "1000.. [a]"),
        ("CAST(@time AS DATE) = '2023-11-14'", "-80000000..6399999"),
        ("@key = $key OR @key IN ('b', 'a') OR @key = ANY($keys)", ".. [a,b,p,q,r]"),
        ("@key IN ('a', 'b') AND @key IN ('b', 'c') AND @time < $time + INTERVAL 1 SECOND", "..1999 [b]"),
        ("@key = 'a' AND @key = 'b' OR @time < '1960-01-01'", ".. []"),
        ("@key = 'a' OR a = 1", ".."),
        ("@key = 'a' OR @time > $time", ".."),
        ("@key NOT IN ('a') AND @time NOT BETWEEN $time AND $time AND @time > b", ".."),
    ] {
        let text = format!(
            "SELECT COUNT(*) FROM s WHERE {condition} AND $key <> '' AND $keys IS NOT NULL AND $time IS NOT NULL"
        );
        assert_eq!(shown(&Run::with(&text, &context, 1 << 20).query.range(0)), expected, "{condition}");
    }
}

#[test]
fn each_source_has_the_range_of_all_its_uses() {
    for (text, expected) in [
        (
            "SELECT * FROM s JOIN t ON s.a = t.a WHERE s.@key = 'a' AND t.@key = 'b'",
            &[".. [a]", ".. [b]"][..],
        ),
        ("SELECT * FROM s x JOIN s y ON x.a = y.a WHERE x.@key = 'a' AND y.@key = 'b'", &[".. [a,b]"]),
        ("SELECT * FROM s x JOIN s y ON x.a = y.a WHERE x.@key = 'a'", &[".."]),
        ("SELECT * FROM s LEFT JOIN t ON s.a = t.a AND s.@key = 'a' AND t.@key = 'b'", &["..", ".. [b]"]),
        ("SELECT * FROM (SELECT * FROM s LIMIT 3) x WHERE @key = 'a'", &[".."]),
        ("SELECT a, LAG(a) OVER (ORDER BY @time) FROM s WHERE @key = 'a'", &[".. [a]"]),
    ] {
        let run = Run::new(text);
        let ranges: Vec<_> = (0..run.sources.len()).map(|source| shown(&run.query.range(source))).collect();
        assert_eq!(ranges, expected, "{text}");
    }
}

#[test]
fn a_range_can_be_relative_to_now() {
    let hour_ago = || chrono::Utc::now().timestamp_millis().unsigned_abs() - 3_600_000;
    let before = hour_ago();
    let range = Run::new("SELECT * FROM s WHERE @time > NOW() - INTERVAL 1 HOUR").query.range(0);
    assert!((before..=hour_ago() + 1).contains(&range.from_ms.unwrap()) && range.to_ms.is_none());
}

fn any_condition() -> impl Strategy<Value = String> {
    let time =
        r"(TIMESTAMP )?'2023-11-14 22:13:20\.00[0-5]5?'|170000000000[0-5](\.5)?|NULL|b|'2023-11-1[45]'";
    let (key, operator) = ("('[abc]?'|NULL|c)", "(=|<>|<|<=|>|>=)");
    let simple = [
        format!("@time {operator} ({time})"),
        format!("({time}) {operator} @time"),
        format!(r"CAST\(@time AS DATE\) {operator} ({time})"),
        format!("@time (NOT )?BETWEEN ({time}) AND ({time})"),
        format!(r"@time (NOT )?IN \(({time}), ({time})\)"),
        format!(r"@key (=|{operator}) {key}|@key (NOT )?IN \({key}, {key}\)"),
        r"@key (= ANY|<> ALL)\(\['a', 'c'\]\)|a = 1|1 / a = 1|TRUE|FALSE".to_owned(),
    ];
    prop::string::string_regex(&simple.join("|")).unwrap().prop_recursive(3, 8, 2, |inner| {
        (inner.clone(), "AND|OR", inner, "(NOT )?")
            .prop_map(|(left, operator, right, not)| format!("{not}({left} {operator} {right})"))
    })
}

proptest! {
    #![proptest_config(hstream_testkit::sample::seeded())]

    #[test]
    fn skipping_never_changes_a_result(condition in any_condition()) {
        let text = format!("SELECT @time, @key, a FROM s WHERE {condition}");
        let range = Run::new(&text).query.range(0);
        let (mut all, mut needed) = (Stream::new(), Stream::new());
        for time_ms in [0].into_iter().chain(START_MS - 1..START_MS + 7).chain([START_MS + 6_399_999, START_MS + 6_400_000]) {
            for key in ["", "a", "b", "c"] {
                let records = [0, 1].map(|a| record(RAW, key, format!(r#"{{"a":{a},"b":{START_MS},"c":"b"}}"#).as_bytes()));
                all.push((time_ms, records.to_vec()));
                let is_in_time = (range.from_ms.unwrap_or(0)..=range.to_ms.unwrap_or(u64::MAX)).contains(&time_ms);
                if is_in_time && range.keys.as_ref().is_none_or(|keys| keys.iter().any(|wanted| wanted == key)) {
                    needed.push((time_ms, records.to_vec()));
                }
            }
        }
        let [all, needed] = [all, needed].map(|s| Run::new(&text).read(&[("s", &s)], 99).unwrap().values());
        prop_assert_eq!(all, needed);
    }
}
