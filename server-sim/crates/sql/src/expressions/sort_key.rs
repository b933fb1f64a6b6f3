//! The keys of an `ORDER BY`.

use crate::expressions::Expression;
use crate::values::Value;
use std::cmp::Ordering;

/// One key of an `ORDER BY`.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct SortKey {
    pub(crate) expression: Expression,
    pub(crate) is_descending: bool,
    pub(crate) nulls_first: bool,
}

impl SortKey {
    pub(crate) fn direction(&self) -> Direction {
        Direction { is_descending: self.is_descending, nulls_first: self.nulls_first }
    }
}

/// The order of one key's values. The default is ascending, with NULLs last.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Direction {
    pub(crate) is_descending: bool,
    pub(crate) nulls_first: bool,
}

impl Direction {
    pub(crate) fn compare(self, left: &Value<'_>, right: &Value<'_>) -> Ordering {
        match (left, right) {
            (Value::Null, Value::Null) => Ordering::Equal,
            (Value::Null, _) if self.nulls_first => Ordering::Less,
            (Value::Null, _) => Ordering::Greater,
            (_, Value::Null) => self.compare(right, left).reverse(),
            _ if self.is_descending => right.total_order(left),
            _ => left.total_order(right),
        }
    }
}

/// Compares two rows by their leading values, one for each direction.
pub(crate) fn compare_rows(directions: &[Direction], left: &[Value<'_>], right: &[Value<'_>]) -> Ordering {
    let keys = directions.iter().zip(left).zip(right);
    let mut orders = keys.map(|((direction, left), right)| direction.compare(left, right));
    orders.find(|order| order.is_ne()).unwrap_or(Ordering::Equal)
}
