//! Finds the server's settings in the flat configuration of an included connector.
//!
//! SQL's `WITH (…)` has one level, and often only strings. A registered program gets the whole object, because its own
//! settings may have any name.

use super::registry::{ConnectorKind, Program};
use super::settings::{self, Config};
use super::upstream_options;
use serde_json::Value;

const HOLD_RECORDS: &str = "hold_records";

impl Config {
    /// Parses and splits a configuration for a program.
    ///
    /// # Errors
    /// The text is not a JSON object, or has an upstream option that the server cannot apply.
    pub(super) fn read_for(program: &Program, text: &str) -> Result<Config, String> {
        Config::read_as(program.kind, program.is_included(), text)
    }

    /// Like [`Config::read_for`], without the program.
    pub(super) fn read_as(kind: ConnectorKind, is_included: bool, text: &str) -> Result<Config, String> {
        let mut config = Config::read(kind, text)?;
        // SQL spells this option as it does for queries. A program that ignored it would lose records silently.
        if kind == ConnectorKind::Sink {
            let members = if config.is_plain { &mut config.own } else { &mut config.ours };
            let spelling = members.keys().find(|key| key.eq_ignore_ascii_case(HOLD_RECORDS)).cloned();
            if let Some(value) = spelling.and_then(|key| members.remove(&key)) {
                config.ours.insert(HOLD_RECORDS.to_owned(), typed(HOLD_RECORDS, value));
            }
        }
        if !is_included {
            return Ok(config);
        }
        // These settings are the server's inside `config` too, except for the name of a database schema.
        let schema = config.own.get("schema").and_then(Value::as_str);
        let names_schema =
            schema.is_some_and(|text| text != "single_column" && !text.trim().starts_with('{'));
        for key in settings::keys(kind)
            .iter()
            .filter(|key| **key != "config" && !(names_schema && **key == "schema"))
        {
            if let Some(value) = config.own.remove(*key)
                && config.ours.insert((*key).to_owned(), typed(key, value)).is_some()
            {
                return Err(format!("{key:?} is given twice; remove it from \"config\""));
            }
        }
        upstream_options::apply(kind, &mut config)?;
        Ok(config)
    }
}

/// Converts a string to the type of a setting. A string that does not convert is left for the validation to report.
fn typed(key: &str, value: Value) -> Value {
    let Some(text) = value.as_str().map(str::trim) else { return value };
    let is_structure = text.starts_with(['[', '{']);
    let converted = match key {
        "shards" | "replication" => text.parse::<u64>().ok().map(Value::from),
        "cleanup"
        | HOLD_RECORDS
        | "keep_position"
        | "replace_rows"
        | "keep_deleted_rows"
        | "export_attributes"
        | "delete_missing_rows" => text.to_ascii_lowercase().parse::<bool>().ok().map(Value::from),
        "streams" | "primary_key" if !is_structure => {
            Some(text.split(',').map(str::trim).filter(|name| !name.is_empty()).collect())
        }
        "streams" | "primary_key" | "cursor" | "schema" | "state_every" | "rotate_after" if is_structure => {
            serde_json::from_str(text).ok()
        }
        _ => None,
    };
    converted.unwrap_or(value)
}

#[cfg(test)]
mod tests {
    use super::*;
    use ConnectorKind::{Sink, Source};
    use serde_json::json;

    fn split(kind: ConnectorKind, is_included: bool, config: &Value) -> (Value, Value) {
        let config = Config::read_as(kind, is_included, &config.to_string()).unwrap();
        (config.own.into(), config.ours.into())
    }

    #[test]
    fn the_settings_of_an_included_connector_may_be_flat_strings() {
        let source =
            json!({"host": "h", "schema": "{}", "stream": "orders", "shards": "3", "cleanup": "FALSE"});
        let ours = json!({"stream": "orders", "shards": 3, "cleanup": false});
        assert_eq!(split(Source, true, &source), (json!({"host": "h", "schema": "{}"}), ours));
        let sink = json!({"view": "v", "primary_key": "a, b", "state_every": "{\"records\": 5}", "rotate_after": "1h"});
        let ours = json!({"view": "v", "primary_key": ["a", "b"], "state_every": {"records": 5}, "rotate_after": "1h"});
        assert_eq!(split(Sink, true, &sink), (json!({}), ours));
        let named = json!({"schema": "sales"});
        assert_eq!(split(Sink, true, &named), (named, json!({})));
        for (given, key) in [("", json!([])), ("[\"a,b\"]", json!(["a,b"]))] {
            assert_eq!(split(Sink, true, &json!({"primary_key": given})).1, json!({"primary_key": key}));
        }
    }

    #[test]
    fn a_registered_program_gets_the_whole_flat_object() {
        let config = json!({"stream": "s", "shards": "3", "task.reader.fromOffset": "LATEST"});
        assert_eq!(split(Source, false, &config), (config, json!({})));
        assert_eq!(
            split(Sink, false, &json!({"HOLD_RECORDS": "TRUE"})),
            (json!({}), json!({"hold_records": true}))
        );
    }

    #[test]
    fn a_setting_inside_config_is_applied_unless_it_is_given_twice() {
        assert_eq!(
            split(Source, true, &json!({"config": {"stream": "a"}})),
            (json!({}), json!({"stream": "a"}))
        );
        let twice = Config::read_as(Sink, true, r#"{"config": {"stream": "a"}, "stream": "b"}"#);
        assert!(twice.unwrap_err().contains("given twice"));
    }
}
