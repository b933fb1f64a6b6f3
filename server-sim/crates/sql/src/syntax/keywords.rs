//! Decides which words are keywords. Apart from a few reserved words, a keyword is a name wherever it cannot be a
//! keyword.

use hstream_query::engine::Rules;
use sqlparser::keywords::Keyword;
use sqlparser::tokenizer::{Token, TokenWithSpan};

/// Reserved words, which must be quoted to be used as column names.
const RESERVED: [&str; 13] =
    ["SELECT", "FROM", "WHERE", "GROUP", "HAVING", "AS", "AND", "OR", "NOT", "BETWEEN", "IN", "IS", "EMIT"];

/// The keywords that `sqlparser` may see in the first dialect. It then refuses all later syntax by itself.
const FIRST_KEYWORDS: [&str; 20] = [
    "AND",
    "OR",
    "NOT",
    "IS",
    "NULL",
    "IN",
    "BETWEEN",
    "AS",
    "DISTINCT",
    "INTEGER",
    "FLOAT",
    "NUMERIC",
    "BOOLEAN",
    "BYTEA",
    "STRING",
    "DATE",
    "TIME",
    "TIMESTAMP",
    "INTERVAL",
    "JSONB",
];

/// The units of intervals. The first dialect has the first seven.
const UNITS: [&str; 10] =
    ["SECOND", "MINUTE", "HOUR", "DAY", "WEEK", "MONTH", "YEAR", "MILLISECOND", "MICROSECOND", "QUARTER"];

/// The text of a word without quotes.
pub(super) fn bare(token: &Token) -> Option<&str> {
    match token {
        Token::Word(word) if word.quote_style.is_none() => Some(&word.value),
        _ => None,
    }
}

pub(super) fn is_word(token: &Token, word: &str) -> bool {
    bare(token).is_some_and(|found| found.eq_ignore_ascii_case(word))
}

pub(super) fn is_any_word(token: &Token, words: &[&str]) -> bool {
    words.iter().any(|word| is_word(token, word))
}

pub(super) fn is_reserved(token: &Token) -> bool {
    is_any_word(token, &RESERVED)
}

/// Whether a token starts an operand, and cannot continue an expression.
pub(super) fn begins_operand(token: &Token) -> bool {
    match token {
        Token::Word(_) => !is_reserved(token),
        Token::SingleQuotedString(_)
        | Token::HexStringLiteral(_)
        | Token::Number(..)
        | Token::Placeholder(_) => true,
        other => matches!(other, Token::LParen | Token::LBrace),
    }
}

/// Whether a symbol starts the operand of `DISTINCT`, although it could continue an expression about a column of that
/// name.
pub(super) fn is_prefix(token: &Token) -> bool {
    matches!(token, Token::Minus | Token::LBracket)
}

/// Whether a token starts an operand under [`Rules::signed_quantifiers`].
pub(super) fn is_sign(token: &Token) -> bool {
    matches!(token, Token::Minus | Token::Plus | Token::Tilde) || is_word(token, "NOT")
}

/// Whether [`Rules::signed_quantifiers`] can change the meaning of a statement.
pub(super) fn has_signed_quantifier(tokens: &[TokenWithSpan]) -> bool {
    tokens.windows(2).any(|pair| is_any_word(&pair[0].token, &["ALL", "DISTINCT"]) && is_sign(&pair[1].token))
}

pub(super) fn units(standard_syntax: bool) -> &'static [&'static str] {
    if standard_syntax { &UNITS } else { &UNITS[..7] }
}

/// The unit of intervals that a word names, in the singular or the plural.
pub(crate) fn interval_unit(word: &str) -> Option<&'static str> {
    let singular = word.strip_suffix(['s', 'S']).unwrap_or(word);
    UNITS.into_iter().find(|unit| unit.eq_ignore_ascii_case(singular))
}

/// Turns keywords into names where `sqlparser` would take them as keywords before it asks the dialect for an operand.
pub(super) fn mark_names(
    tokens: &mut [TokenWithSpan],
    Rules { standard_syntax, signed_quantifiers, session, .. }: Rules,
) {
    for index in 0..tokens.len() {
        let at = |index: Option<usize>| {
            index.and_then(|index| tokens.get(index)).map_or(&Token::EOF, |at| &at.token)
        };
        let previous = at(index.checked_sub(1));
        let token = at(Some(index));
        let next = at(Some(index + 1));
        let Token::Word(word) = token else { continue };
        let is_modifier = *previous == Token::LParen && begins_operand(next);
        let is_keyword = match word.keyword {
            _ if !standard_syntax && !is_any_word(token, &FIRST_KEYWORDS) => false,
            Keyword::ANY | Keyword::SOME | Keyword::UNNEST => *next == Token::LParen,
            Keyword::ALL | Keyword::DISTINCT
                if signed_quantifiers && *previous == Token::LParen && is_sign(next) =>
            {
                true
            }
            Keyword::ALL => *next == Token::LParen || is_modifier,
            Keyword::DISTINCT => {
                is_modifier
                    || is_word(next, "FROM")
                    || (standard_syntax && *previous == Token::LParen && is_prefix(next))
            }
            Keyword::BOTH | Keyword::LEADING | Keyword::TRAILING => is_modifier || is_word(next, "FROM"),
            Keyword::WITH => is_modifier || is_any_word(next, &["TIME", "LOCAL"]),
            Keyword::VALUES if session.syntax => false,
            Keyword::VALUES | Keyword::TABLE => is_modifier,
            // The statement layer parses subqueries.
            Keyword::SELECT => false,
            Keyword::RETURNING => *previous != Token::LParen,
            _ => true,
        };
        if let (false, Token::Word(word)) = (is_keyword, &mut tokens[index].token) {
            word.keyword = Keyword::NoKeyword;
        }
    }
}
