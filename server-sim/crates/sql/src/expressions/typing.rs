//! Infers the possible types of a call, and finds calls that can never succeed.

use crate::expressions::cast::Target;
use crate::expressions::function_entry::{Function, Outcome};
use crate::expressions::functions;
use crate::expressions::{Arithmetic, Comparison, Expression, Operation};
use crate::values::interval::Unit;
use crate::values::{Type, Value};
use chrono::{DateTime, NaiveDate, NaiveTime};
use hstreamdb_proto::sql_error::{Fault, SqlState};
use std::sync::LazyLock;

pub(crate) use crate::values::Types;

const BOOLEAN: Types = Types::of(Type::Boolean);

/// The result types of a binary operator for each pair of operand types. [`Types::NULL`] marks a pair that always
/// fails.
struct Table([[Types; Types::LIST.len() + 1]; Types::LIST.len() + 1]);

/// The tables come from running the operators on samples, so they cannot disagree with them.
static EQUALITY: LazyLock<Table> =
    LazyLock::new(|| Table::new(|left, right| left.is(right).map(Value::Boolean)));
static ORDER: LazyLock<Table> =
    LazyLock::new(|| Table::new(|left, right| left.order(right).map(|_| Value::Boolean(true))));
static ARITHMETIC: LazyLock<[Table; 5]> = LazyLock::new(|| {
    [Arithmetic::Add, Arithmetic::Subtract, Arithmetic::Multiply, Arithmetic::Divide, Arithmetic::Remainder]
        .map(|operator| Table::new(|left, right| operator.apply(left, right)))
});

/// Values of every type, and every kind of value that a string or a number can stand for.
static SAMPLES: LazyLock<Vec<Value<'static>>> = LazyLock::new(|| {
    let numbers = [1, 1_700_000_000_000_i64].into_iter().flat_map(|number| {
        [Value::Integer(number), Value::Float(number as f64), Value::Decimal(number.into())]
    });
    let texts = ["1", "2024-01-02", "2024-01-02T03:04:05Z", "03:04:05", "1 day"].map(Value::text);
    let others = [
        Value::Boolean(true),
        Value::Json("[]".into()),
        Value::Bytes(Vec::new().into()),
        Value::Date(NaiveDate::default()),
        Value::Time(NaiveTime::MIN),
        Value::Timestamp(DateTime::UNIX_EPOCH),
        Value::Interval(Unit::Second.interval()),
    ];
    numbers.chain(texts).chain(others).collect()
});

impl Table {
    fn new(operator: impl Fn(&Value<'_>, &Value<'_>) -> Outcome<'static>) -> Table {
        let mut table = Table([[Types::NULL; _]; _]);
        for (left, right) in SAMPLES.iter().flat_map(|left| SAMPLES.iter().map(move |right| (left, right))) {
            if let Ok(result) = operator(left, right) {
                let types = &mut table.0[left.kind() as usize][right.kind() as usize];
                // The type of a number depends on its size.
                *types = types.or(if result.is_number() { Types::NUMBER } else { Types::of(result.kind()) });
            }
        }
        table
    }

    /// Returns `None` if the operator fails for all values of these types.
    fn result(&self, left: Types, right: Types) -> Option<Types> {
        let pairs =
            left.iter().flat_map(|left| right.iter().map(move |right| self.0[left as usize][right as usize]));
        Some(union(pairs))
            .filter(|types| *types != Types::NULL || left == Types::NULL || right == Types::NULL)
    }
}

/// Returns the possible types of a call whose arguments have the given types.
///
/// # Errors
/// The call fails for all rows in which no argument is NULL.
pub(crate) fn check(
    operation: &Operation,
    arguments: &[Expression],
    types: &[Types],
) -> Result<Types, Fault> {
    let operand = |index: usize| (arguments.get(index), types.get(index).copied().unwrap_or(Types::ANY));
    match (operation, types) {
        (Operation::And, _) => any(types.iter().map(|types| condition("AND", *types))),
        (Operation::Or, _) => any(types.iter().map(|types| condition("OR", *types))),
        (Operation::Not, [only]) => condition("NOT", *only),
        (Operation::IsNull, _) => Ok(BOOLEAN),
        (Operation::Compare(Comparison::Equal | Comparison::NotEqual), _) => {
            comparison(&EQUALITY, operand(0), operand(1))
        }
        (Operation::Compare(_), _) => comparison(&ORDER, operand(0), operand(1)),
        (
            Operation::Arithmetic(operator)
            | Operation::DecimalArithmetic(operator)
            | Operation::FloatArithmetic(operator),
            [left, right],
        ) => ARITHMETIC[*operator as usize].result(*left, *right).ok_or_else(|| {
            SqlState::UndefinedFunction.fault(format!(
                "{} cannot be applied to {} and {}",
                operator.symbol(),
                left.names(),
                right.names()
            ))
        }),
        (Operation::Cast(target), [only]) => cast(*target, *only),
        (Operation::Case, [first, ..]) => condition("WHEN", *first).map(|_| branches(types)),
        (Operation::CaseOf, [_, rest @ ..]) => {
            comparison(&EQUALITY, operand(0), operand(1)).map(|_| branches(rest))
        }
        (Operation::Coalesce | Operation::StrictCoalesce | Operation::OrNull, _) => {
            Ok(union(types.iter().copied()))
        }
        (Operation::Now, _) => Ok(Types::of(Type::Timestamp)),
        _ => {
            let Some(function) = operation.function() else { return Ok(Types::ANY) };
            let with_others =
                |table| any((1..types.len()).map(|index| comparison(table, operand(0), operand(index))));
            if *function == functions::IN {
                return with_others(&EQUALITY);
            }
            if *function == functions::BETWEEN || *function == functions::BETWEEN_SYMMETRIC {
                return with_others(&ORDER);
            }
            if !function.takes_null && types.contains(&Types::NULL) {
                return Ok(Types::NULL);
            }
            parameters(function, types)?;
            match operation.compile(arguments) {
                Some(Err(error)) => Err(error.about(function.name)),
                _ => Ok(function.returns),
            }
        }
    }
}

