//! Chooses the order in which a query reads its tables and views, and the rows that it needs from each.
//!
//! The smallest read comes first: a join keeps the side that ends first in memory, and its keys can narrow later reads.

use super::snapshot_records::SnapshotRecords;
use crate::execution::view_fetch::{fetch, selected_columns};
use crate::execution::view_read::{column_types, key_of};
use crate::expressions::{Expression, Operation, functions};
use crate::logical::access_path::{AccessPath, Search};
use crate::logical::key_ranges::prefixes;
use crate::operators::current_rows::CurrentRows;
use crate::planning::{SourceFilter, ViewUse};
use crate::values::Types;
use crate::values::record::Column;
use hstream_query::engine::{Context, Query, Schema, Source, SqlError, ViewFetch, ViewInput};
use std::any::Any;
use std::sync::Arc;

/// An estimate counts at most this many rows.
const MAX_COUNTED_ROWS: usize = 16 << 10;
/// The assumed size of a row that must be fetched.
const FETCHED_ROW_BYTES: usize = 128;
/// The assumed effect of a condition that the key does not answer.
const FILTER_FACTOR: usize = 4;
/// A fetch takes this many values from a join even for a column outside the key.
const FEW_VALUES: usize = 8;

/// The read in progress.
#[derive(Debug)]
pub(super) enum ViewRead {
    /// The query reads a snapshot itself, for one [input](ViewUse::input).
    Snapshot { source: usize, input: usize, records: SnapshotRecords },
    /// The caller pushes the rows once, for all inputs of the source.
    Fetch { source: usize, inputs: Vec<usize>, fetch: ViewFetch },
}

/// A read that has not begun.
#[derive(Debug)]
struct Pending {
    source: usize,
    /// Exactly one if there are `rows`.
    uses: Vec<ViewUse>,
    columns: Vec<String>,
    schema: Option<Arc<Schema>>,
    rows: Option<Arc<CurrentRows>>,
    bytes: usize,
    /// The number of known lookups, and the estimated size with them.
    estimate: Option<(usize, usize)>,
}

#[derive(Debug, Default)]
pub(super) struct Views {
    pending: Vec<Pending>,
    pub(super) current: Option<ViewRead>,
}

impl Views {
    pub(super) fn new(uses: Vec<ViewUse>, select: &Query, context: &Context) -> Views {
        let pending = uses.into_iter().filter_map(|view| {
            let source = view.source;
            let Source::ViewRows { columns, .. } = context.sources.get(source)? else { return None };
            let columns = columns.clone();
            let schema = context.schemas.get(select.sources.get(source)?).cloned();
            Some(Pending { source, uses: vec![view], columns, schema, rows: None, bytes: 0, estimate: None })
        });
        Views { pending: pending.collect(), current: None }
    }

    pub(super) fn add(&mut self, ViewInput { source, bytes, rows }: ViewInput) {
        let rows = rows.and_then(|rows| (rows as Arc<dyn Any + Send + Sync>).downcast::<CurrentRows>().ok());
        let mut reads: Vec<Pending> = self.pending.extract_if(.., |read| read.source == source).collect();
        // A second fetch would see another snapshot.
        if rows.is_none() && reads.len() > 1 {
            let later = reads.split_off(1);
            reads[0].uses.extend(later.into_iter().flat_map(|read| read.uses));
        }
        self.pending.extend(reads.into_iter().map(|read| Pending { rows: rows.clone(), bytes, ..read }));
    }

    /// Begins the next read, unless one is in progress.
    pub(super) fn choose(&mut self, filters: &[SourceFilter]) -> Result<(), SqlError> {
        let next = match self.pending.len() {
            _ if self.current.is_some() => None,
            1 => Some(0),
            count => (0..count).min_by_key(|index| self.pending[*index].estimate(filters)),
        };
        if let Some(next) = next {
            self.current = Some(self.pending.remove(next).begin(filters)?);
        }
        Ok(())
    }

    /// The inputs that receive the pushed rows of a source, if it is a view.
    pub(super) fn fetching(&self) -> Option<&[usize]> {
        if let Some(ViewRead::Fetch { inputs, .. }) = &self.current { Some(inputs) } else { None }
    }
}

impl Pending {
    /// The name and the types of each key column.
    fn key(&self) -> Vec<(&String, Types)> {
        let schema = self.schema.as_deref();
        match &self.rows {
            Some(rows) => {
                let key = key_of(&**rows, schema).into_iter().flat_map(|key| key.columns);
                key.map(|(column, types)| (&rows.columns[column], types)).collect()
            }
            None => {
                let key = schema.into_iter().flat_map(|schema| &schema.primary_key);
                key.map(|name| (name, column_types(schema, name))).collect()
            }
        }
    }

