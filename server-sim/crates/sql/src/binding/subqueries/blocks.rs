//! Inspects and edits blocks that are already bound.

use super::expressions::{ZERO, call, over, replace};
use super::placeholder::{Placeholders, outer_numbers};
use crate::binding::derived::subquery_of;
use crate::binding::identity;
use crate::expressions::{Expression, Operation};
use crate::logical::operator_plans::JoinKind;
use crate::logical::query::{Block, FIRST_CALL, Join, Rows, Table, WindowCall, names};
use crate::logical::select::{GroupKey, Item, Select};
use crate::values::declared::ColumnType;
use crate::values::record::Column;
use std::collections::{BTreeSet, HashSet};

pub(super) fn join(kind: JoinKind, text: &str) -> Join {
    Join { kind, conditions: Vec::new(), text: text.to_owned(), within_ms: None, nested: 0 }
}

pub(super) fn kind_of(table: &Table) -> JoinKind {
    table.join.as_ref().map_or(JoinKind::Inner, |join| join.kind)
}

/// Whether a join keeps right rows that have no partner.
pub(super) fn pads_left(table: &Table) -> bool {
    matches!(kind_of(table), JoinKind::Right | JoinKind::Full)
}

pub(super) fn is_nested(table: &Table) -> bool {
    table.join.as_ref().is_some_and(|join| join.nested > 0)
}

pub(super) fn members(table: &Table) -> &[usize] {
    if let Rows::Blocks(members) = &table.rows { members } else { &[] }
}

/// Whether a block has aggregates without `GROUP BY`, and so has a group even without rows.
pub(super) fn is_total(block: &Block) -> bool {
    let grouping = block.select.grouping.as_ref();
    grouping
        .is_some_and(|grouping| grouping.by.is_empty() && grouping.window.is_none() && !grouping.is_distinct)
}

pub(super) fn has_at_most_one_row(block: &Block) -> bool {
    let grouping = block.select.grouping.as_ref();
    grouping.is_some_and(|grouping| grouping.by.is_empty() && grouping.window.is_none())
        || block.tables.is_empty()
        || block.select.limit.is_some_and(|limit| limit <= 1)
}

/// The conditions of a table's join, and its array.
pub(super) fn table_expressions(table: &mut Table) -> impl Iterator<Item = &mut Expression> {
    let array = if let Rows::Unnest(array, _) = &mut table.rows { Some(array) } else { None };
    table.join.iter_mut().flat_map(|join| &mut join.conditions).chain(array)
}

/// The expressions over groups. A block without a grouping has none.
pub(super) fn group_expressions(block: &mut Block) -> Vec<&mut Expression> {
    let Select { items, order, grouping: Some(grouping), .. } = &mut block.select else { return Vec::new() };
    let mut expressions: Vec<&mut Expression> = items.iter_mut().filter_map(Item::expression).collect();
    expressions.extend(order.iter_mut().map(|key| &mut key.expression));
    expressions.extend(grouping.having.iter_mut().map(|(condition, _)| condition));
    expressions.extend(block.calls.iter_mut().flat_map(WindowCall::expressions).chain(&mut block.qualify));
    expressions
}

/// Visits the expressions over rows, with those of joins.
pub(super) fn each_over_rows(block: &mut Block, mut each: impl FnMut(&mut Expression)) {
    block.tables.iter_mut().flat_map(table_expressions).for_each(&mut each);
    block.row_expressions().into_iter().for_each(each);
}

/// The outer columns that some blocks, and the subqueries in their `FROM`, read.
pub(super) fn outer_columns(blocks: &mut [Block], roots: &[usize], known: &Placeholders) -> Vec<usize> {
    let mut numbers = BTreeSet::new();
    let mut seen = HashSet::new();
    let mut rest = roots.to_vec();
    while let Some(index) = rest.pop() {
        if seen.insert(index) {
            let block = &mut blocks[index];
            each_over_rows(block, |expression| numbers.extend(outer_numbers(expression)));
            numbers.extend(group_expressions(block).into_iter().flat_map(|one| outer_numbers(one)));
            // The placeholder of a `LATERAL` subquery lists its outer columns.
            rest.extend(block.tables.iter().filter(|table| !is_lateral(table, known)).flat_map(members));
        }
    }
    numbers.into_iter().collect()
}

