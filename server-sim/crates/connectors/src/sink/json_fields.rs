//! Iterates over JSON objects and arrays without converting their values.
//!
//! Records pass through as their original text, so numbers keep all their digits.

use hstreamdb_proto::parse::json_fields::{self, BadEscapes::UnpairedSurrogates, Nesting};
use serde::de::IgnoredAny;

/// Maximum nesting depth that is passed on as JSON. Python's parser stops at 1,000 levels, and
/// destinations skip lines that they cannot parse.
const MAX_DEPTH: usize = 500;

/// The text is not JSON, or not of the expected type.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Malformed;

/// Calls `each` with the name and text of every field of an object, in order.
///
/// # Errors
/// [`Malformed`], possibly after some calls.
pub(super) fn members<'a>(object: &'a str, mut each: impl FnMut(&str, &'a str)) -> Result<(), Malformed> {
    json_fields::members(object, |name, value| each(&name, value)).map_err(|_| Malformed)
}

/// Calls `each` with the text of every element of an array, in their order.
///
/// # Errors
/// [`Malformed`], possibly after some calls.
pub(super) fn elements<'a>(array: &'a str, each: impl FnMut(&'a str)) -> Result<(), Malformed> {
    json_fields::elements(array, each).map_err(|_| Malformed)
}

/// Returns whether all JSON parsers accept this valid text. Some reject unpaired surrogates, and
/// all limit the depth.
pub(super) fn is_portable(json: &str) -> bool {
    // Each level takes two bytes, so a shorter text cannot be too deep.
    UnpairedSurrogates.find(json).is_none() && (json.len() < 2 * MAX_DEPTH || depth(json) <= MAX_DEPTH)
}

/// Sets `out` to the text with U+FFFD for each unpaired surrogate. Returns `false` if there is none, or if the text is
/// not JSON.
pub(super) fn replace_unpaired_surrogates(json: &str, out: &mut String) -> bool {
    if UnpairedSurrogates.find(json).is_none() || serde_json::from_str::<IgnoredAny>(json).is_err() {
        return false;
    }
    *out = UnpairedSurrogates.replace(json, &mut 0).into_owned();
    true
}

fn depth(json: &str) -> usize {
    let mut nesting = Nesting::default();
    let mut deepest = 0;
    for byte in json.bytes() {
        nesting.read(byte);
        deepest = deepest.max(nesting.depth);
    }
    deepest
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn read(object: &str) -> Result<Vec<(String, &str)>, Malformed> {
        let mut found = Vec::new();
        members(object, |name, value| found.push((name.to_owned(), value))).map(|()| found)
    }

    #[test]
    fn values_are_the_text_that_was_written() {
        let object = r#" {"a" : 1.2500, "b\u00e9":[1, {"c":2}] ,"big":1.8e308,"a":"\"" } "#;
        let expected = [("a", "1.2500"), ("bé", r#"[1, {"c":2}]"#), ("big", "1.8e308"), ("a", r#""\"""#)];
        assert_eq!(read(object).unwrap(), expected.map(|(name, value)| (name.to_owned(), value)));
        let mut found = Vec::new();
        elements(r#"[1 , [2],"]"]"#, |value| found.push(value)).unwrap();
        assert_eq!(found, ["1", "[2]", r#""]""#]);
    }

    #[test]
    fn text_other_than_one_json_object_is_malformed() {
        for text in ["", "1", "[]", "{", "{} {}", r#"{"a":1,}"#, r#"{"a":tru}"#, "{'a':1}", "{\"a\":\"\n\"}"]
        {
            assert_eq!(read(text), Err(Malformed), "{text}");
        }
    }

    #[test]
    fn halves_of_surrogate_pairs_are_not_portable() {
        for (text, portable) in [
            (r#""\ud83d\ude00""#, true),
            (r#""\u00e9 \\ud800 \" \n""#, true),
            (r#""\ud800""#, false),
            (r#""\ud800\n""#, false),
            (r#""\ud83d \ude00""#, false),
            (r#""\ude00""#, false),
            (r#""\ud83d\ud83d\ude00""#, false),
        ] {
            assert_eq!(is_portable(text), portable, "{text}");
        }
    }

    #[test]
    fn deeply_nested_json_is_not_portable() {
        let nested = |levels: usize| format!("{}1{}", r#"{"a":"#.repeat(levels), "}".repeat(levels));
        assert!(is_portable(&nested(MAX_DEPTH)) && !is_portable(&nested(MAX_DEPTH + 1)));
        assert!(read(&nested(100_000)).is_ok(), "reading has no limit of its own");
        assert!(is_portable(&format!("[\"{}\\\"{0}\"]", "[".repeat(1000))));
    }

    proptest! {
        #[test]
        fn texts_that_a_strict_reader_takes_are_portable(text in r#"(\\u[dD][89a-fA-F]00|\\\\|\\n|a|\\u0041){0,6}"#) {
            let json = format!("\"{text}\"");
            prop_assert_eq!(is_portable(&json), serde_json::from_str::<String>(&json).is_ok());
        }
    }
}
