//! Finds the names that a statement reads.

use super::row_change::relation_name;
use super::token::{Token, code};

/// The functions whose first argument is a source.
const WINDOWS: &[&str] = &["TUMBLE", "HOP", "SESSION", "SLIDING"];
const AFTER_SOURCES: &[&str] =
    &["WHERE", "GROUP", "HAVING", "WINDOW", "ORDER", "RETURNING", "SET", "VALUES", "WITH"];

/// The position within one level of parentheses.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Clause {
    /// `FROM` belongs to a function here, as in `EXTRACT`.
    Expression,
    Statement,
    BeforeSource,
    AfterSource,
    /// Before the name of a named query.
    BeforeName,
    AfterName,
}

/// Returns the names in all `FROM` clauses. Named queries and functions that give rows are left out.
pub fn sources(sql: &str) -> Vec<String> {
    use Clause::{AfterName, AfterSource, BeforeName, BeforeSource, Expression, Statement};
    let mut names = Vec::new();
    let mut outer = Vec::new();
    let mut clause = Expression;
    let mut tokens = code(sql).peekable();
    let mut follows_distinct = false;
    // Within its own text, the name of a query still means a source.
    let mut unfinished = Vec::new();
    let mut named = Vec::new();
    while let Some(token) = tokens.next() {
        let is = |words: &[&str]| words.iter().any(|word| token.is(word));
        let precedes = |next: Option<&Token<'_>>, symbol| next.is_some_and(|next| next.is(symbol));
        let is_call = precedes(tokens.peek(), "(");
        clause = match clause {
            BeforeSource if is(&["("]) => {
                outer.push(AfterSource);
                BeforeSource
            }
            _ if is(&["("]) => {
                outer.push(clause);
                Expression
            }
            _ if is(&[")"]) => {
                if outer.last() == Some(&AfterName) && !precedes(tokens.peek(), "AS") {
                    named.extend(unfinished.pop());
                }
                outer.pop().unwrap_or(Expression)
            }
            Expression | BeforeSource if is(&["WITH"]) && !is_call && !precedes(tokens.peek(), "TIME") => {
                BeforeName
            }
            AfterName if is(&[","]) => BeforeName,
            BeforeName => {
                unfinished.extend(token.name());
                AfterName
            }
            _ if is(&["SELECT", "UPDATE", "DELETE"]) => Statement,
            Statement if is(&["FROM"]) && !follows_distinct => BeforeSource,
            BeforeSource | AfterSource if is(AFTER_SOURCES) => Statement,
            AfterSource if is(&[",", "JOIN"]) || is(&["USING"]) && !is_call => BeforeSource,
            BeforeSource if is(&["LATERAL", "ONLY"]) => BeforeSource,
            BeforeSource if is_call && is(WINDOWS) => {
                tokens.next();
                tokens.next_if(|token| token.is("TABLE"));
                names.extend(relation_name(&mut tokens));
                outer.push(AfterSource);
                Expression
            }
            BeforeSource if is_call => AfterSource,
            BeforeSource => {
                let name = if precedes(tokens.peek(), ".") { tokens.nth(1) } else { Some(token) };
                names.extend(name.and_then(|name| name.name()).filter(|name| !named.contains(name)));
                AfterSource
            }
            unchanged => unchanged,
        };
        follows_distinct = token.is("DISTINCT");
    }
    names
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_names_in_from_clauses_are_sources() {
        for (sql, expected) in [
            ("SELECT a, EXTRACT(DAY FROM b), c IS DISTINCT FROM d FROM s ORDER BY a, b", "s"),
            ("SELECT * FROM public.t x, (u JOIN \"v-1\" USING (a, b)), (SELECT a, b FROM w) y", "t u v-1 w"),
            ("SELECT a FROM TUMBLE(s, INTERVAL 1 DAY) JOIN t ON f(a, b) WITH (A = 1, B = 2)", "s t"),
            ("DELETE FROM t USING u WHERE a IN (SELECT a FROM s) RETURNING a, b", "t u s"),
            ("WITH s (a) AS (SELECT a FROM s), c AS (SELECT 1) SELECT * FROM s, c, UNNEST(a)", "s"),
            ("CREATE SOURCE CONNECTOR c FROM mysql", ""),
            (")) SELECT FROM", ""),
        ] {
            assert_eq!(sources(sql).join(" "), expected, "{sql}");
        }
    }
}
