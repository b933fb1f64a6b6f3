//! Binds calls of scalar functions and aggregates.

use super::bound::Bound;
use super::identity;
use super::scope::{Aliases, Binder};
use crate::expressions::aggregates;
use crate::expressions::functions;
use crate::expressions::typing::Types;
use crate::expressions::{Expression, Operation};
use crate::logical::select::{Aggregate, SortKey, WINDOW};
use crate::syntax::interval_unit;
use crate::syntax::set_functions::SetFunction;
use crate::syntax::suggest::nearest;
use crate::values::declared::Scalar;
use crate::values::record::Column;
use crate::values::{Type, Value};
use hstream_query::engine::{Release, SqlError};
use hstreamdb_proto::sql_error::SqlState;
use sqlparser::ast::{
    self, DuplicateTreatment, Expr, FunctionArg, FunctionArgExpr, FunctionArgumentClause, FunctionArguments,
    NullTreatment, OrderByExpr, OrderBySort,
};

const MAX_AGGREGATES: usize = 1000;

/// The functions of the first dialect that take one argument. These lists never change.
const FIRST_UNARY: &str = "ABS ACOS ACOSH ARRAY_DISTINCT ARRAY_JOIN ARRAY_LENGTH ARRAY_MAX ARRAY_MIN ARRAY_SORT ASIN ASINH \
    ATAN ATANH AVG CEIL COS COSH COUNT EXP FLOOR IS_ARRAY IS_BOOL IS_DATE IS_FLOAT IS_INT IS_NUM IS_STR IS_TIME LEFT_TRIM \
    LOG LOG10 LOG2 MAX MIN REVERSE RIGHT_TRIM ROUND SIGN SIN SINH SQRT STRLEN SUM TAN TANH TO_LOWER TO_STR TO_UPPER TRIM";
const FIRST_BINARY: &str = "ARRAY_CONTAIN ARRAY_CONTAINS ARRAY_EXCEPT ARRAY_INTERSECT ARRAY_JOIN ARRAY_REMOVE ARRAY_UNION \
    CHUNKSOF DATETOSTRING DROP DROPEND IFNULL NULLIF SPLIT STRINGTODATE TAKE TAKEEND TOPK TOPKDISTINCT";

/// Functions that do not evaluate every argument, or that catch its failure.
const CONDITIONAL: [&str; 6] = ["COALESCE", "IFNULL", "NVL", "IF", "IIF", "TRY"];
/// Functions whose result is one of their arguments.
const CHOICES: [&str; 9] = ["COALESCE", "IFNULL", "NVL", "IF", "IIF", "IFF", "NULLIF", "GREATEST", "LEAST"];
/// Functions whose first argument is a unit of time, which may be a bare word.
const WITH_UNIT: [&str; 7] =
    ["TIMESTAMPADD", "TIMESTAMPDIFF", "DATEADD", "DATEDIFF", "DATE_DIFF", "DATE_PART", "DATE_TRUNC"];
/// The parameters of `MAKE_INTERVAL`.
const INTERVAL_PARTS: [&str; 7] = ["years", "months", "weeks", "days", "hours", "mins", "secs"];
/// The functions that exist only with `OVER`.
pub(super) const WINDOW_FUNCTIONS: [&str; 6] = ["ROW_NUMBER", "RANK", "DENSE_RANK", "LAG", "LEAD", "NTILE"];
pub(super) const UNSUPPORTED_WINDOW_FUNCTIONS: [&str; 3] = ["PERCENT_RANK", "CUME_DIST", "NTH_VALUE"];
const SET_RETURNING: [&str; 5] =
    ["UNNEST", "EXPLODE", "GENERATE_SERIES", "JSONB_ARRAY_ELEMENTS", "JSONB_EACH"];

/// The name of a call in upper case.
pub(super) fn name_of(function: &ast::Function) -> String {
    function.name.to_string().to_ascii_uppercase()
}

pub(super) fn argument_list(function: &ast::Function) -> &[FunctionArg] {
    match &function.args {
        FunctionArguments::List(list) => &list.args,
        FunctionArguments::None | FunctionArguments::Subquery(_) => &[],
    }
}

/// The arguments of a call, if all are plain expressions.
pub(super) fn plain_arguments(function: &ast::Function) -> Option<Vec<&Expr>> {
    let plain = argument_list(function).iter().map(|argument| match argument {
        FunctionArg::Unnamed(FunctionArgExpr::Expr(expr)) => Some(expr),
        _ => None,
    });
    plain.collect()
}

