//! Hints for common JSON syntax errors.

/// The text at the position of the error, and the hint for it.
const MISTAKES: [(&str, &str); 14] = [
    ("NaN", NO_NUMBER),
    ("Infinity", NO_NUMBER),
    ("None", "JSON writes null"),
    ("undefined", "JSON writes null"),
    ("True", "JSON writes true"),
    ("False", "JSON writes false"),
    ("'", QUOTES),
    ("\u{2018}", QUOTES),
    ("\u{201c}", QUOTES),
    ("\u{201d}", QUOTES),
    ("\u{201e}", QUOTES),
    ("//", "JSON has no comments"),
    ("/*", "JSON has no comments"),
    ("#", "JSON has no comments"),
];

const NO_NUMBER: &str = "JSON has no NaN and no infinity; write null";
const QUOTES: &str = "JSON has texts and names in double quotes";

/// Returns a hint to append to the error message, or an empty string if the mistake is not a known one.
pub fn advice(text: &[u8], error: &serde_json::Error) -> String {
    let line = text.split(|byte| *byte == b'\n').nth(error.line().saturating_sub(1));
    let rest = line.and_then(|line| line.get(error.column().saturating_sub(1)..)).unwrap_or_default();
    let known = MISTAKES.iter().find(|(mistake, _)| rest.starts_with(mistake.as_bytes()));
    known.map(|(_, right)| format!("; {right}")).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::Value;
    use serde_json::value::RawValue;

    #[test]
    fn common_json_mistakes_get_advice() {
        for (text, right) in [
            (r#"{"a":NaN}"#, "write null"),
            (r#"[1, -Infinity]"#, "write null"),
            ("{\"a\":\n  None}", "writes null"),
            (r#"{"a":True}"#, "writes true"),
            (r#"{'a':1}"#, "double quotes"),
            (r#"{"a":'x'}"#, "double quotes"),
            ("{\u{201c}a\u{201d}:1}", "double quotes"),
            ("{\"a\":1 // one\n}", "comments"),
        ] {
            let value = serde_json::from_str::<Value>(text).unwrap_err();
            let raw = serde_json::from_str::<&RawValue>(text).unwrap_err();
            for error in [value, raw] {
                let advice = advice(text.as_bytes(), &error);
                assert!(advice.starts_with("; ") && advice.ends_with(right), "{text}: {error}{advice}");
            }
        }
        let text = r#"{"a":x}"#;
        let error = serde_json::from_str::<Value>(text).unwrap_err();
        assert_eq!(advice(text.as_bytes(), &error), "");
    }
}
