//! The type that an operation implies for an argument without one, as PostgreSQL resolves it.

use super::bound::Bound;
use super::coercion::{array_of, common_types, is_untyped, typed};
use super::description::is_number;
use super::inference::lacks_type;
use crate::expressions::function_entry::Function;
use crate::expressions::{Arithmetic, Expression, Operation};
use crate::logical::series::BOUNDS;
use crate::values::declared::{ColumnType, Scalar};
use crate::values::{Type, Types};
use hstreamdb_proto::sql_value::pg_type::PgType;

/// Returns `None` if the argument should be read like a string literal.
pub(super) fn expected_type(operation: &Operation, arguments: &[Bound], index: usize) -> Option<PgType> {
    let is_last = |index: usize| index + 1 == arguments.len();
    let among = |is_peer: &dyn Fn(usize) -> bool| {
        shared(&mut arguments.iter().enumerate().filter(|(other, _)| is_peer(*other)).map(|(_, peer)| peer))
    };
    let expected = match operation {
        Operation::And | Operation::Or | Operation::Not => Scalar::Boolean.into(),
        Operation::Compare(_) | Operation::Coalesce => among(&|_| true)?,
        Operation::Case if index.is_multiple_of(2) && !is_last(index) => Scalar::Boolean.into(),
        Operation::Case => among(&|other| other % 2 == 1 || is_last(other))?,
        Operation::CaseOf => {
            let is_result = |index: usize| index > 0 && index.is_multiple_of(2) || is_last(index);
            among(&|other| is_result(other) == is_result(index))?
        }
        Operation::Arithmetic(operator) => term(*operator, among(&|_| true), index).into(),
        Operation::Cast(target) => ColumnType::of_types(Types::of(target.to))?,
        _ => argument(operation.function()?, arguments, index)?,
    };
    Some(expected.into())
}

/// The common type of the values that have one.
fn shared(values: &mut dyn Iterator<Item = &Bound>) -> Option<ColumnType> {
    let known = values.filter(|value| !lacks_type(value) && !is_untyped(value));
    let types = common_types(known.map(|value| match value.expression {
        Expression::Constant(_) => typed(value.clone()).types,
        _ => value.types,
    }));
    match ColumnType::of_types(types) {
        // `VARCHAR` has no operators of its own.
        Some(ColumnType { scalar: Scalar::VarChar(_), levels: 0 }) => Some(Scalar::Text.into()),
        None if is_number(types) => Some(Scalar::Numeric.into()),
        other => other,
    }
}

fn term(operator: Arithmetic, other: Option<ColumnType>, index: usize) -> Scalar {
    let Some(ColumnType { scalar, .. }) = other else { return Scalar::Numeric };
    match (scalar.kind(), operator) {
        (Type::Interval, Arithmetic::Divide) if index == 0 => Scalar::Interval,
        (Type::Interval, Arithmetic::Multiply | Arithmetic::Divide) => Scalar::Double,
        (Type::Date, Arithmetic::Add) => Scalar::Integer,
        (Type::Time | Type::Timestamp, Arithmetic::Add) => Scalar::Interval,
        (Type::Json, _) => Scalar::Numeric,
        _ => scalar,
    }
}

fn argument(function: &Function, arguments: &[Bound], index: usize) -> Option<ColumnType> {
    let peers = || shared(&mut arguments.iter());
    let array = || arguments.iter().find_map(|other| array_of(other.types));
    let accepted = *function.parameters.get(index).or(function.parameters.last())?;
    let scalar = match (function.name, index) {
        _ if *function == BOUNDS => {
            let bounds = shared(&mut arguments.iter().take(2));
            let has_interval =
                arguments.get(2).is_some_and(|step| !is_number(step.types) && !lacks_type(step));
            match bounds.map(|known| (known.scalar, known.scalar.kind())) {
                Some((_, Type::Date | Type::Timestamp)) if index == 2 => Scalar::Interval,
                Some((scalar, _)) => scalar,
                None if has_interval => Scalar::TimestampTz,
                None => Scalar::Integer,
            }
        }
        (
            "IN" | "BETWEEN" | "BETWEEN SYMMETRIC" | "IS DISTINCT FROM" | "NULLIF" | "GREATEST" | "LEAST"
            | "{}",
            _,
        ) => {
            return peers();
        }
        ("= ANY", 1) => return Some(peers().unwrap_or(Scalar::Text.into()).array()),
        ("= ANY", _) => return array()?.element(),
        ("||", _) => {
            let is_kept =
                |peer: &ColumnType| peer.levels > 0 || matches!(peer.scalar, Scalar::Json | Scalar::Bytes);
            return peers().filter(is_kept).or(Some(Scalar::Text.into()));
        }
        ("@>", _) => return array().or(Some(Scalar::Json.into())),
        ("#>" | "#>>" | "JSONB_SET", 1) => return Some(ColumnType::from(Scalar::Text).array()),
        ("JSONB_SET", 0 | 2) => Scalar::Json,
        ("[]", 1) if array().is_some() => Scalar::Integer,
        ("TO_TIMESTAMP", _) if arguments.len() == 1 => Scalar::Double,
        ("TO_TIMESTAMP" | "TO_DATE", _) => Scalar::Text,
        ("MAKE_INTERVAL", 6) | ("MAKE_TIMESTAMP" | "MAKE_TIMESTAMPTZ", 5) | ("MAKE_TIME", 2) => {
            Scalar::Double
        }
        ("ROUND" | "TRUNC", 0) if arguments.len() == 2 => Scalar::Numeric,
        ("ROUND" | "TRUNC", 1) | ("WIDTH_BUCKET", 3) => Scalar::Integer,
        ("&" | "|" | "GCD", _) => return peers().or(Some(Scalar::Integer.into())),
        (name, _) if name.starts_with("ARRAY") && accepted == Types::ANY => return array()?.element(),
        _ if accepted == Types::ANY => return None,
        _ if accepted.only() == Some(Type::Json) => return array().or(Some(Scalar::Json.into())),
        _ if accepted.may_be(Type::Timestamp) => Scalar::TimestampTz,
        _ if accepted.may_be(Type::Text) && accepted.may_be(Type::Interval) => Scalar::Interval,
        _ if accepted.may_be(Type::Text) && accepted.only().is_none() => return None,
        // The numbers of other functions are positions and counts.
        _ if accepted.may_be(Type::Float)
            && is_number(function.returns)
            && function.returns.may_be(Type::Float) =>
        {
            Scalar::Double
        }
        _ if accepted.may_be(Type::Integer) => Scalar::Integer,
        _ => return ColumnType::of_types(accepted),
    };
    Some(scalar.into())
}
