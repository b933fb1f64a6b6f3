//! The schema `public`, which has all resources. `public.t` is `t`.

use super::cursor::Cursor;
use super::with_cursor;
use hstream_query::engine::Rules;
use sqlparser::tokenizer::Token;

/// Whether the text of a token names the schema.
pub(crate) fn is_public(token: &str) -> bool {
    token.eq_ignore_ascii_case("public") || matches!(token, "\"public\"" | "`public`")
}

/// Whether a statement has the schema before the name of a resource.
pub(crate) fn is_named_in(text: &str) -> bool {
    let count = |signed_quantifiers| {
        with_cursor(text, Rules { signed_quantifiers, ..Rules::LATEST }, |cursor, _| {
            if cursor.table_statement(|_| false)?.is_none() {
                cursor.statement()?;
            }
            Ok(cursor.schemas)
        })
    };
    count(false).or_else(|_| count(true)).is_ok_and(|count| count > 0)
}

impl Cursor<'_> {
    /// Consumes `public.` if a name follows.
    pub(super) fn take_schema(&mut self) {
        if self.has_standard_syntax()
            && is_public(self.source.token(self.at()))
            && matches!((self.peek(1), self.peek(2)), (Token::Period, Token::Word(_)))
        {
            self.schemas += 1;
            self.skip(2);
        }
    }
}
