//! Replaces each placeholder of a subquery with joins, and with an expression over their columns.

use super::blocks::{self, conditions, is_nested, kind_of, members, pads_left, set_conditions, tables_of};
use super::expressions::{
    FALSE, NULL, TRUE, call, compare, count, is_null, is_volatile, needs_any, over, replace,
};
use super::functions::ONLY_ROW;
use super::placeholder::{Form, innermost_subquery, subquery_number};
use super::rewriter::{Rewriter, Site, bind_outer};
use super::summary::Fact;
use crate::expressions::{Comparison, Expression, Operation};
use crate::logical::operator_plans::JoinKind;
use crate::logical::query::{Block, names};
use crate::logical::select::Item;
use hstream_query::engine::SqlError;
use std::collections::HashSet;

/// The subquery of a site without its outer columns: its block, and the values that its keys must equal.
struct Keyed {
    block: usize,
    keys: Vec<Expression>,
}

/// Returns `Some(false)` if a condition is the placeholder, and `Some(true)` if it is its negation.
fn negation(condition: &Expression, placeholder: &Expression) -> Option<bool> {
    match condition {
        _ if condition == placeholder => Some(false),
        Expression::Call { operation: Operation::Not, arguments, .. } => {
            negation(arguments.first()?, placeholder).map(|is_negated| !is_negated)
        }
        _ => None,
    }
}

/// The number of times that some expressions have a placeholder, and the greatest height of those that do.
fn occurrences<'e>(
    expressions: impl IntoIterator<Item = &'e mut Expression>,
    placeholder: &Expression,
) -> (usize, usize) {
    let counts = expressions.into_iter().map(|one| (count(one, |part| part == placeholder), one.depth()));
    counts
        .filter(|(copies, _)| *copies > 0)
        .fold((0, 0), |all, (copies, depth)| (all.0 + copies, all.1.max(depth)))
}

fn substitute<'e>(
    expressions: impl IntoIterator<Item = &'e mut Expression>,
    placeholder: &Expression,
    value: &Expression,
) {
    for expression in expressions {
        replace(expression, &mut |part| (part == placeholder).then(|| value.clone()));
    }
}

fn first_subquery<'e>(expressions: impl IntoIterator<Item = &'e mut Expression>) -> Option<Expression> {
    expressions.into_iter().find_map(|expression| innermost_subquery(expression).cloned())
}

