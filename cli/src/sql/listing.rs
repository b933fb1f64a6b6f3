//! Formats the results of SHOW as tables.

use crate::show;
use crate::table::table;
use crate::text::plain;
use chrono::{DateTime, SecondsFormat, Utc};
use serde_json::Value as Json;
use std::collections::HashMap;
use std::time::Duration;

/// The format of a field in the server's objects. Servers may omit fields that are 0.
#[derive(Debug, Clone, Copy)]
enum Form {
    Plain,
    Retention,
    /// RFC 3339, or seconds since 1970.
    Time,
    /// The state of a query, such as `TASK_RUNNING`.
    State,
    /// A list of words.
    List,
    /// A query's row count. Upstream servers do not report the progress of queries.
    Rows,
    /// A query's dropped rows, as a list of reasons.
    Dropped,
    /// A query's lag in milliseconds.
    Lag,
    /// A boolean that is shown only if it is set.
    Flag,
}

/// The fields that describe the progress of a query.
const PROGRESS: [&str; 8] =
    ["rowsRead", "rowsDropped", "rowsBehind", "lagMs", "lagIsEstimate", "trouble", "notice", "warnings"];

/// A column's title, field name and format.
type Column = (&'static str, &'static str, Form);

/// Streams and connectors have the columns of `hstream stream list` and `hstream connector list`.
const LISTS: [(&str, &[Column]); 8] = [
    (
        "streams",
        &[
            ("Stream Name", "streamName", Form::Plain),
            ("Replica", "replicationFactor", Form::Plain),
            ("Retention Time", "backlogDuration", Form::Retention),
            ("Shard Count", "shardCount", Form::Plain),
            ("Created", "creationTime", Form::Time),
        ],
    ),
    (
        "queries",
        &[
            ("Query", "id", Form::Plain),
            ("State", "status", Form::State),
            ("Read", "rowsRead", Form::Rows),
            ("Written", "rowsWritten", Form::Rows),
            ("Dropped", "rowsDropped", Form::Dropped),
            ("Behind", "rowsBehind", Form::Rows),
            ("Lag", "lagMs", Form::Lag),
            ("Created", "createdTime", Form::Time),
            ("Dialect", "dialect", Form::Plain),
            ("Statement", "queryText", Form::Plain),
        ],
    ),
    (
        "views",
        &[
            ("View", "viewId", Form::Plain),
            ("Table", "isTable", Form::Flag),
            ("State", "status", Form::State),
            ("Read", "rowsRead", Form::Rows),
            ("Dropped", "rowsDropped", Form::Dropped),
            ("Behind", "rowsBehind", Form::Rows),
            ("Lag", "lagMs", Form::Lag),
            ("Created", "createdTime", Form::Time),
            ("Query", "queryName", Form::Plain),
            ("Dialect", "dialect", Form::Plain),
            ("Statement", "sql", Form::Plain),
        ],
    ),
    (
        "connectors",
        &[
            ("Name", "name", Form::Plain),
            ("Type", "type", Form::Plain),
            ("System", "target", Form::Plain),
            ("State", "status", Form::Plain),
            ("Progress", "dockerStatus", Form::Plain),
        ],
    ),
    (
        "functions",
        &[
            ("Function", "signature", Form::Plain),
            ("Category", "category", Form::Plain),
            ("Description", "description", Form::Plain),
        ],
    ),
    (
        "fields",
        &[
            ("Field", "name", Form::Plain),
            ("Types", "types", Form::List),
            ("Records", "records", Form::Plain),
        ],
    ),
    ("columns", &[("Column", "name", Form::Plain), ("Expression", "expression", Form::Plain)]),
    (
        "declaredColumns",
        &[
            ("Column", "name", Form::Plain),
            ("Type", "type", Form::Plain),
            ("Not Null", "notNull", Form::Flag),
        ],
    ),
];

/// Draws the table for a response label. Returns `None` for an unknown label.
pub(super) fn table_of(label: &str, things: &[Json]) -> Option<String> {
    let (_, columns) = LISTS.iter().find(|(of, _)| *of == label)?;
    let is_shown = |(_, field, form): &&Column| match form {
        Form::Rows | Form::Dropped | Form::Lag => things.iter().any(|thing| thing.get(field).is_some()),
        Form::Flag => things.iter().any(|thing| thing.get(field) == Some(&Json::Bool(true))),
        // The column would be noise where every query has the standard dialect.
        _ if *field == "dialect" => {
            things.iter().any(|thing| thing.get(field).and_then(Json::as_f64) == Some(1.0))
        }
        _ => true,
    };
    let columns: Vec<&Column> = columns.iter().filter(is_shown).collect();
    let rows = things.iter().map(|thing| {
        let is_estimate = thing.get("lagIsEstimate") == Some(&Json::Bool(true));
        let cells = columns.iter().map(|(_, field, form)| {
            let mark = if is_estimate && ["rowsBehind", "lagMs"].contains(field) { "~" } else { "" };
            format!("{mark}{}", cell(thing.get(field).unwrap_or(&Json::Null), *form))
        });
        cells.collect::<Vec<_>>()
    });
    let drawn = table(columns.iter().map(|(title, ..)| *title).collect::<Vec<_>>(), rows);
    Some(things.iter().flat_map(notes).fold(drawn, |text, line| text + "\n" + &line))
}

