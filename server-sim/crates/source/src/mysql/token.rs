//! Splits a logged statement into words and symbols.

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Token<'a> {
    /// A keyword, an unquoted name or a number.
    Word(&'a str),
    /// A name in backticks or double quotes.
    Quoted(String),
    /// The text between single quotes, with its escapes.
    Text(&'a str),
    /// A punctuation mark.
    Symbol(char),
}

impl Token<'_> {
    /// Returns whether this is one of the keywords.
    pub fn is(&self, keywords: &[&str]) -> bool {
        matches!(self, Token::Word(word) if keywords.iter().any(|keyword| word.eq_ignore_ascii_case(keyword)))
    }

    pub fn name(&self) -> Option<&str> {
        match self {
            Token::Word(name) => Some(name),
            Token::Quoted(name) => Some(name),
            Token::Text(_) | Token::Symbol(_) => None,
        }
    }
}

/// Returns the tokens, including those in comments that the server executes, such as `/*!50100 … */`.
pub fn tokens(mut sql: &str) -> Vec<Token<'_>> {
    let is_in_word = |character: char| {
        character.is_ascii_alphanumeric() || "_$".contains(character) || !character.is_ascii()
    };
    let after = |text, end: &str| str::split_once(text, end).map_or("", |(_, rest)| rest);
    let mut tokens = Vec::new();
    let mut is_in_executed_comment = false;
    while let Some(first) = sql.chars().next() {
        let rest = &sql[first.len_utf8()..];
        let starts_line_comment =
            sql.strip_prefix("--").is_some_and(|rest| rest.starts_with(char::is_whitespace));
        sql = if let Some(code) = sql.strip_prefix("/*!").or(sql.strip_prefix("/*M!")) {
            is_in_executed_comment = true;
            code.trim_start_matches(|character: char| character.is_ascii_digit())
        } else if let Some(rest) = sql.strip_prefix("*/").filter(|_| is_in_executed_comment) {
            is_in_executed_comment = false;
            rest
        } else if let Some(comment) = sql.strip_prefix("/*") {
            after(comment, "*/")
        } else if first == '#' || starts_line_comment {
            after(sql, "\n")
        } else if "'\"`".contains(first) {
            let (content, next) = quoted(rest, first);
            let raw = rest[..rest.len() - next.len()].strip_suffix(first).unwrap_or_default();
            tokens.push(if first == '\'' { Token::Text(raw) } else { Token::Quoted(content) });
            next
        } else if is_in_word(first) {
            let (word, rest) =
                sql.split_at(sql.find(|character| !is_in_word(character)).unwrap_or(sql.len()));
            tokens.push(Token::Word(word));
            rest
        } else {
            tokens.extend((!first.is_whitespace()).then_some(Token::Symbol(first)));
            rest
        };
    }
    tokens
}

/// Returns the text up to the closing `quote`, and the text after it.
fn quoted(text: &str, quote: char) -> (String, &str) {
    let mut content = String::new();
    let mut characters = text.chars();
    while let Some(character) = characters.next() {
        let is_doubled = character == quote && characters.as_str().starts_with(quote);
        match character {
            _ if is_doubled || (character == '\\' && quote != '`') => content.extend(characters.next()),
            _ if character == quote => break,
            _ => content.push(character),
        }
    }
    (content, characters.as_str())
}
