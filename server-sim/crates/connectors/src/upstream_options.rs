//! Translates the options that all upstream sinks have, `task.*` and `buffer.*`, into the server's settings.

use super::definition::Definition;
use super::registry::ConnectorKind;
use super::settings::{Config, Members};
use serde_json::{Value, json};

const FROM_OFFSET: &str = "task.reader.fromOffset";
const SKIP_STRATEGY: &str = "task.error.skipStrategy";
const SKIP_COUNT: &str = "task.error.skipCount";
const ERROR_STREAM: &str = "task.error.stream";
const MAX_RETRIES: &str = "task.error.maxRetries";
const MAX_BYTES: &str = "buffer.batch.maxBytesSize";
const MAX_AGE: &str = "buffer.batch.maxAge";
const BACKGROUND_FLUSH: &str = "buffer.enableBackgroundFlush";
const ALL: [&str; 8] =
    [FROM_OFFSET, SKIP_STRATEGY, SKIP_COUNT, ERROR_STREAM, MAX_RETRIES, MAX_BYTES, MAX_AGE, BACKGROUND_FLUSH];

/// Moves the upstream options of an included connector into its settings.
///
/// # Errors
/// A sentence that names an option which cannot be applied, and the alternative.
pub(super) fn apply(kind: ConnectorKind, config: &mut Config) -> Result<(), String> {
    let Config { own, ours, .. } = config;
    if kind == ConnectorKind::Sink {
        apply_offset(own, ours)?;
        apply_errors(own, ours)?;
        apply_buffer(own, ours)?;
    }
    // The programs ignore names with a dot.
    match own.keys().find(|key| key.contains('.')) {
        Some(key) => {
            Err(format!("{:?} is not a setting of this {kind}", key.chars().take(80).collect::<String>()))
        }
        None => Ok(()),
    }
}

fn apply_offset(own: &mut Members, ours: &mut Members) -> Result<(), String> {
    match take(own, FROM_OFFSET).as_deref() {
        None => Ok(()),
        Some(from @ ("earliest" | "latest")) => set(ours, "from", from.into(), FROM_OFFSET),
        Some(_) => Err(format!("{FROM_OFFSET:?} must be EARLIEST or LATEST")),
    }
}

fn apply_errors(own: &mut Members, ours: &mut Members) -> Result<(), String> {
    if take(own, MAX_RETRIES).is_some() {
        return Err(format!(
            "{MAX_RETRIES:?} is not supported, because a sink retries temporary errors without limit; remove it"
        ));
    }
    let strategy = take(own, SKIP_STRATEGY);
    let count = take(own, SKIP_COUNT);
    if count.is_some() || strategy.as_deref() == Some("skipsome") {
        return Err(format!(
            "SkipSome and {SKIP_COUNT:?} are not supported; use NeverSkip, or SkipAll with {ERROR_STREAM:?}"
        ));
    }
    let stream = own.remove(ERROR_STREAM).filter(|name| !name.is_null() && name != "");
    let has_stream = stream.is_some() || ours.get("error_stream").is_some_and(|name| !name.is_null());
    match (strategy.as_deref(), stream) {
        (None, None) => Ok(()),
        // This also ends the skipping of an existing sink.
        (Some("neverskip"), None) if !has_stream => {
            ours.insert("error_stream".to_owned(), Value::Null);
            Ok(())
        }
        (None | Some("neverskip"), _) => Err(format!(
            "a sink skips the records that go to its error stream; set {SKIP_STRATEGY:?} to SkipAll, or remove the stream"
        )),
        (Some("skipall"), Some(stream)) => set(ours, "error_stream", stream, ERROR_STREAM),
        (Some("skipall"), None) if has_stream => Ok(()),
        (Some("skipall"), None) => {
            Err(format!("SkipAll needs {ERROR_STREAM:?}, which keeps the skipped records"))
        }
        (Some(_), _) => Err(format!("{SKIP_STRATEGY:?} must be NeverSkip or SkipAll")),
    }
}