fn union(types: impl Iterator<Item = Types>) -> Types {
    types.fold(Types::NULL, Types::or)
}

/// Checks conditions of which any one can decide the result.
fn any(checks: impl Iterator<Item = Result<Types, Fault>>) -> Result<Types, Fault> {
    checks.reduce(|first, next| first.or_else(|error| next.map_err(|_| error))).unwrap_or(Ok(BOOLEAN))
}

/// The types of the values among pairs of a condition and a value, and of the `ELSE` value.
fn branches(types: &[Types]) -> Types {
    union(types.chunks(2).filter_map(|branch| branch.last().copied()))
}

fn accepts(expected: Types, found: Types) -> bool {
    found == Types::NULL || found.iter().any(|kind| expected.may_be(kind))
}

fn condition(keyword: &str, types: Types) -> Result<Types, Fault> {
    if accepts(BOOLEAN, types) {
        Ok(BOOLEAN)
    } else {
        Err(SqlState::DatatypeMismatch.fault(format!("{keyword} takes a BOOLEAN, not {}", types.names())))
    }
}

type Operand<'a> = (Option<&'a Expression>, Types);

fn comparison(table: &Table, left: Operand<'_>, right: Operand<'_>) -> Result<Types, Fault> {
    if table.result(left.1, right.1).is_none() {
        return Err(SqlState::UndefinedFunction.fault(format!(
            "{} cannot be compared with {}",
            left.1.names(),
            right.1.names()
        )));
    }
    // A constant that is compared with a time must be convertible to one.
    for ((constant, _), (_, other)) in [(left, right), (right, left)] {
        if let Some(Expression::Constant(constant @ (Value::Text(_) | Value::Integer(_)))) = constant {
            let samples = SAMPLES.iter().filter(|sample| other.may_be(sample.kind()));
            let mut errors = None;
            let mut is_possible = false;
            for result in samples.map(|sample| constant.is(sample)) {
                is_possible = result.is_ok();
                errors = errors.or(result.err());
                if is_possible {
                    break;
                }
            }
            if let Some(error) = errors.filter(|_| !is_possible) {
                return Err(error);
            }
        }
    }
    Ok(BOOLEAN)
}

fn cast(target: Target, from: Types) -> Result<Types, Fault> {
    let (is_possible, result) = match target.to {
        _ if target.levels > 0 => {
            (accepts(Types::of(Type::Json).or(Types::of(Type::Text)), from), Types::of(Type::Json))
        }
        // JSON text can hold a value of any type.
        Type::Json => (true, Types::ANY),
        to => {
            let mut samples = SAMPLES.iter().filter(|sample| from.may_be(sample.kind()));
            (from == Types::NULL || samples.any(|sample| Target::to(to).cast(sample).is_ok()), Types::of(to))
        }
    };
    let brackets = "[]".repeat(target.levels.into());
    if is_possible {
        Ok(result)
    } else {
        Err(SqlState::CannotCoerce.fault(format!(
            "{} cannot be cast to {}{brackets}",
            from.names(),
            target.to.name()
        )))
    }
}

fn parameters(function: &Function, types: &[Types]) -> Result<(), Fault> {
    let expected = function.parameters.iter().chain(function.parameters.last().into_iter().cycle());
    match expected.zip(types).enumerate().find(|(_, (expected, found))| !accepts(**expected, **found)) {
        None => Ok(()),
        Some((index, (expected, found))) => {
            let argument =
                if types.len() > 1 { format!(" as argument {}", index + 1) } else { String::new() };
            Err(SqlState::UndefinedFunction.fault(format!(
                "{} takes {}{argument}, not {}",
                function.name,
                expected.names(),
                found.names()
            )))
        }
    }
}
