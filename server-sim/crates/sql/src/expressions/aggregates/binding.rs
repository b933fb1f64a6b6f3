//! Resolves a call of an aggregate to a function and its input expressions.

use super::bits::Bits;
use super::column::Inputs;
use super::declared_types;
use super::function::{Function, Kind};
use super::moments::{Bivariate, Variance};
use super::percentile::{Fractions, Percentile};
use super::reference::canonical;
use crate::expressions::adapted::corrected_parts;
use crate::expressions::functions::number;
use crate::expressions::sort_key::SortKey;
use crate::expressions::typing::Types;
use crate::expressions::{Expression, Operation};
use crate::values::{Type, Value};
use hstreamdb_proto::sql_error::{Fault, SqlState};

/// Maximum `k` of `TOPK`.
const MAX_TOP: usize = 1000;
/// Maximum number of fractions in one percentile call.
const MAX_FRACTIONS: usize = 1000;

const NUMBERS: &[Type] = &[Type::Integer, Type::Float, Type::Decimal];
const SUMMABLE: &[Type] = &[Type::Integer, Type::Float, Type::Decimal, Type::Interval];
const CONTINUOUS: &[Type] =
    &[Type::Integer, Type::Float, Type::Decimal, Type::Interval, Type::Timestamp, Type::Date];
/// The types that are neither [`CONTINUOUS`] nor JSON.
const DISCRETE: &[Type] = &[Type::Boolean, Type::Text, Type::Bytes, Type::Time];

/// A call of an aggregate, as it is written.
#[derive(Debug, Default)]
pub(crate) struct Call {
    /// The name in upper case.
    pub(crate) name: String,
    pub(crate) is_distinct: bool,
    /// `COUNT(*)` has the constant TRUE.
    pub(crate) arguments: Vec<(Expression, Types)>,
    /// The condition of `FILTER (WHERE …)`.
    pub(crate) filter: Option<Expression>,
    /// The `ORDER BY` inside the parentheses.
    pub(crate) order: Vec<SortKey>,
    pub(crate) within_group: Vec<SortKey>,
    pub(crate) ignore_nulls: bool,
    /// The types of the aggregated value, if the call follows PostgreSQL.
    pub(crate) declared: Option<Types>,
}

/// Returns the function, the expressions that its column reads for each row, and the possible types of its result.
///
/// # Errors
/// The call can never succeed.
pub(crate) fn bind(mut call: Call) -> Result<(Function, Vec<Expression>, Types), Fault> {
    let name = canonical(&call.name).ok_or_else(|| format!("{} is not an aggregate", call.name))?;
    let kind = call.resolve(name)?;
    let types = call.check_types(&kind)?;
    let types = call.declared.and_then(|value| declared_types::result(&kind, value)).unwrap_or(types);
    call.resolve_modifiers(&kind)?;
    let Call { arguments, order, filter, is_distinct, ignore_nulls, .. } = call;
    let required = match kind {
        Kind::ObjectAgg => 1,
        _ if kind.respects_nulls() && !ignore_nulls => 0,
        _ => arguments.len(),
    };
    let directions = order.iter().map(SortKey::direction).collect();
    let arguments = arguments.into_iter().map(|(argument, _)| argument);
    let mut inputs: Vec<_> = arguments.chain(order.into_iter().map(|key| key.expression)).collect();
    let layout = Inputs { values: inputs.len(), required, has_filter: filter.is_some() && required == 0 };
    if let Some(filter) = filter {
        // An input is not evaluated for rows that the filter rejects. Only one input reports a failure of the filter.
        let silent = operation(Operation::OrNull, vec![filter.clone()])?;
        let condition =
            |index| if index == 0 && !layout.has_filter { filter.clone() } else { silent.clone() };
        let guarded = inputs.into_iter().enumerate().map(|(index, input)| only_if(condition(index), input));
        inputs = guarded.collect::<Result<_, _>>()?;
        inputs.extend(layout.has_filter.then_some(filter));
    }
    Ok((
        Function { kind, is_distinct, order: directions, inputs: layout, is_determined: false },
        inputs,
        types,
    ))
}

fn operation(operation: Operation, arguments: Vec<Expression>) -> Result<Expression, Fault> {
    Expression::call(operation, arguments).ok_or_else(|| "the expression is nested too deep".into())
}

/// `CASE WHEN condition THEN value END`
fn only_if(condition: Expression, value: Expression) -> Result<Expression, Fault> {
    operation(Operation::Case, vec![condition, value, Expression::Constant(Value::Null)])
}

