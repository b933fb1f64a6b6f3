//! Prints results as tables or as JSON.

use crate::stdout::print_line;
use crate::table::table;
use crate::text::{plain, plain_json};
use anyhow::Result;
use chrono::{DateTime, SecondsFormat, Utc};
use hstreamdb::{
    Client,
    bindings::{FieldSpec, Shape, StructSpec, Value, call_table},
};
use serde_json::Value as Json;
use std::process::ExitCode;

/// Column titles of the upstream tools, by type and field.
const TITLES: &[(&str, &str, &str)] = &[
    ("StreamInfo", "name", "Stream Name"),
    ("StreamInfo", "replication_factor", "Replica"),
    ("StreamInfo", "backlog_duration_secs", "Retention Time"),
    ("SubscriptionInfo", "id", "Subscription ID"),
    ("SubscriptionInfo", "stream", "Stream Name"),
    ("SubscriptionDetails", "id", "Subscription ID"),
    ("SubscriptionDetails", "stream", "Stream Name"),
    ("Node", "id", "Server Id"),
];

/// The struct whose cell lists only the settings that are in use.
const POLICY: &str = "SubscriptionPolicy";

/// The output mode: text or JSON.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Show {
    pub json: bool,
}

impl Show {
    /// Prints `json` or `text`, depending on the output mode.
    ///
    /// # Errors
    /// Writing to stdout failed.
    pub(crate) fn either(self, json: impl Into<Json>, text: impl FnOnce() -> String) -> Result<ExitCode> {
        if self.json {
            print_line(plain_json(&json.into().to_string()))?
        } else {
            print_line(text())?
        }
        Ok(ExitCode::SUCCESS)
    }

    /// Invokes a call from the client's call table and prints its result.
    ///
    /// # Errors
    /// The call failed.
    pub(crate) async fn call(
        self,
        client: &Client,
        name: &str,
        arguments: impl IntoIterator<Item = (&str, Value)>,
    ) -> Result<ExitCode> {
        let arguments = arguments.into_iter().filter(|(_, value)| !matches!(value, Value::Null));
        let arguments = arguments.map(|(name, value)| (name.to_owned(), value));
        let answer = client.call(name, arguments).await?;
        let shape =
            call_table().iter().find(|call| call.name == name).map_or(Shape::Nothing, |call| call.answer);
        let text = if self.json { String::new() } else { text(&answer, shape) };
        self.either(answer, || text)
    }
}

/// Builds a call's options, omitting those that are not set.
pub(crate) fn options<const N: usize>(given: [(&str, Value); N]) -> Value {
    let given = given.into_iter().filter(|(_, value)| !matches!(value, Value::Null));
    Value::Map(given.map(|(name, value)| (name.into(), value)).collect())
}

fn text(answer: &Value, shape: Shape) -> String {
    match (answer, shape) {
        (answer, Shape::Optional(inner)) if !matches!(answer, Value::Null) => text(answer, *inner),
        (Value::Null, Shape::Nothing) => "Done.".to_owned(),
        (Value::Null, _) => "nothing".to_owned(),
        (Value::List(values), Shape::List(Shape::Struct(spec))) => rows(spec, values),
        (Value::List(values), _) => values.iter().map(cell).collect::<Vec<_>>().join("\n"),
        (Value::Map(pairs), _) => {
            table(["Name", "Value"], pairs.iter().map(|(name, value)| [cell(name), cell(value)]))
        }
        (Value::Struct(spec, values), _) if values.iter().all(is_short) => {
            rows(spec, std::slice::from_ref(answer))
        }
        (Value::Struct(spec, values), _) => {
            let pairs = spec.fields.iter().zip(values);
            table(["Name", "Value"], pairs.map(|(field, value)| [title(spec, field), of_field(field, value)]))
        }
        (other, _) => cell(other),
    }
}

fn is_short(value: &Value) -> bool {
    match value {
        Value::Struct(spec, _) => spec.name == POLICY,
        other => !matches!(other, Value::List(_) | Value::Map(_) | Value::Json(_)),
    }
}

/// Draws a table of values of one struct type.
pub(crate) fn rows(spec: &StructSpec, values: &[Value]) -> String {
    let rows = values.iter().filter_map(|value| match value {
        Value::Struct(_, cells) => Some(
            spec.fields.iter().zip(cells).map(|(field, value)| of_field(field, value)).collect::<Vec<_>>(),
        ),
        _ => None,
    });
    table(spec.fields.iter().map(|field| title(spec, field)).collect::<Vec<_>>(), rows)
}

/// Turns `shard_count` into `Shard Count`. Unit suffixes are dropped, because the value shows its unit.
fn title(spec: &StructSpec, field: &FieldSpec) -> String {
    let published = TITLES.iter().find(|(of, name, _)| *of == spec.name && *name == field.name);
    if let Some((.., title)) = published {
        return (*title).to_owned();
    }
    let name = field.name.trim_end_matches("_secs").trim_end_matches("_ms");
    let words = name.split('_').map(|word| {
        let (first, rest) = word.split_at_checked(1).unwrap_or(("", word));
        first.to_ascii_uppercase() + rest
    });
    words.collect::<Vec<_>>().join(" ")
}

fn of_field(field: &FieldSpec, value: &Value) -> String {
    match value {
        Value::Integer(0) if field.name == "backlog_duration_secs" => "without limit".to_owned(),
        Value::Integer(seconds) if field.name.ends_with("_secs") => format!("{seconds} seconds"),
        Value::Integer(ms) if field.name.starts_with("backoff_") => format!("{ms} ms"),
        Value::Integer(ms) if field.name.ends_with("_ms") => DateTime::<Utc>::from_timestamp_millis(*ms)
            .map_or_else(|| ms.to_string(), |time| time.to_rfc3339_opts(SecondsFormat::Secs, true)),
        Value::Struct(spec, values) if spec.name == POLICY => {
            let is_set =
                |value: &Value| !matches!(value, Value::Null | Value::Bool(false) | Value::Integer(0));
            let settings = spec.fields.iter().zip(values).filter(|(_, value)| is_set(value));
            settings
                .map(|(field, value)| format!("{}={}", field.name, cell(value)))
                .collect::<Vec<_>>()
                .join(" ")
        }
        value => cell(value),
    }
}

/// Formats a value for a table cell.
pub(crate) fn cell(value: &Value) -> String {
    match Json::from(value.clone()) {
        Json::Null => String::new(),
        Json::String(text) => plain(&text),
        Json::Object(entries) if entries.is_empty() => String::new(),
        other => plain(&other.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stream_table_matches_the_upstream_tools() {
        let Some(call) = call_table().iter().find(|call| call.name == "get_stream") else { panic!("a call") };
        let Shape::Struct(spec) = call.answer else { panic!("a struct") };
        let values: Vec<Value> =
            vec!["s".into(), 1.into(), 604_800.into(), 3.into(), Value::Integer(1_769_864_400_000)];
        let drawn = text(&Value::Struct(spec, values), call.answer);
        let cells = |at| -> Vec<&str> {
            drawn.lines().nth(at).unwrap().trim_matches('|').split('|').map(str::trim).collect()
        };
        assert_eq!(cells(1), ["Stream Name", "Replica", "Retention Time", "Shard Count", "Created"]);
        assert_eq!(cells(3), ["s", "1", "604800 seconds", "3", "2026-01-31T13:00:00Z"]);
        assert_eq!(text(&Value::Null, Shape::Nothing), "Done.");
        let retention = spec.fields.iter().find(|field| field.name == "backlog_duration_secs").unwrap();
        assert_eq!(of_field(retention, &0.into()), "without limit");
    }
}
