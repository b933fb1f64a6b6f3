//! The result types of aggregates over declared columns, as in PostgreSQL.

use super::function::Kind;
use super::percentile::{Fractions, Percentile};
use crate::values::declared::{ColumnType, Scalar};
use crate::values::{Type, Types};

/// Returns `None` if the type of the argument says nothing further about the result.
pub(super) fn result(kind: &Kind, argument: Types) -> Option<Types> {
    let column = ColumnType::of_types(argument)?;
    let scalar = match (kind, column.scalar.kind()) {
        (
            Kind::Min | Kind::Max | Kind::First | Kind::Last | Kind::MinBy | Kind::MaxBy | Kind::Mode { .. },
            _,
        )
        | (Kind::Percentile(Percentile { fractions: Fractions::One(_), is_continuous: false, .. }), _) => {
            return Some(column.types());
        }
        (Kind::ArrayAgg | Kind::Top(_), _) => return Some(column.array().types()),
        (Kind::ObjectAgg, _) => Scalar::Json,
        (Kind::Sum, Type::Integer) if column.scalar != Scalar::BigInt => Scalar::BigInt,
        (Kind::Sum | Kind::Average, Type::Integer | Type::Decimal) => Scalar::Numeric,
        (Kind::Sum | Kind::Average, Type::Float) => Scalar::Double,
        (Kind::Sum | Kind::Average, Type::Interval) => Scalar::Interval,
        (Kind::Bits(_), Type::Integer) => column.scalar,
        (Kind::Percentile(Percentile { fractions: Fractions::One(_), .. }), value) => match value {
            Type::Integer | Type::Float | Type::Decimal => Scalar::Double,
            Type::Date => Scalar::Timestamp,
            _ => column.scalar,
        },
        _ => return None,
    };
    Some(scalar.types())
}
