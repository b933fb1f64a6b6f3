//! Keeps the plan of a described change, so that its runs only fill in their values.
//!
//! A run whose values do not fit is left to the binder, which reports the error with its position.

use super::row_expression::size;
use crate::binding::batch::{MAX_BYTES, MAX_DURATION};
use crate::binding::parameter_values::ValueBudget;
use crate::binding::parameters::parameter_index;
use crate::binding::prepared_read::fill;
use crate::binding::scope::Binder;
use crate::expressions::Expression;
use crate::logical::assignment::assign;
use crate::logical::table::TablePlan;
use crate::logical::table_change::{ChangeAction, ChangePlan, NewRows};
use crate::syntax::ast::Located;
use crate::syntax::table_change::{Body, Inserted};
use crate::syntax::{Source, check_stored_size};
use crate::values::Value;
use chrono::{DateTime, SubsecRound as _, Utc};
use hstream_query::engine::{Action, Context, ParameterSet, Repetition, TableStatement};
use hstream_query::step_limit;
use hstreamdb_proto::sql_value::declared::Scalar;
use hstreamdb_proto::sql_value::pg_type::PgType;
use sqlparser::ast::Expr;
use std::sync::Arc;
use std::time::Instant;

/// The origin of a value that a statement gives to a column.
#[derive(Debug)]
enum Slot {
    Parameter(usize),
    Default,
    Literal(Value<'static>),
}

/// The [attachment](Context::attachment) of a change whose plan does not depend on its values.
#[derive(Debug)]
pub(in crate::binding) struct PreparedChange {
    table: Arc<TablePlan>,
    types: Vec<Option<PgType>>,
    /// It lacks its plan.
    statement: TableStatement,
    /// It has placeholders and `NOW()`, and no new rows.
    plan: ChangePlan,
    /// The slot of each column in each row of `VALUES`.
    rows: Vec<Vec<Slot>>,
    /// The slot of each assignment that is not computed.
    assignments: Vec<Option<Slot>>,
}

impl Binder<'_> {
    /// Notes the plan of a change, if the statement is being described.
    pub(super) fn note_change(&self, table: &Arc<TablePlan>, body: &Body, action: &Action) {
        let Some(parameters) = self.findings().map(|findings| findings.parameters.clone()) else { return };
        if let Action::ChangeTable(statement) = action
            && parameters.iter().all(|one| one.uses == one.plain_uses)
            // A longer `INSERT` is bound in portions.
            && check_stored_size(self.source.text).is_ok()
            && let Some(change) = self.prepare(table, body, statement)
            && let Some(mut findings) = self.findings()
        {
            findings.change =
                Some(PreparedChange { types: parameters.iter().map(|one| one.pg_type).collect(), ..change });
        }
    }

    fn prepare(
        &self,
        table: &Arc<TablePlan>,
        body: &Body,
        statement: &TableStatement,
    ) -> Option<PreparedChange> {
        let mut plan =
            statement.bound.downcast_ref::<ChangePlan>().filter(|plan| plan.selection().is_none())?.clone();
        let mut rows = Vec::new();
        let action = match (body, &mut plan.action) {
            (Body::Change(action), _) => Some(action),
            (Body::Insert(insert), ChangeAction::Insert(NewRows::Values(bound), _)) => {
                let Inserted::Values(written) = &insert.rows else { return None };
                let listed = self.inserted_columns(table, insert).ok()?;
                for ((at, written), bound) in written.iter().zip(std::mem::take(bound)) {
                    let positions = self.positions(*at, table, listed.as_deref(), written.len()).ok()?;
                    let slots = positions.into_iter().zip(bound).map(|(position, value)| match position {
                        Some(position) => self.slot(&written[position], value),
                        None => Some(Slot::Default),
                    });
                    rows.push(slots.collect::<Option<Vec<_>>>()?);
                }
                insert.conflict.as_ref().map(|(_, action)| action)
            }
            _ => return None,
        };
        let written = action.into_iter().flat_map(|action| &action.assignments);
        let assignments = written.zip(plan.assignments()).map(|((_, written), (_, bound))| match bound {
            Expression::Constant(value) => self.slot(&written.value, value.clone()),
            _ => None,
        });
        let assignments = assignments.collect();
        // A session is charged for the size of its text, which computed constants and omitted columns can far exceed.
        let slots = rows.len().saturating_sub(1) * table.columns.len();
        let is_small = plan.row_expressions().map(|one| size(one)).fold(slots, usize::saturating_add)
            <= self.source.text.len();
        let statement = TableStatement { bound: Arc::new(()), ..statement.clone() };
        is_small.then(|| PreparedChange {
            table: table.clone(),
            types: Vec::new(),
            statement,
            plan,
            rows,
            assignments,
        })
    }