/// Copies the progress of each view's query into the view.
pub(super) fn add_progress(views: &mut [Json], queries: &[Json]) {
    let by_id: HashMap<_, _> =
        queries.iter().filter_map(|query| Some((query.get("id")?.as_str()?, query))).collect();
    for view in views.iter_mut().filter_map(Json::as_object_mut) {
        if let Some(query) = view.get("queryName").and_then(|name| by_id.get(name.as_str()?)) {
            view.extend(
                PROGRESS.iter().filter_map(|field| Some(((*field).to_owned(), query.get(field)?.clone()))),
            );
        }
    }
}

/// The lines to print below the table for a query or view: why it waits, why it has dropped rows, and its warnings.
fn notes(thing: &Json) -> Vec<String> {
    let text = |of: &Json, field: &str| {
        of.get(field).and_then(Json::as_str).filter(|text| !text.is_empty()).map(plain)
    };
    let Some(name) = text(thing, "id").or_else(|| text(thing, "viewId")) else { return Vec::new() };
    let dropped = thing.get("rowsDropped").and_then(Json::as_array).into_iter().flatten().map(|dropped| {
        let rows = match dropped_rows(dropped) {
            1 => "1 row".to_owned(),
            rows => format!("{rows} rows"),
        };
        let last = text(dropped, "last").map(|id| format!(", last {id}")).unwrap_or_default();
        let why = text(dropped, "why").map(|why| format!(": {why}")).unwrap_or_default();
        format!("{rows} dropped ({}){last}{why}", text(dropped, "reason").unwrap_or_default())
    });
    let warnings = thing.get("warnings").and_then(Json::as_array).into_iter().flatten();
    let warnings = warnings.filter_map(Json::as_str).map(plain);
    let notes =
        text(thing, "trouble").into_iter().chain(dropped).chain(text(thing, "notice")).chain(warnings);
    notes.map(|note| format!("{name}: {note}")).collect()
}

fn dropped_rows(reason: &Json) -> u64 {
    reason.get("rows").and_then(Json::as_u64).unwrap_or(0)
}

