//! Recognises the calls that the binder inserts to adapt an operand or to correct a constant.

use super::functions::{
    CORRECTED, DIGITS_AS_DECIMAL, LITERAL_AS_JSON, LONG_TEXT_AS_TIME, PARAMETER_FOR, TEXT_AS_TIME,
};
use super::tree::Expression;
use crate::values::Value;

/// An operand without the call that adapts it to a parameter or to a column of another type.
pub(crate) fn as_written(operand: &Expression) -> &Expression {
    let Expression::Call { operation, arguments, .. } = operand else { return operand };
    match (operation.function(), &arguments[..]) {
        (Some(function), [_, parameter, ..]) if *function == PARAMETER_FOR => parameter,
        (Some(function), [literal, _]) if *function == LITERAL_AS_JSON => literal,
        (Some(function), [value])
            if [&DIGITS_AS_DECIMAL, &TEXT_AS_TIME, &LONG_TEXT_AS_TIME].contains(&function) =>
        {
            value
        }
        _ => operand,
    }
}

/// The released and the exact value of a [`CORRECTED`] constant.
pub(crate) fn corrected_parts(expression: &Expression) -> Option<[&Value<'static>; 2]> {
    let Expression::Call { operation, arguments, .. } = expression else { return None };
    match &arguments[..] {
        [Expression::Constant(released), Expression::Constant(exact)]
            if operation.function() == Some(&CORRECTED) =>
        {
            Some([released, exact])
        }
        _ => None,
    }
}
