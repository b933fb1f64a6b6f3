//! The encodings in which a secret may appear in a program's output.
//!
//! Escaping has many variants, and programs mix them: `%2f` and `%2F`, `\/` and `\u002f`. Such text
//! is therefore decoded before the search. Base64 and hex change every character, so the search
//! uses the encoded secret instead.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use memchr::memchr;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use std::fmt::Write as _;
use std::ops::Range;

/// The characters that URL encoders escape.
const IN_URLS: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

/// Returns the forms that a secret may have in decoded text.
pub(super) fn plain(secret: &str) -> [Vec<u8>; 4] {
    let narrow = secret.chars().flat_map(|letter| match u8::try_from(letter) {
        // `\xe4` in Python's `ascii`, `%E4` in old URLs.
        Ok(byte) => vec![byte],
        Err(_) => letter.to_string().into_bytes(),
    });
    [
        secret.into(),
        narrow.collect(),
        // In form encoding.
        secret.replace(' ', "+").into(),
        // In SQL and YAML.
        secret.replace('\'', "''").into(),
    ]
}

/// Returns a secret in hex, and in base64 at each of the three alignments, as in
/// `Authorization: Basic`.
///
/// Base64 characters that also depend on neighbouring bytes are omitted.
pub(super) fn changed(secret: &str) -> Vec<Vec<u8>> {
    let mut hex = String::with_capacity(secret.len() * 2);
    for byte in secret.bytes() {
        let _ = write!(hex, "{byte:02x}");
    }
    let mut all = vec![hex.to_ascii_uppercase(), hex];
    // OAuth percent-encodes the id and the secret before it joins them.
    for text in [secret, &utf8_percent_encode(secret, IN_URLS).to_string()] {
        for before in 0..3 {
            let encoded = STANDARD_NO_PAD.encode([&vec![0; before], text.as_bytes()].concat());
            let own = (before * 8).div_ceil(6)..(before + text.len()) * 8 / 6;
            let own = encoded.get(own).unwrap_or_default();
            all.extend([own.to_owned(), own.replace('+', "-").replace('/', "_")]);
        }
    }
    all.into_iter().map(String::into_bytes).collect()
}

/// Returns whether `byte` is in the standard or URL-safe base64 alphabet.
pub(super) fn is_base64(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || matches!(byte, b'+' | b'/' | b'-' | b'_')
}

/// Decoded text, with a mapping back to the original.
#[derive(Default)]
pub(super) struct Decoded {
    pub text: Vec<u8>,
    /// The original range of each decoded byte.
    spans: Vec<Range<usize>>,
}

impl Decoded {
    /// Maps a range of the decoded text to the original.
    pub fn span(&self, part: Range<usize>) -> Range<usize> {
        let spans = self.spans.get(part).unwrap_or_default();
        spans.first().map_or(0, |span| span.start)..spans.last().map_or(0, |span| span.end)
    }

    fn add(&mut self, bytes: &[u8], span: Range<usize>) {
        self.text.extend_from_slice(bytes);
        self.spans.extend(bytes.iter().map(|_| span.clone()));
    }
}

/// Decodes the escapes that start with `sign`, using `one` to read each. Returns `None` if there
/// are none.
fn decode(text: &[u8], sign: u8, one: fn(&[u8]) -> Option<(Unescaped, usize)>) -> Option<Decoded> {
    memchr(sign, text)?;
    let mut decoded = Decoded::default();
    let mut at = 0;
    let mut found = false;
    while let Some((first, _)) = text.get(at..).and_then(<[u8]>::split_first) {
        let letter = if *first == sign { text.get(at..).and_then(one) } else { None };
        found |= letter.is_some();
        let (letter, length) = letter.unwrap_or((Unescaped::Byte(*first), 1));
        let span = at..at + length;
        match letter {
            Unescaped::Byte(byte) => decoded.add(&[byte], span),
            Unescaped::Char(letter) => decoded.add(letter.encode_utf8(&mut [0; 4]).as_bytes(), span),
        }
        at += length;
    }
    found.then_some(decoded)
}

/// The value of an escape.
enum Unescaped {
    Byte(u8),
    Char(char),
}

/// Decodes percent escapes such as `%2F`.
pub(super) fn without_percents(text: &[u8]) -> Option<Decoded> {
    decode(text, b'%', |text| {
        let byte = u8::try_from(number(text.get(1..3)?, 16)?).ok()?;
        Some((Unescaped::Byte(byte), 3))
    })
}

/// Decodes the backslash escapes of JSON, Python, Rust, Go and C.
pub(super) fn without_backslashes(text: &[u8]) -> Option<Decoded> {
    decode(text, b'\\', |text| {
        let kind = *text.get(1)?;
        escape(kind, text).or(Some((Unescaped::Byte(kind), 2)))
    })
}

fn escape(kind: u8, text: &[u8]) -> Option<(Unescaped, usize)> {
    let hex = |digits: Range<usize>| number(text.get(digits)?, 16);
    let control = |byte| Some((Unescaped::Byte(byte), 2));
    match kind {
        b'n' => control(b'\n'),
        b'r' => control(b'\r'),
        b't' => control(b'\t'),
        b'b' => control(8),
        b'f' => control(12),
        b'x' => Some((Unescaped::Byte(u8::try_from(hex(2..4)?).ok()?), 4)),
        b'u' if text.get(2) == Some(&b'{') => {
            let digits = text.get(3..)?.iter().take(7).position(|byte| *byte == b'}')?;
            Some((Unescaped::Char(char::from_u32(hex(3..3 + digits)?)?), 4 + digits))
        }
        b'u' => {
            let first = hex(2..6)?;
            if let Some(letter) = char::from_u32(first) {
                return Some((Unescaped::Char(letter), 6));
            }
            // A surrogate pair.
            let second = text.get(6..8).filter(|begin| *begin == b"\\u").and_then(|_| hex(8..12))?;
            let halves = [u16::try_from(first).ok()?, u16::try_from(second).ok()?];
            Some((Unescaped::Char(char::decode_utf16(halves).next()?.ok()?), 12))
        }
        b'U' => Some((Unescaped::Char(char::from_u32(hex(2..10)?)?), 10)),
        b'0'..=b'7' => {
            let digits = text.get(1..4).filter(|digits| number(digits, 8).is_some_and(|byte| byte < 256));
            let digits = digits.or(text.get(1..2))?;
            Some((Unescaped::Byte(u8::try_from(number(digits, 8)?).ok()?), 1 + digits.len()))
        }
        _ => None,
    }
}

fn number(digits: &[u8], base: u32) -> Option<u32> {
    digits.iter().try_fold(0_u32, |number, digit| {
        number.checked_mul(base)?.checked_add(char::from(*digit).to_digit(base)?)
    })
}