    /// Returns `None` for a computed value.
    fn slot(&self, written: &Located, bound: Value<'static>) -> Option<Slot> {
        match &written.expr {
            expr @ Expr::Value(_) => {
                Some(parameter_index(expr).map_or(Slot::Literal(bound), Slot::Parameter))
            }
            _ => self.is_default_word(written).then_some(Slot::Default),
        }
    }
}

/// See [`Engine::prepared_change`](hstream_query::engine::Engine::prepared_change).
pub(crate) fn prepared_change(context: &Context) -> Option<Action> {
    let prepared = context.attachment.get::<PreparedChange>()?;
    let typed = context.typed_parameters.as_ref()?;
    if typed.sets.iter().any(|set| *set.types != *prepared.types) {
        return None;
    }
    let source = Source::default();
    let mut binder = Binder::new(&source, &Context::latest()).ok()?;
    binder.rules = context.rules();
    let mut run =
        Run { prepared: &prepared, binder, now: Utc::now().trunc_subsecs(6), room: step_limit(MAX_BYTES) };
    let (first, further) = typed.sets.split_first()?;
    let begun = Instant::now();
    let mut plan = run.plan(first)?;
    match (typed.repetition, &mut plan.action) {
        (Repetition::Rows, ChangeAction::Insert(NewRows::Values(rows), _)) => {
            further.iter().try_for_each(|set| run.add_rows(set, &mut ValueBudget::default(), rows))?;
        }
        (Repetition::Rows, _) => return None,
        (Repetition::Statements, _) => {
            let in_time = further.iter().take_while(|_| begun.elapsed() <= MAX_DURATION);
            plan.further.extend(in_time.map_while(|set| run.plan(set)));
        }
    }
    Some(Action::ChangeTable(TableStatement { bound: Arc::new(plan), ..prepared.statement.clone() }))
}

struct Run<'a> {
    prepared: &'a PreparedChange,
    binder: Binder<'a>,
    now: DateTime<Utc>,
    /// The memory that is left for values.
    room: usize,
}

