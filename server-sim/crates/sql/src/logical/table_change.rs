//! The logical plan of a statement that the owner of a table evaluates.

use super::key_ranges::prefixes;
use super::table::TablePlan;
use crate::expressions::Expression;
use crate::values::Value;
use crate::values::declared::DeclaredColumn;
use hstream_query::engine::{Context, Query};

/// Columns of the table, each with its new value.
pub(crate) type Assignments = Vec<(usize, Expression)>;

/// A bound `INSERT`, `UPDATE`, `DELETE` or `TRUNCATE`. Its expressions number the table's columns first, and have no
/// `NOW()`.
#[derive(Debug, Clone)]
pub(crate) struct ChangePlan {
    pub(crate) action: ChangeAction,
    /// The items of `RETURNING`, over the new row or the deleted one.
    pub(crate) returning: Vec<(String, Expression)>,
    /// The same statement with further sets of parameters. Each sees the effects of those before it.
    pub(crate) further: Vec<ChangePlan>,
}

/// A bound `INSERT … SELECT` that appends to a stream once.
#[derive(Debug, Clone)]
pub(crate) struct StreamInsert {
    pub(crate) selection: Box<Selection>,
    /// Each column, and its value over the columns of a result.
    pub(crate) columns: Vec<(DeclaredColumn, Expression)>,
    /// The index of the column that is the record's key instead of a field.
    pub(crate) key: Option<usize>,
}

#[derive(Debug, Clone)]
pub(crate) enum ChangeAction {
    Insert(NewRows, Conflict),
    Update(Matches, Assignments),
    Delete(Matches),
}

#[derive(Debug, Clone)]
pub(crate) enum NewRows {
    /// Each row has all columns.
    Values(Vec<Vec<Value<'static>>>),
    /// One expression for each column, over only the columns of a result.
    Selected(Box<Selection>, Vec<Expression>),
}

/// The effect of a new row whose key exists.
#[derive(Debug, Clone)]
pub(crate) enum Conflict {
    Replace,
    Fail,
    Keep,
    /// `DO UPDATE` and its condition. The columns of `EXCLUDED` follow those of the table.
    Update(Assignments, Option<Expression>),
}

/// The rows that `UPDATE` or `DELETE` changes.
#[derive(Debug, Clone)]
pub(crate) enum Matches {
    Where(Option<Expression>),
    /// Each result begins with a primary key. For the assignments, its columns follow those of the table.
    Selected(Box<Selection>),
}

/// The finite `SELECT` of a statement.
#[derive(Debug, Clone)]
pub(crate) struct Selection {
    pub(crate) query: Query,
    pub(crate) context: Context,
    pub(crate) columns: Vec<String>,
    /// The index of the changed table among the sources.
    pub(crate) target: Option<usize>,
}

impl ChangePlan {
    /// The assignments of `UPDATE` or of `DO UPDATE`.
    pub(crate) fn assignments(&mut self) -> &mut [(usize, Expression)] {
        match &mut self.action {
            ChangeAction::Update(_, assignments)
            | ChangeAction::Insert(_, Conflict::Update(assignments, _)) => assignments,
            _ => &mut [],
        }
    }

    /// The assigned values, the condition and the items of `RETURNING`.
    pub(crate) fn row_expressions(&mut self) -> impl Iterator<Item = &mut Expression> {
        let (assignments, condition) = match &mut self.action {
            ChangeAction::Update(Matches::Where(condition), assignments)
            | ChangeAction::Insert(_, Conflict::Update(assignments, condition)) => {
                (&mut assignments[..], condition.as_mut())
            }
            ChangeAction::Delete(Matches::Where(condition)) => (&mut [][..], condition.as_mut()),
            _ => (&mut [][..], None),
        };
        let returned = self.returning.iter_mut().map(|(_, item)| item);
        assignments.iter_mut().map(|(_, value)| value).chain(condition).chain(returned)
    }

    /// Whether it computes with rows whose keys it does not give. Its success or failure could then reveal any key and
    /// value.
    pub(crate) fn searches(&self, table: &TablePlan) -> bool {
        let (condition, assignments) = match &self.action {
            ChangeAction::Update(Matches::Where(condition), assignments) => (condition, &assignments[..]),
            ChangeAction::Delete(Matches::Where(condition)) => (condition, &[][..]),
            _ => return self.selection().is_some_and(|selection| selection.target.is_some()),
        };
        let gives_keys =
            |condition: &Expression| prefixes(condition, &table.typed_key()).0 == table.key.len();
        let mut expressions = condition.iter().chain(assignments.iter().map(|(_, value)| value));
        let compares_key = assignments.iter().any(|(column, _)| table.key.contains(column));
        !condition.as_ref().is_some_and(gives_keys)
            && (compares_key || expressions.any(|value| !value.columns().is_empty()))
    }

    pub(crate) fn selection(&self) -> Option<&Selection> {
        match &self.action {
            ChangeAction::Insert(NewRows::Selected(selection, _), _)
            | ChangeAction::Update(Matches::Selected(selection), _)
            | ChangeAction::Delete(Matches::Selected(selection)) => Some(selection),
            _ => None,
        }
    }
}
