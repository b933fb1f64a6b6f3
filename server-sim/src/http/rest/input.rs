//! Extractors for the body, query and path of a request. Their errors name the invalid field.

use crate::http::problem::Problem;
use axum::body::Body;
use axum::extract::{FromRequest, FromRequestParts, Path, Query, Request};
use axum::http::header::{CONTENT_ENCODING, CONTENT_TYPE};
use axum::http::request::Parts;
use axum::http::{HeaderMap, StatusCode};
use bytes::Bytes;
use futures::StreamExt as _;
use hstreamdb_proto::parse::{self, encoding};
use serde::de::{DeserializeOwned, Error as _};
use serde::{Deserialize as _, Deserializer};
use serde_json::Number;
use std::borrow::Cow;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::time::timeout;

/// Maximum length of an error message in bytes.
const MAX_REASON_BYTES: usize = 800;
/// Timeout between two chunks of a body.
pub(super) const BODY_IDLE_TIMEOUT: Duration = Duration::from_secs(60);
/// Minimum similarity, from 0 to 1, for suggesting a known field in place of an unknown one.
const MIN_SIMILARITY: f64 = 0.6;
/// Longer names are not compared, because the cost is the product of both lengths.
const MAX_COMPARED_BYTES: usize = 255;

/// A JSON body. The content type is ignored, because many tools label JSON as a form. An empty body counts as
/// `{}`.
#[derive(Debug)]
pub(super) struct JsonBody<T>(pub(super) T);

impl<S: Send + Sync, T: DeserializeOwned> FromRequest<S> for JsonBody<T> {
    type Rejection = Problem;

    async fn from_request(request: Request, state: &S) -> Result<Self, Problem> {
        check_encoding(request.headers())?;
        let body = bytes(request, state).await?;
        let json = text(&body)?;
        refuse_array(&json)?;
        parse(json.as_bytes()).map(JsonBody)
    }
}

/// serde would assign the elements of an array to the fields of a struct by their position. `[]` passes, because PHP
/// and Lua encode an empty object that way.
fn refuse_array(json: &str) -> Result<(), Problem> {
    match json.trim_ascii_start().strip_prefix('[') {
        Some(rest) if !rest.trim_ascii_start().starts_with(']') => {
            Err(bad_request("the body is an array, but must be a JSON object"))
        }
        _ => Ok(()),
    }
}

/// Reads the whole body.
///
/// # Errors
/// 413 if it is too large, 408 if it stalls, 400 if it ends early.
pub(super) async fn bytes<S: Send + Sync>(request: Request, state: &S) -> Result<Bytes, Problem> {
    let is_stalled = Arc::new(AtomicBool::new(false));
    let request = request.map(|body| {
        let body = (body.into_data_stream(), is_stalled.clone());
        Body::from_stream(futures::stream::unfold(body, |(mut body, is_stalled)| async move {
            let next = timeout(BODY_IDLE_TIMEOUT, body.next()).await.unwrap_or_else(|_| {
                is_stalled.store(true, Ordering::Relaxed);
                Some(Err(axum::Error::new(io::Error::from(io::ErrorKind::TimedOut))))
            });
            next.map(|bytes| (bytes, (body, is_stalled)))
        }))
    });
    Bytes::from_request(request, state).await.map_err(|rejection| match rejection.status() {
        status @ StatusCode::PAYLOAD_TOO_LARGE => Problem::new(
            status,
            "the body is too large; records can be sent in any number as application/x-ndjson",
        ),
        _ if is_stalled.load(Ordering::Relaxed) => stalled(BODY_IDLE_TIMEOUT),
        _ => Problem::new(StatusCode::BAD_REQUEST, "the body ended early"),
    })
}

/// Builds the error for a body that stalled for `within`.
pub(super) fn stalled(within: Duration) -> Problem {
    let text = format!("no more of the body arrived for {} s", within.as_secs());
    Problem::new(StatusCode::REQUEST_TIMEOUT, &text)
}

/// Decodes a body as text.
///
/// # Errors
/// 400 if it is neither UTF-8 nor UTF-16 with a byte-order mark.
pub(super) fn text(body: &[u8]) -> Result<Cow<'_, str>, Problem> {
    encoding::decode(body).map_err(|reason| bad_request(&format!("the body is not JSON: {reason}")))
}

/// Returns the content type in lower case without parameters, or an empty string if there is none.
pub(super) fn content_type(headers: &HeaderMap) -> String {
    let kind = headers.get(CONTENT_TYPE).and_then(|kind| kind.to_str().ok()).unwrap_or_default();
    kind.split(';').next().unwrap_or_default().trim().to_ascii_lowercase()
}

