//! Formats the responses to SQL statements. A response is a list of single-field objects, and the field name identifies the
//! content.

use super::listing;
use super::statement::Statement;
use crate::text::plain;
use hstreamdb::Row;
use serde_json::Value as Json;

/// The field name for the rows of a view.
const SELECTED: &str = "SELECTVIEW";

/// Extracts the rows from the response to a SELECT.
pub(super) fn selected(answer: Vec<Row>) -> Vec<Row> {
    let selected = answer.into_iter().map(|row| match row.get(SELECTED) {
        Some(Json::Object(selected)) if row.len() == 1 => selected.clone(),
        _ => row,
    });
    selected.collect()
}

/// Formats the response to any other statement.
pub(super) fn text(answer: &[Row], statement: &Statement) -> String {
    if answer.is_empty() {
        return "Done.".to_owned();
    }
    let parts = answer.iter().flatten().map(|(label, value)| {
        let table = value.as_array().and_then(|things| listing::table_of(label, things));
        table.unwrap_or_else(|| plain(&message(label, value, statement)))
    });
    parts.collect::<Vec<_>>().join("\n")
}

fn message(label: &str, value: &Json, statement: &Statement) -> String {
    let target = || statement.target();
    match (label, value) {
        ("explain", Json::String(text)) => text.trim_end().to_owned(),
        ("record_id", Json::String(id)) => format!("Record {id} stored."),
        ("created_stream", Json::Object(stream)) => match stream.get("streamName").and_then(Json::as_str) {
            Some(name) => format!("Stream {name} created."),
            None => "Stream created.".to_owned(),
        },
        ("stream_query_id", Json::String(id)) => match target() {
            Some(stream) => format!("Query {id} writes into stream {stream}."),
            None => format!("Query {id} runs."),
        },
        ("view_query_id", Json::String(id)) => match target() {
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
    fn answers_are_sentences() {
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
            ("TERMINATE QUERY q1", json!([{"terminated": ["q1"]}]), "Query q1 terminated."),
            ("TERMINATE ALL", json!([{"terminated": ["q1", "q2"]}]), "Queries q1, q2 terminated."),
            ("INSERT INTO s VALUES 1", json!([{"record_id": "1-2-3"}]), "Record 1-2-3 stored."),
            ("EXPLAIN SELECT a", json!([{"explain": "read s\n  filter\n"}]), "read s\n  filter"),
            ("SHOW NEWS", json!([{"news": [1]}, {"more": "x"}]), "news: [1]\nmore: x"),
        ] {
            let statement = Statement { text: sql.to_owned(), line: 1, column: 1, input: None };
            assert_eq!(text(&rows(answer), &statement), expected, "{sql}");
        }
    }

    #[test]
    fn rows_of_views_come_without_their_label() {
        let answer =
            json!([{"SELECTVIEW": {"a": 1}}, {"a": 2}, {"SELECTVIEW": 3}, {"SELECTVIEW": {}, "b": 4}]);
        let expected = json!([{"a": 1}, {"a": 2}, {"SELECTVIEW": 3}, {"SELECTVIEW": {}, "b": 4}]);
        assert_eq!(selected(rows(answer)), rows(expected));
    }
}
