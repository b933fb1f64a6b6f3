//! Removes the outer columns from a subquery. It then has the rows for all outer rows at once, and keys that tell them
//! apart.
//!
//! If the subquery only equates its own values with outer ones, its own values are the keys. Otherwise it is joined
//! with its *domain*: the distinct combinations of the outer values that it reads.

use super::blocks::{self, conditions, is_nested, kind_of, members, pads_left, set_conditions, tables_of};
use super::expressions::{call, compare, is_volatile, over};
use super::functions::ROW_KEY;
use super::placeholder::{innermost_subquery, outer_column, outer_numbers};
use super::rewriter::{Keys, Rewriter, Site, bind_outer};
use super::summary::group_distinct;
use crate::binding::derived::subquery_of;
use crate::expressions::{Comparison, Expression, Operation};
use crate::logical::operator_plans::{JoinKind, OverFunction};
use crate::logical::query::{Block, FIRST_CALL, Rows, WindowCall, has_call, names};
use crate::logical::select::{Grouping, Item, SortKey};
use crate::values::Value;
use hstream_query::engine::SqlError;
use std::collections::{BTreeSet, HashMap, HashSet};

const READ_TWICE: &str = "this subquery reads outer columns and is needed in two places: write it twice";

/// A block with a column for each of some outer columns, and then one with their [`ROW_KEY`].
struct Domain {
    block: usize,
    outer_columns: Vec<usize>,
}

impl Domain {
    fn keys(&self) -> Keys {
        let row: Vec<Expression> = self.outer_columns.iter().copied().map(outer_column).collect();
        Keys { values: vec![call(Operation::Function(&ROW_KEY), row)], domain: Some(self.block) }
    }
}

/// Splits `own = outer` into its two sides.
fn equality(condition: &Expression) -> Option<(Expression, Expression)> {
    let Expression::Call { operation: Operation::Compare(Comparison::Equal), arguments, .. } = condition
    else {
        return None;
    };
    let is_own = |side: &Expression| !side.columns().is_empty() && !is_volatile(side);
    let is_outer = |side: &Expression| {
        side.columns().is_empty()
            && !outer_numbers(side).is_empty()
            && innermost_subquery(side).is_none()
            && !side.uses_now()
    };
    match &arguments[..] {
        [own, outer] | [outer, own] if is_own(own) && is_outer(outer) => Some((own.clone(), outer.clone())),
        _ => None,
    }
}

