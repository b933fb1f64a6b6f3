//! The logical plan of a whole query: one block for each `SELECT`, with its tables, joins and window functions.

use crate::catalog::CatalogScan;
use crate::expressions::Expression;
use crate::expressions::sort_key::SortKey;
use crate::logical::feature_use::FeatureUse;
use crate::logical::operator_plans::{JoinKind, OverFunction, TimeOptions};
use crate::logical::select::{Grouping, Item, Select};
use crate::logical::table::TablePlan;
use crate::values::Types;
use crate::values::record::Column;
use bytes::Bytes;
use hstream_query::engine::Release;
use std::sync::Arc;

/// In the expressions of a block, the column with this index plus `n` is the value of [`Block::calls`]`[n]`.
pub(crate) const FIRST_CALL: usize = 1 << 24;

/// Whether an expression has a call with `OVER`.
pub(crate) fn has_call(expression: &Expression) -> bool {
    expression.columns().iter().any(|column| *column >= FIRST_CALL)
}

pub(crate) const VIEW_NEEDS_GROUPS: &str = "a view needs a GROUP BY or a Top-N; CREATE STREAM … AS keeps every row, and so does a view over tables that \
     all have a primary key";

/// A bound query.
#[derive(Debug)]
pub(crate) struct Blocks {
    /// The subqueries. Each reads only earlier ones.
    pub(crate) subqueries: Vec<Block>,
    pub(crate) root: Block,
    /// The option `CHANGE_COLUMN`.
    pub(crate) change_column: Option<String>,
    /// The columns of the option `CHANGE_KEY`.
    pub(crate) change_key: Vec<String>,
    /// Of the functions that the query calls, the one with the latest release.
    pub(crate) newest_function: Option<(&'static str, Release)>,
    pub(crate) features: FeatureUse,
    /// Warnings about expressions that PostgreSQL reads differently.
    pub(crate) surprises: Vec<String>,
    /// Set if the query is the definition of a table. The root then only lists its columns.
    pub(crate) table: Option<TablePlan>,
}

impl Blocks {
    /// Whether the query is one `SELECT` over one name, which a single operator can run if the name is a stream.
    pub(crate) fn is_simple(&self) -> bool {
        // Without `FROM`, the only table can be the semi-join of an `EXISTS`.
        let is_plain = matches!(self.root.tables[..], [] | [Table { rows: Rows::Source(_), join: None, .. }]);
        is_plain
            && self.table.is_none()
            && self.subqueries.is_empty()
            && self.root.calls.is_empty()
            && self.change_column.is_none()
    }
}

/// One `SELECT`.
#[derive(Debug)]
pub(crate) struct Block {
    pub(crate) select: Select,
    pub(crate) tables: Vec<Table>,
    /// In a join, for each column of `select`: its table, and the column there. `None` is a name that several streams
    /// may have.
    pub(crate) owners: Vec<Option<(usize, Column)>>,
    /// The tables whose fields [`Item::All`] stands for.
    pub(crate) starred: Vec<usize>,
    /// The columns of `USING`, which `*` gives only once.
    pub(crate) shared: Vec<String>,
    pub(crate) calls: Vec<WindowCall>,
    pub(crate) qualify: Option<Expression>,
    pub(crate) options: TimeOptions,
    /// `KEEP` of a view over the results of windows, in milliseconds.
    pub(crate) keep: Option<i64>,
    /// The number of tables that read this block.
    pub(crate) uses: usize,
}

impl Block {
    /// The names of the result columns. `None` if they depend on the records.
    pub(crate) fn columns(&self) -> Option<Vec<String>> {
        (!self.select.items.contains(&Item::All)).then(|| names(&self.select.items))
    }

    /// Whether the fields of its tables have qualified names.
    pub(crate) fn is_joined(&self) -> bool {
        self.tables.iter().any(|table| table.join.is_some() || matches!(table.rows, Rows::Unnest(..)))
    }

    /// The expressions over the rows of `FROM`, without those of joins.
    pub(crate) fn row_expressions(&mut self) -> Vec<&mut Expression> {
        let Select { items, filter, grouping, order, view, .. } = &mut self.select;
        let mut expressions: Vec<&mut Expression> =
            filter.iter_mut().map(|(condition, _)| condition).collect();
        expressions.extend(&mut view.late_conditions);
        match grouping {
            Some(Grouping { by, time, aggregates, .. }) => {
                expressions.extend(by.iter_mut().chain(time).map(|key| &mut key.expression));
                expressions.extend(aggregates.iter_mut().flat_map(|aggregate| &mut aggregate.inputs));
            }
            None => {
                expressions.extend(items.iter_mut().filter_map(Item::expression));
                expressions.extend(order.iter_mut().map(|key| &mut key.expression));
                expressions
                    .extend(self.calls.iter_mut().flat_map(WindowCall::expressions).chain(&mut self.qualify));
            }
        }
        expressions
    }

