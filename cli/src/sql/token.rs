//! A minimal SQL tokeniser for the shell, which distinguishes code, names, strings and comments.

/// The kind of a token.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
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
    Symbol,
}

/// A token and its position.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Token<'a> {
    pub kind: Kind,
    pub text: &'a str,
    /// Its byte offset.
    pub start: usize,
    /// Whether the input ends before the token is closed.
    pub is_open: bool,
}

impl Kind {
    /// Returns the kind of the first token and the length of its opening delimiter.
    pub fn of(text: &str) -> (Kind, usize) {
        match text.chars().next() {
            _ if text.starts_with("--") || text.starts_with("//") => (Kind::LineComment, 2),
            _ if text.starts_with("/*") => (Kind::BlockComment, 2),
            _ if text.starts_with("$$") => (Kind::DollarText, 2),
            Some('\'') => (Kind::Text, 1),
            Some(_) if text.starts_with("E'") || text.starts_with("e'") => (Kind::EscapedText, 2),
            Some(quote @ ('"' | '`')) => (Kind::Quoted(quote), 1),
            Some(first) if first.is_whitespace() => (Kind::Blank, 0),
            Some(first) if is_of_word(first) => (Kind::Word, 0),
            first => (Kind::Symbol, first.map_or(0, char::len_utf8)),
        }
    }

    /// Finds the end of a token in the text after its opening delimiter. `None` if it does not end in this text.
    pub fn end(self, text: &str) -> Option<usize> {
        let until = |stops: fn(char) -> bool| Some(text.find(stops).unwrap_or(text.len()));
        match self {
            Kind::Blank => until(|character| !character.is_whitespace()),
            Kind::Word => until(|character| !is_of_word(character)),
            Kind::LineComment => until(|character| character == '\n'),
            Kind::BlockComment => text.find("*/").map(|end| end + 2),
            Kind::Text => closing(text, '\''),
            Kind::EscapedText => escaped_closing(text),
            Kind::DollarText => text.find("$$").map(|end| end + 2),
            Kind::Quoted(quote) => closing(text, quote),
            Kind::Symbol => Some(0),
        }
    }

    /// Whether the token is whitespace or a comment.
    pub fn is_idle(self) -> bool {
        matches!(self, Kind::Blank | Kind::LineComment | Kind::BlockComment)
    }
}

fn is_of_word(character: char) -> bool {
    character.is_alphanumeric() || matches!(character, '_' | '@')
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
pub(super) fn tokens(text: &str) -> impl Iterator<Item = Token<'_>> {
    let mut start = 0;
    std::iter::from_fn(move || {
        let rest = text.get(start..).filter(|rest| !rest.is_empty())?;
        let (kind, sign) = Kind::of(rest);
        let end = kind.end(rest.get(sign..)?).map(|end| sign + end);
        let (text, _) = rest.split_at_checked(end.unwrap_or(rest.len()))?;
        let token = Token { kind, text, start, is_open: end.is_none() };
        start += text.len();
        Some(token)
    })
}

/// The tokens of a text, without whitespace and comments.
pub(super) fn code(text: &str) -> impl Iterator<Item = Token<'_>> {
    tokens(text).filter(|token| !token.kind.is_idle())
}

impl Token<'_> {
    pub fn is(&self, word: &str) -> bool {
        self.text.eq_ignore_ascii_case(word)
    }

    /// The token as an unquoted name, if it is one.
    pub fn name(&self) -> Option<String> {
        match self.kind {
            Kind::Word => Some(self.text.to_owned()),
            Kind::Quoted(quote) => {
                let inside = self.text.strip_prefix(quote).unwrap_or(self.text);
                let inside = if self.is_open { inside } else { inside.strip_suffix(quote).unwrap_or(inside) };
                Some(inside.replace(&format!("{quote}{quote}"), &quote.to_string()))
            }
            _ => None,
        }
    }
}

/// Quotes a name if necessary.
pub(super) fn written(name: &str) -> String {
    let is_word = name.chars().all(is_of_word) && !name.starts_with(|first: char| first.is_ascii_digit());
    if is_word && !name.is_empty() { name.to_owned() } else { format!("\"{}\"", name.replace('"', "\"\"")) }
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
        for (text, kind) in [("'a''", Kind::Text), ("\"", Kind::Quoted('"')), ("/* *", Kind::BlockComment)] {
            let last = tokens(text).last().unwrap();
            assert_eq!((last.kind, last.is_open), (kind, true), "{text}");
        }
        assert!(!tokens("-- a").any(|token| token.is_open));
    }

    #[test]
    fn names_are_quoted_where_they_need_it() {
        for (name, expected) in
            [("größe", "größe"), ("a-b", "\"a-b\""), ("7a", "\"7a\""), ("a\"", "\"a\"\"\"")]
        {
            assert_eq!(written(name), expected);
            assert_eq!(tokens(expected).next().unwrap().name().as_deref(), Some(name));
        }
    }

    proptest! {
        #[test]
        fn tokens_cover_the_whole_input(text in "[a-zü0-9'\"`\\\\/*; \n-]{0,30}") {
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