pub(super) fn is_lateral(table: &Table, known: &Placeholders) -> bool {
    table.join.iter().flat_map(|join| &join.conditions).any(|condition| known.is_lateral(condition))
}

/// The tables that an expression reads. `None` if a column belongs to no single table.
pub(super) fn tables_of(block: &Block, expression: &Expression) -> Option<BTreeSet<usize>> {
    let owner = |column: usize| match block.owners.get(column)? {
        Some((table, _)) => Some(*table),
        None => (block.tables.len() == 1).then_some(0),
    };
    expression.columns().into_iter().map(owner).collect()
}

/// The conditions of `WHERE`.
pub(super) fn conditions(block: &Block) -> Vec<Expression> {
    block.select.filter.iter().flat_map(|(condition, _)| condition.clone().conjuncts()).collect()
}

/// Replaces the conditions of `WHERE`, and keeps its text.
pub(super) fn set_conditions(block: &mut Block, conditions: Vec<Expression>) {
    let text =
        block.select.filter.take().map_or_else(|| "the condition of a join".to_owned(), |(_, text)| text);
    block.select.filter = Expression::all(conditions).map(|all| (all, text));
}

/// A column of a table under the name that it has in a join.
pub(in crate::binding) fn qualified(alias: &str, column: &Column) -> Column {
    let name = format!("{alias}.{}", column.name());
    match column {
        Column::Field(_) | Column::Declared(_) => Column::Field(name),
        _ => Column::Hidden(name),
    }
}

/// Gives the columns of a single table the names that they have in a join, unless they have them already.
pub(super) fn qualify_columns(block: &mut Block) {
    if let ([table], false) =
        (&block.tables[..], block.is_joined() || block.owners.iter().any(Option::is_some))
    {
        for (column, owner) in block.select.columns.iter_mut().zip(&mut block.owners) {
            *owner = Some((0, std::mem::replace(column, qualified(&table.alias, column))));
        }
    }
}

/// Gives the columns their own names again if the block has no join after all.
pub(super) fn unqualify_columns(block: &mut Block) {
    if block.is_joined() || block.owners.iter().all(Option::is_none) {
        return;
    }
    let mut columns = Vec::new();
    let mut places = Vec::new();
    for (column, owner) in std::mem::take(&mut block.select.columns).into_iter().zip(&block.owners) {
        let column = owner.as_ref().map_or(column, |(_, own)| own.clone());
        let place = columns.iter().position(|known| *known == column).unwrap_or(columns.len());
        columns.extend((place == columns.len()).then_some(column));
        places.push(Expression::Column(place));
    }
    each_over_rows(block, |expression| *expression = over(expression, &places));
    (block.owners, block.select.columns) = (vec![None; columns.len()], columns);
}

/// Inserts a subquery among the tables of a block, and returns its columns.
pub(super) fn insert_table(
    block: &mut Block,
    position: usize,
    (alias, subquery, columns): (&str, usize, Vec<String>),
    join: Option<Join>,
) -> Vec<Expression> {
    qualify_columns(block);
    let mut alias = alias.to_owned();
    while block.tables.iter().any(|table| table.alias == alias) {
        alias.push('_');
    }
    let owners = block.owners.iter_mut().flatten().map(|(table, _)| table);
    owners.chain(&mut block.starred).filter(|table| **table >= position).for_each(|table| *table += 1);
    if let Some(next) = block.tables.get_mut(position) {
        next.join.get_or_insert_with(|| self::join(JoinKind::Inner, ""));
    }
    let rows = Rows::Blocks(vec![subquery]);
    block.tables.insert(position, Table { alias, rows, columns: Some(columns.clone()), join });
    columns.iter().map(|name| column_of(block, position, name)).collect()
}

/// A column of a table in a join.
pub(super) fn column_of(block: &mut Block, table: usize, name: &str) -> Expression {
    let owner = (table, Column::Field(name.to_owned()));
    let known = block.owners.iter().position(|known| known.as_ref() == Some(&owner));
    Expression::Column(known.unwrap_or_else(|| {
        block.select.columns.push(qualified(&block.tables[table].alias, &owner.1));
        block.owners.push(Some(owner));
        block.owners.len() - 1
    }))
}