/// The parts of a call that only aggregates have.
#[derive(Default)]
struct Modifiers<'f> {
    is_distinct: bool,
    order: &'f [OrderByExpr],
    filter: Option<&'f Expr>,
    nulls: Option<NullTreatment>,
}

impl Binder<'_> {
    pub(super) fn function(&mut self, function: &ast::Function) -> Result<Bound, SqlError> {
        let at = self.at;
        let name = name_of(function);
        let name = if self.rules.session.syntax { name.replace('"', "") } else { name };
        self.note_call(&name);
        if name == "GROUPING" && self.rules.standard_syntax {
            return self.grouping_call(function);
        }
        if self.rules.session.set_functions
            && let Some(function) = SetFunction::named(&name)
        {
            return self.selected_element(at, function);
        }
        if name == "GENERATE_SERIES" && self.rules.strict {
            return self.selected_series(at);
        }
        if function.over.is_some()
            || WINDOW_FUNCTIONS.iter().chain(&UNSUPPORTED_WINDOW_FUNCTIONS).any(|known| *known == name)
        {
            return self.window_call(&name, function);
        }
        let names = [FIRST_UNARY, FIRST_BINARY].get(argument_list(function).len().wrapping_sub(1)).copied();
        if !names.unwrap_or_default().split_whitespace().any(|known| known == name) {
            self.needs_standard_syntax(at, &format!("this call of {name}"))?;
        }
        let modifiers = self.modifiers(function)?;
        if aggregates::names().any(|known| known == name) {
            return self.aggregate(name, function, &modifiers);
        }
        let Modifiers { is_distinct, order, filter, nulls } = modifiers;
        let is_modified = is_distinct || !order.is_empty() || filter.is_some() || nulls.is_some();
        if (is_modified || !function.within_group.is_empty()) && functions::names().any(|known| known == name)
        {
            return Err(self.error(
                at,
                format!("{name} is not an aggregate, so it takes no DISTINCT, ORDER BY or FILTER"),
            ));
        }
        // Flink's earlier spelling of the window bounds.
        if let Some(("TUMBLE" | "HOP" | "SESSION", bound @ ("START" | "END"))) = name.split_once('_') {
            return Ok(self.numbered(Column::Field(WINDOW[usize::from(bound == "END")].to_owned())));
        }
        if !is_modified && let Some(call) = self.row_call(&name, argument_list(function))? {
            return Ok(call);
        }
        let Some(exprs) = plain_arguments(function) else {
            return self.with_named_arguments(&name, function);
        };
        let mut arguments = match CONDITIONAL.contains(&name.as_str()) {
            true => self.bind_conditional(exprs.iter().copied())?,
            false => {
                self.bind_all(exprs.iter().copied().skip(usize::from(bare_unit(&name, &exprs).is_some())))?
            }
        };
        if CHOICES.contains(&name.as_str()) {
            let conditions = usize::from(matches!(name.as_str(), "IF" | "IIF" | "IFF"));
            self.read_json_literals(exprs.iter().copied().zip(&mut arguments).skip(conditions).collect());
        }
        arguments.splice(..0, bare_unit(&name, &exprs).map(Bound::text));
        // JSONB_SET parses a string, but the string of TO_JSONB is already a JSON value.
        if name == "JSONB_SET"
            && let Some((expr, value)) = exprs.get(2).copied().zip(arguments.get_mut(2))
            && (matches!(expr, Expr::Function(inner) if name_of(inner) == "TO_JSONB")
                || self.is_json_parameter(expr))
            && !(self.rules.session.jsonb && value.types.declared().is_some())
        {
            *value = self.default_scalar(at, "TO_JSON", vec![value.clone()])?;
        }
        // PostgreSQL's SHA256 returns bytes, so `ENCODE(SHA256(x), 'hex')` must encode the hash, not its digits.
        if name == "ENCODE"
            && !self.rules.strict
            && let Some((Expr::Function(inner), digits)) = exprs.first().copied().zip(arguments.first_mut())
            && matches!(name_of(inner).as_str(), "SHA256" | "SHA512")
        {
            *digits = self.scalar(at, "FROM_HEX", vec![digits.clone()])?;
        }
        self.zoned_result(at, &name, self.scalar(at, &name, arguments)?)
    }

    /// Keeps track of the newest function that the statement calls.
    fn note_call(&self, name: &str) {
        self.note_function(functions::release_of(name));
    }

    /// Like [`Binder::note_call`], for a function or a special form with its first release.
    pub(super) fn note_function(&self, function: Option<(&'static str, Release)>) {
        let calls = self.newest_function.get().into_iter().chain(function);
        self.newest_function.set(calls.max_by_key(|(_, release)| *release));
    }

    fn modifiers<'f>(&self, function: &'f ast::Function) -> Result<Modifiers<'f>, SqlError> {
        let mut modifiers = Modifiers {
            filter: function.filter.as_deref(),
            nulls: function.null_treatment,
            ..Modifiers::default()
        };
        let FunctionArguments::List(list) = &function.args else { return Ok(modifiers) };
        modifiers.is_distinct = list.duplicate_treatment == Some(DuplicateTreatment::Distinct);
        for clause in &list.clauses {
            match clause {
                FunctionArgumentClause::OrderBy(order) => modifiers.order = order,
                FunctionArgumentClause::IgnoreOrRespectNulls(nulls) => modifiers.nulls = Some(*nulls),
                _ => {
                    return Err(
                        self.error(self.at, "a call supports only DISTINCT, ORDER BY and IGNORE NULLS")
                    );
                }
            }
        }
        Ok(modifiers)
    }

    /// `STRUCT(a := 1)`, `MAP('a' := 1)`, `JSON_OBJECT('a' VALUE 1)` and `MAKE_INTERVAL(days => 1)`
    fn with_named_arguments(&mut self, name: &str, function: &ast::Function) -> Result<Bound, SqlError> {
        let entries = argument_list(function).iter().map(|argument| match argument {
            FunctionArg::ExprNamed { name, arg: FunctionArgExpr::Expr(value), .. } => Some((name, value)),
            _ => None,
        });
        match entries.collect::<Option<Vec<_>>>() {
            Some(entries) if matches!(name, "STRUCT" | "STRUCT_PACK" | "MAP" | "JSON_OBJECT") => {
                self.object(entries.into_iter())
            }
            Some(entries) if name == "MAKE_INTERVAL" => self.interval_of_parts(&entries),
            _ => Err(self.error(
                self.at,
                SqlState::Unsupported.fault(format!("{name} does not support * or named arguments")),
            )),
        }
    }

    fn interval_of_parts(&mut self, parts: &[(&Expr, &Expr)]) -> Result<Bound, SqlError> {
        let mut arguments = INTERVAL_PARTS.map(|_| None);
        for (name, count) in parts {
            let is_named =
                |part: &str| matches!(name, Expr::Identifier(name) if name.value.eq_ignore_ascii_case(part));
            match INTERVAL_PARTS.into_iter().zip(&mut arguments).find(|(part, _)| is_named(part)) {
                Some((_, argument @ None)) => *argument = Some(self.bind(count)?),
                _ => {
                    let message =
                        format!("MAKE_INTERVAL takes each of these once: {}", INTERVAL_PARTS.join(", "));
                    return Err(self.error(self.at, message));
                }
            }
        }
        let or_zero =
            |argument: Option<Bound>| argument.unwrap_or_else(|| Bound::constant(Value::Integer(0)));
        self.scalar(self.at, "MAKE_INTERVAL", arguments.map(or_zero).into())
    }

    /// Binds the call of a scalar function by its name.
    pub(super) fn scalar(&self, at: usize, name: &str, arguments: Vec<Bound>) -> Result<Bound, SqlError> {
        if self.rules.session.jsonb {
            self.session_scalar(at, if name == "ARRAY_TO_JSON" { "TO_JSONB" } else { name }, arguments)
        } else if self.rules.strict {
            self.strict_scalar(at, name, arguments)
        } else {
            self.default_scalar(at, name, arguments)
        }
    }

    /// Like [`Binder::scalar`], with the meaning that the function has outside of strict mode.
    pub(super) fn default_scalar(
        &self,
        at: usize,
        name: &str,
        arguments: Vec<Bound>,
    ) -> Result<Bound, SqlError> {
        self.note_call(name);
        match functions::build(name, arguments.iter().map(|argument| argument.expression.clone()).collect()) {
            Some(built) => self.checked(at, built.map_err(|why| self.error(at, why))?, &arguments, 0),
            None if SET_RETURNING.contains(&name) => {
                let advice = "only UNNEST(array) can, in FROM or as a whole select item";
                Err(self.error(at, format!("{name} cannot return several rows here: {advice}")))
            }
            None => {
                let near = nearest(name, functions::names().chain(aggregates::names()));
                let advice = if near.is_empty() { "; SHOW FUNCTIONS lists them" } else { &near };
                Err(self.error(
                    at,
                    SqlState::UndefinedFunction.fault(format!("there is no function {name}{advice}")),
                ))
            }
        }
    }

    /// Checks the operations that a function has built around its arguments. `index` is the argument that is probably
    /// this one.
    fn checked(
        &self,
        at: usize,
        built: Expression,
        arguments: &[Bound],
        index: usize,
    ) -> Result<Bound, SqlError> {
        let known =
            arguments.get(index).into_iter().chain(arguments).find(|argument| argument.expression == built);
        match (known, built) {
            (Some(known), expression) => Ok(Bound { expression, types: known.types }),
            (None, Expression::Constant(value)) => Ok(Bound::constant(value)),
            (None, Expression::Call { operation, arguments: operands, .. }) => {
                let operands =
                    operands.into_iter().zip(0..).map(|(one, index)| self.checked(at, one, arguments, index));
                self.call(at, operation, operands.collect::<Result<_, _>>()?)
            }
            (None, expression) => Ok(Bound { expression, types: Types::ANY }),
        }
    }

    fn aggregate(
        &mut self,
        name: String,
        function: &ast::Function,
        modifiers: &Modifiers<'_>,
    ) -> Result<Bound, SqlError> {
        let at = self.at;
        if let Some(reason) = self.no_aggregates {
            return Err(self.error(at, SqlState::GroupingError.fault(reason)));
        }
        if modifiers.is_distinct && name != "COUNT" {
            self.needs_standard_syntax(at, &format!("{name}(DISTINCT …)"))?;
        }
        self.no_aggregates = Some("aggregates cannot be nested");
        let aliases = std::mem::replace(&mut self.aliases, Aliases::Hidden);
        let call = self.aggregate_call(name.clone(), function);
        (self.no_aggregates, self.aliases) = (None, aliases);
        let (bound, inputs, types) = self.bound_aggregate(at, call?)?;
        let clauses = usize::from(!function.within_group.is_empty()) + usize::from(function.filter.is_some());
        let end = (0..=clauses).fold(at, |from, _| self.source.after_parentheses(from));
        let text = format!("{name}{}", self.source.compact(at + 1..end));
        let result = self.add_aggregate(at, text, (bound, inputs, types))?;
        self.aggregate_result(at, &name, result)
    }

    /// The value of the last row of a group.
    pub(super) fn last_of_group(&mut self, at: usize, value: Bound) -> Result<Bound, SqlError> {
        let declared = self.is_declared(&value.expression).then_some(value.types);
        let arguments = vec![(value.expression, value.types)];
        let call =
            aggregates::Call { name: "LAST".to_owned(), arguments, declared, ..aggregates::Call::default() };
        let bound = aggregates::bind(call).map_err(|why| self.error(at, why))?;
        self.add_aggregate(at, self.source.compact(at..self.source.after_parentheses(at)), bound)
    }

    fn add_aggregate(
        &mut self,
        at: usize,
        text: String,
        (bound, inputs, types): (aggregates::Function, Vec<Expression>, Types),
    ) -> Result<Bound, SqlError> {
        let identity = identity::of_aggregate(&bound, &inputs, &self.columns);
        let is_same = |known: &Aggregate| {
            if self.rules.state_format.identifies_by_text() {
                known.text == text
            } else {
                known.identity == identity
            }
        };
        let index = self.aggregates.iter().position(is_same).unwrap_or(self.aggregates.len());
        if index == MAX_AGGREGATES {
            return Err(self.error(at, format!("a query has at most {MAX_AGGREGATES} aggregates")));
        } else if index == self.aggregates.len() {
            self.aggregates.push(Aggregate { function: bound, inputs, text, identity });
        }
        let expression =
            Expression::call(Operation::Aggregate(index), Vec::new()).ok_or_else(|| self.too_deep(at))?;
        Ok(Bound { expression, types })
    }

    pub(super) fn aggregate_call(
        &mut self,
        name: String,
        function: &ast::Function,
    ) -> Result<aggregates::Call, SqlError> {
        let modifiers = self.modifiers(function)?;
        let counts_rows = name == "COUNT" && !modifiers.is_distinct;
        let every_row = || vec![Bound::constant(Value::Boolean(true))];
        let rows = self.row_arguments(&name, argument_list(function))?;
        let arguments = match (plain_arguments(function), argument_list(function)) {
            _ if rows.is_some() => rows.unwrap_or_default(),
            (Some(exprs), _) => match &exprs[..] {
                [Expr::Tuple(row)]
                    if name == "COUNT" && modifiers.is_distinct && self.rules.standard_syntax =>
                {
                    let values = self.bind_all(row)?.into_iter();
                    let values = values
                        .map(|value| Bound { types: value.types, expression: self.as_key(value) })
                        .collect();
                    vec![self.call(self.at, Operation::Function(&functions::ARRAY), values)?]
                }
                _ => self.bind_all(exprs)?,
            },
            (None, [FunctionArg::Unnamed(FunctionArgExpr::Wildcard)]) if counts_rows => every_row(),
            (None, _) => {
                return Err(self.error(
                    self.at,
                    SqlState::Unsupported.fault(format!("{name} does not support * or named arguments here")),
                ));
            }
        };
        let mut arguments = match &arguments[..] {
            [value] if name == "COUNT" && modifiers.is_distinct => {
                vec![Bound { expression: self.as_key(value.clone()), types: value.types }]
            }
            // The mean of declared integers is exact.
            [value]
                if matches!(name.as_str(), "AVG" | "MEAN")
                    && value.types.only() == Some(Type::Integer)
                    && self.has_declared(&arguments) =>
            {
                vec![self.widened(self.at, value.clone(), Scalar::Numeric.types())?]
            }
            [Bound { expression: Expression::Constant(value), .. }]
                if counts_rows && *value != Value::Null =>
            {
                every_row()
            }
            _ => self.shown_arguments(self.at, &name, arguments)?,
        };
        self.infer_for_aggregate(&name, &mut arguments);
        if self.rules.session.jsonb && name.starts_with("JSON") {
            self.jsonb_members(self.at, &name, &mut arguments)?;
        }
        let filter = modifiers.filter.map(|filter| self.condition(self.at, filter)).transpose()?;
        let order = self.bind_all(modifiers.order.iter().map(|key| &key.expr))?;
        let within_group = self.bind_all(function.within_group.iter().map(|key| &key.expr))?;
        // A percentile and MODE aggregate the key of WITHIN GROUP.
        let is_ordered_set = name == "MODE" || name.contains("PERCENTILE") || name.contains("QUANTILE");
        let value = within_group.first().filter(|_| is_ordered_set).or(arguments.first());
        let value = value.filter(|value| self.is_declared(&value.expression) && !name.starts_with("JSON"));
        let declared = value.map(|value| value.types);
        let types = |argument: &Bound| if self.rules.checks_types { argument.types } else { Types::ANY };
        let keys = |order: &[OrderByExpr], values: Vec<Bound>| -> Vec<SortKey> {
            order.iter().zip(values).map(|(key, value)| sort_key(key, value.expression)).collect()
        };
        Ok(aggregates::Call {
            name,
            is_distinct: modifiers.is_distinct,
            arguments: arguments
                .iter()
                .map(|argument| (argument.expression.clone(), types(argument)))
                .collect(),
            filter: filter.map(|filter| filter.expression),
            order: keys(modifiers.order, order),
            within_group: keys(&function.within_group, within_group),
            declared,
            ignore_nulls: modifiers.nulls == Some(NullTreatment::IgnoreNulls),
        })
    }
}

/// The unit in `TIMESTAMPADD(HOUR, …)`.
fn bare_unit(name: &str, arguments: &[&Expr]) -> Option<&'static str> {
    match arguments {
        // With two arguments, DATEDIFF takes two dates, and `day` may be one.
        [_, _] if matches!(name, "DATEDIFF" | "DATE_DIFF") => None,
        [Expr::Identifier(word), ..] if word.quote_style.is_none() && WITH_UNIT.contains(&name) => {
            interval_unit(&word.value)
        }
        _ => None,
    }
}

/// NULLs sort as the largest values by default, as in PostgreSQL.
pub(super) fn sort_key(key: &OrderByExpr, expression: Expression) -> SortKey {
    let is_descending = key.options.sort == Some(OrderBySort::Desc);
    SortKey { expression, is_descending, nulls_first: key.options.nulls_first.unwrap_or(is_descending) }
}
