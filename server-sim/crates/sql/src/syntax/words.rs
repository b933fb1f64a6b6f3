//! Lists the words of a statement from its tokens alone.

use super::lexer;
use super::long_insert::last_portion;
use super::source::Source;
use hstream_query::engine::Words;

/// The tokens after which `*` stands for all columns. `)` ends `DISTINCT ON (…)`.
const BEFORE_STAR: [&str; 6] = ["SELECT", "DISTINCT", "ALL", ",", ".", ")"];
/// The first tokens of a query.
const QUERY_STARTS: [&str; 4] = ["SELECT", "WITH", "VALUES", "("];

/// Returns the words of a statement of the standard dialect.
pub(crate) fn words(text: &str) -> Words {
    let tokens = lexer::portion_tokens(text, last_portion(text).as_ref(), true);
    tokens.map(|(_, source)| words_of(&source)).unwrap_or_default()
}

pub(super) fn words_of(source: &Source<'_>) -> Words {
    let is_any = |token: &str, words: &[&str]| words.iter().any(|word| word.eq_ignore_ascii_case(token));
    let first = usize::from(is_any(source.token(0), &["DESCRIBE"]));
    let mut words = Words { is_read: is_any(source.token(first), &QUERY_STARTS), ..Words::default() };
    let mut previous = "";
    for (index, token) in
        (0..).map(|index| source.token(index)).take_while(|token| !token.is_empty()).enumerate()
    {
        let is_product = previous == ")" && !is_any(source.token(index + 1), &[",", "FROM"]);
        words.reads_all_columns |= token == "*" && is_any(previous, &BEFORE_STAR) && !is_product;
        words.reads_all_columns |= is_any(token, &["NATURAL"]);
        words.is_read &= !(is_any(previous, &["EMIT"]) && is_any(token, &["CHANGES", "FINAL"]));
        words.names.extend(name_of(token));
        previous = token;
    }
    words
}

fn name_of(token: &str) -> Option<String> {
    for quote in ["\"", "`"] {
        if let Some(name) = token.strip_prefix(quote).and_then(|rest| rest.strip_suffix(quote)) {
            return Some(name.replace(&quote.repeat(2), quote));
        }
    }
    let is_word = token.starts_with(|first: char| first == '_' || first.is_alphabetic());
    (is_word && !token.ends_with('\'')).then(|| token.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_lose_their_quotes_and_strings_are_not_names() {
        let found = words("SELECT 'x', E'y', 7 FROM \"a-\"\"b\", `c` -- d").names;
        assert_eq!(Vec::from_iter(found), ["FROM", "SELECT", "a-\"b", "c"]);
        assert_eq!(words("SELECT 'open"), Words::default());
    }

    #[test]
    fn only_a_select_without_emit_is_a_read() {
        for (text, is_read) in [
            ("select a FROM s", true),
            ("WITH w AS (SELECT 1) SELECT * FROM w", true),
            ("SELECT a FROM s EMIT CHANGES", false),
            ("CREATE VIEW v AS SELECT a FROM s", false),
        ] {
            assert_eq!(words(text).is_read, is_read, "{text}");
        }
    }

    #[test]
    fn a_product_and_a_count_do_not_read_all_columns() {
        for (text, reads_all) in [
            ("SELECT COUNT(*) * 2, a * b FROM s", false),
            ("SELECT a, s.* FROM s", true),
            ("SELECT DISTINCT ON (a) * FROM s", true),
        ] {
            assert_eq!(words(text).reads_all_columns, reads_all, "{text}");
        }
    }
}
