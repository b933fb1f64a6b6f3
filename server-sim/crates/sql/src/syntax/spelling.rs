//! Rewrites the spellings of PostgreSQL to ours, so that a definition from a PostgreSQL session is stored as ordinary
//! SQL.
//!
//! Removed text becomes spaces, which keeps the lines and columns of errors.

use super::cursor::Cursor;
use super::long_insert::portions;
use super::public_schema::is_public;
use super::source::Source;
use super::with_cursor;
use hstream_query::engine::{Rules, SessionRules};
use hstreamdb_proto::parse::sql::{TokenKind, code};
use sqlparser::tokenizer::Token;
use std::borrow::Cow;
use std::collections::BTreeSet;
use std::ops::Range;

/// The collations that compare by code point. The default is one of them.
const COLLATIONS: [&str; 5] = ["default", "C", "POSIX", "ucs_basic", "C.utf8"];
/// After these words, `name (` is a relation with its columns.
const BEFORE_RELATION: [&str; 5] = ["INTO", "TABLE", "STREAM", "VIEW", "EXISTS"];

/// Parts of a text in their order, each with its replacement.
type Edits = Vec<(Range<usize>, String)>;

/// Returns the statement in our spelling, or `None` if it has that already. Errors are left to the parser.
pub(crate) fn plain_spelling(text: &str) -> Option<String> {
    let steps: [fn(&str) -> Edits; 6] = [
        strings_and_comments,
        qualifiers_and_collations,
        narrow_floats,
        key_casts,
        short_forms,
        unquoted_names,
    ];
    match steps.iter().fold(Cow::Borrowed(text), |text, step| edited(step(&text), text)) {
        Cow::Owned(plain) => Some(plain),
        Cow::Borrowed(_) => None,
    }
}

