//! Finds the columns that a query reads from its sources, and removes the others from its copies of views.
//!
//! A copy begins with the view's state, so it must keep the view's stages. It only selects fewer items. Stored rows
//! lack the removed columns for good: a later release must not keep more columns in the same plan version.

use super::builder::{Builder, ReadColumns};
use super::edge::Edge;
use crate::binding::{self, Purpose};
use crate::expressions::Expression;
use crate::logical::query::{Block, Blocks, Rows, Table, has_call, names};
use crate::logical::select::Item;
use crate::operators::clock_filter::is_volatile;
use crate::operators::pipeline::Stage;
use crate::values::record::{Column, HIDDEN};
use hstream_query::engine::{Context, Query, Source, SqlError, feature};
use std::cell::RefCell;
use std::collections::BTreeSet;

/// The name of a view, and the columns of its copy. `None` stands for all.
pub(crate) type CopiedView = (String, Option<Vec<String>>);

/// Returns the columns that a query reads from each source.
pub(crate) fn read_columns(blocks: &mut Blocks) -> Vec<ReadColumns> {
    let mut sources = vec![Some(BTreeSet::new()); blocks.root.select.query.sources.len()];
    for block in blocks.subqueries.iter_mut().chain([&mut blocks.root]) {
        for (table, read) in of_tables(block).into_iter().enumerate() {
            if let Rows::Source(source) = block.tables[table].rows
                && let Some(all) = sources.get_mut(source)
            {
                *all = all.take().zip(read).map(|(all, read)| &all | &read);
            }
        }
    }
    sources
}

/// Returns each view that a continuous query names.
pub(crate) fn copied_columns(query: &Query, context: &Context) -> Result<Vec<CopiedView>, SqlError> {
    let read = read_columns(&mut binding::blocks(query, context, Purpose::Stream)?);
    let mut copies = Vec::new();
    for ((name, source), read) in query.sources.iter().zip(&context.sources).zip(read) {
        if let Source::TableLog { query: table, .. } = source {
            let schema = binding::table::plan(&table.text)?.schema.clone();
            let is_used = |name: &String| {
                schema.primary_key.contains(name) || read.as_ref().is_none_or(|read| read.contains(name))
            };
            let columns = schema.columns.iter().map(|column| column.name.clone());
            copies.push((name.clone(), Some(columns.filter(is_used).collect())));
        }
        let Source::View { query: view, context: view_context } = source else { continue };
        let mut blocks = binding::blocks(view, view_context, Purpose::View)?;
        let read = read.filter(|read| context.rules().plans_with_features && can_narrow(&blocks, read));
        read.iter().for_each(|read| narrow(&mut blocks, read));
        copies.push((name.clone(), read.and_then(|_| blocks.root.columns())));
    }
    Ok(copies)
}

impl Builder<'_> {
    /// Plans the copy of a view with only the columns that this query reads. `plan` adds its stages.
    pub(super) fn narrow_copy(
        &mut self,
        source: usize,
        mut blocks: Blocks,
        plan: impl FnOnce(&mut Self, Blocks) -> Result<Edge, SqlError>,
    ) -> Result<Edge, SqlError> {
        let read = self.read_columns.get(source).cloned().flatten();
        let Some(read) =
            read.filter(|read| can_narrow(&blocks, read) && self.features.try_use(feature::NARROW_COPY))
        else {
            return plan(self, blocks);
        };
        narrow(&mut blocks, &read);
        let first = self.graph.stages.len();
        let fields = used_fields(&mut blocks);
        let edge = plan(self, blocks)?;
        // The stages of the view's own copies have longer prefixes.
        let own_bytes = 2 * self.prefix_of(source)?.len() - self.prefix.len();
        for stage in &mut self.graph.stages[first..] {
            if let (Stage::Operation(operation), Some(fields)) = (stage, &fields)
                && operation.prefix.as_ref().is_some_and(|prefix| prefix.len() <= own_bytes)
            {
                operation.node.narrow(fields);
            }
        }
        Ok(edge)
    }
}

/// The columns that the expressions of a block may use.
fn used(block: &mut Block) -> Vec<usize> {
    let used = RefCell::new(BTreeSet::new());
    block.rewrite(|expression| used.borrow_mut().extend(expression.columns()));
    used.into_inner().into_iter().filter(|column| *column < block.select.columns.len()).collect()
}

/// The columns that a block reads from each of its tables.
fn of_tables(block: &mut Block) -> Vec<ReadColumns> {
    let has_all = block.select.items.contains(&Item::All);
    let mut tables = vec![(!has_all).then(BTreeSet::new); block.tables.len()];
    for index in used(block) {
        let owner = block.owners.get(index).and_then(Option::as_ref);
        let column = owner.map_or(&block.select.columns[index], |(_, column)| column);
        for (_, read) in
            tables.iter_mut().enumerate().filter(|(table, _)| owner.is_none_or(|(own, _)| own == table))
        {
            match column {
                Column::Presence(_) | Column::Row => *read = None,
                _ => read.iter_mut().for_each(|read| read.extend(column.field())),
            }
        }
    }
    tables
}

