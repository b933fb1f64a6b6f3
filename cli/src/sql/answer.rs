//! Formats the responses to SQL statements. A response is a list of single-field objects, and the field name identifies
//! the content.

use super::statement::Statement;
use super::{description, listing};
use crate::text::plain;
use hstreamdb::Row;
use serde_json::Value as Json;

/// The field name for a warning.
const WARNING: &str = "warning";

/// Returns the warnings in a response.
pub(super) fn warnings(answer: &[Row]) -> impl Iterator<Item = &str> {
    answer
        .iter()
        .filter_map(|row| row.get(WARNING).or_else(|| row.get("description")?.get(WARNING))?.as_str())
}

/// Formats a response, without its warnings.
pub(super) fn text(answer: &[Row], statement: &Statement) -> String {
    let records = answer.iter().filter(|row| row.contains_key("record_id")).count();
    if let Some(verb) = statement.row_change().filter(|_| records > 0) {
        return format!("{verb} stored for {records} {}.", if records == 1 { "key" } else { "keys" });
    }
    if records > 1 {
        return format!("{records} records stored.");
    }
    let parts = answer.iter().flatten().filter(|(label, _)| *label != WARNING).map(|(label, value)| {
        let table = match value {
            Json::Array(things) => listing::table_of(label, things),
            Json::Object(described) if label == "description" => description::text(described),
            _ => None,
        };
        table.unwrap_or_else(|| plain(&message(label, value, statement)))
    });
    let parts: Vec<String> = parts.collect();
    if parts.is_empty() { "Done.".to_owned() } else { parts.join("\n") }
}

fn message(label: &str, value: &Json, statement: &Statement) -> String {
    let target = || statement.target();
    match (label, value) {
        ("explain" | "create_statement", Json::String(text)) => text.trim_end().to_owned(),
        ("record_id", Json::String(id)) => format!("Record {id} stored."),
        ("row_count", Json::Number(count)) => {
            format!("{count} {} {}.", if *value == 1 { "row" } else { "rows" }, statement.effect())
        }
        ("created_stream", Json::Object(stream)) => match stream.get("streamName").and_then(Json::as_str) {
            Some(name) => format!("Stream {name} created."),
            None => "Stream created.".to_owned(),
        },
        ("altered_stream", Json::Object(stream)) => match stream.get("streamName").and_then(Json::as_str) {
            Some(name) => format!("Stream {name} changed."),
            None => "Stream changed.".to_owned(),
        },
        ("stream_query_id", Json::String(id)) => match target() {
            Some(stream) => format!("Query {id} writes into stream {stream}."),
            None => format!("Query {id} runs."),
        },
        ("dropped", Json::Array(resources)) if resources.is_empty() => "Done.".to_owned(),
        ("dropped", Json::Array(resources)) => {
            let name =
                |one: &Json| Some(format!("{} {}", one.get("kind")?.as_str()?, one.get("name")?.as_str()?));
            format!("Dropped {}.", resources.iter().filter_map(name).collect::<Vec<_>>().join(", "))
        }
        ("altered_query", Json::String(name)) => format!("Query {name} changed."),
        ("refreshed_query", Json::String(name)) => format!("Query {name} refreshed."),
        ("created_index", Json::String(name)) => format!("Index {name} created."),
        ("altered_table", Json::String(name)) => format!("Table {name} changed."),
        ("view_query_id", Json::String(id)) => match target() {
            Some(table) if statement.creates_table() => format!("Table {table} created."),
            Some(view) => format!("Query {id} fills view {view}."),
            None => format!("Query {id} runs."),
        },
        ("terminated", Json::Array(ids)) => {
            let ids: Vec<_> = ids.iter().filter_map(Json::as_str).collect();
            match ids.as_slice() {
                [] => "No query was running.".to_owned(),
                [id] => format!("Query {id} terminated."),
                ids => format!("Queries {} terminated.", ids.join(", ")),
            }
        }
        (label, Json::String(text)) => format!("{label}: {text}"),
        (label, value) => format!("{label}: {value}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn rows(json: Json) -> Vec<Row> {
        serde_json::from_value(json).unwrap()
    }

    #[test]
    fn statement_results_are_formatted_as_messages() {
        for (sql, answer, expected) in [
            ("DROP STREAM s", json!([]), "Done."),
            ("CREATE STREAM s", json!([{"created_stream": {"streamName": "s"}}]), "Stream s created."),
            (
                "CREATE STREAM late AS SELECT a FROM s",
                json!([{"stream_query_id": "q1"}]),
                "Query q1 writes into stream late.",
            ),
            (
                "INSERT INTO late SELECT a FROM s",
                json!([{"stream_query_id": "q1"}]),
                "Query q1 writes into stream late.",
            ),
            ("CREATE VIEW v AS SELECT a", json!([{"view_query_id": "q2"}]), "Query q2 fills view v."),
            ("REFRESH VIEW v", json!([{"refreshed_query": "v"}]), "Query v refreshed."),
            ("TERMINATE QUERY q1", json!([{"terminated": ["q1"]}]), "Query q1 terminated."),
            ("TERMINATE ALL", json!([{"terminated": ["q1", "q2"]}]), "Queries q1, q2 terminated."),
            ("INSERT INTO s VALUES 1", json!([{"record_id": "1-2-3"}]), "Record 1-2-3 stored."),
            ("INSERT INTO s", json!([{"record_id": "1-2-3"}, {"record_id": "1-2-4"}]), "2 records stored."),
            ("CREATE TABLE v", json!([{"view_query_id": "q"}, {"warning": "w"}]), "Query q fills view v."),
            ("EXPLAIN SELECT a", json!([{"explain": "read s\n  filter\n"}]), "read s\n  filter"),
            (
                "SHOW CREATE v",
                json!([{"create_statement": "CREATE a;"}, {"create_statement": "b;"}]),
                "CREATE a;\nb;",
            ),
            (
                "DROP STREAM s CASCADE",
                json!([{"dropped": [{"kind": "view", "name": "v"}, {"kind": "stream", "name": "s"}]}]),
                "Dropped view v, stream s.",
            ),
            ("CREATE TABLE t (k INT PRIMARY KEY)", json!([{"view_query_id": "t"}]), "Table t created."),
            ("ALTER TABLE t ADD a INT", json!([{"altered_table": "t"}]), "Table t changed."),
            ("update t SET a = 1 WHERE k = 1", json!([{"record_id": "1-2-3"}]), "Update stored for 1 key."),
            (
                "DELETE FROM t",
                json!([{"record_id": "1-2-3"}, {"record_id": "1-2-4"}]),
                "Deletion stored for 2 keys.",
            ),
            ("UPDATE t SET a = 1", json!([{"row_count": 1}]), "1 row updated."),
            ("TRUNCATE t", json!([{"row_count": 0}]), "0 rows deleted."),
            ("CREATE TABLE public.t (k INT)", json!([{"view_query_id": "t"}]), "Table t created."),
            ("SHOW NEWS", json!([{"news": [1]}, {"more": "x"}]), "news: [1]\nmore: x"),
        ] {
            let statement = Statement { text: sql.to_owned(), line: 1, column: 1, input: None };
            assert_eq!(text(&rows(answer), &statement), expected, "{sql}");
        }
    }
}
