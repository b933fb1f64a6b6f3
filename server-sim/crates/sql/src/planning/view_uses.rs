//! Plans how a finite query reads tables and views: each mention separately, and by the keys that its joins find.

use super::builder::{Builder, ReadColumns};
use super::copied_columns::read_columns;
use super::edge::Edge;
use super::implied::is_stable;
use crate::expressions::Expression;
use crate::logical::operator_plans::{JoinKind, JoinPlan};
use crate::logical::query::{Block, Blocks, Rows};
use crate::logical::select::Item;
use crate::operators::join::{JoinKeys, KeyCollector};
use hstream_query::engine::{Context, Source, SqlError};
use std::collections::HashMap;

/// Further equalities are not used for lookups.
const MAX_LOOKUPS: usize = 64;

/// One mention of a table or a view in a `FROM`.
#[derive(Debug)]
pub(crate) struct ViewUse {
    /// The index of the view among the query's sources.
    pub(crate) source: usize,
    /// The source that the pipeline reads. Later mentions follow the query's own sources.
    pub(crate) input: usize,
    /// The columns that the query reads from the view.
    pub(crate) read: ReadColumns,
    /// A row affects the result only if each of these columns equals one of its keys.
    pub(crate) lookups: Vec<(String, JoinKeys)>,
}

/// An [input](ViewUse::input) and a column of it.
type ColumnOrigin = (usize, String);

#[derive(Debug, Default)]
pub(super) struct ViewUses {
    pub(super) uses: Vec<ViewUse>,
    /// For each subquery, the results on which a filter can move to an input.
    subqueries: Vec<HashMap<String, ColumnOrigin>>,
}

impl ViewUses {
    /// Gives each mention of a view a source of its own.
    pub(super) fn separate(blocks: &mut Blocks, context: &mut Context) -> ViewUses {
        let read = read_columns(blocks);
        let mut views = ViewUses::default();
        let mut names = blocks.root.select.query.sources.clone();
        for table in
            blocks.subqueries.iter_mut().chain([&mut blocks.root]).flat_map(|block| &mut block.tables)
        {
            let Rows::Source(source) = table.rows else { continue };
            let Some(Source::ViewRows { columns, .. }) = context.sources.get(source) else { continue };
            let input =
                if views.uses.iter().any(|known| known.source == source) { names.len() } else { source };
            if input != source {
                context.sources.push(Source::ViewRows { index: input, columns: columns.clone() });
                names.push(names[source].clone());
                table.rows = Rows::Source(input);
            }
            views.uses.push(ViewUse { source, input, read: read[source].clone(), lookups: Vec::new() });
        }
        blocks.root.select.query.sources = names;
        for block in &blocks.subqueries {
            views.subqueries.push(views.origins_of(block));
        }
        views
    }

    /// The number of stages that do not count towards the limit of a query.
    pub(super) fn added_stages(&self) -> usize {
        self.uses.iter().map(|view| view.lookups.len() + usize::from(view.input != view.source)).sum()
    }

    fn origins_of(&self, block: &Block) -> HashMap<String, ColumnOrigin> {
        let select = &block.select;
        let is_cut = select.limit.is_some() || select.offset > 0 || select.distinct_keys > 0;
        let has_window = select.grouping.as_ref().is_some_and(|grouping| grouping.window.is_some());
        if block.uses != 1 || is_cut || has_window || !block.calls.is_empty() {
            return HashMap::new();
        }
        let origins = select.items.iter().filter_map(|item| {
            let Item::Field(name, value @ Expression::Column(column)) = item else { return None };
            let value = match &select.grouping {
                Some(grouping) => &grouping.by.get(*column)?.expression,
                None => value,
            };
            Some((name.clone(), self.origin(block, value)?))
        });
        origins.collect()
    }

    /// The column of an input that an expression over the rows of `FROM` has unchanged.
    fn origin(&self, block: &Block, value: &Expression) -> Option<ColumnOrigin> {
        let Expression::Column(column) = value else { return None };
        let (table, name) = match block.is_joined() {
            true => block.owners.get(*column)?.as_ref().map(|(table, column)| (*table, column.field()))?,
            false => (0, block.select.columns.get(*column)?.field()),
        };
        match &block.tables.get(table)?.rows {
            Rows::Source(input) => Some((*input, name?)),
            Rows::Blocks(members) if members.len() == 1 => {
                self.subqueries.get(members[0])?.get(&name?).cloned()
            }
            _ => None,
        }
    }
}

impl Builder<'_> {
    /// Lets the keys of each side of a join select the rows of the other, unless the join keeps those without a
    /// partner.
    pub(super) fn add_lookups(
        &mut self,
        block: &Block,
        plan: &JoinPlan,
        edges: [&Edge; 2],
    ) -> Result<(), SqlError> {
        let selected: &[usize] = match plan.kind {
            JoinKind::Inner | JoinKind::Semi => &[0, 1],
            JoinKind::Left | JoinKind::Anti => &[1],
            JoinKind::Right => &[0],
            JoinKind::Full => &[],
        };
        for &side in selected {
            for (own, other) in plan.sides[side].keys.iter().zip(&plan.sides[1 - side].keys) {
                let views = &mut self.graph.views;
                let has_room = views.uses.iter().map(|view| view.lookups.len()).sum::<usize>() < MAX_LOOKUPS;
                if let Some((input, column)) =
                    views.origin(block, own).filter(|_| has_room && is_stable(other))
                    && let Some(view) = views.uses.iter_mut().find(|view| view.input == input)
                {
                    let keys = JoinKeys::default();
                    let collector = KeyCollector::new(&plan.columns, other.clone(), &keys);
                    view.lookups.push((column, keys));
                    self.add_stateless(Box::new(collector), edges[1 - side])?;
                }
            }
        }
        Ok(())
    }
}