impl Call {
    /// Finds the kind of function, and leaves only the arguments that are evaluated for each row.
    fn resolve(&mut self, name: &str) -> Result<Kind, Fault> {
        let variance = |is_sample, is_root| Kind::Variance(Variance { is_sample, is_root });
        let median = Percentile { fractions: Fractions::One(0.5), is_continuous: true, is_descending: false };
        let (kind, arguments) = match name {
            "COUNT" | "COUNT_IF" => (Kind::Count, 1),
            "APPROX_COUNT_DISTINCT" => (Kind::ApproximateCount, 1),
            "SUM" => (Kind::Sum, 1),
            "AVG" => (Kind::Average, 1),
            "MIN" => (Kind::Min, 1),
            "MAX" => (Kind::Max, 1),
            "FIRST" => (Kind::First, 1),
            "LAST" => (Kind::Last, 1),
            "MIN_BY" => (Kind::MinBy, 2),
            "MAX_BY" => (Kind::MaxBy, 2),
            "VAR_SAMP" => (variance(true, false), 1),
            "VAR_POP" => (variance(false, false), 1),
            "STDDEV_SAMP" => (variance(true, true), 1),
            "STDDEV_POP" => (variance(false, true), 1),
            "CORR" => (Kind::Bivariate(Bivariate::Correlation), 2),
            "COVAR_SAMP" => (Kind::Bivariate(Bivariate::SampleCovariance), 2),
            "COVAR_POP" => (Kind::Bivariate(Bivariate::PopulationCovariance), 2),
            "REGR_SLOPE" => (Kind::Bivariate(Bivariate::Slope), 2),
            "REGR_INTERCEPT" => (Kind::Bivariate(Bivariate::Intercept), 2),
            "BOOL_AND" => (Kind::Bits(Bits::BoolAnd), 1),
            "BOOL_OR" => (Kind::Bits(Bits::BoolOr), 1),
            "BIT_AND" => (Kind::Bits(Bits::And), 1),
            "BIT_OR" => (Kind::Bits(Bits::Or), 1),
            "BIT_XOR" => (Kind::Bits(Bits::Xor), 1),
            "MEDIAN" => (Kind::Percentile(median), 1),
            "ARRAY_AGG" | "COLLECT_SET" => (Kind::ArrayAgg, 1),
            "JSON_OBJECT_AGG" => (Kind::ObjectAgg, 2),
            "TOPK" | "TOPKDISTINCT" => (self.top()?, 1),
            "EARLIEST_BY_OFFSET" => (self.by_offset(Kind::First)?, 1),
            "LATEST_BY_OFFSET" => (self.by_offset(Kind::Last)?, 1),
            "MODE" => (Kind::Mode { is_descending: self.take_within_group(0)? }, 1),
            "STRING_AGG" => (self.string_agg()?, 1),
            _ => (self.percentile(name)?, 1),
        };
        self.check_count(arguments, arguments)?;
        self.is_distinct |= matches!(name, "TOPKDISTINCT" | "COLLECT_SET");
        self.ignore_nulls |= name == "COLLECT_SET";
        if name == "COUNT_IF" {
            self.require(0, &[Type::Boolean], "a BOOLEAN")?;
            let counted = only_if(self.arguments.remove(0).0, Expression::Constant(Value::Boolean(true)))?;
            self.arguments.push((counted, Types::ANY));
        }
        Ok(kind)
    }

    fn check_count(&self, min: usize, max: usize) -> Result<(), Fault> {
        let name = &self.name;
        let found = self.arguments.len();
        if (min..=max).contains(&found) {
            return Ok(());
        }
        let takes = if min == max { min.to_string() } else { format!("{min} to {max}") };
        Err(SqlState::UndefinedFunction
            .fault(format!("{name} takes {takes} argument{}, not {found}", if max == 1 { "" } else { "s" })))
    }