    /// Applies a change to every expression.
    pub(crate) fn rewrite(&mut self, change: impl Fn(&mut Expression)) {
        self.row_expressions().into_iter().for_each(&change);
        for Table { rows, join, .. } in &mut self.tables {
            join.iter_mut().flat_map(|join| &mut join.conditions).for_each(&change);
            if let Rows::Unnest(array, _) = rows {
                change(array);
            }
        }
        if let Select { items, order, grouping: Some(grouping), .. } = &mut self.select {
            items.iter_mut().filter_map(Item::expression).for_each(&change);
            order.iter_mut().for_each(|key| change(&mut key.expression));
            grouping.having.iter_mut().for_each(|(condition, _)| change(condition));
            self.calls
                .iter_mut()
                .flat_map(WindowCall::expressions)
                .chain(&mut self.qualify)
                .for_each(&change);
        }
    }
}

/// The names that a select list gives.
pub(crate) fn names(items: &[Item]) -> Vec<String> {
    let names = items.iter().filter_map(|item| match item {
        Item::Field(name, _) => Some(name.clone()),
        Item::All | Item::Key(_) => None,
    });
    names.collect()
}

#[derive(Debug, Clone)]
pub(crate) struct Table {
    /// It is unique within the block. In a join, the table's fields are named `alias.field`.
    pub(crate) alias: String,
    pub(crate) rows: Rows,
    /// `None` if the columns depend on the records.
    pub(crate) columns: Option<Vec<String>>,
    /// How the table joins the earlier ones.
    pub(crate) join: Option<Join>,
}

#[derive(Debug, Clone)]
pub(crate) enum Rows {
    /// An index into the sources of the query.
    Source(usize),
    /// Indexes into [`Blocks::subqueries`]. Several are a `UNION ALL`.
    Blocks(Vec<usize>),
    /// Encoded records, and the types of the columns if the statement follows PostgreSQL.
    Values(Vec<Bytes>, Vec<Types>),
    /// A relation of PostgreSQL's catalog.
    Catalog(Arc<CatalogScan>),
    /// An array over the earlier tables, and its text. The columns are the element and its optional position.
    Unnest(Expression, String),
}

#[derive(Debug, Clone)]
pub(crate) struct Join {
    pub(crate) kind: JoinKind,
    pub(crate) conditions: Vec<Expression>,
    pub(crate) text: String,
    pub(crate) within_ms: Option<i64>,
    /// The number of following tables that stand in parentheses with this one, and are joined with it first.
    pub(crate) nested: usize,
}

/// A call with `OVER`.
#[derive(Debug)]
pub(crate) struct WindowCall {
    pub(crate) function: OverFunction,
    pub(crate) partition: Vec<Expression>,
    pub(crate) order: Vec<SortKey>,
    pub(crate) text: String,
}

impl WindowCall {
    /// The columns that the call reads.
    pub(crate) fn columns(&self) -> Vec<usize> {
        let arguments: Vec<&Expression> = match &self.function {
            OverFunction::RowNumber | OverFunction::Rank | OverFunction::DenseRank => Vec::new(),
            OverFunction::Offset { value, default, .. } => vec![value, default],
            OverFunction::Aggregate { inputs, .. } => inputs.iter().collect(),
        };
        let order = self.order.iter().map(|key| &key.expression);
        self.partition.iter().chain(order).chain(arguments).flat_map(Expression::columns).collect()
    }

    pub(crate) fn expressions(&mut self) -> impl Iterator<Item = &mut Expression> {
        let arguments: Vec<&mut Expression> = match &mut self.function {
            OverFunction::RowNumber | OverFunction::Rank | OverFunction::DenseRank => Vec::new(),
            OverFunction::Offset { value, default, .. } => vec![value, default],
            OverFunction::Aggregate { inputs, .. } => inputs.iter_mut().collect(),
        };
        let order = self.order.iter_mut().map(|key| &mut key.expression);
        self.partition.iter_mut().chain(order).chain(arguments)
    }
}
