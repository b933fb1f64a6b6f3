//! Splits SQL text into words, names, strings and comments, with the rules of the server's lexer.

/// The kind of a token.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum TokenKind {
    /// Whitespace or a byte order mark.
    Blank,
    /// From `--` or `//` to the end of the line.
    LineComment,
    /// `/* … */`
    BlockComment,
    /// `'a text'`
    Text,
    /// `E'a text'`, with backslash escapes.
    EscapedText,
    /// A string between `$$` and `$$`.
    DollarText,
    /// A name between these quotes, which are double quotes or backquotes.
    Quoted(char),
    /// A keyword, a name or a number.
    Word,
    /// Any other character. An operator such as `->` is several tokens.
    Symbol,
}

/// A token and its position.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct Token<'a> {
    /// Its kind.
    pub kind: TokenKind,
    /// Its text, with any delimiters.
    pub text: &'a str,
    /// Its byte offset.
    pub start: usize,
    /// Whether the input ends before the token is closed.
    pub is_open: bool,
}

impl TokenKind {
    /// Returns the kind of the first token and the length of its opening delimiter.
    pub fn of(text: &str) -> (TokenKind, usize) {
        match text.chars().next() {
            _ if text.starts_with("--") || text.starts_with("//") => (TokenKind::LineComment, 2),
            _ if text.starts_with("/*") => (TokenKind::BlockComment, 2),
            _ if text.starts_with("$$") => (TokenKind::DollarText, 2),
            Some('\'') => (TokenKind::Text, 1),
            Some(_) if text.starts_with("E'") || text.starts_with("e'") => (TokenKind::EscapedText, 2),
            Some(quote @ ('"' | '`')) => (TokenKind::Quoted(quote), 1),
            Some(first) if is_blank(first) => (TokenKind::Blank, 0),
            // `@` starts a word, as in `@key`, but does not continue one.
            Some('@') => (TokenKind::Word, 1),
            Some(first) if is_of_word(first) => (TokenKind::Word, 0),
            first => (TokenKind::Symbol, first.map_or(0, char::len_utf8)),
        }
    }

    /// Finds the end of a token in the text after its opening delimiter. `None` if it does not end in this text.
    pub fn end(self, text: &str) -> Option<usize> {
        let until = |stops: fn(char) -> bool| Some(text.find(stops).unwrap_or(text.len()));
        match self {
            TokenKind::Blank => until(|character| !is_blank(character)),
            TokenKind::Word => until(|character| !is_of_word(character)),
            TokenKind::LineComment => until(|character| matches!(character, '\n' | '\r')),
            TokenKind::BlockComment => text.find("*/").map(|end| end + 2),
            TokenKind::Text => closing(text, '\''),
            TokenKind::EscapedText => escaped_closing(text),
            TokenKind::DollarText => text.find("$$").map(|end| end + 2),
            TokenKind::Quoted(quote) => closing(text, quote),
            TokenKind::Symbol => Some(0),
        }
    }

    /// Whether the token is whitespace or a comment.
    pub fn is_idle(self) -> bool {
        matches!(self, TokenKind::Blank | TokenKind::LineComment | TokenKind::BlockComment)
    }
}

fn is_blank(character: char) -> bool {
    character.is_whitespace() || character == '\u{feff}'
}

fn is_of_word(character: char) -> bool {
    character.is_alphanumeric() || character == '_'
}

/// Finds the end of a quoted token. A doubled quote is an escaped quote.
fn closing(text: &str, quote: char) -> Option<usize> {
    let mut quotes = text.match_indices(quote).map(|(index, _)| index + 1).peekable();
    while let Some(end) = quotes.next() {
        if quotes.next_if_eq(&(end + 1)).is_none() {
            return Some(end);
        }
    }
    None
}

/// Finds the end of a string in which a backslash escapes the next character.
fn escaped_closing(text: &str) -> Option<usize> {
    let mut bytes = text.bytes().zip(1..).peekable();
    while let Some((byte, end)) = bytes.next() {
        if byte == b'\\' {
            bytes.next();
        } else if byte == b'\'' && bytes.next_if(|(next, _)| *next == b'\'').is_none() {
            return Some(end);
        }
    }
    None
}

/// All tokens of a text.
pub fn tokens(text: &str) -> impl Iterator<Item = Token<'_>> {
    let mut start = 0;
    std::iter::from_fn(move || {
        let rest = text.get(start..).filter(|rest| !rest.is_empty())?;
        let (kind, sign) = TokenKind::of(rest);
        let end = kind.end(rest.get(sign..)?).map(|end| sign + end);
        let (text, _) = rest.split_at_checked(end.unwrap_or(rest.len()))?;
        let token = Token { kind, text, start, is_open: end.is_none() };
        start += text.len();
        Some(token)
    })
}