/// Appends an item, with a name that no other has.
pub(super) fn add_item(block: &mut Block, name: &str, expression: Expression) {
    let taken = names(&block.select.items);
    let mut name = name.to_owned();
    while taken.contains(&name) {
        name.push('_');
    }
    block.select.items.push(Item::Field(name, expression));
}

/// Adds a value to `GROUP BY`, and returns it as a column of the groups. Without a grouping, the value stays as it is.
pub(super) fn group_by(block: &mut Block, value: Expression, number_type: Option<ColumnType>) -> Expression {
    let Some(grouping) = &mut block.select.grouping else { return value };
    if let Some(known) = grouping.by.iter().position(|key| key.expression == value) {
        return Expression::Column(known);
    }
    let place = grouping.by.len();
    let columns = &block.select.columns;
    let identity = identity::of(&value, columns);
    let text = match &value {
        Expression::Column(column) => columns[*column].name().to_owned(),
        _ => identity.clone(),
    };
    grouping.by.push(GroupKey { expression: value, text, identity, number_type });
    for expression in group_expressions(block) {
        expression.substitute(&mut |column| {
            Expression::Column(column + usize::from((place..FIRST_CALL).contains(&column)))
        });
    }
    Expression::Column(place)
}

/// Moves the tables and the grouping of a block into a new block, which will have the index `index`, and returns that.
///
/// The block then reads the groups as rows. If `adds_empty_group` is set, it has the group of no rows when the new
/// block is empty.
pub(super) fn split(block: &mut Block, index: usize, adds_empty_group: bool) -> Block {
    let mut groups = subquery_of(block, Vec::new());
    let mut grouping = block.select.grouping.take().unwrap_or_default();
    groups.select.filter = std::mem::replace(&mut block.select.filter, grouping.having.take());
    groups.select.columns = std::mem::take(&mut block.select.columns);
    groups.tables = std::mem::take(&mut block.tables);
    groups.owners = std::mem::take(&mut block.owners);
    let first = grouping.first_aggregate();
    let texts = grouping.by.iter().map(|key| key.text.as_str()).chain(["start", "end"]).take(first);
    for (column, text) in texts.chain(grouping.aggregates.iter().map(|one| one.text.as_str())).enumerate() {
        add_item(&mut groups, text, Expression::Column(column));
    }
    let join = adds_empty_group.then(|| join(JoinKind::Left, ""));
    insert_table(block, 0, ("groups", index, names(&groups.select.items)), join);
    let is_count = |column: usize| {
        let aggregate = column.checked_sub(first).and_then(|index| grouping.aggregates.get(index));
        aggregate.is_some_and(|aggregate| aggregate.function.identity().contains("COUNT"))
    };
    for expression in block.row_expressions().into_iter().filter(|_| adds_empty_group) {
        replace(expression, &mut |part| {
            matches!(part, Expression::Column(column) if is_count(*column))
                .then(|| call(Operation::Coalesce, [part.clone(), ZERO]))
        });
    }
    groups.select.grouping = Some(grouping);
    groups
}

/// Keeps the blocks that `root` reads, orders them so that each reads only earlier ones, and counts their uses.
pub(super) fn in_order(blocks: Vec<Block>, root: usize) -> Vec<Block> {
    let mut blocks: Vec<Option<Block>> = blocks.into_iter().map(Some).collect();
    let mut ordered = Vec::<Block>::new();
    let mut places = vec![None; blocks.len()];
    let mut path = vec![root];
    while let Some(&index) = path.last() {
        let mut inputs = blocks[index].iter().flat_map(|block| &block.tables).flat_map(members);
        if let Some(input) = inputs.find(|input| places[**input].is_none()) {
            path.push(*input);
            continue;
        }
        path.pop();
        let Some(mut block) = blocks[index].take() else { continue };
        for table in &mut block.tables {
            let Rows::Blocks(members) = &mut table.rows else { continue };
            for member in members {
                *member = places[*member].unwrap_or_default();
                ordered[*member].uses += 1;
            }
        }
        places[index] = Some(ordered.len());
        ordered.push(Block { uses: usize::from(index == root), ..block });
    }
    ordered
}
