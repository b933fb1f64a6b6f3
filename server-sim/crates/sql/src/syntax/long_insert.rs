//! Divides a long `INSERT … VALUES`, so that only a few of its rows have syntax trees at a time.

use super::lexer::MAX_STORED_BYTES;
use hstreamdb_proto::parse::sql::code;
use std::ops::Range;

/// A portion ends with the row that reaches this size.
const PORTION_BYTES: usize = 16 << 10;

/// The statement with only some of its rows, as the byte ranges of the rows before them and after them.
pub(crate) type Portion = [Range<usize>; 2];

/// Returns `None` unless the text is a long `INSERT` whose rows are in parentheses, and whose other clauses are short.
pub(crate) fn portions(text: &str) -> Option<Vec<Portion>> {
    let mut tokens = code(text);
    if text.len() <= MAX_STORED_BYTES || !tokens.next()?.is("INSERT") {
        return None;
    }
    let mut depth = 0_isize;
    // Keeps the outermost parentheses, and drops their contents.
    let mut tokens = tokens.filter(|token| {
        let before = depth;
        depth += isize::from(token.is("(")) - isize::from(token.is(")"));
        before == 0 || depth == 0
    });
    tokens.find(|token| token.is("VALUES") || token.is("SELECT")).filter(|token| token.is("VALUES"))?;
    let mut kept: Vec<Range<usize>> = Vec::new();
    loop {
        let row = tokens.next().filter(|token| token.is("("))?.start..tokens.next()?.start + 1;
        match kept.last_mut().filter(|last| last.len() < PORTION_BYTES) {
            Some(last) => last.end = row.end,
            None => kept.push(row),
        }
        if !tokens.next().is_some_and(|token| token.is(",")) {
            break;
        }
    }
    let all = kept.first()?.start..kept.last()?.end;
    let portions = kept.iter().map(|rows| [all.start..rows.start, rows.end..all.end]);
    (text.len() - all.len() <= MAX_STORED_BYTES).then(|| portions.collect())
}

/// The portion in which the names and the options of a long `INSERT` can be found. No omitted rows precede its options
/// directly.
pub(crate) fn last_portion(text: &str) -> Option<Portion> {
    portions(text)?.pop()
}