    /// Removes the second argument. Returns its value if it is a constant.
    fn take_constant(&mut self) -> Option<Value<'static>> {
        let (argument, _) = self.arguments.pop()?;
        // The value is part of the stored identity.
        if let Some([released, _]) = corrected_parts(&argument) {
            return Some(released.clone());
        }
        match argument.folded() {
            Expression::Constant(value) => Some(value),
            _ => None,
        }
    }

    fn top(&mut self) -> Result<Kind, Fault> {
        self.check_count(2, 2)?;
        let count = self.arguments.pop().and_then(|(count, _)| count.evaluate(&[]).ok()?.as_integer());
        let count =
            count.and_then(|count| usize::try_from(count).ok()).filter(|count| (1..=MAX_TOP).contains(count));
        let message = || format!("the second argument of {} must be a number from 1 to {MAX_TOP}", self.name);
        count.map(Kind::Top).ok_or_else(|| message().into())
    }

    /// As in ksqlDB, a second argument says whether NULLs are ignored.
    fn by_offset(&mut self, kind: Kind) -> Result<Kind, Fault> {
        self.check_count(1, 2)?;
        match (self.arguments.len() == 2).then(|| self.take_constant()) {
            None => self.ignore_nulls = true,
            Some(Some(Value::Boolean(ignores))) => self.ignore_nulls |= ignores,
            Some(_) => {
                return Err(format!(
                    "the second argument of {} must be TRUE to ignore NULLs, or FALSE",
                    self.name
                )
                .into());
            }
        }
        Ok(kind)
    }

    fn string_agg(&mut self) -> Result<Kind, Fault> {
        self.check_count(1, 2)?;
        Ok(Kind::StringAgg(match (self.arguments.len() == 2).then(|| self.take_constant()) {
            None => ",".to_owned(),
            Some(Some(Value::Text(separator))) => separator.into_owned(),
            Some(Some(Value::Null)) => String::new(),
            Some(_) => return Err(format!("the separator of {} must be a constant string", self.name).into()),
        }))
    }

    /// Turns the key of `WITHIN GROUP` into the first argument. Returns whether its order is descending.
    fn take_within_group(&mut self, direct_arguments: usize) -> Result<bool, Fault> {
        if self.within_group.len() > 1 {
            return Err(format!("WITHIN GROUP of {} takes one sort key", self.name).into());
        }
        let Some(key) = self.within_group.pop() else { return Ok(false) };
        self.check_count(direct_arguments, direct_arguments)?;
        self.arguments.insert(0, (key.expression, Types::ANY));
        Ok(key.is_descending)
    }

    fn percentile(&mut self, name: &str) -> Result<Kind, Fault> {
        let is_descending = self.take_within_group(1)?;
        let written = self.name.clone();
        if self.arguments.len() != 2 {
            return Err(format!(
                "{written} needs a value and a fraction: write {written}(x, 0.5) or {written}(0.5) WITHIN GROUP (ORDER BY x)"
            ).into());
        }
        let fractions = self.take_constant().as_ref().and_then(fractions).ok_or_else(|| {
            format!("the fraction of {written} must be a constant from 0 to 1, or an array of up to {MAX_FRACTIONS} of them")
        })?;
        match name {
            "APPROX_PERCENTILE" if is_descending => Err(SqlState::Unsupported
                .fault(format!("{written} does not support DESC: subtract the fraction from 1 instead"))),
            "APPROX_PERCENTILE" => Ok(Kind::ApproximatePercentile(fractions)),
            _ => Ok(Kind::Percentile(Percentile {
                fractions,
                is_continuous: name == "PERCENTILE_CONT",
                is_descending,
            })),
        }
    }

    /// Refuses an argument that can only be NULL or have a type that is not `accepted`.
    fn require(&self, index: usize, accepted: &[Type], expected: &str) -> Result<(), Fault> {
        let Some((argument, types)) = self.arguments.get(index) else { return Ok(()) };
        let mut possible =
            CONTINUOUS.iter().chain(DISCRETE).chain(&[Type::Json]).filter(|kind| types.may_be(**kind));
        let Some(kind) = possible.clone().next() else { return Ok(()) };
        if possible.any(|kind| accepted.contains(kind)) {
            return Ok(());
        }
        Err(match argument {
            Expression::Constant(value) => value.type_error(expected).about(&self.name),
            _ => SqlState::UndefinedFunction.fault(format!(
                "{} needs {expected}, but its argument has the type {}",
                self.name,
                kind.name()
            )),
        })
    }

    /// Checks the types of the arguments, and returns those of the result.
    fn check_types(&self, kind: &Kind) -> Result<Types, Fault> {
        let ordered = |index| self.require(index, &[CONTINUOUS, DISCRETE].concat(), "a value with an order");
        let numbers = || (0..2).try_for_each(|index| self.require(index, NUMBERS, "a number"));
        let union = |all: &[Type]| all.iter().fold(Types::NULL, |types, kind| types.or(Types::of(*kind)));
        let argument = self.arguments.first().map_or(Types::ANY, |(_, types)| *types);
        // A whole FLOAT becomes an INTEGER.
        let same =
            if argument.may_be(Type::Float) { argument.or(Types::of(Type::Integer)) } else { argument };
        let at = |fractions: &Fractions, types| match fractions {
            Fractions::One(_) => types,
            Fractions::Several(_) => Types::of(Type::Json),
        };
        match kind {
            Kind::Count | Kind::ApproximateCount => Ok(Types::of(Type::Integer)),
            Kind::Sum | Kind::Average => {
                let result = if argument.may_be(Type::Interval) { SUMMABLE } else { NUMBERS };
                self.require(0, SUMMABLE, "a number or an interval").map(|()| union(result))
            }
            Kind::Min | Kind::Max => ordered(0).map(|()| same),
            Kind::Top(_) => ordered(0).map(|()| Types::of(Type::Json)),
            Kind::First | Kind::Last | Kind::Mode { .. } => Ok(same),
            Kind::MinBy | Kind::MaxBy => ordered(1).map(|()| same),
            Kind::Variance(_) | Kind::Bivariate(_) => numbers().map(|()| Types::of(Type::Float)),
            Kind::Bits(bits) if bits.is_boolean() => {
                self.require(0, &[Type::Boolean], "a BOOLEAN").map(|()| Types::of(Type::Boolean))
            }
            Kind::Bits(_) => numbers().map(|()| Types::of(Type::Integer)),
            Kind::Percentile(Percentile { fractions, is_continuous: true, .. }) => {
                self.require(0, CONTINUOUS, "a number, a timestamp or an interval")?;
                Ok(at(fractions, union(&[Type::Float, Type::Timestamp, Type::Interval])))
            }
            Kind::Percentile(Percentile { fractions, .. }) => ordered(0).map(|()| at(fractions, same)),
            Kind::ApproximatePercentile(fractions) => numbers().map(|()| at(fractions, union(NUMBERS))),
            Kind::ArrayAgg | Kind::ObjectAgg => Ok(Types::of(Type::Json)),
            Kind::StringAgg(_) => Ok(Types::of(Type::Text)),
        }
    }

    /// Checks `DISTINCT`, `ORDER BY` and `WITHIN GROUP`, and removes those that cannot change the result.
    fn resolve_modifiers(&mut self, kind: &Kind) -> Result<(), Fault> {
        let name = &self.name;
        let is_collection = matches!(kind, Kind::ArrayAgg | Kind::StringAgg(_));
        if !self.within_group.is_empty() {
            if !is_collection || !self.order.is_empty() {
                return Err(format!("{name} does not take WITHIN GROUP here").into());
            }
            self.order = std::mem::take(&mut self.within_group);
        }
        match kind {
            Kind::MinBy | Kind::MaxBy if !self.order.is_empty() => {
                return Err(format!(
                    "{name} does not take ORDER BY: use FIRST(x ORDER BY a, b) for several keys"
                )
                .into());
            }
            Kind::First | Kind::Last | Kind::MinBy | Kind::MaxBy | Kind::Bivariate(_) | Kind::Mode { .. }
                if self.is_distinct =>
            {
                return Err(SqlState::Unsupported.fault(format!("{name} does not support DISTINCT")));
            }
            Kind::ObjectAgg if self.is_distinct || self.ignore_nulls || !self.order.is_empty() => {
                return Err(SqlState::Unsupported
                    .fault(format!("{name} does not support DISTINCT, ORDER BY or IGNORE NULLS")));
            }
            Kind::Min | Kind::Max | Kind::ApproximateCount => self.is_distinct = false,
            Kind::Bits(bits) if *bits != Bits::Xor => self.is_distinct = false,
            _ => {}
        }
        if !is_collection && !matches!(kind, Kind::First | Kind::Last) {
            self.order.clear();
        }
        if is_collection
            && self.is_distinct
            && let Some((argument, _)) = self.arguments.first()
        {
            if self.order.iter().any(|key| key.expression != *argument) {
                return Err(format!("with DISTINCT, {name} can be ordered only by its argument").into());
            }
            // As in PostgreSQL, distinct values are sorted.
            self.order.push(SortKey {
                expression: argument.clone(),
                is_descending: false,
                nulls_first: false,
            });
            self.order.truncate(1);
        }
        // `COUNT(1)` is `COUNT(*)`.
        if let (Kind::Count, false, [(Expression::Constant(value), _)]) =
            (kind, self.is_distinct, &mut self.arguments[..])
            && *value != Value::Null
        {
            *value = Value::Boolean(true);
        }
        Ok(())
    }
}

fn fractions(value: &Value<'_>) -> Option<Fractions> {
    let fraction = |value: &Value<'_>| number(value).ok().filter(|fraction| (0.0..=1.0).contains(fraction));
    match value.elements() {
        Ok(elements) if elements.len() <= MAX_FRACTIONS => {
            let all = elements.into_iter().map(|element| fraction(&Value::of_json(element)?));
            all.collect::<Option<_>>().map(Fractions::Several)
        }
        _ => fraction(value).map(Fractions::One),
    }
}