fn apply_buffer(own: &mut Members, ours: &mut Members) -> Result<(), String> {
    // A sink always flushes after its time limit.
    if take(own, BACKGROUND_FLUSH).is_some_and(|text| text.parse::<bool>().is_err()) {
        return Err(format!("{BACKGROUND_FLUSH:?} must be true or false"));
    }
    // Upstream's default, 0, leaves the choice to the server.
    let mut limit = |key: &str| match take(own, key).map(|text| text.parse::<u64>()).transpose() {
        Ok(number) => Ok(number.filter(|number| *number > 0)),
        Err(_) => Err(format!("{key:?} must be a number from 0 on")),
    };
    let bytes = limit(MAX_BYTES)?.map(|bytes| ("bytes".to_owned(), json!(bytes)));
    let time = limit(MAX_AGE)?.map(|millis| ("time".to_owned(), json!(format!("{millis}ms"))));
    let limits: Members = bytes.into_iter().chain(time).collect();
    if limits.is_empty() { Ok(()) } else { set(ours, "state_every", limits.into(), "buffer.batch.*") }
}

/// Removes an option, and returns its value as text in lower case.
fn take(own: &mut Members, key: &str) -> Option<String> {
    match own.remove(key)? {
        Value::Null => None,
        Value::String(text) => Some(text.trim().to_ascii_lowercase()),
        other => Some(other.to_string()),
    }
}

fn set(ours: &mut Members, setting: &str, value: Value, option: &str) -> Result<(), String> {
    match ours.insert(setting.to_owned(), value) {
        Some(_) => Err(format!("{option:?} and {setting:?} are the same setting; remove one of them")),
        None => Ok(()),
    }
}

impl Definition {
    /// Returns a warning if a sink with a registered program has upstream options, which only that program sees.
    pub(super) fn unapplied_options(&self) -> Option<String> {
        let given: Vec<&str> = ALL.into_iter().filter(|key| self.config.own.contains_key(*key)).collect();
        (self.kind == ConnectorKind::Sink && !given.is_empty()).then(|| {
            format!(
                "the server does not apply {} to a registered program; use the settings from, error_stream and state_every",
                given.join(", ")
            )
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn settings(options: &Value) -> Result<Value, String> {
        let config = Config::read_as(ConnectorKind::Sink, true, &options.to_string())?;
        assert!(config.own.is_empty(), "{options}");
        Ok(config.ours.into())
    }

    #[test]
    fn options_become_settings() {
        for (options, expected) in [
            (json!({FROM_OFFSET: "LATEST"}), json!({"from": "latest"})),
            (json!({SKIP_STRATEGY: "SkipAll", ERROR_STREAM: "Failed"}), json!({"error_stream": "Failed"})),
            (json!({SKIP_STRATEGY: "SkipAll", "error_stream": "failed"}), json!({"error_stream": "failed"})),
            (json!({SKIP_STRATEGY: "NeverSkip"}), json!({"error_stream": null})),
            (
                json!({MAX_BYTES: "4096", MAX_AGE: 200}),
                json!({"state_every": {"bytes": 4096, "time": "200ms"}}),
            ),
            (json!({MAX_BYTES: 0, MAX_AGE: 0, BACKGROUND_FLUSH: true}), json!({})),
        ] {
            assert_eq!(settings(&options), Ok(expected));
        }
    }

    #[test]
    fn options_that_cannot_be_applied_are_refused() {
        for (options, says) in [
            (json!({FROM_OFFSET: "middle"}), "EARLIEST or LATEST"),
            (json!({FROM_OFFSET: "LATEST", "from": "earliest"}), "the same setting"),
            (json!({SKIP_STRATEGY: "SkipAll"}), "SkipAll needs"),
            (json!({SKIP_STRATEGY: "SkipSome"}), "not supported"),
            (json!({SKIP_STRATEGY: "sometimes"}), "NeverSkip or SkipAll"),
            (json!({SKIP_COUNT: 5}), "not supported"),
            (json!({ERROR_STREAM: "failed"}), "to SkipAll"),
            (json!({MAX_RETRIES: 3}), "without limit"),
            (json!({MAX_AGE: -1}), "a number"),
            (json!({BACKGROUND_FLUSH: "soon"}), "true or false"),
            (json!({"task.reader.offset": 1}), "not a setting of this sink"),
        ] {
            let error = settings(&options).unwrap_err();
            assert!(error.contains(says), "{options}: {error}");
        }
    }

    #[test]
    fn a_registered_sink_warns_of_its_options() {
        let mut sink = Definition::new("k".into(), ConnectorKind::Sink, "postgresql".into(), 0);
        assert_eq!(sink.unapplied_options(), None);
        sink.config = Config::read(ConnectorKind::Sink, &json!({FROM_OFFSET: "LATEST"}).to_string()).unwrap();
        assert!(sink.unapplied_options().unwrap().contains(FROM_OFFSET));
    }
}
