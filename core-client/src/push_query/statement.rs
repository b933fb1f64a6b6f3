//! Prepares the SQL of a push query for the server, and maps error positions back to the user's text.

use crate::{
    error::{Error, ErrorKind, Result},
    spelling,
};
use hstreamdb_proto::parse::sql::{StatementKind, Token, code, sets_option, without_comments};

/// A `SELECT` that can follow `CREATE STREAM … AS`. Every remaining character keeps its original line and
/// column.
#[derive(Debug, Clone)]
pub(super) struct Statement {
    select: String,
    emits_changes: bool,
}

impl Statement {
    /// Accepts a `SELECT`, with or without `EMIT CHANGES` and a semicolon. The server does all further
    /// validation.
    ///
    /// # Errors
    /// `InvalidArgument` if the text is empty or another kind of statement.
    pub fn read(sql: &str) -> Result<Self> {
        let text = without_comments(sql);
        let tokens: Vec<Token<'_>> = code(&text).collect();
        if !StatementKind::of(&text).is_query() {
            return Err(no_select(tokens.first().map(|first| first.text)));
        }
        let is = |token: Option<&Token<'_>>, keyword| token.is_some_and(|token| token.is(keyword));
        // Only a limit, options and the semicolon can follow `EMIT CHANGES`.
        let emit = tokens.windows(2).rposition(|pair| is(pair.first(), "EMIT") && is(pair.last(), "CHANGES"));
        let emit = emit.filter(|emit| {
            let next = tokens.get(emit + 2);
            next.is_none() || is(next, ";") || is(next, "WITH") || is(next, "LIMIT")
        });
        let has_end = is(tokens.last(), ";");
        // Servers with `LIMIT` need `EMIT CHANGES` beside it. Other servers refuse the statement anyway.
        let is_count =
            |word: &str| word.starts_with(|first: char| first.is_ascii_digit() || "$?:".contains(first));
        let has_limit = tokens
            .windows(2)
            .any(|pair| is(pair.first(), "LIMIT") && pair.last().is_some_and(|count| is_count(count.text)));
        let mut select = text.clone();
        if let Some(emit) = emit.filter(|_| !has_limit)
            && let (Some(first), Some(last)) = (tokens.get(emit), tokens.get(emit + 1))
        {
            let clause = first.start..last.start + last.text.len();
            select.replace_range(clause.clone(), &" ".repeat(clause.len()));
        }
        if !has_end {
            select.truncate(select.trim_end().len());
            select.push(';');
        }
        Ok(Statement { select, emits_changes: emit.is_some() })
    }

    /// Whether the user's text has `EMIT CHANGES`.
    pub fn emits_changes(&self) -> bool {
        self.emits_changes
    }

    /// Whether the text shows that its author expects a push query.
    pub fn asks_to_follow(&self) -> bool {
        self.emits_changes
            || code(&self.select).any(|token| token.is("EMIT"))
            || sets_option(&self.select, "START")
    }

    /// Whether the outermost `SELECT` has a `LIMIT`.
    pub fn has_limit(&self) -> bool {
        let mut depth = 0;
        code(&self.select).any(|token| {
            depth += i32::from(token.is("(")) - i32::from(token.is(")"));
            depth == 0 && token.is("LIMIT")
        })
    }

    /// The `SELECT` alone.
    pub fn select(&self) -> &str {
        &self.select
    }

    /// Returns the `CREATE STREAM` statement that writes the results to `stream`.
    pub fn filling(&self, stream: &str) -> String {
        format!("{}{}", opening(stream), self.select)
    }

    /// Maps the position in a server error for [`filling`](Self::filling) back to the user's text.
    pub fn adjust_position(error: Error, stream: &str) -> Error {
        let before = opening(stream).len();
        match error.position() {
            Some((1, column)) => error.with_position((1, column.saturating_sub(before).max(1))),
            _ => error,
        }
    }
}

/// Returns the prefix that precedes the user's text.
fn opening(stream: &str) -> String {
    format!("CREATE STREAM {stream} AS ")
}

