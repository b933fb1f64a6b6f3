//! Finds a nested value in JSON text without parsing the rest.
//!
//! It runs for every record of a source, on text that is already validated. Invalid text gives any result, but no
//! panic.

use super::object::Text;
use memchr::memchr2;
use std::borrow::Cow;

/// Returns the text of the value at a path of field names. Of duplicate fields, the first counts.
pub(super) fn find<'a>(text: &'a str, path: &[String]) -> Option<&'a str> {
    let rest = path.iter().try_fold(text, |rest, name| field(rest, name))?;
    Some(split_value(rest)?.0)
}

/// Decodes a JSON string. Returns `None` for other values and for an unpaired surrogate.
pub(super) fn string(value: &str) -> Option<Cow<'_, str>> {
    let inner = value.strip_prefix('"')?.strip_suffix('"')?;
    if !inner.bytes().any(|byte| byte == b'\\') {
        return Some(Cow::Borrowed(inner));
    }
    serde_json::from_str(value).ok().map(|Text(text)| text)
}

/// Returns the text from the value of a field on. `text` begins with the object.
fn field<'a>(text: &'a str, wanted: &str) -> Option<&'a str> {
    let mut rest = after(text, '{')?;
    loop {
        let (name, behind) = split_value(rest)?;
        let value = after(behind, ':')?;
        if string(name).is_some_and(|name| name == wanted) {
            return Some(value);
        }
        rest = after(split_value(value)?.1, ',')?;
    }
}

/// Skips a punctuation mark and the whitespace around it.
fn after(text: &str, mark: char) -> Option<&str> {
    Some(text.trim_ascii_start().strip_prefix(mark)?.trim_ascii_start())
}

/// Splits the text after its first value.
fn split_value(text: &str) -> Option<(&str, &str)> {
    let bytes = text.as_bytes();
    let end = match bytes.first()? {
        b'"' => string_end(bytes, 0)?,
        b'{' | b'[' => container_end(bytes)?,
        _ => {
            bytes.iter().position(|byte| matches!(byte, b',' | b'}' | b']') || byte.is_ascii_whitespace())?
        }
    };
    text.split_at_checked(end)
}

/// Returns the position after the string whose opening quote is at `start`.
fn string_end(bytes: &[u8], start: usize) -> Option<usize> {
    let mut position = start + 1;
    loop {
        position += memchr2(b'"', b'\\', bytes.get(position..)?)?;
        if bytes.get(position) == Some(&b'"') {
            return Some(position + 1);
        }
        position += 2;
    }
}

/// Returns the position after the object or array at the start.
fn container_end(bytes: &[u8]) -> Option<usize> {
    let mut position = 1;
    let mut depth = 1_usize;
    while depth > 0 {
        match bytes.get(position)? {
            b'"' => position = string_end(bytes, position)? - 1,
            b'{' | b'[' => depth += 1,
            b'}' | b']' => depth -= 1,
            _ => {}
        }
        position += 1;
    }
    Some(position)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use serde_json::Value;

    const NAME: &str = r#"[a"\\é]{0,1}"#;

    fn value() -> impl Strategy<Value = Value> {
        let scalar = prop_oneof![
            Just(Value::Null),
            any::<i64>().prop_map(Value::from),
            r#"[a"\\{}\[\],: é]{0,5}"#.prop_map(Value::from)
        ];
        scalar.prop_recursive(3, 24, 4, |inner| {
            prop_oneof![
                1 => prop::collection::vec(inner.clone(), 0..3).prop_map(Value::from),
                3 => prop::collection::vec((NAME, inner), 0..5).prop_map(Value::from_iter),
            ]
        })
    }

    proptest! {
        #[test]
        fn the_found_value_is_the_one_that_a_parser_finds(value in value(), path in prop::collection::vec(NAME, 1..3)) {
            let expected = path.iter().try_fold(&value, |value, name| value.get(name));
            for text in [format!("{value}"), format!(" {value:#} ")] {
                let found = find(&text, &path).map(|found| serde_json::from_str::<Value>(found).unwrap());
                prop_assert_eq!(found.as_ref(), expected, "{}", text);
            }
        }

        #[test]
        fn invalid_text_causes_no_panic(text in r#"[{}\[\]"\\:,aé ]{0,12}"#) {
            find(&text, &["a".to_owned(), "é".to_owned()]);
        }
    }
}
