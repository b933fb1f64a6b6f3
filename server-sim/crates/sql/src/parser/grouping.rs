//! Parses aggregates, `GROUP BY` and `HAVING`.

use super::ast::{Aggregate, Grouping, Item, WINDOW};
use super::{cursor::Parser, from::From, lexer::Token};
use crate::aggregates::Function;
use crate::expression::{Expression, Operation};
use crate::record::Column;
use crate::value::Value;
use hstream_query::engine::SqlError;
use std::ops::Range;

/// Maximum `k` of `TOPK`.
const MAX_TOP: usize = 1000;

/// Maximum numbers of `GROUP BY` expressions and of aggregates.
const MAX_GROUP_BY_VALUES: usize = 100;
const MAX_AGGREGATES: usize = 1000;

impl Parser<'_> {
    /// `COUNT(*)` and the like.
    pub(super) fn aggregate(
        &mut self,
        name: &str,
        arguments: (usize, usize),
    ) -> Result<Expression, SqlError> {
        let (first, offset) = (self.next, self.offset());
        if let Some(reason) = self.no_aggregates {
            return Err(self.refused(reason));
        }
        self.advance();
        self.advance();
        let is_distinct = self.begins_distinct();
        if is_distinct && name != "COUNT" {
            return Err(self.refused("only COUNT supports DISTINCT"));
        } else if is_distinct {
            self.advance();
        }
        let (argument, function) = if name == "COUNT" && !is_distinct && self.symbol("*") {
            self.expect_symbol(")")?;
            (Expression::Constant(Value::Boolean(true)), Function::Count)
        } else {
            self.no_aggregates = Some("aggregates cannot be nested");
            let found = self.until(")")?;
            self.no_aggregates = None;
            self.counted(offset, name, arguments, found.len())?;
            let mut found = found.into_iter();
            let argument = found.next().ok_or_else(|| self.unexpected())?;
            let function = match name {
                "COUNT" if is_distinct => Function::CountDistinct,
                "COUNT" => Function::Count,
                "SUM" => Function::Sum,
                "AVG" => Function::Average,
                "MIN" => Function::Least,
                "MAX" => Function::Greatest,
                _ => {
                    let most = found.next().and_then(|most| most.evaluate(&[]).ok()?.as_integer());
                    let most = most.and_then(|most| usize::try_from(most).ok());
                    let most = most.filter(|most| (1..=MAX_TOP).contains(most)).ok_or_else(|| {
                        let message =
                            format!("the second argument of {name} must be a number from 1 to {MAX_TOP}");
                        self.refused_at(offset, &message)
                    })?;
                    Function::Top { most, is_distinct: name == "TOPKDISTINCT" }
                }
            };
            (argument, function)
        };
        let text = format!("{name}{}", self.written(first + 1..self.next));
        let index = self.aggregates.iter().position(|known| known.text == text);
        if index.is_none() && self.aggregates.len() == MAX_AGGREGATES {
            return Err(self.refused_at(offset, &format!("a query has at most {MAX_AGGREGATES} aggregates")));
        }
        let index = index.unwrap_or_else(|| {
            self.aggregates.push(Aggregate { function, argument, text });
            self.aggregates.len() - 1
        });
        self.call(Operation::Aggregate(index), Vec::new())
    }

    /// Whether the next token is the keyword `DISTINCT` rather than a column with that name.
    fn begins_distinct(&self) -> bool {
        let begins_value = match self.peek_second() {
            Token::Word(word) => !super::expression::is_reserved(word),
            Token::Quoted(_) | Token::Text(_) | Token::Number(_) | Token::Symbol("(" | "{") => true,
            _ => false,
        };
        begins_value && Self::is_word(self.peek(), "DISTINCT")
    }

    /// Parses `[GROUP BY …] [HAVING …]` and rewrites the select items in terms of groups. Each item comes with its token range.
    pub(super) fn grouping(
        &mut self,
        items: &mut Vec<(Range<usize>, Item)>,
        from: &mut From,
    ) -> Result<Option<Grouping>, SqlError> {
        let mut by = Vec::new();
        let is_grouped = self.word("GROUP");
        if is_grouped {
            self.expect_word("BY")?;
            self.no_aggregates = Some("aggregates are not allowed in GROUP BY");
            by = self.list(|parser| {
                let first = parser.next;
                let expression = parser.expression()?;
                let text = match &expression {
                    Expression::Column(column) => parser.name_of(*column),
                    _ => parser.written(first..parser.next),
                };
                Ok((expression, text))
            })?;
            self.no_aggregates = None;
        }
        let offset = self.offset();
        if by.len() > MAX_GROUP_BY_VALUES {
            return Err(
                self.refused_at(offset, &format!("a query groups by at most {MAX_GROUP_BY_VALUES} values"))
            );
        }
        let having = if self.word("HAVING") { Some(self.condition()?) } else { None };
        if !is_grouped && self.aggregates.is_empty() {
            return match (having, &from.window) {
                (Some(_), _) => {
                    Err(self.refused_at(offset, "HAVING needs a GROUP BY; use WHERE to filter rows"))
                }
                (None, Some(window)) => {
                    Err(self.refused_at(window.offset, &format!("{} needs a GROUP BY", window.name)))
                }
                (None, None) => Ok(None),
            };
        }
        let mut grouping = Grouping { by, ..Grouping::default() };
        if let Some(window) = from.window.take() {
            (grouping.window, grouping.time) = (Some(window.window), window.time);
            // Windowed groups always have these columns.
            grouping.by.retain(|(_, text)| !WINDOW.contains(&text.as_str()));
        }
        for (tokens, item) in items.iter() {
            // `GROUP BY minutes` refers to the alias in `delay / 60 AS minutes`.
            if let Item::Member(name, expression) = item
                && !has_aggregate(expression)
                && self.of_groups(expression, &grouping).is_err()
                && let Some(known) = grouping.by.iter_mut().find(|(_, text)| text == name)
            {
                *known = (expression.clone(), self.written(tokens.clone()));
            }
        }
        for (tokens, item) in items.iter_mut() {
            let offset = self.tokens[tokens.start].start;
            match item {
                Item::All => {
                    let message = "* is not allowed in a grouped query: list the columns";
                    return Err(self.refused_at(offset, message));
                }
                Item::Key(expression) | Item::Member(_, expression) => {
                    *expression = self.grouped(expression, &grouping, offset)?;
                }
            }
        }
        if let Some((condition, text)) = having {
            grouping.having = Some((self.grouped(&condition, &grouping, offset)?, text));
        }
        if grouping.window.is_some() {
            add_window(items, grouping.by.len());
        }
        grouping.aggregates = std::mem::take(&mut self.aggregates);
        Ok(Some(grouping))
    }

    fn grouped(
        &self,
        expression: &Expression,
        grouping: &Grouping,
        offset: usize,
    ) -> Result<Expression, SqlError> {
        self.of_groups(expression, grouping).map_err(|name| {
            let message = format!("{name} must appear in GROUP BY or in an aggregate such as MAX({name})");
            self.refused_at(offset, &message)
        })
    }

    /// Rewrites a row expression in terms of groups. The error is the name of an ungrouped column.
    fn of_groups(&self, expression: &Expression, grouping: &Grouping) -> Result<Expression, String> {
        if let Some(offset) = grouping.by.iter().position(|(known, _)| known == expression) {
            return Ok(Expression::Column(offset));
        }
        Ok(match expression {
            Expression::Constant(_) => expression.clone(),
            Expression::Column(column) => {
                let name = self.name_of(*column);
                let offset = WINDOW.iter().position(|known| *known == name);
                let offset = offset.filter(|_| grouping.window.is_some()).ok_or(name)?;
                Expression::Column(grouping.by.len() + offset)
            }
            Expression::Call { operation: Operation::Aggregate(index), .. } => {
                Expression::Column(grouping.first_aggregate() + index)
            }
            Expression::Call { operation, arguments, depth } => {
                let arguments = arguments.iter().map(|argument| self.of_groups(argument, grouping));
                Expression::Call {
                    operation: *operation,
                    arguments: arguments.collect::<Result<_, _>>()?,
                    depth: *depth,
                }
            }
        })
    }

    /// The name of the column with this index.
    fn name_of(&self, column: usize) -> String {
        let mut known = self.columns.iter();
        known.find(|(_, index)| **index == column).map_or("", |(known, _)| Column::name(known)).to_owned()
    }
}

