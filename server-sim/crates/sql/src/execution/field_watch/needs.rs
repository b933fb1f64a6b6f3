//! Finds the fields that a query reads from records, and those that it orders or matches.

use crate::expressions::adapted::as_written;
use crate::expressions::{Comparison, Expression, Operation, aggregates};
use crate::logical::operator_plans::{JoinKind, OverFunction};
use crate::logical::query::{Block, Blocks, Rows, Table};
use crate::logical::select::Item;
use crate::values::Value;
use crate::values::record::Column;
use std::collections::{BTreeMap, BTreeSet};

/// A field that at least one of some sources should have.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Need {
    pub(super) field: String,
    /// Indexes into the sources of the query.
    pub(super) sources: BTreeSet<usize>,
    /// Whether the field is a declared column of its only source.
    pub(super) is_declared: bool,
    pub(super) ignores_case: bool,
}

impl Need {
    /// Whether a field of a source has the needed value.
    pub(super) fn accepts(&self, source: usize, name: &str) -> bool {
        (self.field == name || self.ignores_case && self.field.eq_ignore_ascii_case(name))
            && self.sources.contains(&source)
    }
}

/// The use that a query makes of its sources.
#[derive(Debug, Default)]
pub(super) struct Needs {
    pub(super) fields: BTreeSet<Need>,
    /// The fields that are sorted, alone, or ordered against each other, in pairs.
    pub(super) orders: BTreeSet<Vec<Need>>,
    /// The corresponding columns of the members of an `INTERSECT` or an `EXCEPT`, with that word.
    pub(super) matches: BTreeSet<(String, [Need; 2])>,
    /// The names of the result columns of all blocks.
    pub(super) aliases: BTreeSet<String>,
    /// A qualifier for each source.
    pub(super) qualifiers: BTreeMap<usize, String>,
}

impl Needs {
    pub(super) fn of(blocks: Blocks) -> Needs {
        if let Some(table) = blocks.table.as_ref().filter(|table| table.follows.is_some()) {
            // The columns of a source cannot be misspelt.
            let fields =
                table.schema.columns.iter().filter(|_| !table.source.is_followed).map(|column| Need {
                    field: column.name.clone(),
                    sources: [0].into(),
                    is_declared: true,
                    ignores_case: !column.is_quoted,
                });
            return Needs { fields: fields.collect(), ..Needs::default() };
        }
        let mut blocks: Vec<Block> = blocks.subqueries.into_iter().chain([blocks.root]).collect();
        let over_rows: Vec<Vec<Expression>> = blocks.iter_mut().map(expressions_over_rows).collect();
        let mut needs = Needs::default();
        let mut origins = Origins { blocks: &blocks, known: BTreeMap::new() };
        for (block, expressions) in blocks.iter().zip(&over_rows).filter(|(block, _)| block.uses > 0) {
            let mut uses = Uses { block, columns: BTreeSet::new(), orders: sorted_columns(block) };
            expressions.iter().for_each(|expression| uses.add(expression));
            needs.fields.extend(uses.columns.iter().filter_map(|column| origins.need(block, *column)));
            let of_streams = uses
                .columns
                .iter()
                .filter(|one| matches!(origin(block, **one), Some((_, Column::Declared(_)))));
            needs.fields.extend(of_streams.filter_map(|column| declared(block, *column)));
            needs.matches.extend(origins.matches(block));
            let orders = uses.orders.iter();
            needs.orders.extend(
                orders.filter_map(|order| order.iter().map(|one| origins.need(block, *one)).collect()),
            );
            needs.aliases.extend(crate::logical::query::names(&block.select.items));
            for Table { alias, rows, .. } in &block.tables {
                if let Rows::Source(source) = rows {
                    needs.qualifiers.insert(*source, alias.clone());
                }
            }
        }
        needs
    }
}

fn expressions_over_rows(block: &mut Block) -> Vec<Expression> {
    let mut expressions: Vec<Expression> =
        block.row_expressions().into_iter().map(|one| one.clone()).collect();
    for Table { rows, join, .. } in &block.tables {
        expressions.extend(join.iter().flat_map(|join| &join.conditions).cloned());
        if let Rows::Unnest(array, _) = rows {
            expressions.push(array.clone());
        }
    }
    expressions
}

