//! Splits input into statements and inspects them.

use hstreamdb_proto::parse::sql::{StatementKind, Token, TokenKind, code, relation_name};
use std::sync::Arc;

/// Maximum size of a statement. The servers' limit is lower.
const MAX_BYTES: usize = 4 << 20;

/// One statement.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Statement {
    /// The text without its semicolon.
    pub text: String,
    /// Starting line and column in the input, both from 1. Columns count characters.
    pub line: usize,
    pub column: usize,
    /// The name of the input, if it has one.
    pub input: Option<Arc<str>>,
}

impl Statement {
    /// The text to send to the server.
    pub fn sql(&self) -> String {
        format!("{};", self.text)
    }

    /// Whether the statement emits rows until the reader stops or its `LIMIT` is reached.
    pub fn is_push_query(&self) -> bool {
        let words: Vec<Token<'_>> = code(&self.text).collect();
        // `ON` starts `ON WINDOW CLOSE`.
        let is_mode = |token: &Token<'_>| ["CHANGES", "FINAL", "ON"].iter().any(|mode| token.is(mode));
        self.is_select() && words.windows(2).any(|pair| matches!(pair, [a, b] if a.is("EMIT") && is_mode(b)))
    }

    pub fn is_select(&self) -> bool {
        StatementKind::of(&self.text).is_query()
    }

    /// Whether this `CREATE` statement defines a table. `CREATE TABLE … AS` defines a view.
    pub fn creates_table(&self) -> bool {
        let mut head = code(&self.text).take_while(|token| !token.is("AS"));
        head.any(|token| token.is("TABLE")) && head.any(|token| token.is("("))
    }

    /// The noun for an `UPDATE` or a `DELETE`.
    pub fn row_change(&self) -> Option<&'static str> {
        let first = code(&self.text).next()?;
        [("UPDATE", "Update"), ("DELETE", "Deletion")]
            .iter()
            .find(|(word, _)| first.is(word))
            .map(|(_, noun)| *noun)
    }

    /// The word for the rows that a change counts. An `INSERT` can add or replace them.
    pub fn effect(&self) -> &'static str {
        match code(&self.text).next() {
            Some(verb) if verb.is("UPDATE") => "updated",
            Some(verb) if verb.is("DELETE") || verb.is("TRUNCATE") => "deleted",
            _ => "written",
        }
    }

    /// The stream or view that it creates or writes into.
    pub fn target(&self) -> Option<String> {
        let behind = code(&self.text)
            .skip_while(|token| !["STREAM", "VIEW", "TABLE", "INTO"].iter().any(|word| token.is(word)));
        let names =
            behind.skip(1).skip_while(|token| ["IF", "NOT", "EXISTS"].iter().any(|word| token.is(word)));
        relation_name(&mut names.peekable())
    }

    /// The column names in the select list, for servers that do not report them. Expressions have no spaces.
    pub fn selected(&self) -> Vec<String> {
        let mut names = Vec::new();
        let mut item: Vec<Token<'_>> = Vec::new();
        let mut depth = 0;
        for token in self.select_list() {
            match token.text {
                "(" | "[" | "{" => depth += 1,
                ")" | "]" | "}" => depth -= 1,
                _ => {}
            }
            let is_operator = matches!(item.as_slice(), [_, .., last] if last.is("DISTINCT"));
            let is_last = depth == 0 && token.is("FROM") && !is_operator;
            if is_last || (depth == 0 && token.text == ",") {
                names.push(name_of(&item));
                item.clear();
            } else {
                item.push(token);
            }
            if is_last {
                break;
            }
        }
        names
    }

    /// The tokens after the first `SELECT` that is outside of a `WITH` clause.
    fn select_list(&self) -> impl Iterator<Item = Token<'_>> {
        let mut depth = 0;
        let tokens = code(&self.text).skip_while(|token| token.text == "(");
        let before = move |token: &Token<'_>| {
            depth += i32::from(token.text == "(") - i32::from(token.text == ")");
            depth > 0 || !token.is("SELECT")
        };
        tokens.skip_while(before).skip(1)
    }
}