/// The names of all fields that the stages of a query may pass on, unless it has a `*`.
fn used_fields(blocks: &mut Blocks) -> Option<Vec<String>> {
    let mut fields = BTreeSet::new();
    for block in blocks.subqueries.iter_mut().chain([&mut blocks.root]) {
        fields.extend(block.columns()?);
        fields.extend(used(block).into_iter().map(|column| block.select.columns[column].name().to_owned()));
    }
    Some(fields.into_iter().collect())
}

/// Whether a copy would store less with only these columns.
fn can_narrow(view: &Blocks, read: &BTreeSet<String>) -> bool {
    let is_needed = |name: &String| read.contains(name);
    match (&view.table, view.root.columns()) {
        // An `UPDATE` in a table's own stream can read any column.
        (Some(table), columns) => {
            let is_kept = |name: &String| is_needed(name) || table.schema.primary_key.contains(name);
            table.follows.is_some() && !columns.iter().flatten().all(is_kept)
        }
        _ if view.root.select.is_distinct => false,
        // The state of a group does not depend on the select list.
        _ if view.root.select.grouping.is_some() && view.root.calls.is_empty() => false,
        (None, Some(columns)) => !columns.iter().all(is_needed),
        (None, None) => !view.root.is_joined(),
    }
}

fn narrow(view: &mut Blocks, read: &BTreeSet<String>) {
    if let Some(table) = &mut view.table {
        for (index, column) in table.columns.iter_mut().enumerate() {
            column.is_kept = read.contains(&column.declared.name) || table.key.contains(&index);
        }
        let is_kept = |name: &str| table.kept().any(|(_, column)| column.declared.name == name);
        view.root.select.items.retain(|item| matches!(item, Item::Field(name, _) if is_kept(name)));
        return;
    }
    // The ids of ranked rows depend on whether their rank is used, so that must not change.
    let items = view.subqueries.iter().chain([&view.root]).flat_map(|block| &block.select.items);
    let ranks = items.filter_map(|item| match item {
        Item::Field(name, value) if has_call(value) => Some(name.clone()),
        _ => None,
    });
    let ranks: BTreeSet<String> = ranks.collect();
    let is_plain =
        |block: &&mut Block| block.uses == 1 && block.select.grouping.is_none() && !block.select.is_distinct;
    let mut next = narrow_block(&mut view.root, read, &ranks);
    while let Some((index, read)) = next
        && let Some(block) = view.subqueries.get_mut(index).filter(is_plain)
    {
        next = narrow_block(block, &read, &ranks);
    }
}

/// Removes the items that are not read. If the block has one subquery and no join, returns it with the columns that are
/// still read.
fn narrow_block(
    block: &mut Block,
    read: &BTreeSet<String>,
    ranks: &BTreeSet<String>,
) -> Option<(usize, BTreeSet<String>)> {
    let has_subquery = block.tables.iter().any(|table| !matches!(table.rows, Rows::Source(_)));
    let lists_all = block.columns().is_none() && !block.is_joined() && (ranks.is_empty() || !has_subquery);
    let select = &mut block.select;
    let owners = &block.owners;
    if lists_all {
        let listed = names(&select.items);
        select.items.retain(|item| *item != Item::All);
        for name in read.iter().filter(|name| !listed.contains(name)) {
            let known = select.columns.iter().position(|column| column.field().as_ref() == Some(name));
            select
                .items
                .push(Item::Field(name.clone(), Expression::Column(known.unwrap_or(select.columns.len()))));
            select.columns.extend(known.is_none().then(|| Column::Field(name.clone())));
        }
    }
    let is_rank = |index: &usize| {
        let owned = owners.get(*index).and_then(Option::as_ref).map(|(_, column)| column);
        owned.or(select.columns.get(*index)).is_some_and(|column| ranks.contains(column.name()))
    };
    let is_kept = |item: &Item| match item {
        Item::Field(name, value) => {
            // The stages of a view depend on its ranks and its volatile items.
            let is_structural = has_call(value) || is_volatile(value) || value.columns().iter().any(is_rank);
            read.contains(name) || name.starts_with(HIDDEN) || is_structural
        }
        Item::All | Item::Key(_) => true,
    };
    // Beside a `*`, an item hides the field of its name.
    if !select.items.contains(&Item::All) {
        select.items = select.items.iter().filter(|item| is_kept(item)).cloned().collect();
    }
    block.owners.resize(block.select.columns.len(), None);
    let [Table { rows: Rows::Blocks(members), join: None, .. }] = &block.tables[..] else { return None };
    let &[member] = &members[..] else { return None };
    Some((member, of_tables(block).pop()??))
}
