//! The compiled select list of a query.

use crate::expressions::Expression;
use crate::logical::select::Item;
use crate::values::Value;
use crate::values::record;

/// Maps each field of a result to a column or an expression.
#[derive(Debug)]
pub(crate) struct SelectList {
    /// The key of a result, if the query names one.
    key: Option<Source>,
    members: Vec<(String, Source)>,
    /// Whether the list contains `*`.
    pub(crate) has_all: bool,
    /// The columns that are copied to results unchanged.
    pub(crate) copied: Vec<bool>,
}

/// Where a value of a result comes from.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Source {
    /// A column, whose values keep their type.
    Column(usize),
    /// One of the expressions that [`SelectList::new`] gives.
    Expression(usize),
}

impl SelectList {
    /// Compiles the select items, and returns the expressions that must be evaluated.
    pub(crate) fn new(items: Vec<Item>, columns: usize) -> (SelectList, Vec<Expression>) {
        let mut copied = vec![false; columns];
        let mut expressions = Vec::new();
        let mut source = |expression: Expression| match expression {
            Expression::Column(column) => {
                copied[column] = true;
                Source::Column(column)
            }
            expression => {
                expressions.push(expression);
                Source::Expression(expressions.len() - 1)
            }
        };
        let mut key = None;
        let mut members = Vec::new();
        let mut has_all = false;
        for item in items {
            match item {
                Item::All => has_all = true,
                Item::Key(expression) => key = Some(source(expression)),
                Item::Field(name, expression) => members.push((name, source(expression))),
            }
        }
        (SelectList { key, members, has_all, copied }, expressions)
    }

    /// The key that the query names for a result.
    pub(crate) fn key<'v>(&self, value: impl FnOnce(Source) -> Value<'v>) -> Option<String> {
        self.key.map(|source| record::key_of(&value(source)))
    }

    /// Whether the key of a result is this column.
    pub(crate) fn is_key(&self, column: usize) -> bool {
        matches!(self.key, Some(Source::Column(key)) if key == column)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&str, Source)> {
        self.members.iter().map(|(name, source)| (name.as_str(), *source))
    }
}