fn plain_column(expression: &Expression) -> Option<usize> {
    if let Expression::Column(column) = as_written(expression) { Some(*column) } else { None }
}

/// The inputs that an aggregate orders, without the condition of its `FILTER`.
fn ordered_inputs<'e>(function: &aggregates::Function, inputs: &'e [Expression]) -> Vec<&'e Expression> {
    let unfiltered = |input: &'e Expression| match input {
        Expression::Call { operation: Operation::Case, arguments, .. } => match &arguments[..] {
            [_, value, Expression::Constant(Value::Null)] => value,
            _ => input,
        },
        _ => input,
    };
    inputs.get(function.ordered_inputs()).unwrap_or_default().iter().map(unfiltered).collect()
}

/// The columns that `ORDER BY` and aggregates such as `MAX` read as they are.
fn sorted_columns(block: &Block) -> Vec<Vec<usize>> {
    let keys = block.select.order.iter().chain(block.calls.iter().flat_map(|call| &call.order));
    let over = block.calls.iter().flat_map(|call| match &call.function {
        OverFunction::Aggregate { function, inputs, .. } => ordered_inputs(function, inputs),
        _ => Vec::new(),
    });
    let keys = keys.map(|key| &key.expression).chain(over).filter_map(plain_column);
    let Some(grouping) = &block.select.grouping else { return keys.map(|column| vec![column]).collect() };
    let keys = keys.filter_map(|key| Some(&grouping.by.get(key)?.expression));
    let inputs = grouping.aggregates.iter().flat_map(|one| ordered_inputs(&one.function, &one.inputs));
    keys.chain(inputs).filter_map(plain_column).map(|column| vec![column]).collect()
}

/// The columns that the expressions of one block read.
struct Uses<'b> {
    block: &'b Block,
    columns: BTreeSet<usize>,
    orders: Vec<Vec<usize>>,
}

impl Uses<'_> {
    fn add(&mut self, expression: &Expression) {
        let Expression::Call { operation, arguments, .. } = expression else {
            return self.columns.extend(plain_column(expression));
        };
        match (operation, &arguments[..]) {
            // The name is a result column wherever the record has no such field.
            (Operation::Case, [test, _, alias]) if self.tests_presence(test) => return self.add(alias),
            (Operation::Compare(comparison), [left, right])
                if !matches!(comparison, Comparison::Equal | Comparison::NotEqual) =>
            {
                self.orders.extend([left, right].into_iter().map(plain_column).collect::<Option<Vec<_>>>());
            }
            (Operation::Function(function), _) if matches!(function.name, "GREATEST" | "LEAST") => {
                self.orders.extend(arguments.iter().map(plain_column).collect::<Option<Vec<_>>>());
            }
            _ => {}
        }
        arguments.iter().for_each(|argument| self.add(argument));
    }

    /// Whether this is the test that the binder writes for a name that is both a field and a result column.
    fn tests_presence(&self, test: &Expression) -> bool {
        match test {
            Expression::Column(column) => {
                let owned = self.block.owners.get(*column).and_then(Option::as_ref).map(|(_, column)| column);
                matches!(owned.or(self.block.select.columns.get(*column)), Some(Column::Presence(_)))
            }
            Expression::Call { operation: Operation::Or, arguments, .. } => arguments
                .last()
                .is_some_and(|last| matches!(last, Expression::Column(_)) && self.tests_presence(last)),
            _ => false,
        }
    }
}

/// Returns the tables that can have a column of a block, and the column there.
fn origin(block: &Block, column: usize) -> Option<(Vec<&Table>, &Column)> {
    let is_listed = |table: &&Table| {
        table.join.as_ref().is_none_or(|join| !matches!(join.kind, JoinKind::Semi | JoinKind::Anti))
    };
    Some(match block.owners.get(column) {
        Some(Some((table, column))) => (vec![block.tables.get(*table)?], column),
        _ => (block.tables.iter().filter(is_listed).collect(), block.select.columns.get(column)?),
    })
}

