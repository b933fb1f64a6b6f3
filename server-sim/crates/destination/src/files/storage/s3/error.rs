//! Explains the errors of S3. The server's own text is left out, because it may repeat credentials.

use super::address::Address;
use hstream_airbyte::failure::Failure;
use object_store::{Error, client::HttpError};

/// Returns the code in the server's answer, such as `NoSuchBucket`.
pub fn code(error: &Error) -> Option<String> {
    element(&error.to_string(), "Code").map(str::to_owned)
}

/// Returns the content of an XML element, if it is a single word.
fn element<'a>(text: &'a str, name: &str) -> Option<&'a str> {
    let (content, _) = text.split_once(&format!("<{name}>"))?.1.split_once('<')?;
    let is_word = content.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-');
    (is_word && (1..64).contains(&content.len())).then_some(content)
}

/// Converts the error of an operation such as "read the manifest".
pub fn failure(address: &Address, operation: &str, error: &Error) -> Failure {
    let causes = || std::iter::successors(Some(error as &dyn std::error::Error), |cause| cause.source());
    let Failure { message, kind } = if causes().any(|cause| cause.is::<HttpError>()) {
        unreachable(&causes().last().map(ToString::to_string).unwrap_or_default())
    } else {
        refusal(&error.to_string(), &address.region)
    };
    let bucket = &address.bucket;
    let server = address.server();
    Failure { message: format!("cannot {operation} in the bucket {bucket:?} at {server}: {message}"), kind }
}

fn unreachable(cause: &str) -> Failure {
    if cause.contains("certificate") {
        return Failure::config(format!(
            "{cause}; check \"endpoint\", or give the issuer as \"ca_certificate\""
        ));
    }
    Failure::transient(format!("{cause}; check \"endpoint\" and the network"))
}

fn refusal(text: &str, region: &str) -> Failure {
    let status = text.split_once("status code: ").and_then(|(_, rest)| rest.get(..3)?.parse::<u16>().ok());
    // The client describes a failed deletion in its own words.
    let code = element(text, "Code").or(text.contains("AccessDenied").then_some("AccessDenied"));
    let other_region = element(text, "Region").filter(|expected| *expected != region);
    match (code.unwrap_or_default(), status) {
        ("NoSuchBucket", _) => Failure::config("the bucket does not exist; create it, or correct \"bucket\""),
        ("InvalidAccessKeyId", _) => Failure::config("the server does not know \"access_key_id\""),
        ("SignatureDoesNotMatch", _) => {
            Failure::config("\"secret_access_key\" does not belong to the access key")
        }
        ("ExpiredToken" | "InvalidToken" | "InvalidTokenId", _) => {
            Failure::config("\"session_token\" has expired or is invalid; supply new credentials")
        }
        ("RequestTimeTooSkewed", _) => Failure::transient(
            "the clocks of this machine and of the server differ too much; synchronise them",
        ),
        ("AuthorizationHeaderMalformed" | "InvalidRegion", _) => Failure::config(match other_region {
            Some(expected) => {
                format!("the bucket is not in the region {region}; set \"region\" to {expected}")
            }
            None => format!("the server refuses the region {region}; correct \"region\""),
        }),
        ("AccessDenied", _) | ("", Some(401 | 403)) => Failure::config(
            "access is denied; the key needs s3:ListBucket, and below \"path\" s3:GetObject, s3:PutObject, s3:DeleteObject and s3:AbortMultipartUpload",
        ),
        _ if text.contains("redirect without LOCATION") || matches!(status, Some(300..400)) => {
            Failure::config(
                "the server redirects to another address, which is never followed; correct \"region\" or \"endpoint\"",
            )
        }
        ("InvalidRequest" | "MissingContentMD5", _) if text.to_ascii_lowercase().contains("content-md5") => {
            Failure::config("the bucket requires a checksum, as Object Lock does; set \"checksums\" to true")
        }
        ("NotImplemented", _) => {
            Failure::config("the server lacks conditional writes or multipart uploads, which this sink needs")
        }
        _ if text.contains("HTTP request to an HTTPS server") => {
            Failure::config("the server expects TLS; start \"endpoint\" with https://")
        }
        ("", None) => Failure::transient("the answer is not one of an S3 server; check \"endpoint\""),
        ("", Some(status)) => Failure::transient(format!("the server answers with HTTP status {status}")),
        (code, _) => Failure::transient(format!("the server answers with the error {code}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use hstream_airbyte::failure::FailureKind;

    #[test]
    fn answers_are_explained_without_their_text() {
        for (code, advice, kind) in [
            ("RequestTimeTooSkewed", "clocks", FailureKind::Transient),
            ("ExpiredToken", "session_token", FailureKind::Config),
            ("AccessDenied", "s3:PutObject", FailureKind::Config),
            ("SlowDown", "SlowDown", FailureKind::Transient),
        ] {
            let text =
                format!("status code: 403 Forbidden: <Error><Code>{code}</Code><Token-0>s3cret</Token-0>");
            let failure = refusal(&text, "us-east-1");
            assert!(failure.message.contains(advice) && !failure.message.contains("s3cret"), "{failure}");
            assert_eq!(failure.kind, kind);
        }
    }
}
