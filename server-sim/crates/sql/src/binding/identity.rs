//! Identifies expressions regardless of their spelling, so that a replaced query keeps its state.
//!
//! Identities are stored. The text for an existing operation must never change.

use crate::expressions::adapted::{as_written, corrected_parts};
use crate::expressions::aggregates;
use crate::expressions::functions::cast::{Modifier, Target};
use crate::expressions::{Arithmetic, Comparison, Expression, Operation, Width};
use crate::values::decimal::NARROW_DIGITS;
use crate::values::declared::ColumnType;
use crate::values::quoted;
use crate::values::record::Column;

pub(crate) fn of(expression: &Expression, columns: &[Column]) -> String {
    if let Some([released, _]) = corrected_parts(expression) {
        return of(&Expression::Constant(released.clone()), columns);
    }
    match as_written(expression) {
        // A string is marked, because a quoted text is a field.
        Expression::Constant(value) => format!("={}", value.to_json()),
        Expression::Column(index) => match columns.get(*index) {
            Some(Column::Field(name)) => quoted(name),
            // The same field has other values under another type.
            Some(Column::Declared(column)) => match column.data_type {
                Some(data_type) => format!("{} {data_type}", quoted(&column.name)),
                None => quoted(&column.name),
            },
            other => other.map_or("", Column::name).to_owned(),
        },
        Expression::Call { operation, arguments, .. } => call(&name(operation), arguments, columns),
    }
}

pub(super) fn of_aggregate(
    function: &aggregates::Function,
    inputs: &[Expression],
    columns: &[Column],
) -> String {
    call(&function.identity(), inputs, columns)
}

fn call(name: &str, arguments: &[Expression], columns: &[Column]) -> String {
    format!(
        "{name}({})",
        arguments.iter().map(|argument| of(argument, columns)).collect::<Vec<_>>().join(",")
    )
}

fn name(operation: &Operation) -> String {
    let name = match operation {
        Operation::And => "AND",
        Operation::Or => "OR",
        Operation::Not => "NOT",
        Operation::IsNull => "IS NULL",
        Operation::OrNull => "TRY",
        Operation::Case => "CASE",
        Operation::CaseOf => "CASE OF",
        Operation::Coalesce | Operation::StrictCoalesce => "COALESCE",
        Operation::Now => "NOW",
        Operation::Compare(Comparison::Equal) => "==",
        Operation::Compare(Comparison::NotEqual) => "<>",
        Operation::Compare(Comparison::Less) => "<",
        Operation::Compare(Comparison::LessOrEqual) => "<=",
        Operation::Compare(Comparison::Greater) => ">",
        Operation::Compare(Comparison::GreaterOrEqual) => ">=",
        Operation::Arithmetic(Arithmetic::Add) => "+",
        Operation::Arithmetic(Arithmetic::Subtract) => "-",
        Operation::Arithmetic(Arithmetic::Multiply) => "*",
        Operation::Arithmetic(Arithmetic::Divide) => "/",
        Operation::Arithmetic(Arithmetic::Remainder) => "%",
        Operation::DecimalArithmetic(operator) | Operation::FloatArithmetic(operator) => operator.symbol(),
        Operation::IntegerArithmetic(operator, Width::Integer) => {
            return format!("INT4 {}", operator.symbol());
        }
        Operation::IntegerArithmetic(operator, Width::BigInt) => {
            return format!("INT8 {}", operator.symbol());
        }
        Operation::IntegerArithmetic(operator, Width::Undeclared) => {
            return format!("INT {}", operator.symbol());
        }
        Operation::Function(_) | Operation::Compiled(_) => match operation.function() {
            Some(function) if function.is_revised => return format!("{} REVISED", function.name),
            function => function.map_or("", |function| function.name),
        },
        Operation::Aggregate(index) => return format!("#{index}"),
        Operation::Cast(Target { to, levels, modifier }) => {
            let modifier = match modifier {
                // The check changes no accepted value, so a query that gains it keeps its state.
                Modifier::None | Modifier::FullYear => String::new(),
                Modifier::Round => " ROUND".to_owned(),
                Modifier::Declared(scalar) => format!(" AS {}", ColumnType::from(*scalar)),
                Modifier::Length(length) => format!(" {length}"),
                // Release 0.6 Joins reduced a greater precision to 28, and stored that.
                Modifier::Decimal { precision, scale } if u32::from(*scale) <= NARROW_DIGITS => {
                    format!(" {} {scale}", u32::from(*precision).min(NARROW_DIGITS))
                }
                Modifier::Decimal { precision, scale } => format!(" {precision} {scale}"),
            };
            return format!("::{}{modifier}{}", to.name(), "[]".repeat((*levels).into()));
        }
    };
    name.to_owned()
}
