//! Splits a statement into the tokens of `sqlparser`.
//!
//! Its own tokenizer does not fit the released dialect: `//` starts a comment there, and `a<-1` is `a < -1`.

use super::long_insert::Portion;
use super::source::{Source, error_at, span};
use hstream_query::engine::{Cause, SqlError};
use hstreamdb_proto::sql_error::{Fault, SqlState};
use sqlparser::tokenizer::{Token, TokenWithSpan};

/// Maximum size of a statement.
const MAX_BYTES: usize = 1 << 20;
/// Maximum size of a text in a definition or a change record. Release 0.8 parses no longer one.
pub(super) const MAX_STORED_BYTES: usize = 64 << 10;
/// Maximum number of tokens in a portion.
const MAX_PORTION_TOKENS: usize = 64 << 10;

/// The symbols that every dialect has.
const SYMBOLS: [(&str, Token); 27] = [
    ("->>", Token::LongArrow),
    ("#>>", Token::HashLongArrow),
    ("->", Token::Arrow),
    ("#>", Token::HashArrow),
    ("::", Token::DoubleColon),
    ("<>", Token::Neq),
    ("!=", Token::Neq),
    ("<=", Token::LtEq),
    (">=", Token::GtEq),
    ("(", Token::LParen),
    (")", Token::RParen),
    ("[", Token::LBracket),
    ("]", Token::RBracket),
    ("{", Token::LBrace),
    ("}", Token::RBrace),
    (",", Token::Comma),
    (";", Token::SemiColon),
    (".", Token::Period),
    (":", Token::Colon),
    ("=", Token::Eq),
    ("<", Token::Lt),
    (">", Token::Gt),
    ("+", Token::Plus),
    ("-", Token::Minus),
    ("*", Token::Mul),
    ("/", Token::Div),
    ("%", Token::Mod),
];

/// The symbols of the standard dialect. They are tried first. In both lists, a symbol stands before its prefixes.
const STANDARD_SYMBOLS: [(&str, Token); 16] = [
    ("!~*", Token::ExclamationMarkTildeAsterisk),
    ("<=>", Token::Spaceship),
    ("!~", Token::ExclamationMarkTilde),
    ("~*", Token::TildeAsterisk),
    ("||", Token::StringConcat),
    ("==", Token::DoubleEq),
    ("=>", Token::RArrow),
    (":=", Token::Assignment),
    ("<<", Token::ShiftLeft),
    (">>", Token::ShiftRight),
    ("@>", Token::AtArrow),
    ("~", Token::Tilde),
    ("^", Token::Caret),
    ("&", Token::Ampersand),
    ("|", Token::Pipe),
    ("?", Token::Question),
];

/// Refuses a text that is too long to be stored.
pub(crate) fn check_stored_size(text: &str) -> Result<(), SqlError> {
    check_size(text, MAX_STORED_BYTES)
}

fn check_size(text: &str, max_bytes: usize) -> Result<(), SqlError> {
    if text.len() <= max_bytes {
        return Ok(());
    }
    let message = format!("the text has {} bytes, but the limit is {max_bytes}", text.len());
    Err(Cause::Parse.error(SqlState::LimitExceeded.fault(message)))
}

/// Tokenises a statement and skips comments. The last token is [`Token::EOF`].
pub(super) fn tokens(
    text: &str,
    standard_syntax: bool,
) -> Result<(Vec<TokenWithSpan>, Source<'_>), SqlError> {
    portion_tokens(text, None, standard_syntax)
}

/// Like [`tokens`], and omits the rows outside a portion.
pub(super) fn portion_tokens<'t>(
    text: &'t str,
    portion: Option<&Portion>,
    standard_syntax: bool,
) -> Result<(Vec<TokenWithSpan>, Source<'t>), SqlError> {
    if portion.is_none() {
        check_size(text, MAX_BYTES)?;
    }
    let mut tokens = Vec::new();
    let mut ranges = Vec::new();
    let mut start = 0;
    let mut question_marks = 0;
    let mut omitted = portion.into_iter().flatten().peekable();
    while let Some(first) = text[start..].chars().next() {
        if (text.len() > MAX_BYTES && tokens.len() > MAX_PORTION_TOKENS)
            || omitted.peek().is_some_and(|rows| rows.start < start)
        {
            return Err(error_at(text, start, "this row is too long, or its quotes are ambiguous"));
        } else if let Some(rows) = omitted.next_if(|rows| rows.start == start) {
            start = rows.end;
            continue;
        }
        let rest = &text[start..];
        if first.is_whitespace() || (standard_syntax && first == '\u{feff}') {
            start += first.len_utf8();
        } else if rest.starts_with("//") || rest.starts_with("--") {
            start += rest.find(|c| c == '\n' || (standard_syntax && c == '\r')).unwrap_or(rest.len());
        } else if let Some(comment) = rest.strip_prefix("/*") {
            start +=
                comment.find("*/").ok_or_else(|| error_at(text, start, "this comment is not closed"))? + 4;
        } else {
            let standard = standard_syntax.then(|| standard_token(rest, first)).flatten();
            let found = standard.unwrap_or_else(|| token(rest, first));
            let (mut token, length) = found.map_err(|message| error_at(text, start, message))?;
            // No string can follow a placeholder, so `a ? 'b'` is an operator.
            if token == Token::Question && !rest[length..].trim_start().starts_with('\'') {
                question_marks += 1;
                token = Token::Placeholder(format!("${question_marks}"));
            }
            tokens.push(TokenWithSpan::new(token, span(ranges.len())));
            ranges.push(start..start + length);
            start += length;
        }
    }
    tokens.push(TokenWithSpan::new(Token::EOF, span(ranges.len())));
    ranges.push(text.len()..text.len());
    Ok((tokens, Source { text, ranges }))
}

