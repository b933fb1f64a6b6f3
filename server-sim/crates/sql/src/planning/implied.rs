//! Derives conditions that follow from those of a query, and that an earlier operator can apply.
//!
//! A derived condition is TRUE whenever its origin is. The origin stays, so the result does not change.

use super::join_tree::{Owners, fixed_tables, kind_of, tables_of};
use crate::expressions::functions::{BETWEEN, EQUALS_ANY, IN, UNQUALIFIED};
use crate::expressions::{Comparison, Expression, Operation};
use crate::logical::operator_plans::JoinKind;
use crate::logical::query::Block;
use crate::values::{Type, Value, json};

/// Maximum number of tests that the equalities of a `SELECT` pass on to other columns.
const MAX_PASSED_TESTS: usize = 256;
/// A longer `OR` is not analysed.
const MAX_BRANCHES: usize = 256;
/// The label of a filter that the planner derived.
pub(super) const JOIN_CONDITION: &str = "the join condition";

fn has_operation(expression: &Expression, test: &impl Fn(&Operation) -> bool) -> bool {
    matches!(expression, Expression::Call { operation, arguments, .. }
        if test(operation) || arguments.iter().any(|argument| has_operation(argument, test)))
}

/// Whether an expression has the same value each time it is evaluated for a row.
pub(super) fn is_stable(expression: &Expression) -> bool {
    let is_volatile =
        |operation: &Operation| operation.function().is_some_and(|function| function.is_volatile);
    !expression.uses_now() && !has_operation(expression, &is_volatile)
}

/// Adds conditions to a `WHERE`. If there is none yet, it gets this text.
pub(super) fn add_conditions(
    filter: &mut Option<(Expression, String)>,
    conditions: Vec<Expression>,
    text: &str,
) {
    let (written, own_text) = filter.take().unzip();
    let all = written.into_iter().flat_map(Expression::conjuncts).chain(conditions);
    *filter = Expression::all(all.collect()).map(|all| (all, own_text.unwrap_or_else(|| text.to_owned())));
}

/// The operands of `=`.
pub(super) fn equated(condition: &Expression) -> Option<[&Expression; 2]> {
    match condition {
        Expression::Call { operation: Operation::Compare(Comparison::Equal), arguments, .. } => {
            Some([arguments.first()?, arguments.get(1)?])
        }
        _ => None,
    }
}

fn is_same(one: &Expression, other: &Expression) -> bool {
    one == other || equated(one).zip(equated(other)).is_some_and(|([a, b], [c, d])| a == d && b == c)
}

/// The conjuncts of each branch of an `OR`.
fn branches(condition: &Expression) -> Vec<Vec<Expression>> {
    match condition {
        Expression::Call { operation: Operation::Or, arguments, .. } => {
            arguments.iter().flat_map(branches).collect()
        }
        other => vec![other.clone().conjuncts()],
    }
}

/// The branches of a condition, if it is an `OR` over several tables.
fn branches_over_tables(condition: &Expression, owners: &Owners) -> Option<Vec<Vec<Expression>>> {
    let is_candidate = is_stable(condition) && tables_of(condition, owners).len() > 1;
    is_candidate.then(|| branches(condition)).filter(|branches| (2..=MAX_BRANCHES).contains(&branches.len()))
}

/// The `OR` of some branches. `None` if one is empty, and so always TRUE.
fn any_of(branches: impl Iterator<Item = Vec<Expression>>) -> Option<Expression> {
    let arguments: Vec<Expression> = branches.map(Expression::all).collect::<Option<_>>()?;
    let depth = 1 + arguments.iter().map(Expression::depth).max()?;
    Some(Expression::Call { operation: Operation::Or, arguments, depth })
}

/// Turns `(a AND b) OR (a AND c)` into `a` and `b OR c`, so that `a` can be the key of a join.
pub(super) fn factored(conditions: Vec<Expression>, owners: &Owners) -> Vec<Expression> {
    let factor = |condition: Expression| {
        let Some(branches) = branches_over_tables(&condition, owners) else { return vec![condition] };
        let has = |parts: &[Expression], part: &Expression| parts.iter().any(|other| is_same(part, other));
        let mut common = branches[0].clone();
        common.retain(|part| branches.iter().all(|branch| has(branch, part)));
        if common.is_empty() {
            return vec![condition];
        }
        let rest = branches
            .into_iter()
            .map(|branch| branch.into_iter().filter(|part| !has(&common, part)).collect());
        let rest = any_of(rest);
        common.into_iter().chain(rest).collect()
    };
    conditions.into_iter().flat_map(factor).collect()
}

/// From `(x.a = 1 AND y.b = 2) OR (x.a = 3 AND y.b = 4)` follows `x.a = 1 OR x.a = 3`.
fn of_branches(branches: &[Vec<Expression>], table: usize, owners: &Owners) -> Option<Expression> {
    let is_own = |part: &&Expression| tables_of(part, owners).into_iter().eq([table]);
    any_of(branches.iter().map(|branch| branch.iter().filter(is_own).cloned().collect()))
}

