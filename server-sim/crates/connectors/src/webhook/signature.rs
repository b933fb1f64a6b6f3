//! Verifies the signatures of webhook senders. All comparisons with a secret take constant time.

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use hmac::{Hmac, KeyInit as _, Mac as _};
use http::{HeaderMap, HeaderName};
use sha2::Sha256;
use std::time::Duration;

/// Maximum number of signatures that are tried for one request. A sender has one for each of its secrets.
const MAX_SIGNATURES: usize = 16;

/// The way in which a sender signs its requests.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Scheme {
    /// The HMAC-SHA256 of the body is in a header, after a prefix.
    Body { header: HeaderName, prefix: String, encoding: Encoding },
    /// `Stripe-Signature: t=TIME,v1=HEX` signs `TIME.BODY`.
    Stripe,
    /// `X-Slack-Signature: v0=HEX` signs `v0:TIME:BODY`.
    Slack,
    /// Standard Webhooks: `webhook-signature: v1,BASE64` signs `ID.TIME.BODY`.
    Standard,
    /// The secret itself is in a header, after a prefix.
    Token { header: HeaderName, prefix: String },
}

/// The text form of a signature.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Encoding {
    Hex,
    Base64,
}

/// The reason why a request is not authentic. It is for the connector's owner, and never quotes the request.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(super) enum Mismatch {
    #[error("the header {0} is missing or malformed")]
    Header(String),
    #[error("the signature does not match the secret")]
    Signature,
    #[error(
        "the signed timestamp differs from the server's clock by {0} s, which is more than \"tolerance\""
    )]
    Timestamp(u64),
}

/// Checks requests against the secrets of one connector.
pub(super) struct Verifier {
    pub scheme: Scheme,
    /// The current key, and the previous one during a rotation.
    pub keys: Vec<Vec<u8>>,
    /// The largest accepted difference between a signed timestamp and the clock.
    pub tolerance: Duration,
}

/// The signatures in a request, and the signed text before the body.
struct Signed {
    preamble: String,
    seconds: Option<u64>,
    signatures: Vec<Vec<u8>>,
}

impl Verifier {
    /// Checks that a request was signed with one of the keys. `now` is in seconds since the Unix epoch.
    ///
    /// # Errors
    /// [`Mismatch`].
    pub fn verify(&self, headers: &HeaderMap, body: &[u8], now: u64) -> Result<(), Mismatch> {
        let Signed { preamble, seconds, signatures } =
            self.scheme.read(headers).inspect_err(|_| imitate(body))?;
        let matches = |key: &Vec<u8>, signature: &Vec<u8>, expected: &Hmac<Sha256>| match self.scheme {
            Scheme::Token { .. } => is_secret(key, signature),
            _ => expected.clone().verify_slice(signature).is_ok(),
        };
        let is_signed = self.keys.iter().any(|key| {
            let expected = digest(key, &[preamble.as_bytes(), body]);
            signatures.iter().any(|signature| matches(key, signature, &expected))
        });
        match seconds.map(|seconds| seconds.abs_diff(now)) {
            _ if !is_signed => Err(Mismatch::Signature),
            Some(difference) if difference > self.tolerance.as_secs() => Err(Mismatch::Timestamp(difference)),
            _ => Ok(()),
        }
    }
}

/// Compares a token with a secret. Comparing digests hides the length of the secret too.
pub(super) fn is_secret(secret: &[u8], token: &[u8]) -> bool {
    digest(secret, &[token]).verify(&digest(secret, &[secret]).finalize().into_bytes()).is_ok()
}

/// Takes as long as verifying a body does. Otherwise the time of a refusal would show whether a webhook exists.
pub(super) fn imitate(body: &[u8]) {
    std::hint::black_box(digest(&[], &[body]).finalize());
}