/// A token and its length, or an error message.
type Found = Result<(Token, usize), Fault>;

fn token(rest: &str, first: char) -> Found {
    match first {
        '\'' => quoted(rest, first).map(|(text, length)| (Token::SingleQuotedString(text), length)),
        '"' => quoted(rest, first).map(|(name, length)| (Token::make_word(&name, Some(first)), length)),
        '0'..='9' => Ok(number(rest, false)),
        _ if is_of_word(first) || first == '@' => {
            let length = word_length(rest, first);
            Ok((Token::make_word(&rest[..length], None), length))
        }
        '‘' | '’' | '“' | '”' => {
            Err(format!("unexpected character {first}: write ' for a string and \" for a name").into())
        }
        _ => symbol(rest, SYMBOLS).ok_or_else(|| format!("unexpected character {}", described(first)).into()),
    }
}

/// Describes a character for an error message. It may be invisible, or look like an ASCII symbol.
fn described(c: char) -> String {
    match c {
        _ if c.is_ascii_graphic() => c.to_string(),
        '–' | '—' | '−' => format!("{c}: write - for a minus sign and -- for a comment"),
        _ => format!("U+{:04X}", u32::from(c)),
    }
}

/// Reads a token that only the standard dialect has.
fn standard_token(rest: &str, first: char) -> Option<Found> {
    let second = rest[first.len_utf8()..].chars().next();
    Some(match (first, second) {
        ('`', _) => quoted(rest, first).map(|(name, length)| (Token::make_word(&name, Some(first)), length)),
        ('0'..='9', _) | ('.', Some('0'..='9')) => Ok(number(rest, true)),
        ('$', Some('$')) => match rest[2..].split_once("$$") {
            Some((text, _)) => Ok((Token::SingleQuotedString(text.to_owned()), text.len() + 4)),
            None => Err("this $$ is not closed".into()),
        },
        ('$', Some(second)) if is_of_word(second) => {
            let length = word_length(rest, first);
            Ok((Token::Placeholder(rest[..length].to_owned()), length))
        }
        // `sqlparser` reads its own token for this operator only in its own dialects.
        ('&', Some('&')) => Ok((Token::CustomBinaryOperator("&&".to_owned()), 2)),
        // `a<@time` is a comparison.
        ('<', Some('@')) if !rest[2..].starts_with(is_of_word) => Ok((Token::ArrowAt, 2)),
        ('e' | 'E', Some('\'')) => escaped(rest),
        ('x' | 'X', Some('\'')) => {
            quoted(&rest[1..], '\'').map(|(digits, length)| (Token::HexStringLiteral(digits), length + 1))
        }
        _ => Ok(symbol(rest, STANDARD_SYMBOLS)?),
    })
}

fn symbol<const N: usize>(rest: &str, symbols: [(&str, Token); N]) -> Option<(Token, usize)> {
    symbols
        .into_iter()
        .find(|(symbol, _)| rest.starts_with(symbol))
        .map(|(symbol, token)| (token, symbol.len()))
}

fn is_of_word(c: char) -> bool {
    c.is_alphanumeric() || c == '_'
}

fn word_length(rest: &str, first: char) -> usize {
    let after = first.len_utf8();
    rest[after..].find(|c| !is_of_word(c)).map_or(rest.len(), |length| after + length)
}

/// Returns the unquoted content and the length including quotes. A doubled quote is an escaped quote.
fn quoted(text: &str, quote: char) -> Result<(String, usize), Fault> {
    let mut content = String::new();
    let mut chars = text.char_indices().skip(1).peekable();
    while let Some((offset, c)) = chars.next() {
        if c == quote && chars.next_if(|(_, next)| *next == quote).is_none() {
            return Ok((content, offset + 1));
        }
        content.push(c);
    }
    Err(format!("this {quote} is not closed").into())
}

