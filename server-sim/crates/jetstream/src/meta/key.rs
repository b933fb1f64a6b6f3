//! Escapes metadata keys for the bucket, which allows fewer characters.
//!
//! Letters, digits, `/`, `-` and `_` are unchanged, so keys stay readable in NATS tools. Every other byte becomes `=`
//! and two hexadecimal digits. An encoded key has no dot, so it is one subject token.

use std::fmt::Write as _;

/// Maximum length of an encoded key in bytes. A subject must fit into a NATS protocol line.
const MAX_LEN: usize = 2048;

/// Encodes a key. Returns `None` if it is empty or too long.
pub(super) fn encode(key: &str) -> Option<String> {
    let mut encoded = String::with_capacity(key.len());
    for byte in key.bytes() {
        if byte.is_ascii_alphanumeric() || matches!(byte, b'/' | b'-' | b'_') {
            encoded.push(char::from(byte));
        } else {
            let _ = write!(encoded, "={byte:02X}");
        }
    }
    (!encoded.is_empty() && encoded.len() <= MAX_LEN).then_some(encoded)
}

/// Decodes a key. Returns `None` for text that [`encode`] cannot produce.
pub(super) fn decode(encoded: &str) -> Option<String> {
    let mut bytes = Vec::with_capacity(encoded.len());
    let mut rest = encoded.bytes();
    while let Some(byte) = rest.next() {
        bytes.push(match byte {
            b'=' => {
                let digit = |byte: u8| char::from(byte).to_digit(16);
                u8::try_from(digit(rest.next()?)? * 16 + digit(rest.next()?)?).ok()?
            }
            other => other,
        });
    }
    let key = String::from_utf8(bytes).ok()?;
    (encode(&key).as_deref() == Some(encoded)).then_some(key)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn plain_keys_are_unchanged_and_special_characters_are_escaped() {
        assert_eq!(encode("owner/subscription/a-b_1").as_deref(), Some("owner/subscription/a-b_1"));
        assert_eq!(encode("s/a.b=*> ü").as_deref(), Some("s/a=2Eb=3D=2A=3E=20=C3=BC"));
        assert_eq!(encode(""), None);
        assert_eq!(encode(&"x".repeat(MAX_LEN + 1)), None);
    }

    #[test]
    fn malformed_encodings_are_refused() {
        for text in ["", "=", "=2", "=2e", "=41", "a.b", "=barrier.x", "=FF", "a b"] {
            assert_eq!(decode(text), None, "{text:?}");
        }
    }

    proptest! {
        #[test]
        fn keys_round_trip(key in "\\PC{1,40}") {
            let encoded = encode(&key).unwrap();
            prop_assert!(encoded.bytes().all(|b| b.is_ascii_alphanumeric() || b"/-_=".contains(&b)));
            prop_assert_eq!(decode(&encoded), Some(key));
        }
    }
}
