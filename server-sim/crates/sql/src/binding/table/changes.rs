//! Binds `INSERT`, `UPDATE` and `DELETE` on a table to change records.

use super::change_record::{Change, Deferred, change_record};
use super::row_expression::{Clause, is_volatile, typed_row_expression};
use crate::binding::json_operands::malformed_literal;
use crate::binding::purpose::Purpose;
use crate::binding::scope::Binder;
use crate::expressions::Expression;
use crate::logical::equalities::{MAX_CANDIDATES, candidates};
use crate::logical::select::WINDOW;
use crate::logical::table::{TablePlan, write_id};
use crate::syntax::ast::{self, Located};
use crate::syntax::columns::ColumnName;
use crate::syntax::table::{Action, InsertRows, Piece, RowText};
use crate::values::declared::Scalar;
use crate::values::{Types, Value};
use chrono::{DateTime, SubsecRound as _, Utc};
use hstream_query::engine::{Command, Output, SqlError, Statement};
use sqlparser::ast::Expr;
use std::collections::{BTreeMap, HashSet};

/// Maximum size of the records of one statement. Each key repeats the assignments.
const MAX_STATEMENT_BYTES: usize = 64 << 20;

/// The parameters of some expressions, as JSON by their names.
#[derive(Debug, Default)]
struct Parameters {
    values: BTreeMap<String, String>,
    wall_clock: BTreeMap<String, String>,
}

impl Parameters {
    fn to_json(&self) -> Option<String> {
        fn object<'n>(values: &'n BTreeMap<String, String>, more: Option<(&'n str, String)>) -> String {
            let fields = values.iter().map(|(name, json)| (name.as_str(), json.clone()));
            Value::object(fields.chain(more)).to_json()
        }
        let times = (!self.wall_clock.is_empty()).then(|| ("@wall_clock", object(&self.wall_clock, None)));
        (!self.values.is_empty()).then(|| object(&self.values, times))
    }
}

/// A bound expression over a row, and the form in which a record stores it.
struct Stored {
    expression: Expression,
    types: Types,
    text: String,
    parameters: Parameters,
}

/// The parts of one statement that all its changes share.
struct Changes<'t> {
    table: &'t TablePlan,
    now: DateTime<Utc>,
    records: Vec<Output>,
    bytes: usize,
}

impl<'t> Changes<'t> {
    fn new(table: &'t TablePlan) -> Self {
        Changes { table, now: Utc::now().trunc_subsecs(6), records: Vec::new(), bytes: 0 }
    }

