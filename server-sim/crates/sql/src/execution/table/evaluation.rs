//! Evaluates a statement over the rows that the table had before it.

use super::constraints::{changed_key, check_not_null, duplicate_key, shown_key};
use super::draft::{Draft, Limits};
use super::selection;
use crate::expressions::Expression;
use crate::logical::access_path::Search;
use crate::logical::assignment::assign;
use crate::logical::table::TablePlan;
use crate::logical::table_change::{Assignments, ChangeAction, ChangePlan, Conflict, Matches, NewRows};
use crate::operators::current_rows::CurrentRows;
use crate::state::ordered_key;
use crate::state::row_store::{RowStore, StoredRow};
use crate::values::{Type, Value};
use hstream_query::engine::{Cause, ChangeError, SqlError};
use hstreamdb_proto::sql_error::Fault;
use smallvec::SmallVec;

/// The number of rows between two readings of the clock.
const TIMED_ROWS: usize = 64;

type Values<'a> = SmallVec<[Value<'a>; 16]>;

#[derive(Clone, Copy)]
pub(super) struct Evaluation<'a> {
    pub(super) table: &'a TablePlan,
    pub(super) rows: &'a RowStore,
    pub(super) limits: Limits<'a>,
}

impl<'a> Evaluation<'a> {
    /// # Errors
    /// The statement fails for any row, or exceeds a limit.
    pub(super) fn run(self, plan: &'a ChangePlan) -> Result<Draft<'a>, ChangeError> {
        let mut draft = Draft::new(self.table, &plan.returning, self.limits);
        match &plan.action {
            ChangeAction::Insert(NewRows::Values(rows), conflict) => {
                for row in rows {
                    self.insert(&mut draft, row.iter().map(|value| Ok(value.borrowed())), conflict)?;
                }
            }
            ChangeAction::Insert(NewRows::Selected(select, values), conflict) => {
                selection::each_result(
                    select,
                    CurrentRows::of_table(self.table, self.rows.clone()),
                    self.limits,
                    &mut |result| {
                        self.insert(&mut draft, values.iter().map(|value| value.evaluate(result)), conflict)
                    },
                )?;
            }
            ChangeAction::Update(matches, assignments) => {
                self.each_match(&mut draft, matches, |draft, row, values| {
                    self.update(draft, row, values, assignments)
                })?;
            }
            ChangeAction::Delete(matches) => {
                self.each_match(&mut draft, matches, |draft, row, values| Ok(draft.delete(row, values)?))?
            }
        }
        draft.check_growth()?;
        Ok(draft)
    }

    fn each_match(
        self,
        draft: &mut Draft<'a>,
        matches: &Matches,
        each: impl Fn(&mut Draft<'a>, StoredRow<'_>, &[Value<'_>]) -> Result<(), ChangeError>,
    ) -> Result<(), ChangeError> {
        let condition = match matches {
            Matches::Where(condition) => condition.as_ref(),
            Matches::Selected(select) => {
                let mut key = Vec::new();
                return selection::each_result(
                    select,
                    CurrentRows::of_table(self.table, self.rows.clone()),
                    self.limits,
                    &mut |result| {
                        key.clear();
                        ordered_key::write(&mut key, result.iter().take(self.table.key.len()));
                        // As in PostgreSQL, one of several results for a row counts.
                        let Some(row) = self.rows.get(&key).filter(|_| !draft.rows.contains_key(&key)) else {
                            return Ok(());
                        };
                        each(draft, row, &joined(row, result))
                    },
                );
            }
        };
        let rows = self.rows;
        let columns = &self.table.columns;
        let find = |name: &String| {
            let position = columns.iter().position(|column| column.declared.name == *name)?;
            Some((position, columns[position].declared.types()))
        };
        let search = Search { filter: condition, ..Search::default() };
        let path = search.choose(
            &self.table.typed_key(),
            |ranges, max| rows.count(ranges, max),
            rows.indexes(),
            find,
        );
        let index = path.index.map(|index| &rows.indexes()[index]);
        for ((_, row), count) in
            path.ranges.iter().flat_map(|range| rows.range_by(index, range)).zip(1_usize..)
        {
            if count.is_multiple_of(TIMED_ROWS) {
                self.limits.check_time()?;
            }
            let values: Values<'_> = row.values().collect();
            if self.holds(condition, &values)? {
                each(draft, row, &values)?;
            }
        }
        Ok(())
    }

    fn holds(self, condition: Option<&Expression>, values: &[Value<'_>]) -> Result<bool, SqlError> {
        let holds = condition.map_or(Ok(true), |condition| condition.holds(values));
        holds.map_err(|why| self.limits.failure(why.about("WHERE")))
    }

    /// `values` begins with those of the row.
    fn update(
        self,
        draft: &mut Draft<'_>,
        row: StoredRow<'_>,
        values: &[Value<'_>],
        assignments: &Assignments,
    ) -> Result<(), ChangeError> {
        let mut new: Values<'_> = values.iter().take(self.table.columns.len()).map(Value::borrowed).collect();
        for (column, value) in assignments {
            new[*column] = self.assigned(*column, value.evaluate(values))?;
        }
        let assigned = || assignments.iter().map(|(column, _)| *column);
        check_not_null(self.table, &new, assigned(), self.limits.execution.shows_values)?;
        for column in assigned().filter(|column| self.table.key.contains(column)) {
            if new[column].is(&values[column]) != Ok(true) {
                return Err(changed_key(&self.table.columns[column].declared).into());
            }
            // Equal values can have different texts, and the text decides the shard of a row's records.
            new[column] = values[column].borrowed();
        }
        Ok(draft.set(row.key, Some(row), &new)?)
    }

    fn insert<'v>(
        self,
        draft: &mut Draft<'_>,
        values: impl Iterator<Item = Result<Value<'v>, Fault>>,
        conflict: &Conflict,
    ) -> Result<(), ChangeError> {
        let new = values.enumerate().map(|(column, value)| self.assigned(column, value));
        let new = new.collect::<Result<Values<'_>, _>>()?;
        let mut key = Vec::new();
        check_not_null(self.table, &new, 0..new.len(), self.limits.execution.shows_values)?;
        ordered_key::write(&mut key, self.table.key.iter().map(|column| &new[*column]));
        match (conflict, self.rows.get(&key), draft.rows.contains_key(&key)) {
            (Conflict::Replace, old, _) | (_, old @ None, false) => Ok(draft.set(&key, old, &new)?),
            (Conflict::Keep, ..) => Ok(()),
            (Conflict::Fail, ..) => Err(duplicate_key(self.table, &new)),
            (Conflict::Update(..), _, true) => Err(Cause::Cardinality
                .error(format!(
                    "ON CONFLICT DO UPDATE cannot change a row a second time, and two new rows have {}",
                    shown_key(self.table, &new)
                ))
                .into()),
            (Conflict::Update(assignments, condition), Some(old), false) => {
                let values = joined(old, &new);
                if self.holds(condition.as_ref(), &values)? {
                    self.update(draft, old, &values, assignments)
                } else {
                    Ok(())
                }
            }
        }
    }

    fn assigned<'v>(self, index: usize, value: Result<Value<'v>, Fault>) -> Result<Value<'v>, SqlError> {
        let column = &self.table.columns[index].declared;
        let takes_non_finite = || {
            matches!(column.types().only(), Some(Type::Float | Type::Decimal))
                && !self.table.key.contains(&index)
        };
        match value.map_err(|why| self.limits.failure(why.about(format_args!("column {}", column.name))))? {
            // A copy of rows keeps the NaN that a record has given to one of them.
            Value::Json(label) if is_non_finite(&label) && takes_non_finite() => Ok(Value::Json(label)),
            value => assign(column, value).map_err(|why| self.limits.failure(why)),
        }
    }
}

fn is_non_finite(json: &str) -> bool {
    let name = json.strip_prefix(r#"{"$numberDouble":""#).and_then(|rest| rest.strip_suffix(r#""}"#));
    matches!(name, Some("NaN" | "Infinity" | "-Infinity"))
}

fn joined<'v>(row: StoredRow<'v>, further: &'v [Value<'_>]) -> Values<'v> {
    row.values().chain(further.iter().map(Value::borrowed)).collect()
}