impl Scheme {
    fn read(&self, headers: &HeaderMap) -> Result<Signed, Mismatch> {
        let malformed = |name: &str| Mismatch::Header(name.to_owned());
        let text = |name: &str| {
            let value = headers.get(name).and_then(|value| std::str::from_utf8(value.as_bytes()).ok());
            value.ok_or_else(|| malformed(name))
        };
        let seconds = |time: &str, name: &str| time.parse().map(Some).map_err(|_| malformed(name));
        let (name, preamble, seconds, signatures): (&str, _, _, Vec<_>) = match self {
            Scheme::Body { header, prefix, encoding } => {
                let signature = text(header.as_str())?.strip_prefix(prefix.as_str());
                (header.as_str(), String::new(), None, encoding.decode_all(signature.into_iter()))
            }
            Scheme::Token { header, prefix } => {
                let token = text(header.as_str())?.strip_prefix(prefix.as_str());
                (header.as_str(), String::new(), None, token.into_iter().map(Vec::from).collect())
            }
            Scheme::Stripe => {
                let name = "stripe-signature";
                let parts = text(name)?.split(',').map(str::trim);
                let time = parts.clone().find_map(|part| part.strip_prefix("t=")).unwrap_or_default();
                let signatures = Encoding::Hex.decode_all(parts.filter_map(|part| part.strip_prefix("v1=")));
                (name, format!("{time}."), seconds(time, name)?, signatures)
            }
            Scheme::Slack => {
                let name = "x-slack-signature";
                let time_name = "x-slack-request-timestamp";
                let signatures = Encoding::Hex.decode_all(text(name)?.strip_prefix("v0=").into_iter());
                let time = text(time_name)?;
                (name, format!("v0:{time}:"), seconds(time, time_name)?, signatures)
            }
            Scheme::Standard => {
                let [id_name, time_name, name] = standard_headers(headers);
                let versions = text(name)?.split(' ').filter_map(|part| part.strip_prefix("v1,"));
                let id = text(id_name)?;
                let time = text(time_name)?;
                (
                    name,
                    format!("{id}.{time}."),
                    seconds(time, time_name)?,
                    Encoding::Base64.decode_all(versions),
                )
            }
        };
        if signatures.is_empty() {
            Err(malformed(name))
        } else {
            Ok(Signed { preamble, seconds, signatures })
        }
    }
}

impl Encoding {
    /// Decodes signatures, and skips the malformed ones.
    fn decode_all<'a>(self, texts: impl Iterator<Item = &'a str>) -> Vec<Vec<u8>> {
        let decode = |text: &str| match self {
            Encoding::Base64 => BASE64_STANDARD.decode(text).ok(),
            Encoding::Hex => text.as_bytes().chunks(2).map(hex_byte).collect(),
        };
        texts.take(MAX_SIGNATURES).filter_map(decode).collect()
    }
}

fn hex_byte(digits: &[u8]) -> Option<u8> {
    let [high, low] = *digits else { return None };
    u8::try_from(char::from(high).to_digit(16)? * 16 + char::from(low).to_digit(16)?).ok()
}

/// Computes the HMAC-SHA256 of the concatenated parts.
fn digest(key: &[u8], parts: &[&[u8]]) -> Hmac<Sha256> {
    let mut mac = Hmac::new_from_slice(key).unwrap_or_else(|_| unreachable!("HMAC takes keys of any length"));
    parts.iter().for_each(|part| mac.update(part));
    mac
}