impl Run<'_> {
    fn plan(&mut self, set: &ParameterSet) -> Option<ChangePlan> {
        let mut plan = self.prepared.plan.clone();
        let budget = &mut ValueBudget::default();
        for expression in plan.row_expressions() {
            fill(expression, set, budget).ok()?;
            *expression = std::mem::replace(expression, Expression::Constant(Value::Null)).at(self.now);
        }
        for ((column, value), slot) in plan.assignments().iter_mut().zip(&self.prepared.assignments) {
            if let Some(slot) = slot {
                *value = Expression::Constant(self.value(*column, slot, set, budget)?);
            }
        }
        if let ChangeAction::Insert(NewRows::Values(rows), _) = &mut plan.action {
            self.add_rows(set, budget, rows)?;
        }
        Some(plan)
    }

    fn add_rows(
        &mut self,
        set: &ParameterSet,
        budget: &mut ValueBudget,
        rows: &mut Vec<Vec<Value<'static>>>,
    ) -> Option<()> {
        for slots in &self.prepared.rows {
            let mut row = Vec::with_capacity(slots.len());
            for (column, slot) in slots.iter().enumerate() {
                row.push(self.value(column, slot, set, budget)?);
            }
            rows.push(row);
        }
        Some(())
    }

    fn value(
        &mut self,
        column: usize,
        slot: &Slot,
        set: &ParameterSet,
        budget: &mut ValueBudget,
    ) -> Option<Value<'static>> {
        let column = &self.prepared.table.columns[column];
        let value = match slot {
            Slot::Literal(value) => value.clone(),
            Slot::Default => self.binder.default_value(column, self.now).ok()?,
            Slot::Parameter(index) => {
                let from = set.types.get(*index)?.map(|known| known.static_type());
                let given = (budget.take(set, *index).ok()?, from);
                let given = self.binder.zoned_value(0, given, column.declared.data_type).ok()?;
                let read =
                    self.binder.read_for(0, &column.declared, given, from == Some(Scalar::Json.into()));
                assign(&column.declared, read.ok()?).ok()?
            }
        };
        self.room = self.room.checked_sub(size_of_val(&value) + value.text_bytes())?;
        Some(value)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::binding;
    use hstream_query::engine::{SessionRules, TypedParameters, feature};

    const TYPES: [&str; 13] = [
        "SMALLINT",
        "BIGINT",
        "REAL",
        "DOUBLE PRECISION",
        "NUMERIC(5, 2)",
        "VARCHAR(3)",
        "TEXT",
        "BOOLEAN",
        "DATE",
        "TIMESTAMP",
        "BYTEA",
        "JSONB",
        "INT[]",
    ];
    const VALUES: [&str; 14] = [
        "null",
        "0",
        "-7",
        "40000",
        "0.1",
        "true",
        r#""1""#,
        r#""null""#,
        r#""{1,2}""#,
        r#""2026-01-31 10:00+02""#,
        "[1,2]",
        r#"{"a":1.0}"#,
        r#"{"$numberDecimal":"1.005"}"#,
        r#"{"$date":"2026-01-31"}"#,
    ];
    const STATEMENTS: [&str; 6] = [
        "INSERT INTO t (k, v) VALUES (1, $1), (2, DEFAULT) RETURNING v",
        "INSERT INTO t VALUES (1, $1, 5) ON CONFLICT (k) DO UPDATE SET v = excluded.v, d = DEFAULT",
        "UPDATE t SET v = $1, d = d + 1 WHERE k = 1",
        "UPDATE t SET v = v + $1",
        "UPDATE t SET v = $1 WHERE v <> $1",
        "DELETE FROM t WHERE v = $1 RETURNING k",
    ];

    fn shown(action: Action) -> String {
        let Action::ChangeTable(statement) = action else { panic!("{action:?}") };
        format!("{statement:?} {:?}", statement.bound.downcast_ref::<ChangePlan>().unwrap())
    }

    #[test]
    fn a_kept_plan_equals_a_new_one_for_every_type_and_value() {
        for text in STATEMENTS {
            let mut compared = 0;
            for (data_type, given) in
                TYPES.into_iter().flat_map(|one| [0, 20, 25, 701].map(|oid| (one, PgType::of_oid(oid))))
            {
                let mut context = Context::latest();
                (context.is_strict, context.session_rules) = (true, SessionRules::POSTGRESQL);
                context.features = feature::supported();
                context.tables.insert(
                    "t".into(),
                    format!("CREATE TABLE t (k INT PRIMARY KEY, v {data_type}, d INT DEFAULT 3)"),
                );
                context.typed_parameters = Some(TypedParameters::described(&[given]));
                let Ok(described) = binding::describe(text, &context, &Default::default()) else { continue };
                let converted =
                    |json| described.parameters[0]?.column_type().convert(Value::of_any_json(json)?).ok();
                context.attachment = described.plan.clone();
                for value in VALUES.into_iter().filter_map(converted) {
                    let set =
                        ParameterSet { types: described.parameters.clone().into(), values: vec![value] };
                    context.typed_parameters = Some(TypedParameters::one(set));
                    if let Some(kept) = prepared_change(&context) {
                        assert_eq!(
                            Ok(shown(kept)),
                            binding::statement(text, &context).map(shown),
                            "{text}: {data_type}"
                        );
                        compared += 1;
                    }
                }
            }
            assert!(compared > 20, "{text} has no kept plan");
        }
    }
}
