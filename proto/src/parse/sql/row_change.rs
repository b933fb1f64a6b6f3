//! Recognises the statements that change rows, and finds their target.

use super::token::{Token, code};

/// An `INSERT`, `UPDATE`, `DELETE` or `TRUNCATE`. The statement can still be invalid.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RowChange {
    /// The table or stream, without `public.`.
    pub target: String,
    /// Whether it is an `INSERT` without a query, `RETURNING` or options, so that its work is proportional to its text.
    pub is_plain_insert: bool,
}

impl RowChange {
    /// Returns `None` for any other statement.
    pub fn of(sql: &str) -> Option<RowChange> {
        let mut tokens = code(sql).peekable();
        let verb = tokens.next()?;
        let verbs = [("INSERT", "INTO"), ("UPDATE", "ONLY"), ("DELETE", "FROM"), ("TRUNCATE", "TABLE")];
        let (_, keyword) = verbs.iter().find(|(word, _)| verb.is(word))?;
        tokens.next_if(|token| token.is(keyword));
        let target = relation_name(&mut tokens)?;
        let is_plain_insert = verb.is("INSERT")
            && !tokens.any(|token| ["SELECT", "RETURNING", "WITH"].iter().any(|word| token.is(word)));
        Some(RowChange { target, is_plain_insert })
    }
}

/// Reads the name of a stream, table or view, and drops its schema.
pub fn relation_name<'a>(
    tokens: &mut std::iter::Peekable<impl Iterator<Item = Token<'a>>>,
) -> Option<String> {
    let first = tokens.next()?.name()?;
    match tokens.next_if(|token| token.is(".")) {
        Some(_) => tokens.next()?.name(),
        None => Some(first),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_target_of_a_change_has_no_quotes_and_no_schema() {
        for (sql, expected) in [
            ("insert into t (a) values ('RETURNING')", Some(("t", true))),
            ("INSERT INTO t VALUES (1) WITH (WAIT = TRUE)", Some(("t", false))),
            ("INSERT INTO public.t VALUES (1) RETURNING *", Some(("t", false))),
            ("/* x */ UPDATE \"a-b\" SET a = a + 1", Some(("a-b", false))),
            ("DELETE FROM \"public\" . t WHERE k = ? RETURNING k", Some(("t", false))),
            ("TRUNCATE TABLE public.t", Some(("t", false))),
            ("TRUNCATE public;", Some(("public", false))),
            ("EXPLAIN DELETE FROM t", None),
            ("UPDATE", None),
        ] {
            let change = RowChange::of(sql);
            let found = change.as_ref().map(|found| (&*found.target, found.is_plain_insert));
            assert_eq!(found, expected, "{sql}");
        }
    }
}