    fn push(&mut self, key: &[Value<'static>], change: Change<'_>) -> Result<(), String> {
        let output = change_record(self.table, key, change)?;
        self.bytes += output.record.len();
        self.records.push(output);
        match self.bytes {
            ..=MAX_STATEMENT_BYTES => Ok(()),
            _ => Err(format!(
                "the changes of this statement have more than {} MiB: change fewer rows at once",
                MAX_STATEMENT_BYTES >> 20
            )),
        }
    }

    fn finish(self) -> Command {
        let stream = self.table.name.clone();
        match <[Output; 1]>::try_from(self.records) {
            Ok([record]) => Command::Statement(Statement::Insert { stream, record }),
            Err(records) => Command::InsertRows { stream, records },
        }
    }
}

impl Binder<'_> {
    pub(super) fn insert_rows(
        &mut self,
        table: &TablePlan,
        insert: &InsertRows,
    ) -> Result<Command, SqlError> {
        self.is_postgres = true;
        let listed =
            insert.columns.as_ref().map(|names| self.distinct_columns(table, names.iter())).transpose()?;
        if let Some(names @ [first, ..]) = insert.conflict.as_ref().map(|(names, _)| &names[..]) {
            let named = self.distinct_columns(table, names.iter())?;
            if named.len() != table.key.len() || !named.iter().all(|column| table.key.contains(column)) {
                let message =
                    format!("ON CONFLICT must name the primary key: {}", table.schema.primary_key.join(", "));
                return Err(self.bind_error(first.at, &message));
            }
        }
        let mut changes = Changes::new(table);
        for (at, values) in &insert.rows {
            let count = listed.as_ref().map_or(table.columns.len(), Vec::len);
            if values.len() > count || (values.len() < count && listed.is_some()) {
                return Err(
                    self.error(*at, &format!("there are {count} columns and {} values", values.len()))
                );
            }
            let mut given = vec![None; table.columns.len()];
            for (position, value) in values.iter().enumerate() {
                given[listed.as_ref().map_or(position, |listed| listed[position])] = Some(value);
            }
            let row = given
                .into_iter()
                .enumerate()
                .map(|(column, value)| self.column_value(&changes, *at, column, value));
            let row = row.collect::<Result<Vec<_>, _>>()?;
            let key: Vec<Value<'static>> = table.key.iter().map(|column| row[*column].clone()).collect();
            let pushed = match &insert.conflict {
                None => changes.push(&key, Change::Upsert(&row)),
                Some((_, action)) => {
                    let condition =
                        action.condition.as_ref().map(|text| self.deferred_condition(table, text, &row));
                    let deferred = self.deferred(&changes, action, condition.transpose()?, &row)?;
                    changes.push(&key, Change::Update(Some(&row), &deferred))
                }
            };
            pushed.map_err(|why| self.error(*at, &why))?;
        }
        Ok(changes.finish())
    }

    /// Binds `UPDATE` or `DELETE`.
    pub(super) fn change_rows(
        &mut self,
        table: &TablePlan,
        at: usize,
        action: &Action,
    ) -> Result<Command, SqlError> {
        self.is_postgres = true;
        let mut changes = Changes::new(table);
        let condition =
            action.condition.as_ref().map(|text| self.deferred_condition(table, text, &[])).transpose()?;
        let at = action.condition.as_ref().map_or(at, |text| text.value.tokens.start);
        let fixed = condition.as_ref().map(|condition| condition.expression.clone().at(changes.now));
        let Some((fixed, keys)) =
            fixed.and_then(|fixed| candidates(&fixed, &table.key).map(|keys| (fixed, keys)))
        else {
            let message = format!(
                "UPDATE and DELETE need a WHERE that gives the whole primary key ({}) with = or IN, for at most \
                 {MAX_CANDIDATES} keys: find the keys with SELECT first",
                table.schema.primary_key.join(", ")
            );
            return Err(self.bind_error(at, &message));
        };
        // A condition on the key alone is decided now.
        let is_decided = fixed.columns().iter().all(|column| table.key.contains(column));
        let deferred = self.deferred(&changes, action, condition.filter(|_| !is_decided), &[])?;
        let change = if action.assignments.is_empty() {
            Change::Delete(&deferred)
        } else {
            Change::Update(None, &deferred)
        };
        let (mut seen, mut row) = (HashSet::new(), vec![Value::Null; table.columns.len()]);
        for key in keys {
            let key = key
                .into_iter()
                .zip(&table.key)
                .map(|(value, column)| table.columns[*column].declared.fit(value));
            // No row has a key that does not fit.
            let Ok(key) = key.collect::<Result<Vec<_>, _>>() else { continue };
            let mut id = Vec::new();
            write_id(&mut id, &key);
            table.key.iter().zip(&key).for_each(|(column, value)| row[*column] = value.clone());
            let holds = !is_decided || fixed.holds(&row).map_err(|why| self.bind_error(at, &why))?;
            if holds && seen.insert(id) {
                changes.push(&key, change).map_err(|why| self.error(at, &why))?;
            }
        }
        Ok(changes.finish())
    }

