//! The operators that only a PostgreSQL session has: `OPERATOR(pg_catalog.+)`, `~~` for `LIKE`, `?|`, `?&`, and `?`
//! before any operand.

use super::keywords::is_word;
use super::source::{Source, span};
use sqlparser::ast::BinaryOperator;
use sqlparser::tokenizer::{Token, TokenWithSpan};

/// Whether a symbol is one of those for `[NOT] [I]LIKE`.
pub(crate) fn is_like(symbol: &str) -> bool {
    matches!(symbol, "~~" | "~~*" | "!~~" | "!~~*")
}

/// The meaning of a symbol in `OPERATOR(…)`.
pub(crate) fn named(symbol: &str) -> Option<BinaryOperator> {
    Some(match symbol {
        "=" => BinaryOperator::Eq,
        "<>" | "!=" => BinaryOperator::NotEq,
        "<" => BinaryOperator::Lt,
        "<=" => BinaryOperator::LtEq,
        ">" => BinaryOperator::Gt,
        ">=" => BinaryOperator::GtEq,
        "+" => BinaryOperator::Plus,
        "-" => BinaryOperator::Minus,
        "*" => BinaryOperator::Multiply,
        "/" => BinaryOperator::Divide,
        "%" => BinaryOperator::Modulo,
        "||" => BinaryOperator::StringConcat,
        "@>" => BinaryOperator::AtArrow,
        "<@" => BinaryOperator::ArrowAt,
        "~" => BinaryOperator::PGRegexMatch,
        "~*" => BinaryOperator::PGRegexIMatch,
        "!~" => BinaryOperator::PGRegexNotMatch,
        "!~*" => BinaryOperator::PGRegexNotIMatch,
        _ => return None,
    })
}

/// Makes each of these operators one token. All have the precedence of `||`.
pub(super) fn merge(tokens: &mut Vec<TokenWithSpan>, source: &mut Source<'_>) {
    let (mut from, mut to) = (0, 0);
    while from < tokens.len() {
        let (token, end) = operator_at(&tokens[from].token, from, source)
            .unwrap_or_else(|| (std::mem::replace(&mut tokens[from].token, Token::EOF), from + 1));
        tokens[to] = TokenWithSpan::new(token, span(to));
        source.ranges[to] = source.range(from).start..source.range(end - 1).end;
        (from, to) = (end, to + 1);
    }
    tokens.truncate(to);
    source.ranges.truncate(to);
}

/// Returns the operator that begins with this token, and the position after it.
fn operator_at(token: &Token, at: usize, source: &Source<'_>) -> Option<(Token, usize)> {
    let like = |at: usize| Some(source.text(&(at..at + 2))).filter(|symbol| is_like(symbol));
    let (symbol, end) = match token {
        Token::Placeholder(_) if matches!(source.text(&(at..at + 2)), "?|" | "?&") => {
            (source.text(&(at..at + 2)), at + 2)
        }
        Token::Placeholder(_) if source.token(at) == "?" => return Some((Token::Question, at + 1)),
        Token::Tilde | Token::ExclamationMarkTilde => (like(at)?, at + 2),
        _ if is_word(token, "OPERATOR") && source.token(at + 1) == "(" => {
            let has_schema =
                source.token(at + 2).eq_ignore_ascii_case("pg_catalog") && source.token(at + 3) == ".";
            let at = at + if has_schema { 4 } else { 2 };
            let other = || named(source.token(at)).map(|_| (source.token(at), at + 2));
            let found = like(at).map(|symbol| (symbol, at + 3)).or_else(other);
            found.filter(|(_, end)| source.token(end - 1) == ")")?
        }
        _ => return None,
    };
    Some((Token::CustomBinaryOperator(symbol.to_owned()), end))
}
