//! Converts the body of a request to the payload of a record.

use encoding_rs::{Encoding, UTF_8};
use hstreamdb_proto::parse::encoding;
use percent_encoding::percent_decode;
use serde::de::IgnoredAny;
use serde_json::Value;
use serde_json::value::RawValue;
use std::borrow::Cow;
use std::collections::HashMap;

const FORM: &str = "application/x-www-form-urlencoded";
/// Maximum number of fields in a form. Each costs far more memory than its bytes in the body.
const MAX_FIELDS: usize = 10_000;
/// Maximum number of elements in an array that is split.
const MAX_ELEMENTS: usize = 10_000;

/// The payload of a record.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Payload<'a> {
    Json(Cow<'a, str>),
    /// A body that is neither JSON nor a form.
    Raw(&'a [u8]),
}

impl<'a> Payload<'a> {
    /// Converts a body. `content_type` is the value of that header, or empty.
    ///
    /// # Errors
    /// A sentence that says why the body is not what its content type claims. It does not quote the body.
    pub fn read(content_type: &str, body: &'a [u8]) -> Result<Payload<'a>, String> {
        let mut parts = content_type.split(';').map(str::trim);
        let kind = parts.next().unwrap_or_default().to_ascii_lowercase();
        let parameters = parts.filter_map(|part| part.split_once('='));
        let charset = parameters.into_iter().find(|(name, _)| name.eq_ignore_ascii_case("charset"));
        let charset = charset.map(|(_, label)| label.trim_matches('"').as_bytes());
        if kind == "application/json" || kind.ends_with("+json") {
            // JSON is UTF-8. Many senders name another charset by mistake, which would alter the text.
            let text = encoding::decode_as(body, UTF_8)
                .map_err(|reason| format!("the body is not JSON: {reason}; send it as UTF-8"))?;
            return match serde_json::from_str::<IgnoredAny>(&text) {
                Ok(_) => Ok(Payload::Json(text)),
                Err(error) => Err(format!(
                    "the body is not valid JSON: line {}, column {}",
                    error.line(),
                    error.column()
                )),
            };
        }
        // Tools such as curl label JSON as a form.
        if let Some(text) = std::str::from_utf8(body).ok().filter(|text| is_object_or_array(text)) {
            return Ok(Payload::Json(text.into()));
        }
        if kind == FORM {
            form(body, charset).map(|text| Payload::Json(text.into()))
        } else {
            Ok(Payload::Raw(body))
        }
    }

    /// Returns the elements of a JSON array, each with its exact text, or `None` for another body.
    ///
    /// # Errors
    /// The array has too many elements.
    pub fn elements(&self) -> Option<Result<Vec<Payload<'_>>, String>> {
        let Payload::Json(text) = self else { return None };
        // This list needs no memory.
        if serde_json::from_str::<Vec<IgnoredAny>>(text).ok()?.len() > MAX_ELEMENTS {
            return Some(Err(format!("the array has more than {MAX_ELEMENTS} elements")));
        }
        let elements: Vec<&RawValue> = serde_json::from_str(text).ok()?;
        Some(Ok(elements.into_iter().map(|element| Payload::Json(element.get().into())).collect()))
    }

    pub fn is_array(&self) -> bool {
        matches!(self, Payload::Json(text) if text.trim_ascii_start().starts_with('['))
    }

    pub fn bytes(&self) -> &[u8] {
        match self {
            Payload::Json(text) => text.as_bytes(),
            Payload::Raw(bytes) => bytes,
        }
    }
}

fn is_object_or_array(text: &str) -> bool {
    text.trim_ascii_start().starts_with(['{', '[']) && serde_json::from_str::<IgnoredAny>(text).is_ok()
}

/// Converts a form to a JSON object of strings, in the order of the form. A repeated name gets an array.
pub(super) fn form(body: &[u8], charset: Option<&[u8]>) -> Result<String, String> {
    let pairs = body.split(|byte| *byte == b'&').filter(|pair| !pair.is_empty());
    // Browsers name their encoding in this field.
    let charset = charset.or_else(|| pairs.clone().find_map(|pair| pair.strip_prefix(b"_charset_=")));
    let text = |encoded: &[u8]| {
        let spaced: Vec<u8> = encoded.iter().map(|byte| if *byte == b'+' { b' ' } else { *byte }).collect();
        decode(&Cow::from(percent_decode(&spaced)), charset).map(Cow::into_owned)
    };
    let mut fields = Vec::<(String, Vec<String>)>::new();
    let mut positions = HashMap::new();
    for (index, pair) in pairs.enumerate() {
        if index == MAX_FIELDS {
            return Err(format!("the form has more than {MAX_FIELDS} fields"));
        }
        let mut halves = pair.splitn(2, |byte| *byte == b'=');
        let name = text(halves.next().unwrap_or_default())?;
        let value = text(halves.next().unwrap_or_default())?;
        let position = *positions.entry(name.clone()).or_insert(fields.len());
        match fields.get_mut(position) {
            Some((_, values)) => values.push(value),
            None => fields.push((name, vec![value])),
        }
    }
    // GitHub and Slack wrap their JSON in this way.
    if let [(name, values)] = &mut fields[..]
        && let [value] = &mut values[..]
        && name == "payload"
        && is_object_or_array(value)
    {
        return Ok(std::mem::take(value));
    }
    let member = |(name, values): (String, Vec<String>)| {
        let value = <[String; 1]>::try_from(values).map_or_else(Value::from, |[value]| value.into());
        format!("{}:{value}", Value::from(name))
    };
    Ok(format!("{{{}}}", fields.into_iter().map(member).collect::<Vec<_>>().join(",")))
}

fn decode<'a>(bytes: &'a [u8], charset: Option<&[u8]>) -> Result<Cow<'a, str>, String> {
    let encoding = charset.map_or(Some(UTF_8), Encoding::for_label_no_replacement);
    let encoding = encoding.ok_or("the charset of the body is unknown; send UTF-8")?;
    encoding.decode_without_bom_handling_and_without_replacement(bytes).ok_or_else(|| {
        format!("the body is not valid {}; name its charset in the content type", encoding.name())
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn json_keeps_its_text_and_forms_become_objects() {
        let latin = "application/x-www-form-urlencoded; Charset=\"ISO-8859-1\"";
        let exact = "{ \"b\": 1.2500,\n \"a\": 12345678901234567890123 }\n";
        for (kind, body, expected) in [
            ("application/json", exact.as_bytes(), exact),
            ("application/cloudevents+json; charset=latin1", "{\"a\":\"ü\"}".as_bytes(), "{\"a\":\"ü\"}"),
            ("Application/JSON", b"\xef\xbb\xbf[1]", "[1]"),
            ("", exact.as_bytes(), exact),
            (FORM, br#"{"a": "1+1=%32"}"#, r#"{"a": "1+1=%32"}"#),
            (
                FORM,
                b"z=a+b%2B%22&a=1&z=&&flag&x=y=%zz",
                r#"{"z":["a b+\"",""],"a":"1","flag":"","x":"y=%zz"}"#,
            ),
            (FORM, b"", "{}"),
            (FORM, b"%C3%BC=%00", r#"{"ü":"\u0000"}"#),
            (latin, b"a=%FC", r#"{"a":"ü"}"#),
            (FORM, b"a=%80&_charset_=windows-1252", r#"{"a":"€","_charset_":"windows-1252"}"#),
            (FORM, b"payload=%7B%22a%22%3A+1.50%7D", r#"{"a": 1.50}"#),
            (FORM, b"payload=7", r#"{"payload":"7"}"#),
            (FORM, b"payload=%7B%7D&b=1", r#"{"payload":"{}","b":"1"}"#),
        ] {
            assert_eq!(Payload::read(kind, body), Ok(Payload::Json(expected.into())), "{kind}");
        }
    }

    #[test]
    fn other_bodies_stay_raw() {
        for (kind, body) in [("application/xml", &b"<a/>"[..]), ("", b"\xff"), ("text/plain", b"{oops")] {
            assert_eq!(Payload::read(kind, body), Ok(Payload::Raw(body)));
        }
    }

    #[test]
    fn body_that_contradicts_its_content_type_is_refused() {
        let long = "a&".repeat(MAX_FIELDS + 1);
        for (kind, body, problem) in [
            ("application/json", &b"{\"a\": }"[..], "line 1, column 7"),
            ("application/json", b"{} {}", "not valid JSON"),
            ("application/json", b"", "not valid JSON"),
            ("application/json; charset=latin1", b"{\"a\":\"\xfc\"}", "not in UTF-8; send it as UTF-8"),
            ("application/json", b"{\0}\0", "without a byte-order mark; send it as UTF-8"),
            (FORM, b"a=%FC", "not valid UTF-8"),
            (FORM, b"a=1&_charset_=klingon", "charset of the body is unknown"),
            (FORM, long.as_bytes(), "more than 10000 fields"),
        ] {
            let error = Payload::read(kind, body).unwrap_err();
            assert!(error.contains(problem), "{error}");
        }
    }

    proptest! {
        #[test]
        fn every_accepted_form_is_valid_json(body in "[a-c%0-9F=&+\"\\\\{}]{0,40}") {
            if let Ok(payload) = Payload::read(FORM, body.as_bytes()) {
                prop_assert!(serde_json::from_slice::<Value>(payload.bytes()).unwrap().is_object());
            }
        }
    }
}