    /// Checks that the results of `INSERT INTO table SELECT …` are rows of the table.
    pub(super) fn check_selected(&mut self, table: &TablePlan, select: &ast::Select) -> Result<(), SqlError> {
        let (at, (blocks, _)) = (select.tokens.start, self.query(select, Purpose::Stream)?);
        if let Some(name) =
            blocks.change_column.as_ref().filter(|name| table.change_column.as_ref() != Some(name))
        {
            let message = format!(
                "{} would take deletions as rows: create it WITH (CHANGE_COLUMN = '{name}')",
                table.name
            );
            return Err(self.bind_error(at, &message));
        }
        let Some(names) = blocks.root.columns() else { return Ok(()) };
        let fills =
            |name: &String, column: usize| table.columns[column].declared.accepts_name(name.as_bytes());
        let is_known = |name: &&String| {
            table.change_column.as_ref() == Some(name)
                || (0..table.columns.len()).any(|column| fills(name, column))
        };
        let missing = table.columns.iter().enumerate().find(|(index, column)| {
            column.declared.not_null
                && column.default.is_none()
                && !names.iter().any(|name| fills(name, *index))
        });
        // Windowed groups always have their bounds.
        let mut chosen = names.iter().filter(|name| !WINDOW.contains(&name.as_str()));
        let problem = match (chosen.find(|name| !is_known(name)), missing) {
            (Some(name), _) => format!("{} has no column {name}", table.name),
            (None, Some((_, column))) => {
                format!("the SELECT lacks the column {} of {}", column.declared.name, table.name)
            }
            (None, None) => return Ok(()),
        };
        Err(self
            .bind_error(at, &format!("{problem}: results fill the columns by name, so name them with AS")))
    }

