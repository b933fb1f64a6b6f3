//! Tab completion for the SQL shell.

use super::names::CachedNames;
use super::words::{KEYWORDS, NEXT_KEYWORDS, STATEMENT_KEYWORDS, WINDOWS};
use hstreamdb_proto::parse::sql::{Token, TokenKind, quote_name, tokens};

/// Maximum number of candidates, which limits scrolling.
const MAX_CANDIDATES: usize = 1000;

/// Returns the start of the last word and its completions. A single completion ends with a space. `known` is called
/// only where a name is allowed.
pub(super) fn complete(text: &str, known: impl FnOnce() -> CachedNames) -> (usize, Vec<String>) {
    let pieces: Vec<Token<'_>> = tokens(text).collect();
    let typed = pieces.last().filter(|last| match last.kind {
        TokenKind::Word => true,
        TokenKind::Quoted(_) => last.is_open,
        _ => false,
    });
    // Do not complete inside a string or a comment.
    let is_inside = match pieces.last() {
        Some(last) => {
            last.kind == TokenKind::LineComment
                || (last.is_open && !matches!(last.kind, TokenKind::Quoted(_)))
        }
        None => false,
    };
    if is_inside {
        return (text.len(), Vec::new());
    }
    let start = typed.map_or(text.len(), |typed| typed.start);
    let beginning = typed.and_then(Token::name).unwrap_or_default();
    let is_quoted = typed.is_some_and(|typed| matches!(typed.kind, TokenKind::Quoted(_)));
    let before: Vec<&Token<'_>> =
        pieces.iter().filter(|token| !token.kind.is_idle() && token.start < start).collect();
    let names = names_after(&before);
    let has_names = names.is_some();
    let names = names.or((!beginning.is_empty()).then_some(&[Names::Streams][..]));
    let known = if names.is_some() { known() } else { CachedNames::default() };
    let words =
        if is_quoted { Vec::new() } else { words_after(&before, has_names, &beginning, &known.functions) };
    let mut proposals: Vec<String> = words
        .into_iter()
        .filter(|word| starts_with(word, &beginning) && !word.contains(char::is_control))
        .map(|word| match beginning.chars().any(char::is_lowercase) {
            true => word.to_ascii_lowercase(),
            false => word.to_owned(),
        })
        .collect();
    if let Some(kinds) = names {
        let names = kinds.iter().flat_map(|kind| match kind {
            Names::Streams => &known.streams,
            Names::Views => &known.views,
            Names::Queries => &known.queries,
            Names::Connectors => &known.connectors,
        });
        // Never offer names that contain control characters.
        let names = names.filter(|name| name.starts_with(&beginning) && !name.contains(char::is_control));
        proposals.extend(names.map(|name| quote_name(name)));
    }
    proposals.sort_unstable();
    proposals.dedup();
    proposals.truncate(MAX_CANDIDATES);
    if let [only] = proposals.as_mut_slice() {
        only.push(' ');
    }
    (start, proposals)
}

#[derive(Clone, Copy)]
enum Names {
    Streams,
    Views,
    Queries,
    Connectors,
}