/// The tokens of a text, without whitespace and comments. An unterminated comment is kept, because it is an error.
pub fn code(text: &str) -> impl Iterator<Item = Token<'_>> {
    tokens(text).filter(|token| token.is_open || !token.kind.is_idle())
}

impl Token<'_> {
    /// Whether the token is this keyword or symbol, in any letter case.
    pub fn is(&self, word: &str) -> bool {
        self.text.eq_ignore_ascii_case(word)
    }

    /// The token as an unquoted name, if it is one.
    pub fn name(&self) -> Option<String> {
        match self.kind {
            TokenKind::Word => Some(self.text.to_owned()),
            TokenKind::Quoted(quote) => {
                let inside = self.text.strip_prefix(quote).unwrap_or(self.text);
                let inside = if self.is_open { inside } else { inside.strip_suffix(quote).unwrap_or(inside) };
                Some(inside.replace(&format!("{quote}{quote}"), &quote.to_string()))
            }
            _ => None,
        }
    }
}

/// Quotes a name if necessary.
pub fn quote_name(name: &str) -> String {
    let is_word =
        tokens(name).next().is_some_and(|first| first.kind == TokenKind::Word && first.text == name);
    match is_word && !name.starts_with(|first: char| first.is_ascii_digit()) {
        true => name.to_owned(),
        false => format!("\"{}\"", name.replace('"', "\"\"")),
    }
}

/// Replaces comments and byte order marks with spaces, because servers parse them differently. All other characters
/// keep their line and column. An unterminated comment is left to the server.
pub fn without_comments(text: &str) -> String {
    let mut blanked = String::with_capacity(text.len() + 1);
    for token in tokens(text) {
        match token.kind {
            TokenKind::Blank => blanked.push_str(&token.text.replace('\u{feff}', " ")),
            TokenKind::LineComment | TokenKind::BlockComment if !token.is_open => {
                blanked.extend(token.text.chars().map(|letter| if letter == '\n' { '\n' } else { ' ' }));
            }
            _ => blanked.push_str(token.text),
        }
    }
    blanked
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn strings_and_comments_are_single_tokens() {
        let text = "a->'it''s; --'/* ; */\"b \"\"c\"\"\"-- ;\n//;\n7";
        let pieces: Vec<_> = code(text).map(|token| token.text).collect();
        assert_eq!(pieces, ["a", "-", ">", "'it''s; --'", "\"b \"\"c\"\"\"", "7"]);
        let comments = tokens(text).filter(|token| token.kind.is_idle()).map(|token| token.text);
        assert_eq!(comments.collect::<Vec<_>>(), ["/* ; */", "-- ;", "\n", "//;", "\n"]);
    }

    #[test]
    fn unterminated_tokens_are_marked_open() {
        for (text, kind) in
            [("'a''", TokenKind::Text), ("\"", TokenKind::Quoted('"')), ("/* *", TokenKind::BlockComment)]
        {
            let last = tokens(text).last().unwrap();
            assert_eq!((last.kind, last.is_open), (kind, true), "{text}");
        }
        assert!(!tokens("-- a").any(|token| token.is_open));
    }

    #[test]
    fn names_are_quoted_where_they_need_it() {
        for (name, expected) in [
            ("größe", "größe"),
            ("a-b", "\"a-b\""),
            ("@key", "@key"),
            ("a@b", "\"a@b\""),
            ("", "\"\""),
            ("7a", "\"7a\""),
            ("a\"", "\"a\"\"\""),
        ] {
            assert_eq!(quote_name(name), expected);
            assert_eq!(tokens(expected).next().unwrap().name().as_deref(), Some(name));
        }
    }

    #[test]
    fn comment_markers_in_strings_are_kept() {
        for string in ["'http://a'", "$$http://a /* it's */$$", r"E'it\'s ''\' -- \ü'", r"e'\\'", r"DATE'\'"]
        {
            assert_eq!(without_comments(&format!("{string} -- b")), format!("{string}     "));
        }
        for open in ["$$a -- b", r"E'a\' -- b", r"E'a\"] {
            assert_eq!(without_comments(open), open);
        }
    }

    #[test]
    fn byte_order_marks_and_carriage_returns_separate_tokens() {
        assert_eq!(without_comments("\u{feff}a --b\rWHERE c //d\r\n"), " a    \rWHERE c    \r\n");
    }

    proptest! {
        #[test]
        fn tokens_cover_the_whole_input(text in "[a-zü0-9@$\r\u{feff}'\"`\\\\/*; \n-]{0,30}") {
            let mut end = 0;
            for token in tokens(&text) {
                prop_assert_eq!(token.start, end);
                prop_assert!(!token.text.is_empty());
                end += token.text.len();
            }
            prop_assert_eq!(end, text.len());
        }
    }
}
