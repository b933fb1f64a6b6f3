//! Classifies a statement by its leading keywords.

use super::token::{Token, code};

/// The kind of a statement. The statement can still be invalid.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum StatementKind {
    /// A `SELECT`, also in parentheses or after `WITH`.
    Select,
    /// `WITH` or `(` that does not lead to a `SELECT`, as in `WITH t AS (…) INSERT …`. It counts as a write.
    MalformedSelect,
    /// `SHOW`, `LIST`, `DESCRIBE`, `DESC` or `EXPLAIN`.
    Inspect,
    /// An `INSERT`.
    Insert,
    /// Any other statement. It counts as a write.
    Other,
    /// Only whitespace and comments.
    Empty,
}

impl StatementKind {
    /// Returns the kind of the statement at the start of the text.
    pub fn of(sql: &str) -> StatementKind {
        let Some(first) = code(sql).next() else { return StatementKind::Empty };
        if starts_query(&first) {
            if leads_to_select(code(sql)) { StatementKind::Select } else { StatementKind::MalformedSelect }
        } else if ["SHOW", "LIST", "DESCRIBE", "DESC", "EXPLAIN"].iter().any(|keyword| first.is(keyword)) {
            StatementKind::Inspect
        } else if first.is("INSERT") {
            StatementKind::Insert
        } else {
            StatementKind::Other
        }
    }

    /// Whether the statement belongs in a call that runs queries. The server names the error in a malformed one.
    pub fn is_query(self) -> bool {
        matches!(self, StatementKind::Select | StatementKind::MalformedSelect)
    }
}

/// Whether a statement has no side effects in any dialect, so that it can be repeated.
pub fn is_read(sql: &str) -> bool {
    use StatementKind::{Empty, Inspect, Select};
    // In the first dialect, a carriage return does not end a comment.
    let in_first_dialect = || StatementKind::of(&sql.replace('\r', " "));
    matches!(StatementKind::of(sql), Select | Inspect)
        && matches!(in_first_dialect(), Select | Inspect | Empty)
}

fn starts_query(token: &Token<'_>) -> bool {
    token.is("SELECT") || token.is("WITH") || token.is("(")
}

/// Whether `SELECT` follows the leading parentheses and `WITH` clauses.
fn leads_to_select<'a>(mut tokens: impl Iterator<Item = Token<'a>>) -> bool {
    let mut next = tokens.next();
    while let Some(token) = next {
        next = match token {
            _ if token.is("(") => tokens.next(),
            _ if token.is("WITH") => after_named_queries(&mut tokens),
            _ => return token.is("SELECT"),
        };
    }
    false
}

/// Skips `name [(columns)] AS [[NOT] MATERIALIZED] (query), …` and returns the next token. Returns `None` if the text
/// ends, or a name stands for something other than a query.
fn after_named_queries<'a>(tokens: &mut impl Iterator<Item = Token<'a>>) -> Option<Token<'a>> {
    loop {
        tokens.find(|token| token.is("AS"))?;
        tokens.find(|token| token.is("("))?;
        let first = tokens.next().filter(|first| starts_query(first) || first.is("VALUES"))?;
        let mut depth = 1 + usize::from(first.is("("));
        while depth > 0 {
            match tokens.next()?.text {
                "(" => depth += 1,
                ")" => depth -= 1,
                _ => {}
            }
        }
        let next = tokens.next()?;
        if !next.is(",") {
            return Some(next);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{StatementKind::*, *};

    #[test]
    fn leading_keywords_decide_the_kind() {
        for (sql, kind) in [
            ("select 1", Select),
            ("\u{feff}-- DROP\r/* ( */ SELECT 1", Select),
            ("((SELECT a FROM s)) UNION (SELECT 1)", Select),
            ("with t AS (SELECT ')') SELECT * FROM t", Select),
            ("WITH t (a) AS NOT MATERIALIZED (VALUES (1)), insert AS ((SELECT 1)) (SELECT 2)", Select),
            ("(WITH t AS (WITH u AS (SELECT 1) SELECT * FROM u) SELECT * FROM t)", Select),
            ("WITH t AS (SELECT 1) INSERT INTO s SELECT * FROM t", MalformedSelect),
            ("WITH t AS (DELETE FROM s RETURNING *) SELECT * FROM t", MalformedSelect),
            ("WITH t AS (SELECT 1", MalformedSelect),
            ("(DROP STREAM s)", MalformedSelect),
            (" /* INSERT */ SHOW STREAMS;", Inspect),
            ("LIST STREAMS", Inspect),
            ("Describe s", Inspect),
            ("// x\nEXPLAIN INSERT INTO s SELECT a FROM t", Inspect),
            ("INSERT INTO s WITH t AS (SELECT 1) SELECT * FROM t", Insert),
            ("CREATE VIEW v AS (SELECT 1)", Other),
            ("/* SELECT */ DROP STREAM s", Other),
            ("'SELECT'", Other),
            ("SELECTS", Other),
            ("/* SELECT", Other),
            (" -- SELECT", Empty),
        ] {
            assert_eq!(StatementKind::of(sql), kind, "{sql}");
            assert_eq!(is_read(sql), matches!(kind, Select | Inspect), "{sql}");
        }
    }

    #[test]
    fn a_write_of_the_first_dialect_is_not_a_read() {
        assert!(!is_read("-- a\rSELECT 1\nDROP STREAM s"));
        assert!(is_read("-- a\r\nSELECT a\r\nFROM s"));
    }
}
