//! Splits JSON text into tokens. It accepts only valid JSON, and leaves rare and skipped values to `serde_json`.

use super::Nesting;
use serde_json::value::RawValue;

/// Integers with up to this many digits fit into an `i64`.
const MAX_INTEGER_DIGITS: usize = 18;

/// A value, or the start of one.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Token<'a> {
    Null,
    Boolean(bool),
    Integer(i64),
    /// The text of a number with a fraction, or `-0`.
    Fraction(&'a [u8]),
    /// The content of a string that has no escapes. It is valid UTF-8.
    Text(&'a [u8]),
    /// The text of any other string or number.
    Rare(&'a str),
    /// Read it with [`Scanner::fields`].
    Object,
    /// Read it with [`Scanner::elements`].
    Array,
}

/// Methods return `None` if they refuse the text.
pub(crate) struct Scanner<'a> {
    unread: &'a [u8],
}

impl<'a> Scanner<'a> {
    pub(crate) fn new(json: &'a [u8]) -> Self {
        Scanner { unread: json }
    }

    /// Reads a value, and returns its text. `json` is the text of this scanner.
    #[inline]
    pub(crate) fn value_in(&mut self, json: &'a str) -> Option<&'a str> {
        self.skip_spaces();
        let start = json.len() - self.unread.len();
        self.skip_value()?;
        json.get(start..json.len() - self.unread.len())
    }

    /// Reads an object. `each` receives the name of each field, and must read its value.
    #[inline(always)]
    pub(crate) fn fields(&mut self, mut each: impl FnMut(&mut Self, &[u8]) -> Option<()>) -> Option<()> {
        self.list(*b"{}", |scanner| {
            scanner.expect(b'"')?;
            let decoded;
            let name = match scanner.string() {
                Some(name) => name,
                None => {
                    decoded = scanner.escaped_string()?;
                    decoded.as_bytes()
                }
            };
            scanner.expect(b':')?;
            each(scanner, name)
        })
    }

    /// Reads an array. `each` must read one value.
    pub(crate) fn elements(&mut self, each: impl FnMut(&mut Self) -> Option<()>) -> Option<()> {
        self.list(*b"[]", each)
    }

    /// Succeeds if only spaces remain.
    pub(crate) fn end(&mut self) -> Option<()> {
        self.skip_spaces();
        self.unread.is_empty().then_some(())
    }

    #[inline(always)]
    pub(crate) fn skip_value(&mut self) -> Option<()> {
        match self.token()? {
            Token::Object | Token::Array => self.any_value().map(drop),
            _ => Some(()),
        }
    }

    #[inline(always)]
    pub(crate) fn token(&mut self) -> Option<Token<'a>> {
        self.skip_spaces();
        let start = self.unread;
        let (token, rest) = match start {
            [b'"', rest @ ..] => {
                self.unread = rest;
                (self.string().map(Token::Text), self.unread)
            }
            [b'-' | b'0'..=b'9', ..] => (self.number(), self.unread),
            [b'n', b'u', b'l', b'l', rest @ ..] => (Some(Token::Null), rest),
            [b't', b'r', b'u', b'e', rest @ ..] => (Some(Token::Boolean(true)), rest),
            [b'f', b'a', b'l', b's', b'e', rest @ ..] => (Some(Token::Boolean(false)), rest),
            [b'{', ..] => return Some(Token::Object),
            [b'[', ..] => return Some(Token::Array),
            _ => return None,
        };
        self.unread = if token.is_some() { rest } else { start };
        token.or_else(|| self.any_value().map(Token::Rare))
    }

    #[inline(always)]
    fn list(&mut self, [open, close]: [u8; 2], mut each: impl FnMut(&mut Self) -> Option<()>) -> Option<()> {
        self.expect(open)?;
        if self.expect(close).is_some() {
            return Some(());
        }
        loop {
            each(self)?;
            if self.expect(b',').is_none() {
                return self.expect(close);
            }
        }
    }

    #[inline(always)]
    fn any_value(&mut self) -> Option<&'a str> {
        let json = first_value(self.unread)?;
        self.unread = self.unread.get(json.len()..)?;
        Some(json)
    }

    #[inline(always)]
    fn skip_spaces(&mut self) {
        while let [b' ' | b'\n' | b'\r' | b'\t', rest @ ..] = self.unread {
            self.unread = rest;
        }
    }

    #[inline(always)]
    pub(crate) fn expect(&mut self, byte: u8) -> Option<()> {
        if self.unread.first() != Some(&byte) {
            self.skip_spaces();
        }
        self.unread = self.unread.strip_prefix(&[byte])?;
        Some(())
    }

    /// Reads a string after its opening quote, unless it has an escape.
    #[inline(always)]
    fn string(&mut self) -> Option<&'a [u8]> {
        let (length, is_ascii) = plain_length(self.unread);
        let (text, [b'"', rest @ ..]) = self.unread.split_at_checked(length)? else { return None };
        if !is_ascii {
            std::str::from_utf8(text).ok()?;
        }
        self.unread = rest;
        Some(text)
    }

    /// Like [`Scanner::string`], for any string.
    #[cold]
    fn escaped_string(&mut self) -> Option<String> {
        let mut nesting = Nesting::default();
        nesting.read(b'"');
        let end = self.unread.iter().position(|byte| nesting.read(*byte))?;
        let (content, rest) = self.unread.split_at(end + 1);
        self.unread = rest;
        serde_json::from_slice(&[b"\"", content].concat()).ok()
    }

    /// Reads a number that has no exponent.
    #[inline(always)]
    fn number(&mut self) -> Option<Token<'a>> {
        let start = self.unread;
        let unsigned = start.strip_prefix(b"-");
        self.unread = unsigned.unwrap_or(start);
        let has_zero = self.unread.first() == Some(&b'0');
        let (magnitude, digits) = self.digits();
        if digits == 0 || digits > MAX_INTEGER_DIGITS || (has_zero && digits > 1) {
            return None;
        }
        let token = match self.unread {
            [b'.', rest @ ..] => {
                self.unread = rest;
                Some(self.digits()).filter(|(_, digits)| *digits > 0)?;
                Token::Fraction(start.get(..start.len() - self.unread.len())?)
            }
            _ if unsigned.is_some() && magnitude == 0 => Token::Fraction(b"-0"),
            _ => Token::Integer(if unsigned.is_some() { -magnitude } else { magnitude }),
        };
        (!matches!(self.unread, [b'e' | b'E', ..])).then_some(token)
    }

    /// Reads digits. Returns their value, which may have overflowed, and their number.
    #[inline(always)]
    fn digits(&mut self) -> (i64, usize) {
        let mut value = 0_i64;
        let before = self.unread.len();
        while let [digit @ b'0'..=b'9', rest @ ..] = self.unread {
            value = value.wrapping_mul(10).wrapping_add(i64::from(digit - b'0'));
            self.unread = rest;
        }
        (value, before - self.unread.len())
    }
}

