//! Parses `GROUP BY`, and expands `ROLLUP`, `CUBE` and `GROUPING SETS` to their sets.

use super::ast::{Located, Select};
use super::cursor::Cursor;
use super::keywords::{is_any_word, is_word};
use super::query::MAX_DEPTH;
use hstream_query::engine::SqlError;
use sqlparser::ast::Expr;
use sqlparser::tokenizer::Token;

/// Maximum number of grouping sets. Each has an operator of its own.
const MAX_SETS: usize = 64;

/// Grouping sets, as indexes into the values of `GROUP BY`.
type Sets = Vec<Vec<usize>>;

/// The union of each set of `left` with each set of `right`.
fn product(left: &Sets, right: &Sets) -> Sets {
    left.iter().flat_map(|one| right.iter().map(move |other| [&one[..], other].concat())).collect()
}

/// In a set, `(a)` is the list of `a`, so it can be an alias or a position.
fn without_parentheses(mut value: Located) -> Located {
    while let Expr::Nested(inner) = value.expr {
        value = Located { expr: *inner, tokens: value.tokens.start + 1..value.tokens.end - 1 };
    }
    value
}

impl Cursor<'_> {
    /// Parses what follows `GROUP`.
    pub(super) fn group_by(&mut self, select: &mut Select) -> Result<(), SqlError> {
        self.expect("BY")?;
        let mut values = Vec::new();
        let mut sets = vec![Vec::new()];
        let mut has_sets = false;
        self.list(|cursor| {
            has_sets |= cursor.is_grouping_sets();
            sets = product(&sets, &cursor.grouping_element(&mut values)?);
            cursor.check_sets(sets.len())
        })?;
        if !has_sets {
            select.group_by = values;
            return Ok(());
        }
        // A value that several sets name is bound once.
        let mut texts = Vec::new();
        let mut indexes = Vec::new();
        for value in values.into_iter().map(without_parentheses) {
            let text = self.source.compact(value.tokens.clone());
            let known = texts.iter().position(|known| *known == text);
            indexes.push(known.unwrap_or(texts.len()));
            if known.is_none() {
                texts.push(text);
                select.group_by.push(value);
            }
        }
        sets.iter_mut().flatten().for_each(|value| *value = indexes[*value]);
        select.grouping_sets = sets;
        Ok(())
    }

    fn is_grouping_sets(&self) -> bool {
        let first = self.peek(0);
        let second = self.peek(1);
        self.has_standard_syntax()
            && ((is_any_word(first, &["ROLLUP", "CUBE"]) && *second == Token::LParen)
                || (is_word(first, "GROUPING") && is_word(second, "SETS"))
                || (*first == Token::LParen && *second == Token::RParen))
    }

    fn check_sets(&self, count: usize) -> Result<(), SqlError> {
        match count {
            ..=MAX_SETS => Ok(()),
            _ => Err(self.refused(format!("GROUP BY has at most {MAX_SETS} grouping sets"))),
        }
    }

    fn grouping_element(&mut self, values: &mut Vec<Located>) -> Result<Sets, SqlError> {
        if !self.is_grouping_sets() {
            return Ok(vec![self.grouping_values(values)?]);
        }
        let mut sets = vec![Vec::new()];
        if self.take_words(&["ROLLUP"]) {
            self.parenthesised(|cursor| {
                sets.insert(0, [sets[0].clone(), cursor.grouping_values(values)?].concat());
                cursor.check_sets(sets.len())
            })?;
        } else if self.take_words(&["CUBE"]) {
            self.parenthesised(|cursor| {
                sets = product(&sets, &vec![cursor.grouping_values(values)?, Vec::new()]);
                cursor.check_sets(sets.len())
            })?;
        } else if self.take_words(&["GROUPING", "SETS"]) {
            if self.depth == MAX_DEPTH {
                let message = format!("GROUPING SETS can be nested at most {MAX_DEPTH} levels deep");
                return Err(self.refused(message));
            }
            self.depth += 1;
            sets.clear();
            self.parenthesised(|cursor| {
                sets.extend(cursor.grouping_element(values)?);
                cursor.check_sets(sets.len())
            })?;
            self.depth -= 1;
        } else {
            self.skip(2);
        }
        Ok(sets)
    }

    /// Parses a value, or several in parentheses. Returns their indexes.
    fn grouping_values(&mut self, values: &mut Vec<Located>) -> Result<Vec<usize>, SqlError> {
        let first = values.len();
        let value = self.expression()?;
        match value.expr {
            Expr::Tuple(parts) if self.has_standard_syntax() => {
                let parts = parts.into_iter().zip(self.source.arguments(value.tokens.start - 1));
                values.extend(parts.map(|(expr, tokens)| Located { expr, tokens }));
            }
            _ => values.push(value),
        }
        Ok((first..values.len()).collect())
    }
}