/// Returns the names of the id, timestamp and signature headers in a request of Standard Webhooks.
pub(super) fn standard_headers(headers: &HeaderMap) -> [&'static str; 3] {
    // Svix, where the standard began, sends the same values under its own names.
    match headers.contains_key("svix-signature") {
        true => ["svix-id", "svix-timestamp", "svix-signature"],
        false => ["webhook-id", "webhook-timestamp", "webhook-signature"],
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BODY: &[u8] = br#"{"a": 1.50}"#;
    const NOW: u64 = 1_700_000_000;
    // Each is the result of `printf %s TEXT | openssl dgst -sha256 -hmac s3cret`.
    const OF_BODY: &str = "c42c5cab643b7eb02c5a954c62f1c28c138e028af5d427214d1009663f82f0a7";
    const OF_BODY_BASE64: &str = "xCxcq2Q7frAsWpVMYvHCjBOOAor11CchTRAJZj+C8Kc=";
    const STRIPE: &str = "91ff739a0d6adaeef0fe556b87a68aae6ba77e2331f5b3780de9133fa8168836";
    const SLACK: &str = "cdad1130c12fd16dc2aa02e62293d6809bf2f0c52d59017c3af1a7f981bf8b11";
    const STANDARD: &str = "FiTy301q4xaI6FbQMDKcJVu3KuCitt16UtHHJq/u9ew=";

    type Headers = Vec<(&'static str, String)>;

    fn verify(
        scheme: &Scheme,
        keys: &[&str],
        headers: &Headers,
        body: &[u8],
        now: u64,
    ) -> Result<(), Mismatch> {
        let keys = keys.iter().map(|key| key.as_bytes().to_vec()).collect();
        let headers = headers.iter().map(|(name, value)| (name.parse().unwrap(), value.parse().unwrap()));
        let verifier = Verifier { scheme: scheme.clone(), keys, tolerance: Duration::from_secs(300) };
        verifier.verify(&headers.collect(), body, now)
    }

    fn of_body(prefix: &str, encoding: Encoding) -> Scheme {
        Scheme::Body { header: HeaderName::from_static("sig"), prefix: prefix.to_owned(), encoding }
    }

    fn timed() -> [(Scheme, Headers); 4] {
        let standard = |[id, time, signature]: [&'static str; 3]| {
            vec![
                (id, "m1".into()),
                (time, NOW.to_string()),
                (signature, format!("v1,AAAA v1a,x v1,{STANDARD}")),
            ]
        };
        [
            (Scheme::Stripe, vec![("stripe-signature", format!("t={NOW},v1={OF_BODY},v1={STRIPE},v0=00"))]),
            (
                Scheme::Slack,
                vec![
                    ("x-slack-request-timestamp", NOW.to_string()),
                    ("x-slack-signature", format!("v0={SLACK}")),
                ],
            ),
            (Scheme::Standard, standard(["webhook-id", "webhook-timestamp", "webhook-signature"])),
            (Scheme::Standard, standard(["svix-id", "svix-timestamp", "svix-signature"])),
        ]
    }

    #[test]
    fn signature_covers_the_body_and_needs_one_of_the_keys() {
        let untimed = [
            (of_body("sha256=", Encoding::Hex), vec![("sig", format!("sha256={OF_BODY}"))]),
            (of_body("", Encoding::Hex), vec![("sig", OF_BODY.to_uppercase())]),
            (of_body("", Encoding::Base64), vec![("sig", OF_BODY_BASE64.to_owned())]),
        ];
        for (scheme, headers) in untimed.into_iter().chain(timed()) {
            let verify = |keys, body| verify(&scheme, keys, &headers, body, NOW);
            assert_eq!(verify(&["s3cret"], BODY), Ok(()), "{scheme:?}");
            assert_eq!(verify(&["new", "s3cret"], BODY), Ok(()), "{scheme:?}");
            assert_eq!(verify(&["new"], BODY), Err(Mismatch::Signature), "{scheme:?}");
            assert_eq!(verify(&["s3cret"], br#"{"a":1.50}"#), Err(Mismatch::Signature), "{scheme:?}");
        }
    }

    #[test]
    fn timestamp_is_signed_and_must_be_recent() {
        for (scheme, headers) in timed() {
            let at = |headers: &Headers, now| verify(&scheme, &["s3cret"], headers, BODY, now);
            assert_eq!((at(&headers, NOW + 300), at(&headers, NOW - 300)), (Ok(()), Ok(())));
            assert_eq!(at(&headers, NOW + 301), Err(Mismatch::Timestamp(301)));
            assert_eq!(at(&headers, NOW - 301), Err(Mismatch::Timestamp(301)));
            let later =
                headers.iter().map(|(name, value)| (*name, value.replace("1700000000", "1700000400")));
            assert_eq!(at(&later.collect(), NOW + 400), Err(Mismatch::Signature));
            for missing in 0..headers.len() {
                let mut fewer = headers.clone();
                fewer.remove(missing);
                assert!(matches!(at(&fewer, NOW), Err(Mismatch::Header(_))), "{fewer:?}");
            }
        }
    }

    #[test]
    fn empty_shortened_and_malformed_signatures_are_refused() {
        for signature in ["", &OF_BODY[..2], &OF_BODY[..63], &format!("{OF_BODY}00"), "zz", "+f"] {
            let headers = vec![("sig", signature.to_owned())];
            assert!(verify(&of_body("", Encoding::Hex), &["s3cret"], &headers, BODY, NOW).is_err());
        }
    }

    #[test]
    fn token_must_equal_a_secret() {
        let scheme = Scheme::Token { header: HeaderName::from_static("auth"), prefix: "Bearer ".to_owned() };
        for (token, is_accepted) in [
            ("Bearer s3cret", true),
            ("Bearer old", true),
            ("Bearer s3cre", false),
            ("Bearer ", false),
            ("s3cret", false),
        ] {
            let verified = verify(&scheme, &["s3cret", "old"], &vec![("auth", token.to_owned())], BODY, NOW);
            assert_eq!(verified.is_ok(), is_accepted, "{token}");
        }
    }
}
