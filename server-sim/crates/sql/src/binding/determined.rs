//! The values that `GROUP BY` determines without storing them in its key. An aggregate takes each from one row of the
//! group.
//!
//! These are the other columns of a table whose primary key is grouped, and an interval, whose key has only its length.

use super::bound::Bound;
use super::identity;
use super::scope::Binder;
use crate::expressions::{Expression, Operation, aggregates};
use crate::logical::query::{FIRST_CALL, Rows};
use crate::logical::select::{Aggregate, Grouping};
use crate::values::record::Column;
use crate::values::{Type, Types};
use hstream_query::engine::{SqlError, feature};
use hstreamdb_proto::sql_error::Fault;

/// Adds the aggregate `FIRST` or `LAST` for a value, and returns its index.
pub(super) fn represent(
    grouping: &mut Grouping,
    name: &str,
    value: &Expression,
    columns: &[Column],
) -> Result<usize, Fault> {
    let arguments = vec![(value.clone(), Types::ANY)];
    let (function, inputs, _) = aggregates::bind(aggregates::Call {
        name: name.to_owned(),
        arguments,
        ..aggregates::Call::default()
    })?;
    let identity = identity::of_aggregate(&function, &inputs, columns);
    let index =
        grouping.aggregates.iter().position(|known| known.identity == identity).unwrap_or_else(|| {
            let text = format!("{name}({})", identity::of(value, columns));
            grouping.aggregates.push(Aggregate { function: function.determined(), inputs, text, identity });
            grouping.aggregates.len() - 1
        });
    Ok(index)
}

impl Binder<'_> {
    /// Notes that values of these types become keys. Returns whether they are intervals, and are compared by their
    /// length.
    pub(super) fn note_key(&self, types: Types) -> bool {
        types.only() == Some(Type::Interval) && self.features.try_use(feature::EQUAL_INTERVALS)
    }

    /// Returns the expression by which equal values are recognised as bytes.
    pub(super) fn as_key(&self, Bound { expression, types }: Bound) -> Expression {
        let is_constant = matches!(expression, Expression::Constant(_));
        if !is_constant && self.note_key(types) { self.features.key_of(expression) } else { expression }
    }

    /// Replaces the determined values in an expression over rows with aggregates.
    pub(super) fn aggregate_determined(
        &self,
        at: usize,
        expression: &mut Expression,
        grouping: &mut Grouping,
    ) -> Result<(), SqlError> {
        let name = match expression {
            _ if grouping.by.iter().any(|key| key.expression == *expression) => return Ok(()),
            _ if grouping.by.iter().any(|key| key.interval() == Some(expression)) => "FIRST",
            Expression::Column(column @ ..FIRST_CALL) if self.has_grouped_key(*column, grouping) => "LAST",
            Expression::Call { arguments, .. } => {
                return arguments
                    .iter_mut()
                    .try_for_each(|argument| self.aggregate_determined(at, argument, grouping));
            }
            _ => return Ok(()),
        };
        let index =
            represent(grouping, name, expression, &self.columns).map_err(|why| self.error(at, why))?;
        *expression =
            Expression::Call { operation: Operation::Aggregate(index), arguments: Vec::new(), depth: 1 };
        Ok(())
    }

    /// Whether a column belongs to a table whose whole primary key is in `GROUP BY`.
    fn has_grouped_key(&self, column: usize, grouping: &Grouping) -> bool {
        let owner = |column: usize| match self.scope.owners.get(&column) {
            Some((table, own)) => Some((*table, own.name())),
            None => self.columns.get(column).filter(|_| !self.scope.is_joined).map(|own| (0, own.name())),
        };
        let Some((table, _)) = owner(column).filter(|_| self.scope.declared.contains_key(&column)) else {
            return false;
        };
        let Rows::Source(source) = self.scope.tables[table].table.rows else { return false };
        let is_grouped = |name: &String| {
            let mut keys = grouping.by.iter().map(|key| key.interval().unwrap_or(&key.expression));
            keys.any(|key| matches!(key, Expression::Column(key) if owner(*key) == Some((table, name))))
        };
        let key = self.declaration_of(source).map_or(&[][..], |schema| &schema.primary_key);
        !key.is_empty()
            && !self.scope.has_grouping_sets
            && key.iter().all(is_grouped)
            && self.features.try_use(feature::KEY_GROUPING)
    }
}
