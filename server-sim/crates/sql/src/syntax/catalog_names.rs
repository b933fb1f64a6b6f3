//! Recognises the relations of PostgreSQL's catalog in `FROM`.

use super::cursor::Cursor;
use crate::catalog::objects::{INFORMATION_SCHEMA, PG_CATALOG, declared, table_function, yields};
use hstream_query::engine::{Relation, SqlError};
use hstreamdb_proto::sql_error::SqlState;
use sqlparser::tokenizer::Token;

impl Cursor<'_> {
    fn folded_word(&self, ahead: usize) -> Option<String> {
        let Token::Word(word) = self.peek(ahead) else { return None };
        Some(if word.quote_style.is_some() { word.value.clone() } else { word.value.to_ascii_lowercase() })
    }

    /// Consumes the name of a catalog relation. As in PostgreSQL, `pg_catalog` is searched before `public`, except
    /// for a name in backticks that [`yields`].
    pub(super) fn catalog_relation(&mut self) -> Result<Option<&'static Relation>, SqlError> {
        let Some(first) = self.rules.session.catalog.then(|| self.folded_word(0)).flatten() else {
            return Ok(None);
        };
        if (self.peek(1), self.peek(2)) == (&Token::LParen, &Token::RParen)
            && let Some(function) = table_function(&first)
        {
            self.skip(3);
            return Ok(Some(&function.relation));
        } else if self.source.token(self.at()).starts_with('`') && yields(&first) {
            return Ok(None);
        }
        let has_schema = *self.peek(1) == Token::Period;
        let found = match self.folded_word(2) {
            _ if !has_schema => declared(PG_CATALOG, &first),
            Some(name) if first == PG_CATALOG || first == INFORMATION_SCHEMA => {
                let missing = || {
                    self.refused(
                        SqlState::UndefinedTable.fault(format!("there is no relation {first}.{name:.100}")),
                    )
                };
                Some(declared(&first, &name).ok_or_else(missing)?)
            }
            _ => None,
        };
        let Some(found) = found else { return Ok(None) };
        self.schemas += usize::from(has_schema);
        self.skip(if has_schema { 3 } else { 1 });
        Ok(Some(&found.relation))
    }
}
