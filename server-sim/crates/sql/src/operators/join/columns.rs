//! Narrows the columns of a query to those that some expressions read, because each row or pair has a value for every
//! column.

use crate::expressions::Expression;
use crate::values::record::Column;

/// Returns the columns that the expressions read, and makes the expressions refer to that list.
pub(super) fn narrow(columns: &[Column], expressions: &mut [Expression]) -> Vec<Column> {
    let mut used = Vec::new();
    let mut indexes = vec![None; columns.len()];
    for expression in expressions {
        expression.substitute(&mut |column| {
            Expression::Column(*indexes[column].get_or_insert_with(|| {
                used.push(columns[column].clone());
                used.len() - 1
            }))
        });
    }
    used
}