impl Rewriter<'_> {
    /// Gives the members of a subquery their keys, and returns the values that the keys must equal in the block of the
    /// site.
    pub(super) fn decorrelate(
        &mut self,
        site: &Site,
        members: &[usize],
    ) -> Result<Vec<Expression>, SqlError> {
        let mut keys = match members.iter().find_map(|member| self.keyed.get(member)) {
            Some(Keys { values, domain: None }) if members.len() == 1 => values.clone(),
            Some(_) => return Err(self.error(site, READ_TWICE)),
            None => self.new_keys(site, members)?,
        };
        keys.iter_mut().for_each(|key| bind_outer(key, &site.arguments));
        Ok(keys)
    }

    fn new_keys(&mut self, site: &Site, members: &[usize]) -> Result<Vec<Expression>, SqlError> {
        let outer_columns = self.outer_columns(members);
        if outer_columns.is_empty() {
            return Ok(Vec::new());
        }
        if let [only] = *members
            && !self.needs_empty_group(only)
            && let Some((own, values)) = self.take_equalities(only)
        {
            self.prepare(site, only)?;
            self.add_keys(site, only, own)?;
            self.keyed.insert(only, Keys { values: values.clone(), domain: None });
            return Ok(values);
        }
        self.check_not_stream(site, site.block)?;
        let domain = Domain { block: self.domain(site, &outer_columns), outer_columns };
        members.iter().try_for_each(|member| self.join_domain(site, *member, &domain))?;
        Ok(domain.keys().values)
    }

    /// Removes the conditions `own = outer` and returns their sides, unless the block has other outer columns too.
    fn take_equalities(&mut self, block: usize) -> Option<(Vec<Expression>, Vec<Expression>)> {
        let written = self.blocks[block].select.filter.clone();
        let (equalities, rest): (Vec<_>, Vec<_>) =
            conditions(&self.blocks[block]).into_iter().partition(|condition| equality(condition).is_some());
        set_conditions(&mut self.blocks[block], rest);
        if self.outer_columns(&[block]).is_empty() {
            return Some(equalities.iter().filter_map(equality).unzip());
        }
        self.blocks[block].select.filter = written;
        None
    }

    /// Brings a block into a form that can have keys.
    fn prepare(&mut self, site: &Site, index: usize) -> Result<(), SqlError> {
        if self.needs_empty_group(index) {
            self.split(index, true);
        }
        let block = &mut self.blocks[index];
        if block.select.items.contains(&Item::All) {
            return Err(
                self.error(site, "a subquery that reads outer columns must list its columns instead of *")
            );
        }
        if block.select.is_distinct && block.select.grouping.is_none() && block.calls.is_empty() {
            group_distinct(block, self.features).map_err(|why| self.error(site, why))?;
        }
        Ok(())
    }

    /// Makes expressions over the rows of a block its last columns. Groups, partitions and limits then apply to each
    /// key.
    fn add_keys(&mut self, site: &Site, index: usize, keys: Vec<Expression>) -> Result<(), SqlError> {
        let block = &mut self.blocks[index];
        let keys: Vec<Expression> =
            keys.into_iter().map(|key| blocks::group_by(block, self.features.key_of(key), None)).collect();
        block.calls.iter_mut().for_each(|call| call.partition.extend(keys.iter().cloned()));
        for (number, key) in (1..).zip(&keys) {
            blocks::add_item(block, &format!("key {number}"), key.clone());
        }
        match limit_each_key(block, keys) {
            true => Ok(()),
            false => Err(self.error(
                site,
                "a subquery that reads outer columns cannot combine LIMIT with DISTINCT ON, DISTINCT over groups, \
                 QUALIFY or an order by OVER: move those into a subquery in its FROM",
            )),
        }
    }

    /// Makes the domain a table of a block, and of the correlated subqueries in its `FROM`.
    fn join_domain(&mut self, site: &Site, index: usize, domain: &Domain) -> Result<(), SqlError> {
        match self.keyed.get(&index) {
            Some(keys) if keys.domain == Some(domain.block) => return Ok(()),
            Some(_) => return Err(self.error(site, READ_TWICE)),
            None => {}
        }
        self.check_not_stream(site, index)?;
        self.prepare(site, index)?;
        let mut correlated = Vec::new();
        for (position, table) in self.blocks[index].tables.clone().iter().enumerate() {
            let is_keyed = members(table).iter().any(|member| self.keyed.contains_key(member));
            if !blocks::is_lateral(table, self.placeholders)
                && (is_keyed || !self.outer_columns(members(table)).is_empty())
            {
                correlated.push(position + 1);
            }
        }
        let table = ("outer", domain.block, names(&self.blocks[domain.block].select.items));
        let block = &mut self.blocks[index];
        // A right join would pad the domain with NULLs, so the domain then comes last.
        let is_last = block.tables.iter().any(pads_left);
        let is_in_join = block
            .tables
            .iter_mut()
            .flat_map(blocks::table_expressions)
            .any(|one| !outer_numbers(one).is_empty());
        if is_last && (!correlated.is_empty() || is_in_join) {
            let message =
                "a FROM with a right or full join cannot read outer columns: move that condition to WHERE";
            return Err(self.error(site, message));
        }
        let mut columns = match is_last {
            true => blocks::insert_table(
                block,
                block.tables.len(),
                table,
                Some(blocks::join(JoinKind::Inner, "")),
            ),
            false => blocks::insert_table(block, 0, table, None),
        };
        let keys = columns.split_off(domain.outer_columns.len());
        let values: HashMap<usize, Expression> = domain.outer_columns.iter().copied().zip(columns).collect();
        blocks::each_over_rows(block, |expression| bind_outer(expression, &values));
        let in_groups: BTreeSet<usize> =
            blocks::group_expressions(block).into_iter().flat_map(|one| outer_numbers(one)).collect();
        let in_groups =
            in_groups.into_iter().filter_map(|number| Some((number, values.get(&number)?.clone())));
        let known = &self.placeholders.outer_columns;
        let grouped = in_groups
            .map(|(number, value)| (number, blocks::group_by(block, value, known[number].number_type)))
            .collect();
        blocks::group_expressions(block).into_iter().for_each(|expression| bind_outer(expression, &grouped));
        for position in correlated {
            for member in members(&self.blocks[index].tables[position]).to_vec() {
                self.join_domain(site, member, domain)?;
            }
            self.match_keys(index, position, keys.clone());
        }
        self.keyed.insert(index, domain.keys());
        self.add_keys(site, index, keys)
    }

    /// Adds the conditions that the keys of a table equal these values.
    pub(super) fn match_keys(&mut self, index: usize, table: usize, values: Vec<Expression>) {
        let first = members(&self.blocks[index].tables[table]).first();
        let Some(columns) = first.and_then(|member| self.blocks[*member].columns()) else { return };
        let block = &mut self.blocks[index];
        for (value, name) in values.iter().zip(&columns[columns.len() - values.len()..]) {
            let condition = compare(value.clone(), Comparison::Equal, blocks::column_of(block, table, name));
            if let Some(join) = &mut block.tables[table].join {
                join.conditions.push(condition);
                if join.text.is_empty() {
                    "the outer columns".clone_into(&mut join.text);
                }
            }
        }
        block.tables[table].columns = Some(columns);
    }

    /// Adds a block with the distinct values that some outer columns have at a site. It may have more than the site
    /// needs.
    fn domain(&mut self, site: &Site, outer_columns: &[usize]) -> usize {
        blocks::qualify_columns(&mut self.blocks[site.block]);
        let values: Vec<Expression> =
            outer_columns.iter().filter_map(|number| site.arguments.get(number).cloned()).collect();
        let key = call(Operation::Function(&ROW_KEY), values.clone());
        let (mut domain, columns) = rows_for(&self.blocks[site.block], site.position, &key);
        domain.select.grouping = Some(Grouping::default());
        let types = outer_columns.iter().map(|number| self.placeholders.outer_columns[*number].number_type);
        let values = values
            .iter()
            .zip(types)
            .map(|(value, kind)| blocks::group_by(&mut domain, over(value, &columns), kind));
        let values: Vec<Expression> = values.collect();
        for (number, value) in (1..).zip(&values) {
            blocks::add_item(&mut domain, &format!("value {number}"), value.clone());
        }
        blocks::add_item(&mut domain, "key", call(Operation::Function(&ROW_KEY), values));
        self.push(domain)
    }

    /// Fails if a continuous query sees the rows of a block's `FROM` only once, when they arrive. A domain must be
    /// joined with all.
    fn check_not_stream(&self, site: &Site, block: usize) -> Result<(), SqlError> {
        let mut seen = HashSet::new();
        let mut rest = vec![block];
        while let Some(index) = rest.pop() {
            for table in &self.blocks[index].tables {
                if matches!(table.rows, Rows::Source(source) if self.is_stream.get(source) == Some(&true)) {
                    return Err(self.error(
                        site,
                        "over a stream, a continuous query can read outer columns only in conditions such as inner.k = outer.k \
                         in the subquery's WHERE: use a table or a view instead of the stream",
                    ));
                }
                let passes_rows_on = |member: &&usize| {
                    let block = &self.blocks[**member];
                    let grouping = block.select.grouping.as_ref();
                    block.qualify.is_none()
                        && grouping.is_none_or(|grouping| grouping.window.is_some() || grouping.is_distinct)
                };
                rest.extend(
                    members(table).iter().filter(passes_rows_on).filter(|member| seen.insert(**member)),
                );
            }
        }
        Ok(())
    }
}

