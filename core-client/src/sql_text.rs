//! Splits SQL text into tokens, as far as the client needs to classify a statement.

use std::ops::Range;

/// Whether a statement has no side effects.
pub(crate) fn is_read(sql: &str) -> bool {
    starts_with(sql, &["SELECT", "SHOW", "DESCRIBE", "DESC", "EXPLAIN"])
}

pub(crate) fn is_select(sql: &str) -> bool {
    starts_with(sql, &["SELECT"])
}

pub(crate) fn is_insert(sql: &str) -> bool {
    starts_with(sql, &["INSERT"])
}

fn starts_with(sql: &str, keywords: &[&str]) -> bool {
    let (text, tokens) = without_comments(sql);
    let first = tokens.first().and_then(|token| text.get(token.clone())).unwrap_or_default();
    keywords.iter().any(|keyword| first.eq_ignore_ascii_case(keyword))
}

/// Replaces comments with spaces, because servers parse them differently. Also returns the ranges of the
/// words, quoted strings and symbols. Unterminated strings and comments are left to the server.
pub(crate) fn without_comments(sql: &str) -> (String, Vec<Range<usize>>) {
    let mut text = String::with_capacity(sql.len() + 1);
    let mut tokens = Vec::new();
    let mut rest = sql;
    while let Some(first) = rest.chars().next() {
        let (length, is_comment) = if rest.starts_with("//") || rest.starts_with("--") {
            (rest.find(['\n', '\r']).unwrap_or(rest.len()), true)
        } else if let Some(comment) = rest.strip_prefix("/*") {
            comment.find("*/").map_or((rest.len(), false), |end| (end + 4, true))
        } else if first == '\u{feff}' {
            // A byte order mark becomes a space too.
            (first.len_utf8(), true)
        } else if let Some(string) = rest.strip_prefix("$$") {
            (string.find("$$").map_or(rest.len(), |end| end + 4), false)
        } else if rest.starts_with("E'") || rest.starts_with("e'") {
            (escaped_length(rest), false)
        } else if matches!(first, '\'' | '"' | '`') {
            // A doubled quote ends one string and starts another.
            let end = rest.char_indices().skip(1).find(|(_, other)| *other == first);
            (end.map_or(rest.len(), |(end, _)| end + 1), false)
        } else if is_of_word(first) {
            (rest.find(|other| !is_of_word(other)).unwrap_or(rest.len()), false)
        } else {
            (first.len_utf8(), false)
        };
        let (part, behind) = rest.split_at(length);
        let start = text.len();
        if is_comment {
            text.extend(part.chars().map(|letter| if letter == '\n' { '\n' } else { ' ' }));
        } else {
            text.push_str(part);
            if !first.is_whitespace() {
                tokens.push(start..text.len());
            }
        }
        rest = behind;
    }
    (text, tokens)
}

/// The length of the `E'…'` string at the start of a text. A backslash escapes the next character.
fn escaped_length(text: &str) -> usize {
    let mut bytes = text.bytes().zip(1..).skip(2).peekable();
    while let Some((byte, end)) = bytes.next() {
        match byte {
            b'\\' => _ = bytes.next(),
            b'\'' if bytes.next_if(|(next, _)| *next == b'\'').is_none() => return end,
            _ => {}
        }
    }
    text.len()
}

fn is_of_word(letter: char) -> bool {
    letter.is_alphanumeric() || letter == '_'
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn comment_markers_in_strings_are_kept() {
        for string in ["'http://a'", "$$http://a /* it's */$$", r"E'it\'s ''\' -- \ü'", r"e'\\'", r"DATE'\'"]
        {
            assert_eq!(without_comments(&format!("{string} -- b")).0, format!("{string}     "));
        }
        for open in ["$$a -- b", r"E'a\' -- b", r"E'a\"] {
            assert_eq!(without_comments(open).0, open);
        }
    }

    #[test]
    fn a_saved_file_can_have_a_byte_order_mark_and_any_line_ends() {
        assert!(is_select("\u{feff}SELECT 1"));
        assert_eq!(without_comments("a --b\rWHERE c //d\r\n").0, "a    \rWHERE c    \r\n");
    }

    #[test]
    fn the_first_keyword_decides_whether_a_statement_is_a_read() {
        for sql in ["select 1", " /* INSERT */ SHOW STREAMS;", "-- x\nEXPLAIN SELECT a FROM s", "Describe s"]
        {
            assert!(is_read(sql), "{sql}");
        }
        for sql in ["", "INSERT INTO s SELECT a FROM t", "/* SELECT */ DROP STREAM s", "'SELECT'", "SELECTS"]
        {
            assert!(!is_read(sql), "{sql}");
        }
    }
}
