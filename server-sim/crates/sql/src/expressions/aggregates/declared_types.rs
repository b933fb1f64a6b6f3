//! The result types of aggregates over declared columns, as in PostgreSQL.

use super::function::{Function, Kind};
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
        (Kind::Percentile(Percentile { fractions: Fractions::One(_), .. }), _) => interpolated(column),
        _ => return None,
    };
    Some(scalar.types())
}

impl Function {
    /// Returns the type of the result, if it is an array of values like the argument.
    pub(crate) fn array_type(&self, argument: Types) -> Option<ColumnType> {
        let element = match self.kind {
            Kind::Percentile(Percentile {
                fractions: Fractions::Several(_), is_continuous: true, ..
            })
            | Kind::ApproximatePercentile(Fractions::Several(_)) => {
                ColumnType::of_types(argument).map(|column| interpolated(column).into())
            }
            Kind::Percentile(Percentile { fractions: Fractions::Several(_), .. })
            | Kind::ArrayAgg
            | Kind::Top(_) => ColumnType::of_types(argument),
            _ => return None,
        };
        Some(element.unwrap_or(Scalar::Json.into()).array())
    }
}

/// The type of a value between two values of a column.
fn interpolated(column: ColumnType) -> Scalar {
    match column.scalar.kind() {
        Type::Integer | Type::Float | Type::Decimal => Scalar::Double,
        Type::Date => Scalar::Timestamp,
        _ => column.scalar,
    }
}
