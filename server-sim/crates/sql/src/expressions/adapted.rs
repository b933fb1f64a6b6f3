//! Recognises the calls that adapt a parameter in a comparison.

use super::functions::{DIGITS_AS_DECIMAL, PARAMETER_FOR};
use super::tree::Expression;

/// An operand without the call that adapts it to a parameter or to a column of another type.
pub(crate) fn as_written(operand: &Expression) -> &Expression {
    let Expression::Call { operation, arguments, .. } = operand else { return operand };
    match (operation.function(), &arguments[..]) {
        (Some(function), [_, parameter, ..]) if *function == PARAMETER_FOR => parameter,
        (Some(function), [value]) if *function == DIGITS_AS_DECIMAL => value,
        _ => operand,
    }
}
