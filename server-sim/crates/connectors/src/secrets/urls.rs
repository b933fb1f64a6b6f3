//! Finds passwords in URLs, between `://user:` and `@`.

use super::mask::MASK;
use memchr::memmem;
use std::borrow::Cow;
use std::ops::Range;

/// Returns whether `byte` ends a URL in running text. Escapes are checked again after decoding.
pub(super) fn ends_in_text(byte: u8) -> bool {
    byte.is_ascii_whitespace() || byte.is_ascii_control() || matches!(byte, b'"' | b'<' | b'>' | b'\\' | b'`')
}

/// Returns whether `byte` ends a URL in a configuration value. Programs accept unencoded passwords.
fn ends_in_value(byte: u8) -> bool {
    byte.is_ascii_control()
}

/// Returns the ranges of the URL passwords in `text`.
pub(super) fn passwords(text: &[u8], is_end: fn(u8) -> bool) -> impl Iterator<Item = Range<usize>> {
    const BEGIN: &[u8] = b"://";
    let find = |text: Option<&[u8]>| text.and_then(|text| memmem::find(text, BEGIN));
    let mut next = find(Some(text));
    std::iter::from_fn(move || {
        loop {
            let begin = next? + BEGIN.len();
            let rest = text.get(begin..)?;
            next = find(Some(rest)).map(|found| begin + found);
            // Stop at the next URL, so that the scan stays linear.
            let url = rest.get(..next.map_or(rest.len(), |next| next - begin))?;
            let url = url.split(|byte| is_end(*byte)).next()?;
            if let Some(Range { start, end }) = password(url) {
                return Some(begin + start..begin + end);
            }
        }
    })
}

/// Finds the password in the part of a URL after `://`.
fn password(url: &[u8]) -> Option<Range<usize>> {
    let colon = url.iter().position(|byte| matches!(byte, b':' | b'/' | b'?' | b'#' | b'['))?;
    let (b':', behind) = url.get(colon..)?.split_first()? else { return None };
    let is_end = |byte: &u8| matches!(byte, b'/' | b'?' | b'#');
    let last_at = |from: usize| {
        let part = behind.get(from..)?.split(is_end).next()?;
        Some(from + part.iter().rposition(|byte| *byte == b'@')?)
    };
    let authority = behind.split(is_end).next()?;
    let length = match last_at(0) {
        Some(at) => at,
        // `http://host:8080/users/a@b`
        None if authority.len() <= 5 && authority.iter().all(u8::is_ascii_digit) => return None,
        // Some programs accept an unencoded slash in a password.
        None => last_at(behind.iter().position(|byte| *byte == b'@')?)?,
    };
    (length > 0).then_some(colon + 1..colon + 1 + length)
}

/// Returns the URL passwords in a configuration value, without decoding them.
pub(super) fn passwords_of(value: &str) -> impl Iterator<Item = &str> {
    let spans = passwords(value.as_bytes(), ends_in_value);
    spans.filter_map(|span| value.get(span)).filter(|password| *password != MASK)
}

/// Returns whether a URL password in a configuration value is masked.
pub(super) fn has_mask(value: &str) -> bool {
    passwords(value.as_bytes(), ends_in_value)
        .any(|span| value.get(span).is_some_and(|found| found.contains(MASK)))
}

/// Masks every URL password in a configuration value.
pub(super) fn masked(value: &str) -> Cow<'_, str> {
    let mut masked = String::new();
    let mut end = 0;
    for span in passwords(value.as_bytes(), ends_in_value) {
        masked.push_str(value.get(end..span.start).unwrap_or_default());
        masked.push_str(MASK);
        end = span.end;
    }
    if end == 0 {
        return Cow::Borrowed(value);
    }
    masked.push_str(value.get(end..).unwrap_or_default());
    Cow::Owned(masked)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_password_of_a_url_is_found_and_nothing_else() {
        for (text, expected) in [
            ("postgres://me:pw@host/db?mail=a@b", "postgres://me:*@host/db?mail=a@b"),
            ("redis://:pw@host", "redis://:*@host"),
            ("amqp://me:p@w@host", "amqp://me:*@host"),
            ("https://me@mail:pw@host", "https://me@mail:*@host"),
            ("postgres://me:p/w@host", "postgres://me:*@host"),
            ("postgres://me:p/w@@host/a@b", "postgres://me:*@host/a@b"),
            ("http://a:pw@h,http://b:12@h", "http://a:*@h,http://b:*@h"),
            ("http://host:8080/users/a@b", "http://host:8080/users/a@b"),
            ("http://[::1]:8080/a@b", "http://[::1]:8080/a@b"),
            ("http://host/a:b@c", "http://host/a:b@c"),
            ("https://me@host", "https://me@host"),
            ("https://me:@host", "https://me:@host"),
            ("a mail: b@c", "a mail: b@c"),
            ("://", "://"),
        ] {
            assert_eq!(masked(text), expected.replace('*', MASK), "{text}");
            assert_eq!(has_mask(&masked(text)), text != expected, "{text}");
        }
        assert_eq!(passwords_of("db://me:my pw@host").collect::<Vec<_>>(), ["my pw"]);
        // An error message with an address contains no password.
        assert_eq!(passwords(b"https://host: refused for a@b", ends_in_text).count(), 0);
    }
}