/// Rejects a compressed body.
///
/// # Errors
/// 415.
pub(super) fn check_encoding(headers: &HeaderMap) -> Result<(), Problem> {
    match headers.get(CONTENT_ENCODING) {
        Some(encoding) if encoding != "identity" => {
            let text = "compressed bodies are not supported; send the body without a content-encoding";
            Err(Problem::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, text))
        }
        _ => Ok(()),
    }
}

/// Parses JSON.
///
/// # Errors
/// 400, with the invalid field and the reason.
pub(super) fn parse<T: DeserializeOwned>(json: &[u8]) -> Result<T, Problem> {
    let json = if json.trim_ascii().is_empty() { b"{}" } else { json };
    read(json, "send records on lines as application/x-ndjson")
        .map_err(|reason| bad_request(&format!("the body is wrong{reason}")))
}

/// Like [`parse`], but the error is the end of a sentence. `several` is the advice for input with more than
/// one value.
///
/// # Errors
/// ` at FIELD: REASON`.
pub(super) fn read<T: DeserializeOwned>(json: &[u8], several: &str) -> Result<T, String> {
    let mut reader = serde_json::Deserializer::from_slice(json);
    let read = serde_path_to_error::deserialize(&mut reader).map_err(|error| {
        // A question mark stands for a field whose name could not be read.
        let path = error.path().to_string();
        let path = path.trim_end_matches(['?', '.']);
        let at = if path.is_empty() { String::new() } else { format!(" at {path}") };
        let error = error.into_inner();
        let advice = parse::json::advice(json, &error);
        format!("{at}: {}{advice}", with_suggestion(error.to_string()))
    });
    let read = read?;
    reader
        .end()
        .map_err(|error| format!(": there is more data after the JSON value ({error}); {several}"))?;
    Ok(read)
}

/// Adds a "did you mean" suggestion to serde's error for an unknown field, which lists the known fields.
fn with_suggestion(refusal: String) -> String {
    let nearest = || {
        let (_, rest) = refusal.split_once("unknown field `")?;
        let (given, known) =
            rest.split_once("`, expected ").filter(|(given, _)| given.len() <= MAX_COMPARED_BYTES)?;
        let known = known.split('`').skip(1).step_by(2);
        let alike =
            known.map(|name| (strsim::normalized_damerau_levenshtein(&given.to_lowercase(), name), name));
        alike.filter(|(likeness, _)| *likeness >= MIN_SIMILARITY).max_by(|(a, _), (b, _)| a.total_cmp(b))
    };
    match nearest() {
        Some((_, name)) => format!("{refusal}; did you mean `{name}`?"),
        None => refusal,
    }
}

/// Deserialises an integer, also if it is written as `5.0`.
///
/// # Errors
/// Fails if the number has a fraction or is out of range.
pub(super) fn whole<'de, D: Deserializer<'de>, T: TryFrom<i64>>(deserializer: D) -> Result<T, D::Error> {
    let number = Number::deserialize(deserializer)?;
    let double = || number.as_f64().filter(|double| double.fract() == 0.0 && double.abs() < 9e15);
    let whole = number.as_i64().or_else(|| double().map(|double| double as i64));
    let fits = whole.and_then(|whole| T::try_from(whole).ok());
    fits.ok_or_else(|| D::Error::custom(format!("{number} is not an integer in the allowed range")))
}

/// The query parameters of a request.
#[derive(Debug)]
pub(super) struct QueryParams<T>(pub(super) T);

impl<S: Send + Sync, T: DeserializeOwned> FromRequestParts<S> for QueryParams<T> {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, Problem> {
        match Query::<T>::from_request_parts(parts, state).await {
            Ok(Query(asked)) => Ok(QueryParams(asked)),
            Err(rejection) => {
                let text = rejection.body_text();
                let text = text.strip_prefix("Failed to deserialize query string: ").unwrap_or(&text);
                Err(bad_request(&with_suggestion(text.to_owned())))
            }
        }
    }
}

/// The path parameters of a request.
#[derive(Debug)]
pub(super) struct PathParams<T>(pub(super) T);

impl<S: Send + Sync, T: DeserializeOwned + Send> FromRequestParts<S> for PathParams<T> {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, Problem> {
        match Path::<T>::from_request_parts(parts, state).await {
            Ok(Path(named)) => Ok(PathParams(named)),
            Err(rejection) => Err(bad_request(&rejection.body_text())),
        }
    }
}

/// Builds a 400 error.
pub(super) fn bad_request(text: &str) -> Problem {
    Problem::new(StatusCode::BAD_REQUEST, &shortened(text))
}

