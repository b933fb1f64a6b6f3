//! Compares the clients' tokeniser and their classification of statements with the lexer and the parser.

use super::statement_ast::Statement;
use super::{lexer, with_cursor};
use hstream_query::engine::{self, Action, Dialect};
use hstream_testkit::sample;
use hstreamdb_proto::parse::sql::{self, StatementKind, TokenKind};
use proptest::prelude::*;
use std::fs;
use std::ops::Range;

/// The kinds of statements that `tests/sql` lacks.
const OTHER_STATEMENTS: [&str; 17] = [
    "SHOW CREATE STREAM s",
    "DESCRIBE SELECT a FROM s",
    "DROP STREAM s CASCADE",
    "SHOW STREAMS",
    "SHOW FUNCTIONS",
    "LIST TABLES",
    "DESCRIBE s",
    "DESC VIEW v",
    "CREATE STREAM s",
    "CREATE SINK CONNECTOR c TO postgres WITH (stream = 's')",
    "ALTER STREAM s SET (RETENTION_BYTES = 1)",
    "INSERT INTO s (a) VALUES (1)",
    "DROP STREAM s",
    "TERMINATE QUERY q",
    "PAUSE QUERY q",
    "RESUME CONNECTOR c",
    "WITH t (a) AS MATERIALIZED (VALUES (1)), u AS (SELECT E'\\')', $$)$$, `)`) SELECT * FROM t",
];

/// Each statement is also tested between these texts.
const CONTEXTS: [(&str, &str); 8] = [
    ("", ""),
    ("\u{feff}-- DROP\r/* INSERT */ // '\n", " -- ;"),
    ("(", ")"),
    ("WITH named AS (", ") SELECT * FROM named"),
    ("WITH named AS (SELECT 1) ", ""),
    ("EXPLAIN ", ""),
    ("/* SELECT */ INSERT INTO target ", ""),
    ("CREATE STREAM target AS ", ""),
];

fn statements() -> Vec<String> {
    let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../tests/sql/statements");
    let files = fs::read_dir(folder).unwrap().map(|file| fs::read_to_string(file.unwrap().path()).unwrap());
    let text = files.collect::<Vec<_>>().join("\n");
    let lines = text.lines().filter(|line| !line.is_empty() && !line.starts_with("--"));
    lines.map(|line| line.trim_end_matches(';')).chain(OTHER_STATEMENTS).map(str::to_owned).collect()
}

/// Returns the kind of a statement, or `None` if the parser refuses it.
fn parsed_kind(text: &str, dialect: Dialect) -> Option<StatementKind> {
    let kind_of = |statement| match statement {
        Statement::Select(_) => StatementKind::Select,
        Statement::Explain(..)
        | Statement::DescribeSelect(_)
        | Statement::Plain(Action::ShowCreate(..))
        | Statement::Plain(Action::Describe(..) | Action::ShowFunctions | Action::Show(_)) => {
            StatementKind::Inspect
        }
        Statement::InsertSelect { .. } | Statement::Insert(_) => StatementKind::Insert,
        _ => StatementKind::Other,
    };
    with_cursor(text, engine::Context::new(dialect).rules(), |cursor, _| cursor.statement().map(kind_of)).ok()
}

/// Checks that both tokenisers find the same code, strings and quoted names. They split operators and numbers
/// differently.
fn compare_tokens(text: &str) {
    let Ok((_, source)) = lexer::tokens(text, true) else { return };
    let range_of = |token: sql::Token<'_>| token.start..token.start + token.text.len();
    let found: Vec<Range<usize>> = sql::code(text).map(range_of).collect();
    assert!(found.into_iter().flatten().eq(source.ranges.iter().cloned().flatten()), "{text:?}");
    for token in sql::code(text).filter(|token| !matches!(token.kind, TokenKind::Word | TokenKind::Symbol)) {
        // The lexer takes the `X` of a hexadecimal string as part of it.
        let is_same = |range: &Range<usize>| {
            range.end == range_of(token).end
                && text[range.clone()].trim_start_matches(['x', 'X']) == token.text
        };
        assert!(!token.is_open && source.ranges.iter().any(is_same), "{} in {text:?}", token.text);
    }
}

#[test]
fn clients_classify_statements_like_the_parser() {
    let mut parsed = 0;
    let step = sample::some_or_all(4, 1);
    for (number, statement) in statements().iter().enumerate() {
        for (before, after) in CONTEXTS.iter().skip(number % step).step_by(step) {
            let text = format!("{before}{statement}{after}");
            compare_tokens(&text);
            for kind in [Dialect::FIRST, Dialect::STANDARD]
                .into_iter()
                .filter_map(|dialect| parsed_kind(&text, dialect))
            {
                assert_eq!(StatementKind::of(&text), kind, "{text}");
                assert_eq!(
                    sql::is_read(&text),
                    matches!(kind, StatementKind::Select | StatementKind::Inspect),
                    "{text}"
                );
                parsed += 1;
            }
        }
    }
    assert!(parsed > 2500 / step, "only {parsed} statements were parsed");
    for statement in OTHER_STATEMENTS {
        assert!(parsed_kind(statement, Dialect::STANDARD).is_some(), "{statement}");
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: sample::some_or_all(400, 2000), ..sample::seeded() })]

    #[test]
    fn clients_find_the_strings_and_comments_of_the_lexer(text in "(a|ü| E'|@k|''|'|\"|`|\\$\\$|--|//|/\\*|\\*/|\\\\|;| |\r|\n|\u{feff}){0,10}") {
        compare_tokens(&text);
    }
}