fn no_select(first: Option<&str>) -> Error {
    let found = match first {
        Some(word) => format!("it begins with {}", word.chars().take(40).collect::<String>()),
        None => "the text is empty".to_owned(),
    };
    let advice = spelling::advice("[; {execute} runs other statements]");
    Error::new(ErrorKind::InvalidArgument, "query")
        .with_message(format!("{found}, and a query must be a SELECT{advice}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use hstreamdb_proto::{api::ErrorCode, error_body::ErrorBody};
    use tonic::Status;

    fn sent(sql: &str) -> String {
        let text = Statement::read(sql).unwrap().filling("s");
        text.strip_prefix("CREATE STREAM s AS ").unwrap().to_owned()
    }

    #[test]
    fn emit_changes_is_removed_and_a_semicolon_is_added() {
        for (sql, expected) in [
            ("SELECT a FROM s", "SELECT a FROM s;"),
            ("SELECT a FROM s;", "SELECT a FROM s;"),
            ("select a FROM s emit Changes\n", "select a FROM s;"),
            ("SELECT a FROM s EMIT CHANGES ; ", "SELECT a FROM s              ; "),
            (
                "SELECT a FROM s EMIT CHANGES WITH (START = EARLIEST)",
                "SELECT a FROM s              WITH (START = EARLIEST);",
            ),
            ("SELECT `a--b` FROM s EMIT CHANGES LIMIT 3", "SELECT `a--b` FROM s EMIT CHANGES LIMIT 3;"),
            // The same words elsewhere in the statement are kept.
            ("SELECT 'EMIT CHANGES' FROM s", "SELECT 'EMIT CHANGES' FROM s;"),
            ("SELECT emit, changes FROM s", "SELECT emit, changes FROM s;"),
            ("SELECT a FROM s EMIT FINAL;", "SELECT a FROM s EMIT FINAL;"),
            ("SELECT a FROM s EMIT CHANGES, b", "SELECT a FROM s EMIT CHANGES, b;"),
        ] {
            assert_eq!(sent(sql), expected, "{sql}");
        }
    }

    #[test]
    fn comments_are_blanked_and_strings_are_kept() {
        assert_eq!(
            sent("-- ü\n/* a\nb */ SELECT 'it''s -- /* no */' // c; EMIT"),
            "    \n    \n     SELECT 'it''s -- /* no */';"
        );
        assert_eq!(sent("SELECT \"a // b\", c FROM s -- ;"), "SELECT \"a // b\", c FROM s;");
        assert_eq!(sent("SELECT a /**/ FROM s /*/ EMIT */;"), "SELECT a      FROM s            ;");
    }

    #[test]
    fn unterminated_tokens_are_sent_unchanged() {
        for sql in ["SELECT 'a FROM s EMIT CHANGES", "SELECT a /* FROM s", "SELECT \"ü"] {
            assert_eq!(sent(sql), format!("{sql};"));
        }
    }

    #[test]
    fn non_select_statements_are_refused_with_a_hint() {
        for (sql, found) in [
            ("SHOW STREAMS;", "it begins with SHOW"),
            (" // nothing\n", "the text is empty"),
            ("'SELECT'", "it begins with 'SELECT'"),
            ("selects", "it begins with selects"),
        ] {
            let error = Statement::read(sql).unwrap_err();
            assert_eq!(error.kind(), ErrorKind::InvalidArgument);
            let expected = format!("{found}, and a query must be a SELECT; execute runs other statements");
            assert_eq!(error.message(), expected);
        }
    }

    #[test]
    fn error_positions_refer_to_the_original_statement() {
        let placed = |line: usize, column: usize| {
            let said = format!("Parse exception at <line {line}, column {column}>: no <line 1, column 99>");
            let body = ErrorBody::new(ErrorCode::QueryInvalidSql, "InvalidQuerySql", said).to_json();
            let error = Error::from_status("query", &Status::invalid_argument(body));
            Statement::adjust_position(error, "s").extra().unwrap().as_str().unwrap().to_owned()
        };
        let before = "CREATE STREAM s AS ".len();
        assert_eq!(placed(1, before + 8), "Parse exception at <line 1, column 8>: no <line 1, column 99>");
        assert_eq!(placed(2, 30), "Parse exception at <line 2, column 30>: no <line 1, column 99>");
        assert_eq!(placed(1, 3), "Parse exception at <line 1, column 1>: no <line 1, column 99>");
    }
}