/// The kinds of names that must follow these tokens, or `None` if other words can follow too.
fn names_after(before: &[&Token<'_>]) -> Option<&'static [Names]> {
    use Names::{Connectors, Queries, Streams, Views};
    let (last, before) = before.split_last()?;
    let is_window = |token: &&&Token<'_>| WINDOWS.iter().any(|window| token.is(window));
    match last.text.to_ascii_uppercase().as_str() {
        "FROM" | "JOIN" => Some(&[Streams, Views]),
        "INTO" | "STREAM" => Some(&[Streams]),
        "(" if before.last().filter(is_window).is_some() => Some(&[Streams]),
        "VIEW" | "TABLE" | "UPDATE" | "TRUNCATE" => Some(&[Views]),
        "DESCRIBE" => Some(&[Streams, Views, Queries, Connectors]),
        "QUERY" => Some(&[Queries]),
        "CONNECTOR" => Some(&[Connectors]),
        _ => None,
    }
}

fn words_after<'a>(
    before: &[&Token<'_>],
    has_names: bool,
    beginning: &str,
    functions: &'a [String],
) -> Vec<&'a str> {
    let Some(last) = before.last().filter(|last| last.text != ";") else {
        return STATEMENT_KEYWORDS.to_vec();
    };
    // In an expression, `OR` is an operator.
    let is_operator = last.is("OR") && !matches!(before, [.., create, _] if create.is("CREATE"));
    if let Some((_, words)) = NEXT_KEYWORDS.iter().find(|(word, _)| last.is(word) && !is_operator) {
        return words.to_vec();
    }
    // Without a prefix, there would be too many keywords to list.
    match has_names || beginning.is_empty() {
        true => Vec::new(),
        false => KEYWORDS.split_whitespace().chain(functions.iter().map(String::as_str)).collect(),
    }
}

fn starts_with(word: &str, beginning: &str) -> bool {
    word.get(..beginning.len()).is_some_and(|start| start.eq_ignore_ascii_case(beginning))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn proposals(text: &str) -> Vec<String> {
        let names = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect();
        let known = CachedNames {
            streams: names(&["rides", "ride-logs", "x\u{1b}[2J"]),
            views: names(&["worst"]),
            queries: names(&["q1"]),
            connectors: names(&["crm"]),
            functions: names(&["COUNT", "DATE_TRUNC", "DATE_\u{1b}"]),
        };
        complete(text, || known).1
    }

    #[test]
    fn names_are_proposed_where_they_belong() {
        assert_eq!(proposals("SELECT a FROM ri"), ["\"ride-logs\"", "rides"]);
        assert_eq!(proposals("SELECT a FROM \"ri"), ["\"ride-logs\"", "rides"]);
        assert_eq!(complete("SELECT a FROM \"ri", CachedNames::default).0, 14);
        assert_eq!(proposals("select a from TUMBLE(r"), ["\"ride-logs\"", "rides"]);
        assert_eq!(proposals("DROP VIEW "), ["worst "]);
        assert_eq!(proposals("terminate query "), ["q1 "]);
        assert_eq!(proposals("PAUSE CONNECTOR c"), ["crm "]);
        assert_eq!(
            proposals("SELECT a FROM "),
            ["\"ride-logs\"", "HOP", "SESSION", "TUMBLE", "rides", "worst"]
        );
    }

    #[test]
    fn keyword_completions_match_the_typed_case() {
        assert_eq!(proposals("sel"), ["select "]);
        assert_eq!(proposals("SHOW STREAMS; SE"), ["SELECT "]);
        assert_eq!(
            proposals("SHOW "),
            ["CONNECTORS", "CREATE", "FUNCTIONS", "QUERIES", "STREAMS", "TABLES", "VIEWS"]
        );
        assert_eq!(proposals("UPDATE w"), ["worst "]);
        assert_eq!(proposals("DROP STREAM s casc"), ["cascade "]);
        assert_eq!(proposals("SELECT a FROM s wher"), ["where "]);
        assert_eq!(proposals("SELECT COU"), ["COUNT "]);
        assert_eq!(proposals("select a or date_"), ["date_trunc "]);
        assert_eq!(proposals("wi"), ["with "]);
        assert_eq!(proposals("SELECT a FROM s qual"), ["qualify "]);
        assert_eq!(proposals("SELECT a FROM s UNION A"), ["ALL "]);
        assert_eq!(proposals("SELECT a FROM s CROSS JOIN UN"), ["UNNEST "]);
        assert_eq!(proposals("CREATE OR R"), ["REPLACE "]);
        assert_eq!(proposals("SELECT a FROM v ORDER "), ["BY "]);
        assert_eq!(proposals("DESCRIBE `wo"), ["worst "]);
        assert_eq!(proposals("").len(), STATEMENT_KEYWORDS.len());
    }

    #[test]
    fn nothing_is_proposed_inside_of_texts_and_comments() {
        for text in ["SELECT 'se", "-- se", "SHOW STREAMS; /* s", "SELECT a "] {
            let (start, proposals) = complete(text, || panic!("the server is not asked"));
            assert_eq!((start, proposals), (text.len(), Vec::new()), "{text}");
        }
    }
}
