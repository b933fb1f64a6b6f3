//! Tests of the `http` and `blackhole` destinations.

mod failures;
mod receiver;
mod requests;

use crate::support::{Setup, catalog, record, state};
use serde_json::{Value, json};

/// Returns an HTTP sink with short delays and these further settings.
fn sink(url: &str, more: Value) -> Setup {
    let mut config = json!({"url": url, "backoff": "2ms", "timeout": "10m"});
    config.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
    Setup::of_type("http", config)
}

fn users() -> Value {
    catalog(json!({}), json!({}))
}

/// Returns the record `{"n":N}` with the id `7-1-N`.
fn numbered(number: usize) -> String {
    record(&format!(r#"{{"_hstream_record_id":"7-1-{number}","n":{number}}}"#))
}

/// Returns numbered records, each followed by a state.
fn with_states(numbers: std::ops::Range<usize>) -> Vec<String> {
    numbers.flat_map(|number| [numbered(number), state(number)]).collect()
}

#[test]
fn blackhole_confirms_everything() {
    let setup = Setup::of_type("blackhole", json!({}));
    assert_eq!(setup.check(), None);
    assert_eq!(setup.write_all(&users(), &with_states(0..2)).states(), [state(0), state(1)]);
}
