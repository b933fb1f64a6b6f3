//! Keeps the aggregates of groups equal to those of their current rows.

use super::tree::{self, Partials, Tree};
use crate::expressions::aggregates::{Column, Retraction, exact_codec};
use crate::logical::select::Grouping;
use crate::operators::group_by::state_schema::{StateSchema, states};
use crate::operators::group_by::table::Table;
use crate::operators::materialize::RowTable;
use crate::state::state_codec::sized;
use crate::values::Value;
use crate::values::struct_codec::varint;
use hashbrown::DefaultHashBuilder;
use hstream_query::engine::StateFormat;
use hstreamdb_proto::sql_error::Fault;
use smallvec::SmallVec;
use xxhash_rust::xxh3::xxh3_64;

/// The input rows, each with its group number.
pub(super) type InputRows = RowTable<u32>;

/// The parts of an input row's state.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct InputRow<'a> {
    /// Orders the rows by their last change.
    pub(super) arrival: u64,
    /// The encoded `GROUP BY` values.
    pub(super) key: &'a [u8],
    /// The inputs of each aggregate, as numbered states.
    pub(super) inputs: &'a [u8],
}

impl<'a> InputRow<'a> {
    pub(super) fn parse(mut state: &'a [u8]) -> Option<InputRow<'a>> {
        Some(InputRow { arrival: varint(&mut state)?, key: sized(&mut state)?, inputs: state })
    }

    pub(super) fn of(rows: &'a InputRows, row: u32) -> InputRow<'a> {
        InputRow::parse(rows.entry(row).1).unwrap_or_default()
    }

    /// Visits the index and the inputs of each `wanted` aggregate. Returns `None` if the inputs are malformed.
    pub(super) fn each(
        self,
        schema: &StateSchema,
        wanted: impl Fn(usize) -> bool,
        mut visit: impl FnMut(usize, &[Value<'a>]),
    ) -> Option<()> {
        let mut values = SmallVec::<[Value<'a>; 4]>::new();
        let mut next = 0;
        for state in states(self.inputs) {
            let (number, mut inputs) = state?;
            // A replacement statement may have removed the aggregate.
            let Some(aggregate) = schema.position(number, next) else { continue };
            next = aggregate + 1;
            if wanted(aggregate) {
                values.clear();
                while !inputs.is_empty() {
                    values.push(exact_codec::read(&mut inputs)?);
                }
                visit(aggregate, &values);
            }
        }
        Some(())
    }
}

/// The groups, and for each the tree of its rows.
#[derive(Debug)]
pub(super) struct Aggregation {
    /// Its aggregates are current after [`Aggregation::refresh`].
    pub(super) table: Table,
    trees: Vec<Tree>,
    retractions: Vec<Retraction>,
    /// The partial aggregates. `None` for an aggregate that does not merge.
    columns: Vec<Option<Box<dyn Column>>>,
    partial_count: u32,
    unused: Vec<u32>,
}

fn hash(rows: &InputRows, row: u32) -> u64 {
    xxh3_64(rows.entry(row).0)
}

impl Aggregation {
    pub(super) fn new(grouping: &Grouping, hasher: DefaultHashBuilder) -> Aggregation {
        let mut table = Table::new(grouping, StateFormat::Exact, false, hasher);
        let mut retractions = Vec::new();
        let mut columns = Vec::new();
        for (aggregate, column) in grouping.aggregates.iter().zip(table.columns_mut()) {
            let retraction = aggregate.function.retraction();
            *column = aggregate.function.retractable_column();
            columns.push((retraction == Retraction::Merge).then(|| aggregate.function.retractable_column()));
            retractions.push(retraction);
        }
        Aggregation { table, trees: Vec::new(), retractions, columns, partial_count: 0, unused: Vec::new() }
    }

    /// Adds a row to the tree of its group.
    pub(super) fn link(&mut self, group: u32, rows: &InputRows, row: u32) {
        if self.trees.len() <= group as usize {
            self.trees.resize_with(group as usize + 1, Tree::default);
        }
        self.trees[group as usize].insert((hash(rows, row), row));
    }

    pub(super) fn unlink(&mut self, group: u32, rows: &InputRows, row: u32) {
        if let Some(tree) = self.trees.get_mut(group as usize) {
            tree.remove((hash(rows, row), row), &mut self.unused);
        }
        self.table.widen(group, self.table.span(group));
    }

    /// Notes that a row has new inputs, and stays in its group.
    pub(super) fn touch(&mut self, group: u32, rows: &InputRows, row: u32) {
        self.trees.get_mut(group as usize).into_iter().for_each(|tree| tree.touch(hash(rows, row)));
    }

    /// Adds a row's inputs to its group, and reports those that an aggregate leaves out. Returns `None` if they are
    /// malformed.
    ///
    /// A refresh replaces all states but those that subtract, and cannot tell which errors are new.
    pub(super) fn add(
        &mut self,
        group: u32,
        (row, schema): (InputRow<'_>, &StateSchema),
        mut failed: impl FnMut(usize, Fault),
    ) -> Option<()> {
        let columns = self.table.columns_mut();
        row.each(
            schema,
            |_| true,
            |aggregate, inputs| {
                if let Err(why) = columns[aggregate].add_row(group as usize, inputs) {
                    failed(aggregate, why);
                }
            },
        )
    }

    /// Takes a row's inputs out of the aggregates that subtract.
    pub(super) fn subtract(&mut self, group: u32, row: InputRow<'_>, schema: &StateSchema) {
        if self.retractions.contains(&Retraction::Subtract) {
            let columns = self.table.columns_mut();
            let wanted = |aggregate: usize| self.retractions[aggregate] == Retraction::Subtract;
            row.each(schema, wanted, |aggregate, inputs| {
                columns[aggregate].remove_row(group as usize, inputs)
            });
        }
    }

    pub(super) fn is_empty(&self, group: u32) -> bool {
        self.trees.get(group as usize).is_none_or(Tree::is_empty)
    }

    /// Removes a group, and returns its rows.
    pub(super) fn remove(&mut self, group: u32) -> impl Iterator<Item = u32> + use<> {
        let mut entries = Vec::new();
        let tree = self.trees.get_mut(group as usize).map(std::mem::take).unwrap_or_default();
        tree.drain(&mut entries, &mut self.unused);
        self.table.take_out(group);
        entries.into_iter().map(|(_, row)| row)
    }

    /// Recomputes the aggregates of a group whose rows have changed.
    pub(super) fn refresh(&mut self, group: u32, rows: &InputRows, schema: &StateSchema) {
        let Aggregation { table, trees, retractions, columns, partial_count, unused } = self;
        let Some(tree) = trees.get_mut(group as usize) else { return };
        let group = group as usize;
        let results = table.columns_mut();
        if retractions.contains(&Retraction::Merge) {
            let root = tree.aggregate(&mut Merger { columns, partial_count, unused, rows, schema });
            let mut state = Vec::new();
            for (column, result) in columns.iter().zip(&mut *results) {
                let Some(column) = column else { continue };
                state.clear();
                column.write(root as usize, &mut state);
                result.begin(group);
                // An empty state has no encoding.
                let _ = result.read(group, &state);
            }
            tree.release_root(unused);
        }
        if retractions.contains(&Retraction::Rebuild) {
            let wanted = |aggregate: usize| retractions[aggregate] == Retraction::Rebuild;
            let rebuilt = results.iter_mut().enumerate().filter(|(aggregate, _)| wanted(*aggregate));
            rebuilt.for_each(|(_, result)| result.begin(group));
            let mut in_order = Vec::new();
            tree.each(&mut |row| in_order.push(InputRow::of(rows, row)));
            in_order.sort_unstable_by_key(|row| row.arrival);
            for row in in_order {
                row.each(schema, wanted, |aggregate, inputs| drop(results[aggregate].add_row(group, inputs)));
            }
        }
    }

    /// `rows` is the number of input rows.
    pub(super) fn held_bytes(&self, rows: usize) -> usize {
        let partials: usize = self.columns.iter().flatten().map(|column| column.held_bytes()).sum();
        let groups = self.table.held_bytes().saturating_sub(self.table.free_bytes());
        groups + self.table.len() * size_of::<Tree>() + rows * tree::ROW_BYTES + partials
    }
}

/// Computes the partial aggregates of a tree.
struct Merger<'a> {
    columns: &'a mut [Option<Box<dyn Column>>],
    partial_count: &'a mut u32,
    unused: &'a mut Vec<u32>,
    rows: &'a InputRows,
    schema: &'a StateSchema,
}

impl Partials for Merger<'_> {
    fn reset(&mut self, partial: Option<u32>) -> u32 {
        let partial = partial.or_else(|| self.unused.pop()).unwrap_or(*self.partial_count);
        *self.partial_count = (partial + 1).max(*self.partial_count);
        self.columns.iter_mut().flatten().for_each(|column| column.begin(partial as usize));
        partial
    }

    fn add(&mut self, partial: u32, row: u32) {
        let row = InputRow::of(self.rows, row);
        row.each(
            self.schema,
            |_| true,
            |aggregate, inputs| {
                if let Some(column) = &mut self.columns[aggregate] {
                    column.set_arrival(row.arrival);
                    // The error was reported when the row arrived.
                    let _ = column.add_row(partial as usize, inputs);
                }
            },
        );
    }

    fn merge(&mut self, partial: u32, other: u32) {
        self.columns.iter_mut().flatten().for_each(|column| column.join(partial as usize, other as usize));
    }
}