/// The offset of the first quote, backslash or control character, and whether the bytes before it are ASCII.
#[inline(always)]
fn plain_length(text: &[u8]) -> (usize, bool) {
    const ONES: u64 = u64::from_le_bytes([1; 8]);
    const HIGH_BITS: u64 = ONES << 7;
    // Sets the high bit of the first byte that is below the limit, and of no earlier byte.
    let below = |word: u64, limit: u8| word.wrapping_sub(ONES * u64::from(limit)) & !word & HIGH_BITS;
    let equal = |word: u64, byte: u8| below(word ^ (ONES * u64::from(byte)), 1);
    let (words, tail) = text.as_chunks();
    let mut seen = 0;
    for (index, word) in words.iter().map(|word| u64::from_le_bytes(*word)).enumerate() {
        let found = equal(word, b'"') | equal(word, b'\\') | below(word, b' ');
        if found != 0 {
            seen |= word & (found - 1) & !found;
            return (index * 8 + found.trailing_zeros() as usize / 8, seen & HIGH_BITS == 0);
        }
        seen |= word;
    }
    let plain = tail.iter().take_while(|byte| !matches!(byte, b'"' | b'\\' | ..b' '));
    let length = plain.inspect(|byte| seen |= u64::from(**byte)).count();
    (words.len() * 8 + length, seen & HIGH_BITS == 0)
}

/// The valid JSON value at the start of the text.
#[inline(never)]
fn first_value(json: &[u8]) -> Option<&str> {
    serde_json::Deserializer::from_slice(json).into_iter::<&RawValue>().next()?.ok().map(RawValue::get)
}