    /// The condition of a use together with its known lookups, and the key among the columns of that condition.
    fn filter(&self, view: &ViewUse, filters: &[SourceFilter]) -> (SourceFilter, Vec<(usize, Types)>) {
        let own: Vec<&SourceFilter> = filters.iter().filter(|filter| filter.source == view.input).collect();
        let (mut columns, mut tests) = match own[..] {
            [only] => (only.columns.clone(), Vec::from_iter(only.condition.clone().map(Expression::folded))),
            _ => Default::default(),
        };
        let mut position = |name: &String| {
            columns.iter().position(|column| column.field().as_ref() == Some(name)).unwrap_or_else(|| {
                columns.push(Column::Field(name.clone()));
                columns.len() - 1
            })
        };
        let key = self.key();
        for (name, values) in &view.lookups {
            // The owner of a fetched view compares each row that it visits with all values.
            let max_values = match (&self.rows, key.first()) {
                (Some(_), _) => usize::MAX,
                (None, Some((first, _))) if *first == name => {
                    (self.bytes / FETCHED_ROW_BYTES).isqrt().max(FEW_VALUES)
                }
                (None, _) => FEW_VALUES,
            };
            let Some(values) = values.get().filter(|values| values.len() <= max_values) else { continue };
            let values = values.iter().cloned().map(Expression::Constant);
            let arguments = [Expression::Column(position(name))].into_iter().chain(values).collect();
            tests.extend(Expression::call(Operation::Function(&functions::IN), arguments));
        }
        let key = key.into_iter().map(|(name, types)| (position(name), types)).collect();
        (SourceFilter { source: self.source, columns, condition: Expression::all(tests) }, key)
    }

    /// Chooses the path to the rows of a snapshot, for the result of [`Pending::filter`].
    fn path(
        &self,
        CurrentRows { rows, .. }: &CurrentRows,
        filter: &SourceFilter,
        key: &[(usize, Types)],
    ) -> AccessPath {
        let find = |name: &String| {
            let position = filter.columns.iter().position(|column| column.field().as_ref() == Some(name))?;
            Some((position, column_types(self.schema.as_deref(), name)))
        };
        let search = Search { filter: filter.condition.as_ref(), ..Search::default() };
        search.choose(key, |ranges, max| rows.count(ranges, max), rows.indexes(), find)
    }

    fn estimate(&mut self, filters: &[SourceFilter]) -> usize {
        let known =
            self.uses.iter().flat_map(|view| &view.lookups).filter(|(_, keys)| keys.get().is_some()).count();
        let bytes = match self.estimate {
            Some((lookups, bytes)) if lookups == known => bytes,
            _ => self.uses.iter().map(|view| self.bytes_of(view, filters)).max().unwrap_or(0),
        };
        self.estimate = Some((known, bytes));
        bytes
    }

    fn bytes_of(&self, view: &ViewUse, filters: &[SourceFilter]) -> usize {
        let (filter, key) = self.filter(view, filters);
        let Some(condition) = &filter.condition else {
            return self.bytes;
        };
        let by_key = match &self.rows {
            Some(rows) => Some(self.path(rows, &filter, &key))
                .filter(|path| path.is_narrow)
                .map(|path| rows.count(&path, MAX_COUNTED_ROWS))
                .filter(|count| *count < MAX_COUNTED_ROWS)
                .map(|count| count * (self.bytes / rows.rows.len().max(1))),
            None => match prefixes(condition, &key) {
                (0, _) => None,
                (_, keys) => Some(keys.len() * FETCHED_ROW_BYTES),
            },
        };
        let has_own = filters.iter().any(|filter| filter.source == view.input && filter.condition.is_some());
        by_key.unwrap_or(if has_own { self.bytes / FILTER_FACTOR } else { self.bytes })
    }

    fn begin(self, filters: &[SourceFilter]) -> Result<ViewRead, SqlError> {
        let source = self.source;
        let first = &self.uses[0];
        let Some(rows) = self.rows.clone() else {
            let filters = Vec::from_iter(self.uses.iter().map(|view| self.filter(view, filters).0));
            let fetch = fetch(&self.columns, &first.read, &Vec::from_iter(&filters), self.schema.as_deref());
            return Ok(ViewRead::Fetch {
                source,
                inputs: self.uses.iter().map(|view| view.input).collect(),
                fetch,
            });
        };
        let (filter, key) = self.filter(first, filters);
        let path = self.path(&rows, &filter, &key);
        let columns = selected_columns(&self.columns, &first.read).unwrap_or_else(|| rows.columns.clone());
        Ok(ViewRead::Snapshot {
            source,
            input: first.input,
            records: SnapshotRecords::new(rows, path, columns)?,
        })
    }
}