/// Copies as much of a block's first tables and `WHERE` as an expression needs. Also returns each column of the block
/// in the copy.
fn rows_for(block: &Block, count: usize, value: &Expression) -> (Block, Vec<Expression>) {
    let tables = &block.tables[..count];
    let has_order = block.tables.iter().any(|table| pads_left(table) || is_nested(table));
    let stands_alone = |table: &usize| {
        kind_of(&tables[*table]) == JoinKind::Inner && !matches!(tables[*table].rows, Rows::Unnest(..))
    };
    let kept: Vec<usize> = match tables_of(block, value).filter(|_| !has_order) {
        Some(read) if read.len() == 1 && read.iter().all(stands_alone) => read.into_iter().collect(),
        Some(mut read) => {
            read.extend(
                (0..count).filter(|table| *table == 0 || kind_of(&tables[*table]) == JoinKind::Inner),
            );
            for (position, table) in tables.iter().enumerate().rev() {
                if read.contains(&position) {
                    for expression in blocks::table_expressions(&mut table.clone()) {
                        read.extend(tables_of(block, expression).unwrap_or_else(|| (0..position).collect()));
                    }
                }
            }
            read.into_iter().collect()
        }
        None => (0..count).collect(),
    };
    let mut copy = subquery_of(block, Vec::new());
    let mut columns = Vec::new();
    for (column, owner) in block.select.columns.iter().zip(&block.owners) {
        columns.push(Expression::Column(copy.owners.len()));
        let owner = match owner {
            Some((table, own)) => match kept.binary_search(table) {
                Ok(table) => Some((table, own.clone())),
                Err(_) => continue,
            },
            None => None,
        };
        copy.select.columns.push(column.clone());
        copy.owners.push(owner);
    }
    copy.tables = kept.iter().map(|table| tables[*table].clone()).collect();
    if let ([only], true) = (&mut copy.tables[..], kept.iter().all(stands_alone)) {
        only.join = None;
    }
    blocks::each_over_rows(&mut copy, |expression| *expression = over(expression, &columns));
    let applies = |condition: &&Expression| {
        let read = tables_of(block, condition);
        !has_order
            && !is_volatile(condition)
            && read.is_some_and(|read| read.iter().all(|table| kept.contains(table)))
    };
    let filter =
        conditions(block).iter().filter(applies).map(|condition| over(condition, &columns)).collect();
    copy.select.filter =
        Expression::all(filter).map(|all| (all, "the conditions of the outer query".to_owned()));
    (copy, columns)
}

