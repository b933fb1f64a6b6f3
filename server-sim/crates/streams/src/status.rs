//! Converts server errors to gRPC statuses.

use crate::error::ServerError;
use serde_json::Value;
use tonic::Status;

/// Maximum size of an error's detail once encoded in a header, in bytes.
///
/// Details quote client input, and clients accept 8 KiB of headers. A valid name of 255 characters in any
/// script is never truncated.
const MAX_DETAIL: usize = 4096;

/// The trailer that tells another node that [`ServerError::is_explained`] holds.
pub const IS_EXPLAINED: &str = "x-hstream-explained";

/// Converts an error to a gRPC status, truncating long details.
pub fn status(error: ServerError) -> Status {
    let diagnosis = error.known_diagnosis();
    let violation = error.violation();
    let is_explained = error.is_explained();
    let mut error = error.bare().into_owned();
    let mut room = MAX_DETAIL;
    match &mut error {
        ServerError::Classified { extra: Value::String(text), .. } | ServerError::Plain { text, .. } => {
            cut(text, &mut room);
        }
        ServerError::Classified { extra: Value::Object(details), .. } => {
            for detail in details.values_mut() {
                if let Value::String(text) = detail {
                    cut(text, &mut room);
                }
            }
        }
        ServerError::Classified { .. } => {}
    }
    let (code, message) = error.to_wire();
    let mut status = Status::new(code, message);
    if let Some(diagnosis) = diagnosis {
        diagnosis.write(status.metadata_mut());
    }
    if is_explained {
        status.metadata_mut().insert(IS_EXPLAINED, 1.into());
    }
    if let Some(violation) = violation {
        violation.write(status.metadata_mut());
    }
    status
}

/// Truncates `text` to the remaining `room`, and subtracts its encoded size from `room`.
fn cut(text: &mut String, room: &mut usize) {
    let end = text.char_indices().find(|(_, c)| match room.checked_sub(written_len(*c)) {
        Some(left) => {
            *room = left;
            false
        }
        None => true,
    });
    if let Some((end, _)) = end {
        text.truncate(end);
    }
}

/// Returns the maximum size of a character after JSON escaping and percent-encoding.
fn written_len(c: char) -> usize {
    match c {
        '"' | '\\' => 2,
        '%' | '\u{7f}' => 3,
        ' '..='~' => 1,
        '\0'..='\u{1f}' => 6,
        _ => 3 * c.len_utf8(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::error::Class;
    use http::HeaderMap;

    #[test]
    fn details_of_any_script_fit_into_the_headers_that_clients_take() {
        for text in ["x", "\"", "%", "\u{1}", "\n", "é", "流", "𝒳"] {
            let long = text.repeat(20_000);
            let classified = ServerError::new(Class::StreamNotFound, long.as_str());
            let details = serde_json::json!({ "message": long, "detail": long, "result": false });
            let detailed = ServerError::new(Class::ConnectorCheckFailed, details);
            for error in [classified, detailed, ServerError::plain(tonic::Code::Unavailable, long)] {
                let mut headers = HeaderMap::new();
                status(error).add_header(&mut headers).unwrap();
                let message = headers.get("grpc-message").unwrap().as_bytes();
                // The library percent-encodes quotes, but they are sent unescaped.
                let quotes = message.windows(3).filter(|part| part == b"%22").count() * 2;
                let length = message.len() - quotes;
                assert!((1300..4500).contains(&length), "{text:?}: {length}");
            }
        }
    }

    #[test]
    fn a_valid_name_is_never_cut() {
        let name = "𝒳".repeat(255);
        let text = status(ServerError::new(Class::StreamNotFound, name.as_str())).message().to_owned();
        assert!(text.contains(&name));
    }
}
