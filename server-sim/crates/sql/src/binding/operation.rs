//! Binds an operation by the rules that apply to its operands: PostgreSQL's for declared columns, and otherwise the
//! dynamic ones.

use super::bound::Bound;
use super::coercion::{common, common_types, is_untyped, number_type, scalar_of, typed};
use super::scope::Binder;
use crate::expressions::adapted::corrected_parts;
use crate::expressions::functions::CONCAT_OPERATOR;
use crate::expressions::{Arithmetic, Expression, Operation, Width};
use crate::values::declared::{ColumnType, Scalar};
use crate::values::{Type, Types, Value};
use hstream_query::engine::SqlError;
use hstreamdb_proto::sql_error::SqlState;

type Outcome = Result<Bound, SqlError>;

impl Binder<'_> {
    /// Builds a call, checks it, and folds it if its arguments are constants.
    pub(super) fn call(&self, at: usize, mut operation: Operation, mut arguments: Vec<Bound>) -> Outcome {
        self.infer(&operation, &mut arguments);
        if !self.rules.coerces_operands {
            return self.plain_call(at, operation, arguments);
        }
        if let Some(call) = self.nullif_of_times(at, &operation, &arguments)? {
            return Ok(call);
        }
        self.adapt_to_zone(at, &mut operation, &mut arguments)?;
        self.note_difference(&operation, &arguments);
        if let Some(equality) = self.jsonb_equality(at, &operation, &arguments) {
            return equality;
        }
        if operation.function() == Some(&CONCAT_OPERATOR)
            && let Some((operation, types)) = self.json_concatenation(&arguments)
        {
            let types = self.described_as_json("||", &arguments, types);
            return Ok(Bound { types, ..self.plain_call(at, operation, arguments)? });
        }
        if !self.has_declared(&arguments) {
            self.note_surprise(&operation, &arguments);
            return self.corrected_call(at, operation, arguments);
        }
        let exact = |argument: Bound| match corrected_parts(&argument.expression) {
            Some([_, exact]) => Bound::constant(exact.clone()),
            None => argument,
        };
        let arguments = arguments.into_iter().map(exact).map(typed).collect();
        let arguments = self.compared_as_times(at, &operation, arguments)?;
        match operation {
            Operation::Arithmetic(operator) => self.declared_arithmetic(at, operator, arguments),
            Operation::Function(function) => self.declared_function(at, function, arguments),
            Operation::Compare(_) => self.plain_call(at, operation, self.comparable(at, arguments)?),
            Operation::Coalesce => self.choice(at, Operation::StrictCoalesce, arguments),
            Operation::Case | Operation::CaseOf | Operation::OrNull => self.choice(at, operation, arguments),
            _ => self.plain_call(at, operation, arguments),
        }
    }

    /// Whether an operation on these values follows PostgreSQL.
    pub(super) fn has_declared(&self, values: &[Bound]) -> bool {
        self.follows_postgres()
            || values
                .iter()
                .any(|value| self.is_declared(&value.expression) || self.has_zoned_time(value.types.only()))
    }

    /// See [`GroupKey::number_type`](crate::logical::select::GroupKey::number_type).
    pub(super) fn number_type(&self, key: &Bound) -> Option<ColumnType> {
        number_type(key.types).filter(|_| self.is_declared(&key.expression))
    }

    /// Binds an operation whose result is one of its arguments.
    fn choice(&self, at: usize, operation: Operation, arguments: Vec<Bound>) -> Outcome {
        let count = arguments.len();
        let is_result = |index: usize| match operation {
            Operation::Case => index % 2 == 1 || index + 1 == count,
            Operation::CaseOf => index > 0 && index.is_multiple_of(2) || index + 1 == count,
            _ => true,
        };
        let mut results = Vec::new();
        let mut tests = Vec::new();
        for (index, argument) in arguments.into_iter().enumerate() {
            if is_result(index) { results.push(argument) } else { tests.push(argument) }
        }
        if operation == Operation::CaseOf {
            self.align_times(at, &mut tests)?;
            tests = self.comparable(at, tests)?;
        }
        let results = self.unified(at, results)?;
        let types = common_types(results.iter().map(|result| result.types));
        let mut results = results.into_iter();
        let mut tests = tests.into_iter();
        let arguments =
            (0..count).filter_map(|index| if is_result(index) { results.next() } else { tests.next() });
        let arguments = arguments.collect();
        Ok(Bound { types, ..self.plain_call(at, operation, arguments)? })
    }

    fn declared_arithmetic(&self, at: usize, operator: Arithmetic, operands: Vec<Bound>) -> Outcome {
        use Type::{Date, Decimal, Float, Integer, Interval, Text, Timestamp};
        let operation = Operation::Arithmetic(operator);
        let [left, right] = match <[Bound; 2]>::try_from(operands) {
            Ok(operands) => operands,
            Err(operands) => return self.plain_call(at, operation, operands),
        };
        let left = self.term(at, operator, left, &right)?;
        let right = self.term(at, operator, right, &left)?;
        let mut operands = [left, right];
        if let Some(call) = self.zoned_arithmetic(at, operator, &mut operands)? {
            return Ok(call);
        }
        let [left, right] = operands;
        if let Some(call) = self.strict_arithmetic(at, operator, [&left, &right])? {
            return Ok(call);
        }
        let types = [left.types, right.types];
        let shared = common(left.types, right.types).unwrap_or(Types::ANY);
        let (operation, result) = match (left.types.only(), right.types.only()) {
            (Some(Integer), Some(Integer)) => match scalar_of(shared) {
                Some(Scalar::BigInt) => {
                    (Operation::IntegerArithmetic(operator, Width::BigInt), Some(Scalar::BigInt))
                }
                _ => (Operation::IntegerArithmetic(operator, Width::Integer), Some(Scalar::Integer)),
            },
            (Some(Integer | Decimal), Some(Integer | Decimal)) => {
                (Operation::DecimalArithmetic(operator), Some(Scalar::Numeric))
            }
            (Some(Integer | Decimal | Float), Some(Integer | Decimal | Float)) => {
                let float = |operand: Bound| match operand.types.only() {
                    Some(Decimal) => self.widened(at, operand, Scalar::Double.types()),
                    _ => Ok(operand),
                };
                return Ok(self
                    .plain_call(at, Operation::FloatArithmetic(operator), vec![float(left)?, float(right)?])?
                    .with_type(Scalar::Double));
            }
            (Some(Date), Some(Date)) => (operation, Some(Scalar::Integer)),
            (Some(Integer), Some(Date)) if operator == Arithmetic::Add => (operation, Some(Scalar::Date)),
            (Some(Date), Some(Integer)) => (operation, Some(Scalar::Date)),
            (Some(Interval), Some(Interval)) if operator == Arithmetic::Divide => {
                (operation, Some(Scalar::Double))
            }
            (_, Some(Text))
                if self.rules.session.jsonb
                    && operator == Arithmetic::Subtract
                    && scalar_of(left.types) == Some(Scalar::Json) =>
            {
                (operation, Some(Scalar::Json))
            }
            // Without a declaration, these strings and numbers would be read as times.
            (Some(Text), Some(Text))
            | (Some(Timestamp | Date), Some(Integer | Decimal | Float))
            | (Some(Integer | Decimal | Float), Some(Timestamp | Date)) => {
                let [left, right] = types.map(Types::names);
                return Err(self.bind_error(
                    at,
                    SqlState::UndefinedFunction
                        .fault(format!("{} cannot be applied to {left} and {right}", operator.symbol())),
                ));
            }
            _ => (operation, None),
        };
        let call = self.plain_call(at, operation, vec![left, right])?;
        let is_zoned = types.into_iter().any(|types| scalar_of(types) == Some(Scalar::TimestampTz));
        Ok(match result {
            Some(scalar) => call.with_type(scalar),
            None if call.types.only() == Some(Timestamp) && !is_zoned => call.with_type(Scalar::Timestamp),
            None => call,
        })
    }

    /// Gives a string literal or NULL the type that suits the other operand.
    fn term(&self, at: usize, operator: Arithmetic, term: Bound, other: &Bound) -> Outcome {
        if !is_untyped(&term) || is_untyped(other) {
            return Ok(term);
        }
        let reads_as = |kind: Type| match &term.expression {
            Expression::Constant(Value::Text(text)) => kind.read(text).is_ok(),
            _ => true,
        };
        let to = match (other.types.only(), operator) {
            (Some(Type::Integer | Type::Decimal | Type::Float), _) => other.types,
            (Some(Type::Interval), Arithmetic::Multiply | Arithmetic::Divide) => Scalar::Double.types(),
            (Some(kind @ (Type::Date | Type::Time | Type::Timestamp)), Arithmetic::Subtract)
                if reads_as(kind) =>
            {
                other.types
            }
            (Some(Type::Interval), _) if !reads_as(Type::Interval) => Scalar::Timestamp.types(),
            (Some(Type::Date | Type::Time | Type::Timestamp | Type::Interval), _) => Scalar::Interval.types(),
            _ => return Ok(term),
        };
        self.coerced(at, term, to)
    }
}