/// Reads `E'…'`, a string with backslash escapes.
fn escaped(text: &str) -> Found {
    let mut content = String::new();
    let mut chars = text.char_indices().skip(2).peekable();
    while let Some((offset, c)) = chars.next() {
        content.push(match c {
            '\'' if chars.next_if(|(_, next)| *next == '\'').is_none() => {
                return Ok((Token::SingleQuotedString(content), offset + 1));
            }
            '\\' => match chars.next().map(|(_, c)| c) {
                Some('n') => '\n',
                Some('r') => '\r',
                Some('t') => '\t',
                Some('b') => '\u{8}',
                Some('f') => '\u{c}',
                Some(c @ ('0'..='7' | 'x' | 'u' | 'U')) => {
                    return Err(SqlState::Unsupported
                        .fault(format!("the escape \\{c} is not supported: use CHR(code)")));
                }
                Some(other) => other,
                None => break,
            },
            other => other,
        });
    }
    Err("this ' is not closed".into())
}

/// Reads a number such as `7`, `7.5` or `1e-9`. The standard dialect also has `.5`, `7.` and `1_000`.
fn number(text: &str, standard_syntax: bool) -> (Token, usize) {
    let bytes = text.as_bytes();
    let is_digit = |at: usize| bytes.get(at).is_some_and(u8::is_ascii_digit);
    let digits = |from: usize| {
        let is_separator =
            |at: usize| standard_syntax && at > from && bytes.get(at) == Some(&b'_') && is_digit(at + 1);
        (from..text.len()).find(|at| !is_digit(*at) && !is_separator(*at)).unwrap_or(text.len())
    };
    let mut end = digits(0);
    if text[end..].starts_with('.') && (standard_syntax || is_digit(end + 1)) {
        end = digits(end + 1);
    }
    if text[end..].starts_with(['e', 'E']) {
        let exponent = end + 1 + usize::from(text[end + 1..].starts_with(['+', '-']));
        if is_digit(exponent) {
            end = digits(exponent);
        }
    }
    (Token::Number(text[..end].replace('_', ""), false), end)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shown(text: &str, standard_syntax: bool) -> String {
        let (tokens, source) = tokens(text, standard_syntax).unwrap();
        (0..tokens.len() - 1).map(|token| source.token(token)).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn comments_are_skipped_and_strings_kept() {
        let text = "a // b\n-- c\n/* d\n*/ 'it''s /* no */ -- comment' \"E \"\"f\"\"\" /**/ `g` E'\\'\\n'";
        let expected = [
            Token::make_word("a", None),
            Token::SingleQuotedString("it's /* no */ -- comment".into()),
            Token::make_word("E \"f\"", Some('"')),
            Token::make_word("g", Some('`')),
            Token::SingleQuotedString("'\n".into()),
            Token::EOF,
        ];
        let found: Vec<Token> = tokens(text, true).unwrap().0.into_iter().map(|token| token.token).collect();
        assert_eq!(found, expected);
    }

    #[test]
    fn a_carriage_return_ends_a_comment_in_the_standard_dialect() {
        let text = "a -- b\rWHERE c // d\r\ne";
        assert_eq!(shown(text, true), "a WHERE c e");
        assert_eq!(shown(text, false), "a e");
    }

    #[test]
    fn errors_identify_pasted_characters() {
        let refused = |text: &str| tokens(text, true).unwrap_err().text;
        assert_eq!(refused("a\u{200b}"), "unexpected character U+200B");
        assert_eq!(refused("\u{1b}[0m"), "unexpected character U+001B");
        assert_eq!(refused("2 – 1"), "unexpected character –: write - for a minus sign and -- for a comment");
    }

    #[test]
    fn tokens_need_no_spaces() {
        for standard_syntax in [false, true] {
            assert_eq!(shown("select*from s;", standard_syntax), "select * from s ;");
            assert_eq!(shown("a->>'b'::INTEGER-1.5e3", standard_syntax), "a ->> 'b' :: INTEGER - 1.5e3");
            assert_eq!(shown("a[1:2].b<-1 1e", standard_syntax), "a [ 1 : 2 ] . b < - 1 1 e");
            assert_eq!(shown("größe<>@key", standard_syntax), "größe <> @key");
        }
        assert_eq!(shown("a||.5+1_000*7.>$1", true), "a || .5 + 1_000 * 7. > $1");
    }

    #[test]
    fn errors_name_line_and_column() {
        let refused = |text: &str| tokens(text, true).unwrap_err().to_string();
        assert_eq!(refused("a\n ü 'b"), "Parse exception at <line 2, column 4>: this ' is not closed");
        assert_eq!(refused("a /* b"), "Parse exception at <line 1, column 3>: this comment is not closed");
        assert_eq!(refused("a \\ b"), "Parse exception at <line 1, column 3>: unexpected character \\");
        assert_eq!(
            refused(&"a".repeat(MAX_BYTES + 1)),
            "Parse exception: the text has 1048577 bytes, but the limit is 1048576"
        );
    }
}