    fn distinct_columns<'n>(
        &self,
        table: &TablePlan,
        names: impl Iterator<Item = &'n ColumnName>,
    ) -> Result<Vec<usize>, SqlError> {
        let mut columns = Vec::new();
        for name in names {
            let column = self.target_column(&table.name, &table.schema, name)?;
            if columns.contains(&column) {
                return Err(self.bind_error(name.at, &format!("column {} is given twice", name.name)));
            }
            columns.push(column);
        }
        Ok(columns)
    }

    /// Converts a constant to the type of its column. Without one, and for the word `DEFAULT`, the column has its default.
    fn column_value(
        &mut self,
        changes: &Changes<'_>,
        at: usize,
        column: usize,
        value: Option<&Located>,
    ) -> Result<Value<'static>, SqlError> {
        let column = &changes.table.columns[column];
        match value.filter(|value| !self.is_default_word(value)) {
            Some(value) => self.assigned(value, &column.declared),
            None => column.default_at(changes.now).map_err(|why| self.bind_error(at, &why)),
        }
    }

    fn is_default_word(&self, value: &Located) -> bool {
        self.source.text(&value.tokens).eq_ignore_ascii_case("DEFAULT")
    }

    /// Binds assignments. `excluded` is the row of an `INSERT`.
    fn deferred(
        &mut self,
        changes: &Changes<'_>,
        action: &Action,
        condition: Option<Stored>,
        excluded: &[Value<'static>],
    ) -> Result<Deferred, SqlError> {
        let (table, mut deferred, mut parameters) =
            (changes.table, Deferred::default(), Parameters::default());
        let mut uses_now = false;
        let mut keep = |stored: Stored| {
            uses_now |= stored.expression.uses_now();
            parameters.values.extend(stored.parameters.values);
            parameters.wall_clock.extend(stored.parameters.wall_clock);
            stored.text
        };
        deferred.condition = condition.map(&mut keep);
        let columns = self.distinct_columns(table, action.assignments.iter().map(|(name, _)| name))?;
        for ((name, text), column) in action.assignments.iter().zip(columns) {
            let (at, declared) = (text.value.tokens.start, &table.columns[column].declared);
            if table.key.contains(&column) {
                let message = format!(
                    "{} is part of the primary key, which cannot change: DELETE the row and INSERT another",
                    name.name
                );
                return Err(self.bind_error(name.at, &message));
            }
            if self.is_default_word(&text.value) || matches!(text.value.expr, Expr::Value(_)) {
                deferred.values.push((column, self.column_value(changes, at, column, Some(&text.value))?));
                continue;
            }
            let stored = self.row_text(table, Clause::Set, text, excluded)?;
            if declared.data_type == Some(Scalar::Json.into())
                && stored.expression.columns().contains(&column)
                && let Some(literal) = malformed_literal(&stored.expression)
            {
                let why = Value::text(literal).type_error("JSON");
                return Err(self.bind_error(at, &format!("column {}: {why}", declared.name)));
            }
            if stored.expression.columns().is_empty() {
                let constant = stored.expression.at(changes.now);
                let value = constant.evaluate(&[]).and_then(|value| declared.fit(value.into_owned()));
                deferred.values.push((column, value.map_err(|why| self.bind_error(at, &why))?));
            } else {
                self.check_repeatable(at, &stored.expression)?;
                declared.check_assignment(stored.types).map_err(|why| self.bind_error(at, &why))?;
                deferred.expressions.push((column, keep(stored)));
            }
        }
        Ok(Deferred { parameters: parameters.to_json(), now: uses_now.then_some(changes.now), ..deferred })
    }

    fn deferred_condition(
        &mut self,
        table: &TablePlan,
        text: &RowText,
        excluded: &[Value<'static>],
    ) -> Result<Stored, SqlError> {
        let stored = self.row_text(table, Clause::Where, text, excluded)?;
        self.check_repeatable(text.value.tokens.start, &stored.expression).map(|()| stored)
    }

    fn check_repeatable(&self, at: usize, expression: &Expression) -> Result<(), SqlError> {
        let message = "every copy of the table evaluates this expression, so it cannot call a function such as RANDOM: \
                       pass the value as a parameter";
        if is_volatile(expression) { Err(self.bind_error(at, message)) } else { Ok(()) }
    }

    /// Binds an expression as the table will. The columns of `EXCLUDED` become parameters.
    fn row_text(
        &mut self,
        table: &TablePlan,
        clause: Clause,
        written: &RowText,
        excluded: &[Value<'static>],
    ) -> Result<Stored, SqlError> {
        let (at, mut text, mut parameters) =
            (written.value.tokens.start, String::new(), Parameters::default());
        for piece in &written.pieces {
            match piece {
                Piece::Text(piece) => text.push_str(piece),
                Piece::Parameter(placeholder) => {
                    text.push_str(placeholder);
                    if self.parameters.get(placeholder).is_none() {
                        continue;
                    }
                    // What follows a `?` must not become part of its number.
                    text.push(' ');
                    let name = placeholder.get(1..).unwrap_or_default().to_owned();
                    let time = self.parameters.wall_clock(placeholder).map(Value::to_json);
                    let value = self.parameters.take(placeholder).map_err(|why| self.bind_error(at, &why))?;
                    parameters.wall_clock.extend(time.map(|time| (name.clone(), time)));
                    let is_float = self.parameters.whole_float(placeholder).is_some();
                    parameters.values.insert(name, value.to_json() + if is_float { ".0" } else { "" });
                }
                Piece::Excluded(name) => {
                    let column = self.target_column(&table.name, &table.schema, name)?;
                    let (name, value) =
                        (format!("excluded_{column}"), excluded.get(column).unwrap_or(&Value::Null));
                    // JSON would turn a whole float into an integer.
                    text.push_str(&match value {
                        Value::Float(_) => format!("CAST(${name} AS DOUBLE PRECISION)"),
                        _ => format!("${name} "),
                    });
                    parameters.values.insert(name, value.to_json());
                }
            }
        }
        let (text, json) = (text.trim_end().to_owned(), parameters.to_json().unwrap_or_default());
        let (expression, types) =
            typed_row_expression(table, clause, &text, &json).map_err(|why| self.bind_error(at, &why))?;
        Ok(Stored { expression, types, text, parameters })
    }
}
