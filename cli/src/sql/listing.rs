//! Formats the results of SHOW as tables.

use crate::show;
use crate::table::table;
use crate::text::plain;
use chrono::{DateTime, SecondsFormat, Utc};
use serde_json::Value as Json;

/// The format of a field in the server's objects. Servers may omit fields that are 0.
#[derive(Debug, Clone, Copy)]
enum Form {
    Plain,
    Retention,
    /// RFC 3339, or seconds since 1970.
    Time,
    /// The state of a query, such as `TASK_RUNNING`.
    State,
}

/// A column's title, field name and format.
type Column = (&'static str, &'static str, Form);

/// Streams and connectors have the columns of `hstream stream list` and `hstream connector list`.
const LISTS: [(&str, &[Column]); 4] = [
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
            ("Created", "createdTime", Form::Time),
            ("Statement", "queryText", Form::Plain),
        ],
    ),
    (
        "views",
        &[
            ("View", "viewId", Form::Plain),
            ("State", "status", Form::State),
            ("Created", "createdTime", Form::Time),
            ("Query", "queryName", Form::Plain),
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
];

/// Draws the table for a response label. Returns `None` for an unknown label.
pub(super) fn table_of(label: &str, things: &[Json]) -> Option<String> {
    let (_, columns) = LISTS.iter().find(|(of, _)| *of == label)?;
    let rows = things.iter().map(|thing| {
        let cells =
            columns.iter().map(|(_, field, form)| cell(thing.get(field).unwrap_or(&Json::Null), *form));
        cells.collect::<Vec<_>>()
    });
    let drawn = table(columns.iter().map(|(title, ..)| *title).collect::<Vec<_>>(), rows);
    Some(things.iter().filter_map(failure_reason).fold(drawn, |text, line| format!("{text}\n{line}")))
}

/// The reason why a query is not running, as a line to print below the table.
fn failure_reason(query: &Json) -> Option<String> {
    let why = query.get("trouble").filter(|why| !why.is_null())?;
    Some(format!("{}: {}", cell(query.get("id")?, Form::Plain), plain(why.as_str()?)))
}

fn cell(json: &Json, form: Form) -> String {
    let plain = || show::cell(&json.clone().into());
    // Protobuf's JSON mapping encodes 64-bit numbers as strings.
    let number = json.as_i64().or_else(|| json.as_str()?.parse().ok());
    match form {
        Form::Plain => plain(),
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
    use hstreamdb::StreamInfo;
    use hstreamdb::bindings::{Shape, Value, call_table};
    use serde_json::json;

    #[test]
    fn streams_look_as_hstream_stream_list_shows_them() {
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