fn cell(json: &Json, form: Form) -> String {
    let plain = || show::cell(&json.clone().into());
    // Protobuf's JSON mapping encodes 64-bit numbers as strings.
    let number = json.as_i64().or_else(|| json.as_str()?.parse().ok());
    match form {
        Form::Plain | Form::Rows => plain(),
        Form::Flag => if json.as_bool() == Some(true) { "yes" } else { "" }.to_owned(),
        Form::List => json.as_array().map_or_else(plain, |words| {
            words.iter().map(|word| cell(word, Form::Plain)).collect::<Vec<_>>().join(", ")
        }),
        Form::Dropped => json.as_array().map_or_else(plain, |reasons| {
            reasons.iter().map(dropped_rows).fold(0, u64::saturating_add).to_string()
        }),
        Form::Lag => json.as_u64().map_or_else(plain, |millis| {
            let rounded = if millis < 1000 { millis } else { millis / 1000 * 1000 };
            humantime::format_duration(Duration::from_millis(rounded)).to_string()
        }),
        Form::Retention => match number.unwrap_or(0) {
            0 => "without limit".to_owned(),
            seconds => format!("{seconds} seconds"),
        },
        Form::Time => {
            let time = number.and_then(|seconds| DateTime::from_timestamp(seconds, 0));
            let time = time.or_else(|| Some(DateTime::parse_from_rfc3339(json.as_str()?).ok()?.to_utc()));
            time.map_or_else(plain, |time: DateTime<Utc>| time.to_rfc3339_opts(SecondsFormat::Secs, true))
        }
        Form::State if json.is_null() => "creating".to_owned(),
        Form::State => plain().trim_start_matches("TASK_").to_ascii_lowercase(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use hstreamdb::admin::StreamInfo;
    use hstreamdb::bindings::{Shape, Value, call_table};
    use serde_json::json;

    #[test]
    fn stream_listing_matches_hstream_stream_list() {
        let call = call_table().iter().find(|call| call.name == "list_streams").unwrap();
        let Shape::List(Shape::Struct(spec)) = call.answer else { panic!("a list of streams") };
        let info = |name: &str, backlog_duration_secs, created_ms| StreamInfo {
            name: name.to_owned(),
            replication_factor: 3,
            backlog_duration_secs,
            shard_count: 2,
            created_ms,
        };
        let streams = vec![info("s", 604_800, Some(1_769_864_400_000)), info("t", 0, None)];
        let Value::List(streams) = Value::from(streams) else { panic!("a list") };
        let of_server = [
            json!({"streamName": "s", "replicationFactor": 3, "backlogDuration": 604_800, "shardCount": 2,
                   "creationTime": "2026-01-31T13:00:00.123Z"}),
            json!({"streamName": "t", "replicationFactor": 3, "shardCount": 2}),
        ];
        let drawn = table_of("streams", &of_server).unwrap();
        assert_eq!(drawn, show::rows(spec, &streams));
        assert!(drawn.contains("2026-01-31T13:00:00Z") && drawn.contains("without limit"), "{drawn}");
    }

    fn cells(label: &str, thing: Json) -> Vec<String> {
        let drawn = table_of(label, &[thing]).unwrap();
        let row = drawn.lines().nth(3).unwrap();
        row.trim_matches('|').split('|').map(|cell| cell.trim().to_owned()).collect()
    }

    #[test]
    fn a_query_that_does_not_run_has_its_reason_below_the_table() {
        let queries = [
            json!({"id": "q1", "trouble": null}),
            json!({"id": "q2", "trouble": "c may not read\u{1b} orders"}),
        ];
        let drawn = table_of("queries", &queries).unwrap();
        assert!(drawn.ends_with("+\nq2: c may not read\\u{1b} orders"), "{drawn}");
    }

    #[test]
    fn an_estimated_lag_has_a_tilde() {
        let query =
            json!({"id": "q", "rowsRead": 9, "rowsBehind": 12, "lagMs": 2_000, "lagIsEstimate": true});
        let mut views = [json!({"viewId": "v", "queryName": "q"})];
        add_progress(&mut views, std::slice::from_ref(&query));
        assert_eq!(cells("queries", query)[2..5], ["9", "~12", "~2s"]);
        assert_eq!(cells("views", views[0].clone())[2..5], ["9", "~12", "~2s"]);
    }

    #[test]
    fn queries_and_views_show_their_progress() {
        let dropped = json!([{"reason": "late", "rows": 5, "last": "1-2-3", "why": "its window has closed"},
                             {"reason": "expression", "rows": 1}]);
        let query = json!({"id": "q", "status": "TASK_RUNNING", "rowsRead": 90, "rowsWritten": 7,
                           "rowsDropped": dropped, "rowsBehind": 12, "lagMs": 61_500});
        assert_eq!(cells("queries", query.clone()), ["q", "running", "90", "7", "6", "12", "1m 1s", "", ""]);
        let mut views = [json!({"viewId": "v", "status": "TASK_RUNNING", "queryName": "q"})];
        add_progress(&mut views, &[query]);
        assert_eq!(cells("views", views[0].clone()), ["v", "running", "90", "6", "12", "1m 1s", "", "q", ""]);
        let notes =
            "+\nv: 5 rows dropped (late), last 1-2-3: its window has closed\nv: 1 row dropped (expression)";
        assert!(table_of("views", &views).unwrap().ends_with(notes));
    }

    #[test]
    fn the_dialect_is_shown_if_a_query_has_the_first() {
        assert_eq!(cells("queries", json!({"id": "q", "dialect": 1}))[3], "1");
        assert!(!table_of("views", &[json!({"viewId": "v", "dialect": 2})]).unwrap().contains("Dialect"));
    }

    #[test]
    fn queries_views_and_connectors_have_their_columns() {
        let query = json!({
            "id": "q1", "status": "TASK_RUNNING", "createdTime": "1769864400", "queryText": "SELECT\u{1b}[2J",
        });
        assert_eq!(cells("queries", query), ["q1", "running", "2026-01-31T13:00:00Z", "SELECT\\u{1b}[2J"]);
        let view = json!({"viewId": "v", "queryName": "q2", "sql": "SELECT a"});
        assert_eq!(cells("views", view), ["v", "creating", "", "q2", "SELECT a"]);
        let connector = json!({"name": "crm", "type": "SOURCE", "target": "mysql", "status": "RUNNING"});
        assert_eq!(cells("connectors", connector), ["crm", "SOURCE", "mysql", "RUNNING", ""]);
        assert_eq!(table_of("news", &[]), None);
    }
}
