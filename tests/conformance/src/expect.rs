//! Compares answers and errors with a scenario's expectations.

use crate::{adapter::Answer, scenario::ExpectedError};
use anyhow::{Result, bail, ensure};
use serde_json::Value;

/// Checks that a command failed with the expected error.
///
/// # Errors
/// Describes the actual outcome if it differs.
pub fn failed(answer: Answer, expected: &ExpectedError) -> Result<()> {
    let failure = match answer {
        Ok(ok) => bail!("it succeeded: {}", Value::Object(ok)),
        Err(failure) => failure,
    };
    ensure!(expected.kind.contains(&failure.kind), "it failed with {failure:?}");
    if let Some(code) = expected.code {
        ensure!(failure.code == Some(code), "it failed with {failure:?}");
    }
    if expected.sqlstate.is_some() {
        ensure!(
            (&failure.sqlstate, failure.position) == (&expected.sqlstate, expected.position),
            "it failed with {failure:?}"
        );
    }
    ensure!(failure.message.contains(&expected.says), "it failed with {failure:?}");
    if let Some(applied) = expected.may_have_been_applied {
        ensure!(failure.may_have_been_applied == applied, "it failed with {failure:?}");
    }
    Ok(())
}

/// Whether `actual` matches `expected`. Expected objects may omit fields, lists must have the same length, and `null`
/// matches anything. With `is_short`, fields that are missing from `actual` also match.
pub fn holds(actual: &Value, expected: &Value, is_short: bool) -> bool {
    match (actual, expected) {
        (_, Value::Null) => true,
        (Value::Null, _) => is_short,
        (Value::Object(actual), Value::Object(expected)) => {
            expected.iter().all(|(name, expected)| match actual.get(name) {
                Some(actual) => holds(actual, expected, is_short),
                None => is_short || expected.is_null(),
            })
        }
        (Value::Array(actual), Value::Array(expected)) => {
            actual.len() == expected.len()
                && actual.iter().zip(expected).all(|(actual, expected)| holds(actual, expected, is_short))
        }
        // Some calls return JSON as a string, whose formatting may vary.
        (Value::String(actual), Value::Object(_)) => {
            serde_json::from_str(actual).is_ok_and(|actual| holds(&actual, expected, is_short))
        }
        (Value::String(text), Value::String(expected)) if text != expected && expected.starts_with('{') => {
            serde_json::from_str(expected).is_ok_and(|expected| holds(actual, &expected, is_short))
        }
        // Languages with a single number type write 2.0 as 2.
        (Value::Number(actual), Value::Number(expected)) => actual.as_f64() == expected.as_f64(),
        (actual, expected) => actual == expected,
    }
}

/// Whether two answers are equivalent.
pub fn is_same(actual: &Value, expected: &Value, is_short: bool) -> bool {
    holds(actual, expected, is_short) && holds(expected, actual, false)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn answer_may_have_extra_fields_but_no_different_values() {
        let actual = json!({ "names": ["a", "b"], "count": 2, "more": true });
        let holds = |expected| holds(&actual, &expected, false);
        assert!(holds(json!({ "names": ["a", "b"], "count": 2.0 })));
        assert!(holds(json!({ "other": null })));
        assert!(holds(Value::Null));
        assert!(!holds(json!({ "names": ["a"] })));
        assert!(!holds(json!({ "names": ["a", "c"] })));
        assert!(!holds(json!({ "other": 1 })));
    }

    #[test]
    fn json_text_is_compared_by_value() {
        let text = json!(r#"{"a": 1, "b": 2}"#);
        assert!(holds(&text, &json!({ "b": 2 }), false));
        assert!(is_same(&text, &json!(r#"{"b":2,"a":1}"#), false));
        assert!(!is_same(&text, &json!(r#"{"b":2}"#), false));
        assert!(!is_same(&text, &json!("{"), false));
    }

    #[test]
    fn partial_answer_must_match_in_the_fields_it_has() {
        let whole = json!([{ "name": "a", "count": 2 }]);
        assert!(is_same(&json!([{ "name": "a" }]), &whole, true));
        assert!(is_same(&Value::Null, &whole, true));
        assert!(!is_same(&json!([{ "name": "b" }]), &whole, true));
        assert!(!is_same(&json!([{ "name": "a", "more": 1 }]), &whole, true));
        assert!(!is_same(&json!([]), &whole, true));
        assert!(!is_same(&json!([{ "name": "a" }]), &whole, false));
    }
}
