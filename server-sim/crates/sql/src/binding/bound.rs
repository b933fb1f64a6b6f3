//! A bound expression.

use crate::expressions::Expression;
use crate::expressions::typing::Types;
use crate::values::Value;
use crate::values::declared::ColumnType;

/// An expression and the types that its values can have.
#[derive(Debug, Clone)]
pub(super) struct Bound {
    pub(super) expression: Expression,
    pub(super) types: Types,
}

impl Bound {
    pub(super) fn constant(value: Value<'static>) -> Bound {
        let types = if value == Value::Null { Types::ANY } else { Types::of(value.kind()) };
        Bound { expression: Expression::Constant(value), types }
    }

    /// Notes that all values have a declared type.
    pub(super) fn with_type(self, declared: impl Into<ColumnType>) -> Bound {
        Bound { types: declared.into().types(), ..self }
    }

    pub(super) fn text(text: impl Into<String>) -> Bound {
        Bound::constant(Value::text(text.into()))
    }
}
