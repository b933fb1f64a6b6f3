//! Splits a statement into tokens.

use hstream_query::engine::SqlError;

/// Maximum size of a statement.
const MAX_BYTES: usize = 64 * 1024;

/// Longer symbols come first, so that they match before their prefixes.
const SYMBOLS: [&str; 27] = [
    "->>", "#>>", "->", "#>", "::", "<>", "!=", "<=", ">=", "(", ")", "[", "]", "{", "}", ",", ";", ".", ":",
    "=", "<", ">", "+", "-", "*", "/", "%",
];

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Token {
    /// A keyword or a name, as it was written.
    Word(String),
    /// `"a name"`
    Quoted(String),
    /// `'a text'`
    Text(String),
    Number(String),
    Symbol(&'static str),
    End,
}

/// A token and its byte range in the statement.
#[derive(Debug, Clone)]
pub(super) struct SpannedToken {
    pub(super) token: Token,
    pub(super) start: usize,
    pub(super) end: usize,
}

/// Tokenises a statement and skips comments. The last token is [`Token::End`].
pub(super) fn tokens(text: &str) -> Result<Vec<SpannedToken>, SqlError> {
    if text.len() > MAX_BYTES {
        let message = format!("the text has {} bytes, but the limit is {MAX_BYTES}", text.len());
        return Err(SqlError { class: "Parse", at: None, text: message });
    }
    let mut tokens = Vec::new();
    let mut start = 0;
    while let Some(first) = text[start..].chars().next() {
        let rest = &text[start..];
        let (token, length) = if first.is_whitespace() {
            start += first.len_utf8();
            continue;
        } else if rest.starts_with("//") || rest.starts_with("--") {
            start += rest.find('\n').unwrap_or(rest.len());
            continue;
        } else if let Some(comment) = rest.strip_prefix("/*") {
            start += comment.find("*/").ok_or_else(|| error(text, start, "this comment is not closed"))? + 4;
            continue;
        } else if first == '\'' || first == '"' {
            let (content, length) = until(rest, first)
                .ok_or_else(|| error(text, start, &format!("this {first} is not closed")))?;
            (if first == '"' { Token::Quoted(content) } else { Token::Text(content) }, length)
        } else if first.is_ascii_digit() {
            let length = number(rest);
            (Token::Number(rest[..length].to_owned()), length)
        } else if is_of_word(first) || first == '@' {
            let after = first.len_utf8();
            let length = rest[after..].find(|c| !is_of_word(c)).map_or(rest.len(), |length| after + length);
            (Token::Word(rest[..length].to_owned()), length)
        } else {
            let symbol = SYMBOLS.into_iter().find(|symbol| rest.starts_with(symbol));
            let symbol =
                symbol.ok_or_else(|| error(text, start, &format!("unexpected character {first}")))?;
            (Token::Symbol(symbol), symbol.len())
        };
        tokens.push(SpannedToken { token, start, end: start + length });
        start += length;
    }
    tokens.push(SpannedToken { token: Token::End, start: text.len(), end: text.len() });
    Ok(tokens)
}

fn is_of_word(c: char) -> bool {
    c.is_alphanumeric() || c == '_'
}

/// Returns the unquoted content and the length including quotes. A doubled quote is an escaped quote.
fn until(text: &str, quote: char) -> Option<(String, usize)> {
    let mut content = String::new();
    let mut chars = text.char_indices().skip(1).peekable();
    while let Some((offset, c)) = chars.next() {
        if c == quote && chars.next_if(|(_, next)| *next == quote).is_none() {
            return Some((content, offset + 1));
        }
        content.push(c);
    }
    None
}

/// Length of a number such as `7`, `7.5` or `1e-9`.
fn number(text: &str) -> usize {
    let digits = |from: usize| {
        text[from..].find(|c: char| !c.is_ascii_digit()).map_or(text.len(), |length| from + length)
    };
    let mut end = digits(0);
    if text[end..].starts_with('.') && digits(end + 1) > end + 1 {
        end = digits(end + 1);
    }
    if text[end..].starts_with(['e', 'E']) {
        let sign = usize::from(text[end + 1..].starts_with(['+', '-']));
        let exponent = digits(end + 1 + sign);
        if exponent > end + 1 + sign {
            end = exponent;
        }
    }
    end
}

/// Creates an error at a byte offset.
pub(super) fn error(text: &str, at: usize, message: &str) -> SqlError {
    let before = &text[..at];
    let line_start = before.rfind('\n').map_or(0, |newline| newline + 1);
    let line = before.matches('\n').count() + 1;
    SqlError {
        class: "Parse",
        at: Some((line, before[line_start..].chars().count() + 1)),
        text: message.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> Vec<Token> {
        tokens(text).unwrap().into_iter().map(|placed| placed.token).collect()
    }

    #[test]
    fn comments_are_left_out_and_texts_kept() {
        let text = "a // b\n-- c\n/* d\n*/ 'it''s /* no */ -- comment' \"E \"\"f\"\"\" /**/";
        let expected = [
            Token::Word("a".into()),
            Token::Text("it's /* no */ -- comment".into()),
            Token::Quoted("E \"f\"".into()),
            Token::End,
        ];
        assert_eq!(read(text), expected);
    }

    #[test]
    fn tokens_need_no_blanks() {
        let shown = |text| {
            let tokens = tokens(text).unwrap();
            tokens.iter().map(|placed| &text[placed.start..placed.end]).collect::<Vec<_>>().join(" ")
        };
        assert_eq!(shown("select*from s;"), "select * from s ; ");
        assert_eq!(shown("a->>'b'::INTEGER-1.5e3"), "a ->> 'b' :: INTEGER - 1.5e3 ");
        assert_eq!(shown("a[1:2].b 7.x 1e"), "a [ 1 : 2 ] . b 7 . x 1 e ");
        assert_eq!(shown("größe<>@key"), "größe <> @key ");
    }

    #[test]
    fn errors_name_line_and_column() {
        let refused = |text: &str| tokens(text).unwrap_err().to_string();
        assert_eq!(refused("a\n ü 'b"), "Parse exception at <line 2, column 4>: this ' is not closed");
        assert_eq!(refused("a /* b"), "Parse exception at <line 1, column 3>: this comment is not closed");
        assert_eq!(refused("a ~ b"), "Parse exception at <line 1, column 3>: unexpected character ~");
        assert_eq!(
            refused(&"a".repeat(MAX_BYTES + 1)),
            "Parse exception: the text has 65537 bytes, but the limit is 65536"
        );
    }
}