fn edited(edits: Edits, text: Cow<'_, str>) -> Cow<'_, str> {
    if edits.is_empty() {
        return text;
    }
    let mut result = String::with_capacity(text.len());
    let mut end = 0;
    for (range, new) in edits {
        result.extend([&text[end..range.start], &new]);
        end = range.end;
        let padding = text[range].chars().skip(new.chars().count());
        result.extend(padding.map(|old| if old == '\n' && new.is_empty() { old } else { ' ' }));
    }
    Cow::Owned(result + &text[end..])
}

/// Removes nested comments, and converts `$tag$…$tag$` and the numeric escapes of `E'…'`.
fn strings_and_comments(text: &str) -> Edits {
    let mut edits = Edits::new();
    let mut start = 0;
    while start < text.len() {
        let rest = &text[start..];
        let (kind, opening) = TokenKind::of(rest);
        let Some(plain) = kind.end(&rest[opening..]).map(|end| opening + end) else { break };
        let found = match (kind, dollar_tag(rest)) {
            (_, Some(tag)) => rest[tag.len()..].split_once(tag).map(|(content, _)| {
                (content.len() + 2 * tag.len(), Some(format!("'{}'", content.replace('\'', "''"))))
            }),
            (TokenKind::BlockComment, _) => {
                comment_length(rest).map(|length| (length, (length != plain).then(String::new)))
            }
            (TokenKind::EscapedText, _) => Some((plain, without_numeric_escapes(&rest[..plain]))),
            _ => Some((plain, None)),
        };
        let Some((length, new)) = found else { break };
        edits.extend(new.map(|new| (start..start + length, new)));
        start += length;
    }
    edits
}

fn dollar_tag(text: &str) -> Option<&str> {
    let name =
        text.strip_prefix('$').filter(|name| name.starts_with(|c: char| c.is_alphabetic() || c == '_'))?;
    text.get(..TokenKind::Word.end(name)? + 2).filter(|tag| tag.ends_with('$'))
}

fn comment_length(text: &str) -> Option<usize> {
    let mut open = 1_usize;
    let mut end = 2;
    while open > 0 {
        (open, end) = match text.as_bytes().get(end..end + 2)? {
            b"/*" => (open + 1, end + 2),
            b"*/" => (open - 1, end + 2),
            _ => (open, end + 1),
        };
    }
    Some(end)
}

/// Returns `None` if the string has no such escape, or an invalid one.
fn without_numeric_escapes(string: &str) -> Option<String> {
    let mut bytes = Vec::new();
    let mut rest = string;
    while let Some((before, escape)) = rest.split_once('\\') {
        bytes.extend(before.bytes());
        let (letters, radix, width) = match escape.chars().next()? {
            '0'..='7' => (0, 8, 3),
            'x' => (1, 16, 2),
            'u' => (1, 16, 4),
            'U' => (1, 16, 8),
            other => {
                bytes.extend([b'\\'].into_iter().chain(escape.bytes().take(other.len_utf8())));
                rest = &escape[other.len_utf8()..];
                continue;
            }
        };
        let count = escape[letters..].chars().take(width).take_while(|c| c.is_digit(radix)).count();
        let is_character = width > 3;
        match u32::from_str_radix(&escape[letters..letters + count], radix).ok()? {
            code if code == 0 || (is_character && count < width) => return None,
            0x0a => bytes.extend(b"\\n"),
            0x27 => bytes.extend(b"\\'"),
            0x5c => bytes.extend(b"\\\\"),
            code if is_character => bytes.extend(char::from_u32(code)?.encode_utf8(&mut [0; 4]).bytes()),
            code => bytes.push(u8::try_from(code).ok()?),
        }
        rest = &escape[letters + count..];
    }
    bytes.extend(rest.bytes());
    String::from_utf8(bytes).ok().filter(|plain| plain != string)
}

/// Whether a token is this name by PostgreSQL's rules for case.
fn is_name(token: &str, name: &str) -> bool {
    match token.strip_prefix('"').and_then(|rest| rest.strip_suffix('"')) {
        Some(quoted) => quoted == name,
        None => token.bytes().map(|byte| byte.to_ascii_lowercase()).eq(name.bytes()),
    }
}

/// Removes the catalog's schemas before functions, types and `table.column`, and each `COLLATE` that has no effect.
fn qualifiers_and_collations(text: &str) -> Edits {
    let is_schema = |token: &str| is_name(token, "pg_catalog") || is_name(token, "information_schema");
    let mut edits = Edits::new();
    let mut previous = "";
    for token in code(text) {
        let before = std::mem::replace(&mut previous, token.text);
        let is_removed = edits.last().is_some_and(|(range, _)| range.end > token.start);
        if is_removed || before == "." || !(is_schema(token.text) || token.is("COLLATE")) {
            continue;
        }
        let ahead: Vec<_> = code(&text[token.start..]).take(4).collect();
        let word = |index: usize| ahead.get(index).map_or("", |token| token.text);
        let last = if token.is("COLLATE") {
            let name = if is_schema(word(1)) && word(2) == "." { 3 } else { 1 };
            COLLATIONS.iter().any(|known| is_name(word(name), known)).then_some(name)
        } else {
            let is_type = before == ":" || is_name(before, "as") || word(3).starts_with('\'');
            let is_call =
                word(3) == "(" && !BEFORE_RELATION.iter().any(|one| one.eq_ignore_ascii_case(before));
            (word(1) == "." && (is_type || is_call || word(3) == ".")).then_some(1)
        };
        if let Some(last) = last.and_then(|last| ahead.get(last)) {
            edits.push((token.start..token.start + last.start + last.text.len(), String::new()));
        }
    }
    edits
}

/// Converts `FLOAT(p)` with up to 24 bits to `real`. pandas gives that type to `float32`.
fn narrow_floats(text: &str) -> Edits {
    let types = code(text).filter(|token| token.is("FLOAT")).filter_map(|name| {
        let mut ahead = code(&text[name.start..]).skip(1);
        let open = ahead.next()?;
        let bits = ahead.next()?;
        let close = ahead.next()?;
        let end = name.start + close.start + close.text.len();
        (open.is("(") && close.is(")") && matches!(bits.text.parse(), Ok(1_u8..=24)))
            .then(|| (name.start..end, "real".to_owned()))
    });
    types.collect()
}

/// Removes the cast of `a -> 'b'::text`, as PostgreSQL prints it in views. A stored definition would apply it to the
/// result, so other casts of keys get parentheses there.
fn key_casts(text: &str) -> Edits {
    if !text.contains("->") {
        return Edits::new();
    }
    let is_stored = code(text).any(|token| token.is("CREATE") || token.is("ALTER") || token.is("EMIT"));
    let casts = code(text).filter(|token| text[token.start..].starts_with("->")).filter_map(|arrow| {
        let rest = &text[arrow.start..];
        let ahead: Vec<_> = code(rest).skip(if rest.starts_with("->>") { 3 } else { 2 }).take(5).collect();
        let [key, first, second, name, ..] = &ahead[..] else { return None };
        if !first.is(":") || !second.is(":") {
            return None;
        }
        let end = name.start + name.text.len();
        let (start, new) = match key.kind == TokenKind::Text
            && name.is("text")
            && !ahead.get(4).is_some_and(|next| next.is("["))
        {
            true => (first.start, String::new()),
            false => is_stored.then(|| (key.start, format!("({})", &rest[key.start..end])))?,
        };
        Some((arrow.start + start..arrow.start + end, new))
    });
    casts.collect()
}

/// Expands `TABLE t` and `FETCH FIRST ROW ONLY`, and removes `ONLY` before a table, because no table inherits.
fn short_forms(text: &str) -> Edits {
    let is_any = |token: &str, words: &str| words.split(' ').any(|word| word.eq_ignore_ascii_case(token));
    let mut edits = Edits::new();
    let mut previous = ["", ""];
    for token in code(text) {
        let [earlier, before] = previous;
        previous = [before, token.text];
        if !(token.is("TABLE") || token.is("ONLY") || token.is("ROW") || token.is("ROWS")) {
            continue;
        }
        let next = code(&text[token.start..]).nth(1).map_or("", |next| next.text);
        let has_name =
            next.starts_with(|c: char| c.is_alphabetic() || "_\"".contains(c)) && !is_any(next, "FROM");
        let begins_query = match before {
            "" => true,
            "(" => earlier.is_empty() || is_any(earlier, "FROM JOIN AS IN EXISTS"),
            _ => is_any(before, ") AS UNION INTERSECT EXCEPT EXPLAIN") || is_any(earlier, "INTO UNION"),
        };
        let new = if token.is("TABLE") {
            (has_name && begins_query).then_some("SELECT * FROM")
        } else if token.is("ONLY") {
            (has_name && is_any(before, "FROM JOIN USING UPDATE TRUNCATE TABLE EXISTS")).then_some("")
        } else {
            (is_any(earlier, "FETCH") && is_any(before, "FIRST NEXT")).then_some("1 ROW")
        };
        edits.extend(new.map(|new| (token.start..token.start + token.text.len(), new.to_owned())));
    }
    edits
}

/// Puts the unquoted names of relations and of new columns in lower case. Other names stay, because the fields of
/// records are case-sensitive.
fn unquoted_names(text: &str) -> Edits {
    let text = without_long_rows(text);
    // Most statements have capitals only in these words, and need no parsing.
    let keywords = ["SELECT", "FROM", "WHERE", "AND", "AS", "INSERT", "INTO", "VALUES"];
    if !code(text).any(|token| has_capitals(token.text) && !keywords.iter().any(|word| token.is(word))) {
        return Edits::new();
    }
    with_names(text, folded)
}

/// Returns the byte offset of the first name of a resource that lacks its schema.
pub(crate) fn unqualified_name(text: &str) -> Option<usize> {
    with_names(without_long_rows(text), |names, source| {
        names.unqualified.map(|token| source.range(token).start)
    })
}

fn without_long_rows(text: &str) -> &str {
    // Only `INSERT … VALUES` may exceed the limit, and it names its target before the first parenthesis.
    let cut = portions(text).and_then(|_| code(text).find(|token| token.is("(")));
    &text[..cut.map_or(text.len(), |token| token.start)]
}

fn with_names<T: Default>(text: &str, read: fn(&FoldedNames, &Source<'_>) -> T) -> T {
    let rules = Rules { session: SessionRules::POSTGRESQL, signed_quantifiers: true, ..Rules::LATEST };
    with_cursor(text, rules, |cursor, source| Ok(read(&cursor.find_names(), source))).unwrap_or_default()
}

/// Whether a token is an unquoted name that is not in lower case.
fn has_capitals(token: &str) -> bool {
    TokenKind::of(token).0 == TokenKind::Word && token.contains(|letter: char| letter.is_ascii_uppercase())
}

/// Folds the names at these positions, and the qualifiers that mean them.
fn folded(FoldedNames { relations, columns, .. }: &FoldedNames, source: &Source<'_>) -> Edits {
    let lower = |token: usize| source.token(token).to_ascii_lowercase();
    let names: BTreeSet<String> = relations.iter().map(|token| lower(*token)).collect();
    let is_qualifier = |token: usize| {
        let is_first = token < 2 || source.token(token - 1) != "." || is_public(source.token(token - 2));
        is_first && source.token(token + 1) == "." && names.contains(&lower(token))
    };
    (0..source.ranges.len())
        .filter(|token| {
            has_capitals(source.token(*token))
                && (relations.contains(token) || columns.contains(token) || is_qualifier(*token))
        })
        .map(|token| (source.range(token), lower(token)))
        .collect()
}

/// The positions of the names that are folded.
#[derive(Debug, Default)]
pub(super) struct FoldedNames {
    relations: BTreeSet<usize>,
    columns: BTreeSet<usize>,
    /// Whether aliases count as columns. Those of a query that writes a stream are fields.
    has_aliases: bool,
    /// The first resource without a schema.
    unqualified: Option<usize>,
    /// The names from `WITH` in lower case. They have no schema.
    named_queries: BTreeSet<String>,
}

impl Cursor<'_> {
    /// Notes that the previous token is the name or the alias of a relation.
    pub(super) fn note_relation(&mut self) {
        let token = self.at() - 1;
        if let Some(names) = &mut self.folded {
            names.relations.insert(token);
        }
    }

    /// Notes that the previous token is this name of a resource.
    pub(super) fn note_resource(&mut self, name: &str) {
        let token = self.at() - 1;
        if let Some(names) = &mut self.folded
            && self.source.token(token.saturating_sub(1)) != "."
            && !names.named_queries.contains(&name.to_ascii_lowercase())
        {
            names.unqualified.get_or_insert(token);
        }
    }

    /// Notes the end of a query of `WITH`.
    pub(super) fn note_named_query(&mut self, name: Option<&str>) {
        if let Some(names) = &mut self.folded {
            names.named_queries.extend(name.map(str::to_ascii_lowercase));
        }
    }

    /// Notes that the previous token names a new column.
    pub(super) fn note_column(&mut self) {
        let token = self.at() - 1;
        if let Some(names) = &mut self.folded {
            names.columns.insert(token);
        }
    }

    /// Notes that the statement defines a view. Without strict mode, its references to aliases are case-sensitive.
    pub(super) fn note_view(&mut self) {
        if let Some(names) = &mut self.folded {
            let is_option = |token: usize| {
                ["STRICT", "DIALECT"].iter().any(|name| self.source.token(token).eq_ignore_ascii_case(name))
                    && self.source.token(token + 1) == "="
                    && !self.source.token(token + 2).eq_ignore_ascii_case("TRUE")
            };
            names.has_aliases = !(0..self.source.ranges.len()).any(is_option);
        }
    }

    /// Notes that the previous token is the alias of a select item.
    pub(super) fn note_alias(&mut self) {
        if self.folded.as_ref().is_some_and(|names| names.has_aliases) {
            self.note_column();
        }
    }

    /// Parses the statement up to its first error.
    fn find_names(&mut self) -> FoldedNames {
        self.folded = Some(FoldedNames::default());
        if matches!(self.table_statement(|_| true), Ok(Some(_))) {
            // A change leaves its subqueries for later.
            let mut token = 0;
            while token + 1 < self.source.ranges.len() {
                self.seek(token);
                if self.peek(0) != &Token::LParen && self.is_query() && self.select().is_err() {
                    break;
                }
                token = self.at().max(token + 1);
            }
        } else {
            self.seek(0);
            let _ = self.statement();
        }
        self.folded.take().unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn later_tokens_keep_their_places() {
        for (written, plain) in [
            (
                "SELECT E.userId, a.E.b FROM Events E, \"Big\"",
                "SELECT e.userId, a.E.b FROM events e, \"Big\"",
            ),
            ("CREATE STREAM S (userId INT)", "CREATE STREAM s (userid INT)"),
            ("DELETE FROM T WHERE Id IN (SELECT Id FROM U)", "DELETE FROM t WHERE Id IN (SELECT Id FROM u)"),
            (
                "a /* é /* b */\n*/ $x$'$x$ E'\\47\\u00e9\\\\x' b",
                "a             \n   ''''    E'\\'é\\\\x'       b",
            ),
            ("pg_catalog.f(a COLLATE \"C\") pg_catalog.t", "           f(a            ) pg_catalog.t"),
        ] {
            assert_eq!(plain_spelling(written).unwrap(), plain);
            // Incomplete text must not cause a panic.
            written.char_indices().for_each(|(end, _)| drop(plain_spelling(&written[..end])));
        }
    }

    #[test]
    fn text_with_another_meaning_stays() {
        for text in [
            "SELECT 'pg_catalog.f( $a$ $a$ /* /* */ */', $1, a COLLATE \"de\", E'\\xff' FROM t",
            "INSERT INTO pg_catalog.t (a) VALUES (1)",
        ] {
            assert_eq!(plain_spelling(text), None, "{text}");
        }
    }
}
