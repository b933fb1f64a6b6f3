//! Splits text into tokens and statements. It adds PostgreSQL's nested comments and `$tag$` strings to the shared
//! tokens.

use crate::error::{Error, Result, code};
use hstreamdb_proto::parse::sql::TokenKind;

/// The maximum number of statements in one message.
const MAX_STATEMENTS: usize = 65_536;

#[derive(Debug, Clone, Copy)]
pub(super) struct Token<'a> {
    pub kind: TokenKind,
    /// Empty at the end of the input.
    pub text: &'a str,
    pub start: usize,
    /// Whether the input ends before the token is closed.
    pub is_open: bool,
}

impl<'a> Token<'a> {
    /// Returns the first token from `start` on that is neither whitespace nor a closed comment.
    pub(super) fn at(input: &'a str, mut start: usize) -> Token<'a> {
        loop {
            let rest = &input[start..];
            let (kind, length) = match (dollar_tag(rest), TokenKind::of(rest)) {
                (Some(tag), _) => {
                    (TokenKind::DollarText, rest[tag.len()..].find(tag).map(|end| end + 2 * tag.len()))
                }
                (_, (kind @ TokenKind::BlockComment, _)) => (kind, comment_length(rest)),
                (_, (kind, sign)) => (kind, kind.end(&rest[sign..]).map(|end| sign + end)),
            };
            let text = &rest[..length.unwrap_or(rest.len())];
            if length.is_none() || !kind.is_idle() {
                return Token { kind, text, start, is_open: length.is_none() };
            }
            start += text.len();
        }
    }

    pub(super) fn end(self) -> usize {
        self.start + self.text.len()
    }

    pub(super) fn is(self, word: &str) -> bool {
        self.text.eq_ignore_ascii_case(word)
    }

    pub(super) fn is_number(self) -> bool {
        self.text.starts_with(|first: char| first.is_ascii_digit())
    }

    /// The token as a name. Without quotes, it is folded to lower case.
    pub(super) fn name(self) -> Option<String> {
        match self.kind {
            TokenKind::Word if !self.is_number() => Some(self.text.to_ascii_lowercase()),
            TokenKind::Quoted('"') if self.text.len() > 2 => Some(self.inside(1, 1)?.replace("\"\"", "\"")),
            _ => None,
        }
    }

    /// The value of a valid string constant.
    pub(super) fn string(self) -> Option<String> {
        match self.kind {
            TokenKind::Text => Some(self.inside(1, 1)?.replace("''", "'")),
            TokenKind::EscapedText => unescape(self.inside(2, 1)?),
            TokenKind::DollarText => {
                let tag = dollar_tag(self.text)?.len();
                self.inside(tag, tag).map(str::to_owned)
            }
            _ => None,
        }
    }

    fn inside(self, opening: usize, closing: usize) -> Option<&'a str> {
        self.text.get(opening..self.text.len() - closing).filter(|_| !self.is_open)
    }

    /// The syntax error at this token.
    pub(super) fn unexpected(self) -> Error {
        let problem = match self.kind {
            _ if !self.is_open => "syntax error",
            TokenKind::BlockComment => "unterminated /* comment",
            TokenKind::Quoted(_) => "unterminated quoted identifier",
            _ => "unterminated quoted string",
        };
        let message = match self.text {
            "" => format!("{problem} at end of input"),
            text => format!("{problem} at or near \"{text:.60}\""),
        };
        Error::new(code::SYNTAX_ERROR, message).at(self.start)
    }
}

/// Quotes a name, so that it is not folded.
pub(super) fn quoted(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}

/// The `$$` or `$tag$` at the start of a text.
fn dollar_tag(text: &str) -> Option<&str> {
    let rest =
        text.strip_prefix('$').filter(|rest| !rest.starts_with(|first: char| first.is_ascii_digit()))?;
    let length = rest.find(|letter: char| !letter.is_alphanumeric() && letter != '_')?;
    rest[length..].starts_with('$').then(|| &text[..length + 2])
}

fn comment_length(text: &str) -> Option<usize> {
    let mut depth = 1_usize;
    let mut end = 2;
    while depth > 0 {
        (depth, end) = match text.as_bytes().get(end..end + 2)? {
            b"/*" => (depth + 1, end + 2),
            b"*/" => (depth - 1, end + 2),
            _ => (depth, end + 1),
        };
    }
    Some(end)
}

/// Resolves the escapes inside `E'…'`.
fn unescape(mut rest: &str) -> Option<String> {
    let mut bytes = Vec::new();
    // The first of two quotes escapes the second.
    while let Some((plain, escape)) = rest.split_once(['\\', '\'']) {
        bytes.extend(plain.bytes());
        let letter = escape.chars().next()?;
        rest = &escape[letter.len_utf8()..];
        let character = match letter {
            'b' => '\u{8}',
            'f' => '\u{c}',
            'n' => '\n',
            'r' => '\r',
            't' => '\t',
            'u' | 'U' => {
                let digits;
                (digits, rest) = rest.split_at_checked(if letter == 'u' { 4 } else { 8 })?;
                char::from_u32(u32::from_str_radix(digits, 16).ok()?)?
            }
            'x' | '0'..='7' => {
                let (digits, radix, most) = if letter == 'x' { (rest, 16, 2) } else { (escape, 8, 3) };
                let length = digits.chars().take(most).take_while(|digit| digit.is_digit(radix)).count();
                bytes.push(u8::from_str_radix(&digits[..length], radix).ok()?);
                rest = &digits[length..];
                continue;
            }
            other => other,
        };
        bytes.extend(character.encode_utf8(&mut [0; 4]).bytes());
    }
    bytes.extend(rest.bytes());
    String::from_utf8(bytes).ok().filter(|text| !text.contains('\0'))
}

/// Returns the statements of a message with their byte offsets, without semicolons and surrounding comments.
pub(crate) fn split(text: &str) -> Result<Vec<(usize, &str)>> {
    let mut statements = Vec::new();
    let mut first = None;
    let mut end = 0;
    while statements.len() <= MAX_STATEMENTS {
        let token = Token::at(text, end);
        match token.text {
            _ if token.is_open => return Err(token.unexpected()),
            "" if first.is_none() => return Ok(statements),
            "" | ";" => statements.extend(first.take().map(|start| (start, &text[start..end]))),
            _ => first = first.or(Some(token.start)),
        }
        end = token.end();
    }
    let message =
        format!("the message has more than {MAX_STATEMENTS} statements: send them in several messages");
    Err(Error::new(code::PROGRAM_LIMIT_EXCEEDED, message))
}