/// Returns a column that its source lists.
fn declared(block: &Block, column: usize) -> Option<Need> {
    let (tables, column) = origin(block, column)?;
    let field = column.name().to_owned();
    let source = tables.iter().find_map(|table| match (&table.rows, &table.columns) {
        (Rows::Source(source), Some(names)) if names.contains(&field) => Some(*source),
        _ => None,
    })?;
    let ignores_case = matches!(column, Column::Declared(column) if !column.is_quoted);
    Some(Need { field, sources: [source].into(), is_declared: true, ignores_case })
}

/// Follows a field through the subqueries that select `*`. `None` means that the statement itself supplies the field.
struct Origins<'b> {
    blocks: &'b [Block],
    /// By block and field. Without it, queries of `WITH` that each read the previous one twice would take exponential
    /// time.
    known: BTreeMap<(usize, String), Option<BTreeSet<usize>>>,
}

impl Origins<'_> {
    fn need(&mut self, block: &Block, column: usize) -> Option<Need> {
        let (tables, column) = origin(block, column)?;
        let Column::Field(field) = column else { return None };
        let sources = self.in_tables(&tables, field).filter(|sources| !sources.is_empty())?;
        Some(Need { field: field.clone(), sources, is_declared: false, ignores_case: false })
    }

    /// Returns [`Needs::matches`] of a block. The binder names the `HAVING` of a set operation after its operator.
    fn matches(&mut self, block: &Block) -> Vec<(String, [Need; 2])> {
        let having = block.select.grouping.iter().flat_map(|grouping| &grouping.having);
        let operator =
            having.map(|(_, text)| text).find(|text| matches!(text.as_str(), "INTERSECT" | "EXCEPT"));
        let (Some(operator), [Table { rows: Rows::Blocks(members), .. }]) = (operator, &block.tables[..])
        else {
            return Vec::new();
        };
        let columns: Vec<_> = members.iter().map(|member| self.selected(*member)).collect();
        let Ok([first, second]) = <[_; 2]>::try_from(columns) else { return Vec::new() };
        first
            .into_iter()
            .zip(second)
            .filter_map(|(left, right)| Some((operator.clone(), [left?, right?])))
            .collect()
    }

    /// For each item of a block, the field that it selects as it is.
    fn selected(&mut self, index: usize) -> Vec<Option<Need>> {
        let Some(block) = self.blocks.get(index) else { return Vec::new() };
        let field = |item: &Item| {
            let Item::Field(_, expression) = item else { return None };
            let mut column = plain_column(expression)?;
            if let Some(grouping) = &block.select.grouping {
                column = plain_column(&grouping.by.get(column)?.expression)?;
            }
            self.need(block, column).or_else(|| declared(block, column))
        };
        block.select.items.iter().map(field).collect()
    }

    fn in_tables(&mut self, tables: &[&Table], field: &str) -> Option<BTreeSet<usize>> {
        let mut sources = BTreeSet::new();
        for table in tables {
            match (&table.columns, &table.rows) {
                (Some(columns), _) if columns.iter().all(|column| column != field) => {}
                (None, Rows::Source(source)) => sources.extend([*source]),
                (None, Rows::Blocks(blocks)) => {
                    for block in blocks {
                        sources.extend(self.in_block(*block, field)?);
                    }
                }
                _ => return None,
            }
        }
        Some(sources)
    }

    fn in_block(&mut self, index: usize, field: &str) -> Option<BTreeSet<usize>> {
        let key = (index, field.to_owned());
        let block = self.blocks.get(index)?;
        if let Some(known) = self.known.get(&key) {
            return known.clone();
        }
        let is_item =
            block.select.items.iter().any(|item| matches!(item, Item::Field(name, _) if name == field));
        // A join qualifies the fields that several of its tables have.
        let is_supplied = is_item || block.is_joined() && field.contains('.');
        let tables: Vec<&Table> = block.starred.iter().filter_map(|table| block.tables.get(*table)).collect();
        let sources = if is_supplied { None } else { self.in_tables(&tables, field) };
        self.known.insert(key, sources.clone());
        sources
    }
}