/// Applies `LIMIT`, `OFFSET` and `DISTINCT ON` to the rows of each key. Returns `false` if that is not possible.
fn limit_each_key(block: &mut Block, keys: Vec<Expression>) -> bool {
    let select = &mut block.select;
    let order = std::mem::take(&mut select.order);
    let offset = std::mem::take(&mut select.offset);
    let limit = select.limit.take();
    if limit.is_none() && offset == 0 {
        if select.distinct_keys > 0 {
            select.distinct_keys += keys.len();
            let keys = keys.into_iter().map(|expression| SortKey {
                expression,
                is_descending: false,
                nulls_first: false,
            });
            select.order = keys.chain(order).collect();
        }
        return true;
    }
    if select.is_distinct
        || select.distinct_keys > 0
        || block.qualify.is_some()
        || order.iter().any(|key| has_call(&key.expression))
    {
        return false;
    }
    let number = Expression::Column(FIRST_CALL + block.calls.len());
    let text = "ROW_NUMBER()".to_owned();
    block.calls.push(WindowCall { function: OverFunction::RowNumber, partition: keys, order, text });
    let bound = |comparison, rows: u64| {
        compare(
            number.clone(),
            comparison,
            Expression::Constant(Value::Integer(rows.try_into().unwrap_or(i64::MAX))),
        )
    };
    let first = (offset > 0).then(|| bound(Comparison::Greater, offset));
    let last = limit.map(|limit| bound(Comparison::LessOrEqual, offset.saturating_add(limit)));
    block.qualify = Expression::all(first.into_iter().chain(last).collect());
    true
}
