//! PostgreSQL's assignment casts, and the changes of a column's type that lose nothing.
//!
//! Only statements cast. A value in a change record must fit its column, as in every release.

use crate::expressions::cast::{Modifier, Target};
use crate::values::declared::{ColumnType, DeclaredColumn, Scalar};
use crate::values::{Type, Types, Value};
use hstreamdb_proto::sql_error::Fault;

/// Whether a value needs a cast before it is converted to a column's type.
fn needs_cast(from: Type, to: ColumnType) -> bool {
    match (from, to.scalar.kind()) {
        _ if to.levels > 0 || to.scalar == Scalar::Uuid => false,
        (Type::Float | Type::Decimal, Type::Integer) | (Type::Timestamp, Type::Date | Type::Time) => true,
        (from, to) => (from, to) == (Type::Json, Type::Text),
    }
}

/// Returns the type to which an assigned expression is cast. It has no limits, because a cast would cut a long string.
///
/// The conversion to the column gives other results than PostgreSQL for a few types, so the strict mode casts those
/// too.
pub(crate) fn assignment_cast(types: Types, column: &DeclaredColumn, is_strict: bool) -> Option<ColumnType> {
    let elements =
        types.declared().and_then(ColumnType::element).zip(column.data_type.and_then(ColumnType::element));
    if let Some((from, to)) = elements {
        let is_cast = from.levels == 0 && from.scalar != Scalar::Json && needs_cast(from.scalar.kind(), to);
        return is_cast.then(|| to.unlimited().array());
    }
    let to = column.data_type.filter(|to| to.levels == 0 && to.scalar != Scalar::Uuid)?;
    let is_cast = match (types.only(), to.scalar.kind()) {
        (Some(Type::Bytes), Type::Text) => true,
        (Some(Type::Time | Type::Timestamp | Type::Interval), Type::Text)
        | (Some(Type::Float), Type::Decimal) => is_strict,
        (Some(from), _) => needs_cast(from, to),
        (None, _) => {
            types.or(Types::NUMBER) == Types::NUMBER && types.iter().any(|from| needs_cast(from, to))
        }
    };
    ColumnType::of_types(Types::of(to.scalar.kind())).filter(|_| is_cast)
}

/// Whether an expression can give objects or arrays that [`assign`] casts for this column.
pub(crate) fn may_cast_document(types: Types, column: &DeclaredColumn) -> bool {
    types.iter().any(|kind| kind == Type::Json)
        && column.data_type.is_some_and(|to| needs_cast(Type::Json, to))
}

/// Converts an assigned value to the type of its column. NULL stays, also for a `NOT NULL` column.
///
/// # Errors
/// The value does not fit.
pub(crate) fn assign<'a>(column: &DeclaredColumn, value: Value<'a>) -> Result<Value<'a>, Fault> {
    match column.data_type {
        _ if value.is_null() => Ok(value),
        Some(to) if needs_cast(value.kind(), to) => {
            let cast = Target { modifier: Modifier::Round, ..Target::to(to.scalar.kind()) };
            column.fit(cast.cast(&value).unwrap_or(value))
        }
        _ => column.fit(value),
    }
}

/// The effect of a wider type on the stored values of a column.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Widening {
    KeepsValues,
    ConvertsValues,
}

/// Returns `None` unless every value of one type is exactly a value of the other.
pub(crate) fn widening(from: ColumnType, to: ColumnType) -> Option<Widening> {
    use Scalar::{
        BigInt, Char, Date, Decimal, Double, Integer, Numeric, Real, SmallInt, Text, Uuid, VarChar,
    };
    use Scalar::{Timestamp, TimestampTz};
    // The digits before and after the point.
    let digits = |scalar| match scalar {
        SmallInt => Some((5, 0)),
        Integer => Some((10, 0)),
        BigInt => Some((19, 0)),
        Decimal { precision, scale } => Some((precision - scale, scale)),
        _ => None,
    };
    let keeps_values = match (from.scalar, to.scalar) {
        (from, to) if from == to => true,
        (SmallInt, Integer) | (SmallInt | Integer, BigInt) | (Real, Double) | (Timestamp, TimestampTz) => {
            true
        }
        (Decimal { .. }, Numeric) | (VarChar(_) | Char(_) | Uuid, Text) => true,
        (VarChar(old) | Char(old), VarChar(new)) | (Char(old), Char(new)) if old <= new => true,
        (SmallInt | Integer | BigInt, Numeric)
        | (SmallInt | Integer, Double)
        | (Date, Timestamp | TimestampTz) => false,
        (from, to @ Decimal { .. }) => {
            let (old, new) =
                digits(from).zip(digits(to)).filter(|(old, new)| old.0 <= new.0 && old.1 <= new.1)?;
            from.kind() == Type::Decimal && old.1 == new.1
        }
        _ => return None,
    };
    match (keeps_values, from.levels, to.levels) {
        (true, old, new) if old == new => Some(Widening::KeepsValues),
        (false, 0, 0) => Some(Widening::ConvertsValues),
        _ => None,
    }
}