/// The name of a select item: its alias, its column name, or its source text.
fn name_of(item: &[Token<'_>]) -> String {
    match item {
        [.., by, name] if by.is("AS") => name.name(),
        [name] => name.name(),
        [_, dot, name] if dot.text == "." => name.name(),
        _ => None,
    }
    .unwrap_or_else(|| item.iter().map(|token| token.text).collect())
}

/// Splits the lines of an input into statements.
#[derive(Debug, Default)]
pub(super) struct Splitter {
    input: Option<Arc<str>>,
    /// The text of the current statement so far.
    text: String,
    /// End offset of its last token, ignoring whitespace and comments.
    code_end: usize,
    /// Its starting line and column.
    position: (usize, usize),
    /// The token that continues from an earlier line, and where it starts.
    open: Option<(TokenKind, usize)>,
    /// Number of lines read.
    lines: usize,
}

impl Splitter {
    pub fn new(input: Option<Arc<str>>) -> Self {
        Splitter { input, ..Splitter::default() }
    }

    /// Adds a line, without its line ending, and returns the statements that end in it.
    ///
    /// # Errors
    /// A statement exceeds the size limit, or the line has code that is a comment in the first dialect.
    pub fn push(&mut self, line: &str) -> Result<Vec<Statement>, String> {
        self.lines += 1;
        let line = format!("{line}\n");
        let mut rest = line.as_str();
        let mut column = 1;
        let mut statements = Vec::new();
        while !rest.is_empty() {
            let (kind, sign, begun) = match self.open.take() {
                Some((kind, begun)) => (kind, 0, begun),
                None => {
                    let (kind, sign) = TokenKind::of(rest);
                    (kind, sign, self.lines)
                }
            };
            let end = kind.end(rest.get(sign..).unwrap_or_default());
            if end.is_none() {
                self.open = Some((kind, begun));
            }
            let end = end.map_or(rest.len(), |end| sign + end);
            let (piece, behind) = rest.split_at_checked(end).unwrap_or((rest, ""));
            if kind == TokenKind::LineComment && code(behind).next().is_some() {
                return Err(self.error_message(&format!(
                    "a carriage return ends the comment in line {} only in SQL dialect 2: replace it with a line feed, or remove it",
                    self.lines
                )));
            }
            if piece == ";" && kind == TokenKind::Symbol {
                statements.extend(self.take());
            } else {
                self.add(kind, piece, column);
            }
            column += piece.chars().count();
            rest = behind;
        }
        if self.text.len() > MAX_BYTES {
            let line = self.position.0;
            let limit = MAX_BYTES >> 20;
            return Err(self.error_message(&format!(
                "the statement that begins in line {line} has no end within {limit} MiB"
            )));
        }
        Ok(statements)
    }

    fn add(&mut self, kind: TokenKind, piece: &str, column: usize) {
        if self.text.is_empty() {
            if kind.is_idle() {
                return;
            }
            self.position = (self.lines, column);
        }
        self.text.push_str(piece);
        if !kind.is_idle() {
            self.code_end = self.text.len();
        }
    }

    /// Takes the current statement, unless it is empty.
    fn take(&mut self) -> Option<Statement> {
        let mut text = std::mem::take(&mut self.text);
        text.truncate(std::mem::take(&mut self.code_end));
        let (line, column) = self.position;
        (!text.is_empty()).then(|| Statement { text, line, column, input: self.input.clone() })
    }

    /// Whether there is no unterminated statement.
    pub fn is_done(&self) -> bool {
        self.text.is_empty() && self.open.is_none()
    }

    /// Returns the last statement, which needs no semicolon.
    ///
    /// # Errors
    /// A quote or a comment is not closed. It may hide statements that were meant to run.
    pub fn finish(mut self) -> Result<Option<Statement>, String> {
        let sign = match self.open {
            Some((TokenKind::Text | TokenKind::EscapedText, line)) => Some(("'".to_owned(), line)),
            Some((TokenKind::DollarText, line)) => Some(("$$".to_owned(), line)),
            Some((TokenKind::Quoted(quote), line)) => Some((quote.to_string(), line)),
            Some((TokenKind::BlockComment, line)) => {
                return Err(
                    self.error_message(&format!("the comment that begins in line {line} is not closed"))
                );
            }
            _ => None,
        };
        match sign {
            Some((quote, line)) => {
                Err(self.error_message(&format!("a {quote} in line {line} is not closed")))
            }
            None => Ok(self.take()),
        }
    }

    fn error_message(&self, reason: &str) -> String {
        match &self.input {
            Some(input) => format!("{input}: {reason}"),
            None => reason.to_owned(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn split(text: &str) -> Result<Vec<Statement>, String> {
        let mut splitter = Splitter::new(Some("a.sql".into()));
        let mut statements = Vec::new();
        for line in text.lines() {
            statements.extend(splitter.push(line)?);
        }
        statements.extend(splitter.finish()?);
        Ok(statements)
    }

    fn one(text: &str) -> Statement {
        split(text).unwrap().remove(0)
    }

    #[test]
    fn semicolons_in_strings_names_and_comments_do_not_split() {
        let text = "/* a; */ SELECT ';''', \"b;\" -- c;\n FROM s // d;\n;;\n;  SHOW STREAMS ; -- e\nDROP VIEW\n\tv -- f";
        let found = split(text).unwrap();
        let texts: Vec<_> = found.iter().map(|found| found.text.as_str()).collect();
        assert_eq!(texts, ["SELECT ';''', \"b;\" -- c;\n FROM s", "SHOW STREAMS", "DROP VIEW\n\tv"]);
        let positions: Vec<_> = found.iter().map(|found| (found.line, found.column)).collect();
        assert_eq!(positions, [(1, 10), (4, 4), (5, 1)]);
        assert_eq!(found[1].sql(), "SHOW STREAMS;");
        assert_eq!(split("\n -- only this\n/* and\nthis */ ;").unwrap(), []);
    }

    #[test]
    fn strings_and_comments_can_span_lines() {
        assert_eq!(one("INSERT 'a;\n''b;\nc' /*\n;*/ ;").text, "INSERT 'a;\n''b;\nc'");
        for (text, says) in [
            ("SHOW STREAMS;\nSELECT 'a;\nb;", "a.sql: a ' in line 2 is not closed"),
            ("SELECT \"a;", "a.sql: a \" in line 1 is not closed"),
            ("SELECT 1\n/* a;\nDROP STREAM s;", "a.sql: the comment that begins in line 2 is not closed"),
        ] {
            assert_eq!(split(text).unwrap_err(), says);
        }
    }

    #[test]
    fn backquotes_and_escaped_strings_hide_semicolons() {
        let first = "SELECT `a;'``b`, E'\\';''\\\n;\\\\', CASE WHEN a = $1 THEN ? END, DATE'\\'";
        let found = split(&format!("{first}; SELECT 1")).unwrap();
        assert_eq!(found.iter().map(|found| found.text.as_str()).collect::<Vec<_>>(), [first, "SELECT 1"]);
        assert_eq!(split("SELECT `a;").unwrap_err(), "a.sql: a ` in line 1 is not closed");
        assert_eq!(split(r"SELECT e'\';").unwrap_err(), "a.sql: a ' in line 1 is not closed");
    }

    #[test]
    fn dollar_quotes_hide_semicolons_quotes_and_comments() {
        let first = "SELECT $$it's; -- a\n/* $1;$$, $$$$, $1";
        let found = split(&format!("{first}; SELECT 1")).unwrap();
        assert_eq!(found.iter().map(|found| found.text.as_str()).collect::<Vec<_>>(), [first, "SELECT 1"]);
        assert_eq!(split("SELECT $$a;").unwrap_err(), "a.sql: a $$ in line 1 is not closed");
    }

    #[test]
    fn oversized_statement_is_refused() {
        let mut splitter = Splitter::default();
        splitter.push("SELECT 'a").unwrap();
        let error = (0..5).find_map(|_| splitter.push(&"a".repeat(1 << 20)).err()).unwrap();
        assert!(error.contains("begins in line 1 "), "{error}");
    }

    #[test]
    fn push_queries_are_distinguished_from_other_selects() {
        assert!(one("select * from s emit /* all */ changes").is_push_query());
        assert!(one("SELECT a FROM s EMIT CHANGES WITH (START = EARLIEST)").is_push_query());
        assert!(one("SELECT a FROM s EMIT CHANGES LIMIT 3").is_push_query());
        assert!(one("SELECT a FROM TUMBLE(s, INTERVAL 1 DAY) GROUP BY a EMIT FINAL").is_push_query());
        assert!(!one("SELECT 'EMIT CHANGES' FROM v").is_push_query());
        assert!(!one("EXPLAIN SELECT a FROM s EMIT CHANGES").is_push_query());
        assert!(one("Select a FROM v").is_select());
        assert!(one("(SELECT a FROM s) UNION ALL (SELECT a FROM t)").is_select());
        assert!(one("with t AS (SELECT a FROM s) SELECT a FROM t EMIT CHANGES").is_push_query());
    }

    #[test]
    fn target_and_selected_columns_are_extracted() {
        assert_eq!(one("create or replace stream \"a b\" as select 1").target().as_deref(), Some("a b"));
        assert_eq!(one("INSERT INTO late SELECT a FROM s").target().as_deref(), Some("late"));
        assert_eq!(one("CREATE VIEW IF NOT EXISTS v AS SELECT 1").target().as_deref(), Some("v"));
        assert_eq!(one("CREATE TABLE `a``b` AS SELECT 1").target().as_deref(), Some("a`b"));
        assert_eq!(one("CREATE MATERIALIZED VIEW v AS SELECT 1").target().as_deref(), Some("v"));
        assert_eq!(one("SELECT a IS DISTINCT FROM b AS c, * FROM s").selected(), ["c", "*"]);
        assert_eq!(one("SHOW STREAMS").target(), None);
        let select = "SELECT line, s.car, COUNT( * ), SUM(a, b) AS \"n m\", a -> 'FROM' FROM s, t";
        assert_eq!(one(select).selected(), ["line", "car", "COUNT(*)", "n m", "a->'FROM'"]);
        assert_eq!(one("SELECT * FROM s").selected(), ["*"]);
        assert_eq!(one("WITH t AS (SELECT a, b FROM s) SELECT b, * FROM t").selected(), ["b", "*"]);
        assert_eq!(one("(SELECT b, a FROM s) UNION (SELECT c, d FROM t)").selected(), ["b", "a"]);
    }
}