/// From `a > 5`, where any stream may have `a`, follows `x.a IS NULL OR x.a > 5`.
fn of_plain_names(condition: &Expression, table: usize, owners: &Owners) -> Option<Expression> {
    fn choose(
        expression: &mut Expression,
        is_own: &impl Fn(&Expression) -> bool,
        chosen: &mut Vec<Expression>,
    ) {
        let Expression::Call { operation, arguments, .. } = expression else { return };
        match arguments.iter().find(|field| operation.function() == Some(&UNQUALIFIED) && is_own(field)) {
            Some(field) => {
                chosen.push(field.clone());
                *expression = field.clone();
            }
            None => arguments.iter_mut().for_each(|argument| choose(argument, is_own, chosen)),
        }
    }
    // These would turn the failure of an ambiguous name into a value.
    let catches = |operation: &Operation| matches!(operation, Operation::Coalesce | Operation::OrNull);
    let is_plain = |operation: &Operation| operation.function() == Some(&UNQUALIFIED);
    if !has_operation(condition, &is_plain) || has_operation(condition, &catches) || !is_stable(condition) {
        return None;
    }
    let is_own = |expression: &Expression| tables_of(expression, owners).into_iter().eq([table]);
    let mut own = condition.clone();
    let mut chosen = Vec::new();
    choose(&mut own, &is_own, &mut chosen);
    let missing = chosen.into_iter().map(|field| Expression::call(Operation::IsNull, vec![field]));
    let branches = missing.chain([is_own(&own).then_some(own)]).collect::<Option<_>>()?;
    Expression::call(Operation::Or, branches)
}

/// Factors conditions, and adds those that follow from each for a single table.
fn with_table_filters(conditions: Vec<Expression>, owners: &Owners) -> Vec<Expression> {
    let mut conditions = factored(conditions, owners);
    let mut derived = Vec::new();
    for condition in &conditions {
        let branches = branches_over_tables(condition, owners);
        for table in tables_of(condition, owners) {
            derived.extend(branches.as_ref().and_then(|branches| of_branches(branches, table, owners)));
            derived.extend(of_plain_names(condition, table, owners));
        }
    }
    conditions.extend(derived);
    conditions
}

/// Whether all values that equal each other compare with a constant in the same way. Two different strings can equal
/// one time.
fn is_unambiguous(constant: &Value<'_>) -> bool {
    match constant {
        Value::Text(text) => {
            [Type::Timestamp, Type::Time, Type::Interval].iter().all(|kind| kind.read(text).is_err())
        }
        Value::Json(text) if text.starts_with('[') => {
            json::elements(text).filter_map(Value::of_json).all(|element| is_unambiguous(&element))
        }
        _ => true,
    }
}

/// The column that a condition compares with constants.
pub(super) fn tested_column(condition: &Expression) -> Option<usize> {
    let Expression::Call { operation, arguments, .. } = condition else { return None };
    let is_test = match operation {
        Operation::Compare(comparison) => *comparison != Comparison::NotEqual,
        other => other.function().is_some_and(|function| [&IN, &BETWEEN, &EQUALS_ANY].contains(&function)),
    };
    let is_constant =
        |argument: &&Expression| matches!(argument, Expression::Constant(value) if is_unambiguous(value));
    match arguments.iter().filter(|argument| is_test && !is_constant(argument)).collect::<Vec<_>>()[..] {
        [Expression::Column(column)] => Some(*column),
        _ => None,
    }
}

/// From `a = b` and `a = 5` follows `b = 5`. Returns the new tests.
fn passed_on(tests: &[Expression], conditions: &[Expression]) -> Vec<Expression> {
    let pairs = conditions.iter().filter_map(equated).flat_map(|operands| match operands {
        [Expression::Column(one), Expression::Column(other)] => vec![(*one, *other), (*other, *one)],
        _ => Vec::new(),
    });
    let pairs: Vec<_> = pairs.collect();
    let mut all = tests.to_vec();
    let mut next = 0;
    while let Some(test) = all.get(next).filter(|_| !pairs.is_empty()).cloned() {
        let column = tested_column(&test);
        for (_, other) in pairs.iter().filter(|(own, _)| Some(*own) == column) {
            let mut copy = test.clone();
            copy.substitute(&mut |_| Expression::Column(*other));
            if all.len() < tests.len() + MAX_PASSED_TESTS && !all.contains(&copy) {
                all.push(copy);
            }
        }
        next += 1;
    }
    all.split_off(tests.len())
}

/// The conditions that hold for every row of a `SELECT`: `WHERE`, and those of the inner joins after the fixed tables.
pub(super) fn inner_conditions(block: &Block) -> Vec<Expression> {
    let free = block.tables[fixed_tables(&block.tables)..].iter();
    let joins = free.filter(|table| kind_of(table) == JoinKind::Inner).flat_map(|table| &table.join);
    let filter = block.select.filter.iter().flat_map(|(condition, _)| condition.clone().conjuncts());
    joins.flat_map(|join| join.conditions.clone()).chain(filter).collect()
}

/// Adds the conditions that follow from those of a `SELECT`.
pub(super) fn add(block: &mut Block) {
    let Block { select, tables, owners, .. } = block;
    if let Some((condition, text)) = select.filter.take() {
        add_conditions(&mut select.filter, with_table_filters(condition.conjuncts(), owners), &text);
    }
    for join in tables.iter_mut().flat_map(|table| &mut table.join) {
        join.conditions = with_table_filters(std::mem::take(&mut join.conditions), owners);
    }
    let conditions = inner_conditions(block);
    let mut tests: Vec<Expression> =
        conditions.iter().filter(|one| tested_column(one).is_some()).cloned().collect();
    let derived = passed_on(&tests, &conditions);
    tests.extend_from_slice(&derived);
    add_conditions(&mut block.select.filter, derived, JOIN_CONDITION);
    // The rows that fail a test are dropped in the end, so it does not matter which partners they have.
    for index in fixed_tables(&block.tables)..block.tables.len() {
        if let Some(join) = block.tables[index].join.as_mut().filter(|join| join.kind != JoinKind::Inner) {
            let is_own = |test: &Expression| tables_of(test, &block.owners).contains(&index);
            let outer: Vec<Expression> = tests.iter().filter(|test| !is_own(test)).cloned().collect();
            let derived = passed_on(&outer, &join.conditions);
            join.conditions.extend(derived.into_iter().filter(is_own));
        }
    }
}
