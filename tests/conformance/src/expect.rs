//! Answers and errors against what a scenario says of them.

use crate::{adapter::Answer, scenario::ExpectedError};
use anyhow::{Result, bail, ensure};
use serde_json::Value;

/// The command must have failed as expected.
///
/// # Errors
/// How it ended instead.
pub fn failed(answer: Answer, expected: &ExpectedError) -> Result<()> {
    let failure = match answer {
        Ok(ok) => bail!("it succeeded: {}", Value::Object(ok)),
        Err(failure) => failure,
    };
    ensure!(expected.kind.contains(&failure.kind), "it failed with {failure:?}");
    if let Some(code) = expected.code {
        ensure!(failure.code == Some(code), "it failed with {failure:?}");
    }
    ensure!(failure.message.contains(&expected.says), "it failed with {failure:?}");
    if let Some(applied) = expected.may_have_been_applied {
        ensure!(failure.may_have_been_applied == applied, "it failed with {failure:?}");
    }
    Ok(())
}

/// Whether `actual` holds at least what `expected` says: members of objects may be left out, lists must be equally
/// long. `null` expects nothing. Of an answer that `is_short` what is missing counts as there.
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
        // JSON text, which some calls give, may be written in several ways.
        (Value::String(actual), Value::Object(_)) => {
            serde_json::from_str(actual).is_ok_and(|actual| holds(&actual, expected, is_short))
        }
        (Value::String(text), Value::String(expected)) if text != expected && expected.starts_with('{') => {
            serde_json::from_str(expected).is_ok_and(|expected| holds(actual, &expected, is_short))
        }
        // Languages with one type of numbers write 2.0 as 2.
        (Value::Number(actual), Value::Number(expected)) => actual.as_f64() == expected.as_f64(),
        (actual, expected) => actual == expected,
    }
}

/// Whether two answers say the same.
pub fn is_same(actual: &Value, expected: &Value, is_short: bool) -> bool {
    holds(actual, expected, is_short) && holds(expected, actual, false)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn an_answer_may_hold_more_but_nothing_else() {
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
    fn json_text_may_be_written_in_several_ways() {
        let text = json!(r#"{"a": 1, "b": 2}"#);
        assert!(holds(&text, &json!({ "b": 2 }), false));
        assert!(is_same(&text, &json!(r#"{"b":2,"a":1}"#), false));
        assert!(!is_same(&text, &json!(r#"{"b":2}"#), false));
        assert!(!is_same(&text, &json!("{"), false));
    }

    #[test]
    fn what_a_short_answer_has_must_be_right() {
        let whole = json!([{ "name": "a", "count": 2 }]);
        assert!(is_same(&json!([{ "name": "a" }]), &whole, true));
        assert!(is_same(&Value::Null, &whole, true));
        assert!(!is_same(&json!([{ "name": "b" }]), &whole, true));
        assert!(!is_same(&json!([{ "name": "a", "more": 1 }]), &whole, true));
        assert!(!is_same(&json!([]), &whole, true));
        assert!(!is_same(&json!([{ "name": "a" }]), &whole, false));
    }
}