impl Rewriter<'_> {
    /// Rewrites a block and all that it reads, and returns them in the order of [`blocks::in_order`].
    pub(super) fn run(mut self, root: usize) -> Result<Vec<Block>, SqlError> {
        let mut done = HashSet::new();
        let mut rest = vec![root];
        while let Some(block) = rest.pop() {
            if !done.insert(block) {
                continue;
            }
            if first_subquery(blocks::group_expressions(&mut self.blocks[block])).is_some() {
                self.split(block, false);
            }
            self.rewrite_tables(block)?;
            while let Some(placeholder) = first_subquery(self.blocks[block].row_expressions())
                && let Some(site) = self.site(block, self.blocks[block].tables.len(), &placeholder)
            {
                self.rewrite(site, &placeholder)?;
            }
            blocks::unqualify_columns(&mut self.blocks[block]);
            rest.extend(self.blocks[block].tables.iter().flat_map(members));
        }
        Ok(blocks::in_order(self.blocks, root))
    }

    /// Rewrites `LATERAL` subqueries, and the subqueries in `ON` and `UNNEST`.
    fn rewrite_tables(&mut self, index: usize) -> Result<(), SqlError> {
        let mut position = 0;
        while let Some(table) = self.blocks[index].tables.get_mut(position) {
            let found = first_subquery(blocks::table_expressions(table));
            let Some((mut site, placeholder)) =
                found.and_then(|one| Some((self.site(index, position, &one)?, one)))
            else {
                position += 1;
                continue;
            };
            let block = &mut self.blocks[index];
            let is_in_group = block.tables[..=position].iter().any(is_nested);
            let reads_earlier =
                tables_of(block, &placeholder).is_some_and(|read| read.iter().all(|table| *table < position));
            if matches!(site.subquery.form, Form::Lateral) {
                if let Some(join) = &mut block.tables[position].join {
                    join.conditions.retain(|condition| *condition != placeholder);
                }
                let keys = self.decorrelate(&site, &site.subquery.blocks)?;
                self.match_keys(index, position, keys);
            } else if reads_earlier && !is_in_group {
                let value = self.value(&mut site)?;
                position = site.position;
                let copies = occurrences(
                    blocks::table_expressions(&mut self.blocks[index].tables[position]),
                    &placeholder,
                );
                self.reserve(&site, &value, copies)?;
                substitute(
                    blocks::table_expressions(&mut self.blocks[index].tables[position]),
                    &placeholder,
                    &value,
                );
            } else if is_in_group || !move_to_where(block, position, &placeholder) {
                let message = "a subquery in the condition of an outer join can read only the earlier tables: \
                               move it into a subquery in FROM";
                return Err(self.error(&site, message));
            }
        }
        Ok(())
    }

    /// Rewrites a subquery in the expressions over the rows of a block.
    fn rewrite(&mut self, mut site: Site, placeholder: &Expression) -> Result<(), SqlError> {
        let index = site.block;
        let position = site.position;
        let copies = occurrences(self.blocks[index].row_expressions(), placeholder);
        let mut rest = conditions(&self.blocks[index]);
        let is_own = |condition: &Expression| {
            let subqueries = count(condition, |part| subquery_number(part).is_some());
            copies.0 == 1 && subqueries == 1 && innermost_subquery(condition) == Some(placeholder)
        };
        let own = rest.iter().position(is_own).map(|condition| rest.remove(condition));
        if let Some(is_negated) = own.as_ref().and_then(|condition| negation(condition, placeholder))
            && self.filter(&mut site, is_negated)?
        {
            set_conditions(&mut self.blocks[index], rest);
            return Ok(());
        }
        let value = self.value(&mut site)?;
        self.reserve(&site, &value, copies)?;
        let block = &mut self.blocks[index];
        // A semi-join emits only the rows whose outcome changes with the value, and finds those of an equality by hash.
        if let (Some(mut condition), Form::Value) = (own, &site.subquery.form) {
            substitute([&mut condition], placeholder, &value);
            let is_joined =
                |column: &usize| block.owners[*column].as_ref().is_some_and(|(table, _)| *table == position);
            let columns: Vec<Expression> =
                value.columns().into_iter().filter(is_joined).map(Expression::Column).collect();
            let is_plain = needs_any(&condition, &columns)
                && !is_volatile(&condition)
                && tables_of(block, &condition).is_some();
            if let (Some(join), true) = (&mut block.tables[position].join, is_plain) {
                join.kind = JoinKind::Semi;
                join.conditions.push(condition);
                set_conditions(block, rest);
                return Ok(());
            }
        }
        substitute(block.row_expressions(), placeholder, &value);
        Ok(())
    }

    fn keyed(&mut self, site: &Site, block: usize) -> Result<Keyed, SqlError> {
        self.decorrelate(site, &[block]).map(|keys| Keyed { block, keys })
    }

    /// Joins a block that has the keys of a subquery, and returns its columns. `conditions` gives further ones from
    /// those.
    fn join(
        &mut self,
        site: &mut Site,
        (kind, block, keys): (JoinKind, usize, &[Expression]),
        conditions: impl FnOnce(&[Expression]) -> Vec<Expression>,
    ) -> Vec<Expression> {
        let at = site.subquery.at;
        let join = blocks::join(kind, self.source.text(&(at..self.source.after_parentheses(at))));
        let table = ("subquery", block, names(&self.blocks[block].select.items));
        let columns = blocks::insert_table(&mut self.blocks[site.block], site.position, table, Some(join));
        self.match_keys(site.block, site.position, keys.to_vec());
        if let Some(join) = &mut self.blocks[site.block].tables[site.position].join {
            join.conditions.extend(conditions(&columns));
        }
        site.position += 1;
        columns
    }

    /// Joins the summary of a subquery, and returns its facts.
    fn join_summary(
        &mut self,
        site: &mut Site,
        (kind, subquery): (JoinKind, &Keyed),
        (value, facts): (&Expression, &[Fact]),
        conditions: impl FnOnce(&[Expression]) -> Vec<Expression>,
    ) -> Result<Vec<Expression>, SqlError> {
        let summary = self.summary(site, (subquery.block, subquery.keys.len()), value, facts)?;
        Ok(self.join(site, (kind, summary, &subquery.keys), conditions))
    }

    /// Applies a condition that is just `[NOT] EXISTS` or `[NOT] IN` as semi-joins or anti-joins. Returns `false` for
    /// other forms.
    fn filter(&mut self, site: &mut Site, is_negated: bool) -> Result<bool, SqlError> {
        let values = match &site.subquery.form {
            Form::Exists => Vec::new(),
            Form::Any(Comparison::Equal, values) => values.clone(),
            _ => return Ok(false),
        };
        let subquery = self.keyed(site, site.subquery.blocks[0])?;
        let operands = site.operands.clone();
        let kind = if is_negated { JoinKind::Anti } else { JoinKind::Semi };
        if values.is_empty() && subquery.keys.is_empty() {
            self.join_summary(site, (kind, &subquery), (&TRUE, &[Fact::HasRows]), |facts| facts.to_vec())?;
            return Ok(true);
        }
        // `NOT IN` also rejects a row if the comparison is NULL. For one value that needs no search through all pairs.
        let matches_null = is_negated && values.len() > 1;
        self.join(site, (kind, subquery.block, &subquery.keys), |columns| {
            let pairs = operands.iter().zip(&values);
            let equalities = pairs
                .map(|(operand, value)| compare(operand.clone(), Comparison::Equal, over(value, columns)));
            let or_null = |equality: Expression| call(Operation::Or, [equality.clone(), is_null(equality)]);
            equalities.map(|equality| if matches_null { or_null(equality) } else { equality }).collect()
        });
        if let ([operand], [value], true) = (&operands[..], &values[..], is_negated) {
            let facts = [Fact::HasRows, Fact::HasNull];
            self.join_summary(site, (kind, &subquery), (value, &facts), |facts| {
                is_unknown(operand, facts).conjuncts()
            })?;
        }
        Ok(true)
    }

    /// Adds left joins that keep each row once, and returns the value of the subquery.
    fn value(&mut self, site: &mut Site) -> Result<Expression, SqlError> {
        let block = site.subquery.blocks[0];
        match (site.subquery.form.clone(), site.operands.clone().as_slice()) {
            (Form::Value, _) => self.scalar(site, block),
            (Form::Exists, _) => {
                let subquery = self.keyed(site, block)?;
                let facts =
                    self.join_summary(site, (JoinKind::Left, &subquery), (&TRUE, &[Fact::HasRows]), |_| {
                        Vec::new()
                    })?;
                Ok(call(Operation::Coalesce, [facts[0].clone(), FALSE]))
            }
            (Form::Any(comparison, values), [operand]) => {
                let subquery = self.keyed(site, block)?;
                self.any(site, &subquery, (operand, comparison, &values[0]))
            }
            _ => Err(self.error(
                site,
                "a row before IN (SELECT …) must be a whole condition of WHERE or HAVING: use EXISTS",
            )),
        }
    }

    fn scalar(&mut self, site: &mut Site, index: usize) -> Result<Expression, SqlError> {
        if let Some(groups) = self.groups_of_total(index) {
            // The outer block computes the value, so an outer row without a group gets the aggregates of no rows.
            let select = &self.blocks[index].select;
            let value = select
                .items
                .iter()
                .find_map(|item| if let Item::Field(_, value) = item { Some(value.clone()) } else { None });
            let value = match (&select.filter, value.unwrap_or(NULL)) {
                (Some((having, _)), value) => call(Operation::Case, [having.clone(), value, NULL]),
                (None, value) => value,
            };
            let groups = self.keyed(site, groups)?;
            let columns = self.join(site, (JoinKind::Left, groups.block, &groups.keys), |_| Vec::new());
            let mut value = over(&value, &columns);
            bind_outer(&mut value, &site.arguments);
            return Ok(value);
        }
        let has_one_row =
            !self.keyed.contains_key(&index) && blocks::has_at_most_one_row(&self.blocks[index]);
        let subquery = self.keyed(site, index)?;
        if has_one_row {
            return Ok(self
                .join(site, (JoinKind::Left, index, &subquery.keys), |_| Vec::new())
                .swap_remove(0));
        }
        let wanted = (&Expression::Column(0), &[Fact::Rows, Fact::Last][..]);
        let facts = self.join_summary(site, (JoinKind::Left, &subquery), wanted, |_| Vec::new())?;
        Ok(call(Operation::Function(&ONLY_ROW), &facts[..2]))
    }

    /// Splits a block that only computes a value from aggregates without `GROUP BY`, and returns the block with the
    /// aggregates.
    fn groups_of_total(&mut self, index: usize) -> Option<usize> {
        if self.keyed.contains_key(&index) {
            return None;
        }
        let block = &mut self.blocks[index];
        let is_plain = block.calls.is_empty() && block.select.offset == 0 && block.select.limit != Some(0);
        let splits =
            is_plain && blocks::is_total(block) && first_subquery(blocks::group_expressions(block)).is_none();
        if splits { Some(self.split(index, true)) } else { self.totals.get(&index).copied() }
    }

    /// The value of `operand comparison ANY (SELECT value …)`.
    fn any(
        &mut self,
        site: &mut Site,
        subquery: &Keyed,
        (operand, comparison, value): (&Expression, Comparison, &Expression),
    ) -> Result<Expression, SqlError> {
        let extremes: &[Fact] = match comparison {
            Comparison::Equal => &[],
            Comparison::NotEqual => &[Fact::Min, Fact::Max],
            Comparison::Less | Comparison::LessOrEqual => &[Fact::Max],
            Comparison::Greater | Comparison::GreaterOrEqual => &[Fact::Min],
        };
        let left = (JoinKind::Left, subquery);
        let wanted = [&[Fact::HasRows, Fact::HasNull], extremes].concat();
        let facts = self.join_summary(site, left, (value, &wanted), |_| Vec::new())?;
        let test = |value: &Expression| compare(operand.clone(), comparison, value.clone());
        let is_found = match comparison {
            Comparison::Equal => {
                let mut found = self.join_summary(site, left, (value, &[Fact::EachValue]), |columns| {
                    vec![test(&columns[0])]
                })?;
                call(Operation::Not, [is_null(found.swap_remove(0))])
            }
            _ => call(Operation::Or, facts[2..wanted.len()].iter().map(test).collect::<Vec<_>>()),
        };
        Ok(call(Operation::Case, [is_found, TRUE, is_unknown(operand, &facts), NULL, FALSE]))
    }
}

/// Whether one of the comparisons of an operand with a subquery is NULL, from [`Fact::HasRows`] and [`Fact::HasNull`].
fn is_unknown(operand: &Expression, facts: &[Expression]) -> Expression {
    call(
        Operation::And,
        [facts[0].clone(), call(Operation::Or, [facts[1].clone(), is_null(operand.clone())])],
    )
}

/// Moves the conditions of an inner join that have a placeholder to `WHERE`. Returns `false` if that would change the
/// result.
fn move_to_where(block: &mut Block, table: usize, placeholder: &Expression) -> bool {
    if kind_of(&block.tables[table]) != JoinKind::Inner || block.tables[table..].iter().any(pads_left) {
        return false;
    }
    let mut all = conditions(block);
    let before = all.len();
    if let Some(join) = &mut block.tables[table].join {
        all.extend(
            join.conditions.extract_if(.., |condition| count(condition, |part| part == placeholder) > 0),
        );
    }
    let has_moved = all.len() > before;
    set_conditions(block, all);
    has_moved
}