/// Adds the window bounds to the select list, unless it already refers to one of them.
fn add_window(items: &mut Vec<(Range<usize>, Item)>, first: usize) {
    let is_named = |(_, item): &(_, Item)| match item {
        Item::All => false,
        Item::Key(expression) => names(expression, first..first + WINDOW.len()),
        Item::Member(name, expression) => {
            WINDOW.contains(&name.as_str()) || names(expression, first..first + WINDOW.len())
        }
    };
    if !items.iter().any(is_named) {
        let columns = WINDOW.iter().zip(first..);
        items.extend(
            columns
                .map(|(name, column)| (0..0, Item::Member((*name).to_owned(), Expression::Column(column)))),
        );
    }
}

fn names(expression: &Expression, columns: Range<usize>) -> bool {
    match expression {
        Expression::Constant(_) => false,
        Expression::Column(column) => columns.contains(column),
        Expression::Call { arguments, .. } => {
            arguments.iter().any(|argument| names(argument, columns.clone()))
        }
    }
}

fn has_aggregate(expression: &Expression) -> bool {
    match expression {
        Expression::Constant(_) | Expression::Column(_) => false,
        Expression::Call { operation: Operation::Aggregate(_), .. } => true,
        Expression::Call { arguments, .. } => arguments.iter().any(has_aggregate),
    }
}