/// Removes the middle of a long message, which may quote the request.
fn shortened(text: &str) -> Cow<'_, str> {
    if text.len() <= MAX_REASON_BYTES {
        return text.into();
    }
    let begin = text.get(..text.floor_char_boundary(MAX_REASON_BYTES / 2)).unwrap_or_default();
    let end = text.get(text.ceil_char_boundary(text.len() - MAX_REASON_BYTES / 2)..).unwrap_or_default();
    format!("{begin} … {end}").into()
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde::Deserialize;
    use std::collections::BTreeMap;

    #[derive(Debug, Deserialize)]
    #[serde(deny_unknown_fields)]
    struct Wanted {
        name: String,
        #[serde(default)]
        counts: Vec<u32>,
        #[serde(default, deserialize_with = "whole")]
        most: u32,
    }

    #[tokio::test]
    async fn invalid_query_error_names_the_parameter() {
        let request = axum::http::Request::builder().uri("/?name=a&most=x").body(()).unwrap();
        let asked =
            QueryParams::<BTreeMap<String, u32>>::from_request_parts(&mut request.into_parts().0, &()).await;
        assert_eq!(asked.unwrap_err().message, "name: invalid digit found in string");
    }

    #[tokio::test(start_paused = true)]
    async fn stalled_body_times_out_and_slow_body_is_read() {
        let body = |pauses: Vec<Duration>| {
            let parts = futures::stream::iter(pauses).then(|pause| async move {
                tokio::time::sleep(pause).await;
                Ok::<_, io::Error>("x")
            });
            Request::new(Body::from_stream(parts))
        };
        let short = BODY_IDLE_TIMEOUT - Duration::from_secs(1);
        assert_eq!(bytes(body(vec![short; 5]), &()).await.unwrap(), "xxxxx");
        let problem = bytes(body(vec![short, BODY_IDLE_TIMEOUT * 2]), &()).await.unwrap_err();
        assert_eq!(
            (problem.status.as_u16(), problem.message.as_str()),
            (408, "no more of the body arrived for 60 s")
        );
    }

    #[tokio::test]
    async fn array_is_not_read_as_the_fields_of_an_object() {
        let body = |json: &'static str| Request::new(Body::from(json));
        let problem = JsonBody::<Wanted>::from_request(body(r#" ["a", [], 5]"#), &()).await.unwrap_err();
        assert_eq!(problem.message, "the body is an array, but must be a JSON object");
        assert!(JsonBody::<Vec<u32>>::from_request(body("[ ]"), &()).await.is_ok());
    }

    #[test]
    fn invalid_body_error_names_the_field() {
        let read: Wanted = parse(br#"{"name":"a"}"#).unwrap();
        assert_eq!((read.name.as_str(), read.counts.len(), read.most), ("a", 0, 0));
        assert_eq!(parse::<Wanted>(br#"{"name":"a","most":5.0}"#).unwrap().most, 5);
        for (body, expected_text) in [
            (r#"{"name":"a","counts":[1,"x"]}"#, "at counts[1]: invalid type: string \"x\", expected u32"),
            (r#"{"counts":[]}"#, "missing field `name`"),
            ("", "missing field `name`"),
            ("{", "EOF"),
            (
                r#"{"name":"a","Counts_":[]}"#,
                "at Counts_: unknown field `Counts_`, expected one of `name`, `counts`, `most` at line 1 column 21; did you mean `counts`?",
            ),
            (
                r#"{"name":"a","retention":"7d"}"#,
                "unknown field `retention`, expected one of `name`, `counts`, `most`",
            ),
            (r#"{"name":"a","most":5.5}"#, "at most: 5.5 is not an integer"),
            (r#"{"name":"a","most":-1}"#, "at most: -1 is not an integer in the allowed"),
            (r#"{"name":"a","most":"5"}"#, "at most: invalid type: string"),
            (r#"{"name":"a"} {"name":"b"}"#, "application/x-ndjson"),
            (r#"{"name":None}"#, "at name: expected value at line 1 column 9; JSON writes null"),
            ("{'name':1}", "the body is wrong: key must be a string at line 1 column 2; JSON has texts"),
        ] {
            let problem = parse::<Wanted>(body.as_bytes()).unwrap_err();
            assert_eq!(problem.status, StatusCode::BAD_REQUEST);
            assert!(problem.message.contains(expected_text), "{body}: {}", problem.message);
        }
        let digits = "9".repeat(900_000);
        let problem = parse::<Wanted>(format!(r#"{{"name":"a","most":{digits}}}"#).as_bytes()).unwrap_err();
        assert!(problem.message.len() < 2 * MAX_REASON_BYTES, "{}", problem.message.len());
        assert!(problem.message.starts_with("the body is wrong at most: "), "{}", problem.message);
        let problem = text(b"{\"name\":\"Z\xfcrich\"}").unwrap_err();
        assert!(problem.message.contains("save it as UTF-8"), "{}", problem.message);
    }
}
