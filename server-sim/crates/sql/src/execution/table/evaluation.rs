//! Evaluates a statement over the rows that the table had before it.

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
use hstream_query::engine::SqlError;
use hstream_query::internal::Cause;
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
    pub(super) fn run(self, plan: &'a ChangePlan) -> Result<Draft<'a>, SqlError> {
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
            ChangeAction::Delete(matches) => self.each_match(&mut draft, matches, Draft::delete)?,
        }
        draft.check_growth().map(|()| draft)
    }

    fn each_match(
        self,
        draft: &mut Draft<'a>,
        matches: &Matches,
        each: impl Fn(&mut Draft<'a>, StoredRow<'_>, &[Value<'_>]) -> Result<(), SqlError>,
    ) -> Result<(), SqlError> {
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
        let (rows, columns) = (self.rows, &self.table.columns);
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
    ) -> Result<(), SqlError> {
        let mut new: Values<'_> = values.iter().take(self.table.columns.len()).map(Value::borrowed).collect();
        for (column, value) in assignments {
            new[*column] = self.assigned(*column, value.evaluate(values))?;
        }
        draft.set(row.key, Some(row), &new)
    }

    fn insert<'v>(
        self,
        draft: &mut Draft<'_>,
        values: impl Iterator<Item = Result<Value<'v>, Fault>>,
        conflict: &Conflict,
    ) -> Result<(), SqlError> {
        let new = values.enumerate().map(|(column, value)| self.assigned(column, value));
        let (new, mut key) = (new.collect::<Result<Values<'_>, _>>()?, Vec::new());
        ordered_key::write(&mut key, self.table.key.iter().map(|column| &new[*column]));
        match (conflict, self.rows.get(&key), draft.rows.contains_key(&key)) {
            (Conflict::Replace, old, _) | (_, old @ None, false) => draft.set(&key, old, &new),
            (Conflict::Keep, ..) => Ok(()),
            (Conflict::Fail, ..) => {
                let (name, key) = (&self.table.name, self.shown_key(&new));
                Err(Cause::DuplicateKey
                    .error(format!("duplicate key: table {name} already has a row with {key}")))
            }
            (Conflict::Update(..), _, true) => Err(Cause::Cardinality.error(format!(
                "ON CONFLICT DO UPDATE cannot change a row a second time, and two new rows have {}",
                self.shown_key(&new)
            ))),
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

    /// The caller has given or selected these values, and so may see them.
    fn shown_key(self, row: &[Value<'_>]) -> String {
        let shown = |column: &usize| {
            format!("{} = {:.100}", self.table.columns[*column].declared.name, row[*column].to_text())
        };
        self.table.key.iter().map(shown).collect::<Vec<_>>().join(", ")
    }

    fn assigned<'v>(self, index: usize, value: Result<Value<'v>, Fault>) -> Result<Value<'v>, SqlError> {
        let column = &self.table.columns[index].declared;
        let takes_non_finite = || {
            matches!(column.types().only(), Some(Type::Float | Type::Decimal))
                && !self.table.key.contains(&index)
        };
        match value.map_err(|why| self.limits.failure(why.about(format_args!("column {}", column.name))))? {
            Value::Null => column.fit(Value::Null).map_err(|why| Cause::NotNull.error(why)),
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
