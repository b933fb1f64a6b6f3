//! Recognises the statements that change rows, and finds their target.

use super::options::with_option;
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

/// Returns the warning for a statement that has returned record ids, if it is an `UPDATE` or `DELETE` without the
/// option `WAIT`.
pub fn unknown_outcome_warning(sql: &str) -> Option<&'static str> {
    let is_change = code(sql).next().is_some_and(|verb| verb.is("UPDATE") || verb.is("DELETE"));
    (is_change && with_option(sql, "WAIT", "TRUE") != sql).then_some(
        "the change is stored, but its outcome is unknown: it has no effect if its row is missing, its condition is false or \
         an expression fails; add WITH (WAIT = TRUE) for the row count or the error, or WITH (WAIT = FALSE) to accept that",
    )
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
    fn only_an_update_or_deletion_that_has_not_chosen_to_wait_has_a_warning() {
        for (sql, warns) in [
            ("update t SET wait = 1 WHERE k = 1;", true),
            ("DELETE FROM t WHERE k = 1", true),
            ("DELETE FROM t WHERE k = 1 WITH (wait = false);", false),
            ("INSERT INTO t VALUES (1)", false),
        ] {
            assert_eq!(unknown_outcome_warning(sql).is_some(), warns, "{sql}");
        }
    }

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
