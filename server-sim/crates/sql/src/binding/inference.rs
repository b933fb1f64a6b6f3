//! Infers the types of parameters while a statement is described. Each parameter is then a placeholder instead of a
//! constant.
//!
//! As in PostgreSQL, the first use that implies a type decides.

use super::bound::Bound;
use super::description::Findings;
use super::expected_types::expected_type;
use super::scope::Binder;
use crate::expressions::Arithmetic;
use crate::expressions::function_entry::Function;
use crate::expressions::{Expression, Operation};
use crate::values::declared::{ColumnType, Scalar};
use crate::values::interval::Unit;
use crate::values::{Type, Types, Value};
use chrono::{DateTime, NaiveDate, NaiveTime};
use hstreamdb_proto::sql_error::SqlState;
use hstreamdb_proto::sql_value::pg_type::{Base, PgType};
use std::sync::MutexGuard;

/// Its argument is the index of the parameter.
static PLACEHOLDER: Function = Function::new("PARAMETER", &[Types::ANY], Types::ANY, |_| {
    Err(SqlState::Unsupported.fault("a parameter is not supported here"))
});

/// The findings about one parameter.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Parameter {
    pub(super) pg_type: Option<PgType>,
    pub(super) uses: usize,
    /// The uses that are bound alike for every value.
    pub(super) plain_uses: usize,
    /// Whether it was used before its type was known.
    pub(super) is_late: bool,
}

/// Returns the index of the parameter if the expression is a placeholder.
pub(super) fn placeholder_index(expression: &Expression) -> Option<usize> {
    let Expression::Call { operation: Operation::Function(function), arguments, .. } = expression else {
        return None;
    };
    match &arguments[..] {
        [Expression::Constant(Value::Integer(index))] if **function == PLACEHOLDER => {
            usize::try_from(*index).ok()
        }
        _ => None,
    }
}

/// Whether an expression contains a placeholder.
pub(super) fn is_unbound(expression: &Expression) -> bool {
    matches!(expression, Expression::Call { operation, arguments, .. }
        if operation.function() == Some(&PLACEHOLDER) || arguments.iter().any(is_unbound))
}

/// Whether a value is a parameter whose type is still unknown.
pub(super) fn lacks_type(bound: &Bound) -> bool {
    bound.types.declared().is_none() && placeholder_index(&bound.expression).is_some()
}

/// Returns a value that every column and every clause of this type accepts.
pub(super) fn stand_in(types: Types) -> Value<'static> {
    let Some(ColumnType { scalar, levels }) = ColumnType::of_types(types) else { return Value::Integer(1) };
    match scalar.kind() {
        _ if levels > 0 => Value::Json("[]".into()),
        _ if scalar == Scalar::Uuid => Value::text("00000000-0000-0000-0000-000000000000"),
        Type::Boolean => Value::Boolean(true),
        Type::Integer => Value::Integer(1),
        Type::Float => Value::Float(1.0),
        Type::Decimal => Value::Decimal(0_i64.into()),
        Type::Text | Type::Null => Value::text("1"),
        Type::Json => Value::Json("{}".into()),
        Type::Bytes => Value::Bytes(Vec::new().into()),
        Type::Date => Value::Date(NaiveDate::default()),
        Type::Time => Value::Time(NaiveTime::MIN),
        Type::Timestamp => Value::Timestamp(DateTime::UNIX_EPOCH),
        Type::Interval => Value::Interval(Unit::Second.interval()),
    }
}

/// Whether an operation on a column and a constant of this type has the same plan for every constant.
fn is_plain(operation: &Operation, kind: Type) -> bool {
    match operation {
        Operation::Compare(_) => kind != Type::Json,
        Operation::Arithmetic(Arithmetic::Add | Arithmetic::Subtract | Arithmetic::Multiply) => {
            matches!(kind, Type::Integer | Type::Decimal | Type::Float)
        }
        _ => false,
    }
}

impl Binder<'_> {
    /// Returns `None` unless the statement is being described.
    pub(super) fn findings(&self) -> Option<MutexGuard<'_, Findings>> {
        self.parameters.findings.as_ref()?.lock().ok()
    }

    /// Binds a use of a parameter, if the statement is being described.
    pub(super) fn unbound_parameter(&self, index: usize) -> Option<Bound> {
        let parameters = &mut self.findings()?.parameters;
        parameters.resize(parameters.len().max(index + 1), Parameter::default());
        parameters[index].uses += 1;
        let arguments = vec![Expression::Constant(Value::Integer(index as i64))];
        Some(Bound {
            expression: Expression::Call {
                operation: Operation::Function(&PLACEHOLDER),
                arguments,
                depth: 0,
            },
            types: parameters[index].pg_type.map_or(Types::ANY, |known| known.static_type().types()),
        })
    }

    /// Gives a parameter without a type this one, without its limits. Other values stay as they are.
    pub(super) fn expecting(&self, bound: Bound, pg_type: PgType) -> Bound {
        let Some((index, mut findings)) = placeholder_index(&bound.expression).zip(self.findings()) else {
            return bound;
        };
        let Some(parameter) = findings.parameters.get_mut(index).filter(|_| lacks_type(&bound)) else {
            return bound;
        };
        parameter.is_late |= parameter.pg_type.is_none() && parameter.uses > 1;
        bound.with_type(parameter.pg_type.get_or_insert(PgType { modifier: -1, ..pg_type }).static_type())
    }

    /// Like [`Binder::expecting`], where only a constant is allowed. A stand-in replaces one that depends on
    /// parameters.
    pub(super) fn expecting_constant(&self, bound: Bound, base: Base) -> Bound {
        let Bound { expression, types } = self.expecting(bound, base.into());
        match is_unbound(&expression) && expression.columns().is_empty() {
            true => Bound { expression: Expression::Constant(stand_in(types)), types },
            false => Bound { expression, types },
        }
    }

    /// Infers the types of the parameters among the arguments of an operation.
    pub(super) fn infer(&self, operation: &Operation, arguments: &mut [Bound]) {
        if self.parameters.findings.is_none() {
            return;
        }
        let mut expected = None;
        for index in 0..arguments.len() {
            if lacks_type(&arguments[index]) {
                // All values of a list get one type.
                let is_list = operation.function().is_some_and(|function| function.name == "IN");
                let known = expected.filter(|_| is_list);
                if let Some(to) =
                    *expected.insert(known.unwrap_or_else(|| expected_type(operation, arguments, index)))
                {
                    arguments[index] = self.expecting(arguments[index].clone(), to);
                }
            }
        }
        if let [column, value] = arguments
            && matches!(column.expression, Expression::Column(_))
            && column
                .types
                .only()
                .is_some_and(|kind| value.types.only() == Some(kind) && is_plain(operation, kind))
            && let Some((index, mut findings)) = placeholder_index(&value.expression).zip(self.findings())
        {
            findings.parameters[index].plain_uses += 1;
        }
    }

    /// Replaces the argument of an aggregate that must be a constant.
    pub(super) fn infer_for_aggregate(&self, name: &str, arguments: &mut Vec<Bound>) {
        let base = match name {
            "STRING_AGG" | "LISTAGG" | "GROUP_CONCAT" => Base::Text,
            "TOPK" | "TOPKDISTINCT" => Base::Int4,
            "EARLIEST_BY_OFFSET" | "LATEST_BY_OFFSET" => Base::Bool,
            _ if name.contains("PERCENTILE") || name.contains("QUANTILE") => Base::Float8,
            _ => return,
        };
        let last = arguments.pop();
        arguments.extend(last.map(|last| self.expecting_constant(last, base)));
    }
}
