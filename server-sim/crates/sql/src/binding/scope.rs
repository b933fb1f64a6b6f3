//! The binder's state: the columns, aliases, aggregates and parameters of a statement.

use super::bound::Bound;
use super::parameter_values::ParameterValues;
use super::visible::{Named, Scope};
use crate::expressions::typing::{self, Types};
use crate::expressions::{Expression, MAX_LEVELS, Operation};
use crate::logical::plan_version::PlanVersion;
use crate::logical::query::Block;
use crate::logical::select::Aggregate;
use crate::syntax::suggest::nearest;
use crate::syntax::{Source, position};
use crate::values::record::Column;
use crate::values::{Type, Value};
use hstream_query::engine::{Context, Dialect, SqlError};
use hstream_query::internal::{Release, Schema};
use sqlparser::ast::Ident;
use std::cell::Cell;
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

/// Maximum number of operations in a statement, after aliases are replaced with their expressions.
const MAX_OPERATIONS: usize = 200_000;
/// Maximum total size of the constants that a statement computes, as with `REPEAT`. It bounds the time and memory for binding.
const MAX_COMPUTED_BYTES: usize = 64 << 20;
/// Maximum number of regular expressions in a statement. Each can take megabytes once it is compiled.
const MAX_PATTERNS: usize = 64;
/// A longer `LIKE` pattern counts as a regular expression.
const MAX_SMALL_LIKE_BYTES: usize = 100;
const MAX_NAME_CHARS: usize = 255;
/// A qualifier of this length that differs from the stream's name by one character is taken as a typing error.
const MIN_MISSPELT_CHARS: usize = 4;

/// The meaning of a result column's name in the current clause.
#[derive(Debug, Default)]
pub(super) enum Aliases {
    #[default]
    Hidden,
    /// The name is a field of the record. Where the record has no such field, it is the result column.
    Fallback(HashMap<String, Bound>),
    /// The name is the result column, except in the argument of an aggregate.
    Visible(HashMap<String, Bound>),
}

pub(super) struct Binder<'a> {
    pub(super) source: &'a Source<'a>,
    pub(super) dialect: Dialect,
    /// Whether an operation that can never succeed is an error.
    pub(super) checks_types: bool,
    /// Set within `CASE`, `COALESCE` and the like, where a constant that fails may never be used.
    pub(super) is_conditional: bool,
    /// The position for errors about syntax that has none of its own.
    pub(super) at: usize,
    pub(super) levels: usize,
    /// The names of the source. `None` accepts any qualifier.
    pub(super) qualifiers: Option<Vec<String>>,
    /// The qualifiers of the queries around a subquery in an expression.
    pub(super) outer_qualifiers: Vec<String>,
    /// The qualifiers of the tables that precede the enclosing subqueries in `FROM`.
    pub(super) preceding_qualifiers: Vec<String>,
    pub(super) scope: Scope,
    /// The streams and views that the statement names.
    pub(super) sources: Vec<String>,
    /// The columns of each source, if it is known to be a view.
    pub(super) source_columns: Vec<Option<Vec<String>>>,
    pub(super) subqueries: Vec<Block>,
    /// The visible queries of `WITH`.
    pub(super) named: Vec<Named>,
    pub(super) change_column: Option<String>,
    /// The error message to use if columns are not allowed here.
    pub(super) no_columns: Option<&'static str>,
    /// The error message to use if aggregates are not allowed here.
    pub(super) no_aggregates: Option<&'static str>,
    pub(super) aliases: Aliases,
    pub(super) columns: Vec<Column>,
    column_indexes: HashMap<Column, usize>,
    pub(super) aggregates: Vec<Aggregate>,
    pub(super) parameters: ParameterValues,
    /// See [`Blocks::newest_function`](crate::logical::query::Blocks::newest_function).
    pub(super) newest_function: Cell<Option<(&'static str, Release)>>,
    pub(super) plan_version: PlanVersion,
    /// See [`Context::schemas`].
    pub(super) schemas: BTreeMap<String, Arc<Schema>>,
    operations: usize,
    computed_bytes: Cell<usize>,
    patterns: Cell<usize>,
}

impl<'a> Binder<'a> {
    pub(super) fn new(source: &'a Source<'a>, context: &Context) -> Result<Binder<'a>, SqlError> {
        let parameters = ParameterValues::decode(&context.parameters).map_err(unbound)?;
        Ok(Binder {
            source,
            dialect: context.dialect,
            checks_types: context.dialect >= Dialect::STANDARD,
            is_conditional: false,
            at: 0,
            levels: 0,
            qualifiers: None,
            outer_qualifiers: Vec::new(),
            preceding_qualifiers: Vec::new(),
            scope: Scope::default(),
            sources: Vec::new(),
            source_columns: Vec::new(),
            subqueries: Vec::new(),
            named: Vec::new(),
            change_column: None,
            no_columns: None,
            no_aggregates: None,
            aliases: Aliases::Hidden,
            columns: Vec::new(),
            column_indexes: HashMap::new(),
            aggregates: Vec::new(),
            parameters,
            newest_function: Cell::new(None),
            plan_version: PlanVersion::new(context),
            schemas: context.schemas.clone(),
            operations: 0,
            computed_bytes: Cell::new(0),
            patterns: Cell::new(0),
        })
    }

    pub(super) fn is_standard(&self) -> bool {
        self.dialect >= Dialect::STANDARD
    }

    /// Fails in the first dialect.
    pub(super) fn needs_standard(&self, at: usize, what: &str) -> Result<(), SqlError> {
        if self.is_standard() { Ok(()) } else { Err(self.error(at, &format!("found {what}"))) }
    }

    pub(super) fn error(&self, at: usize, message: &str) -> SqlError {
        self.source.error(at, message)
    }

    pub(super) fn bind_error(&self, at: usize, message: &str) -> SqlError {
        SqlError { class: "Bind", ..self.error(at, message) }
    }

    pub(super) fn too_deep(&self, at: usize) -> SqlError {
        self.error(at, &format!("this expression has more than {MAX_LEVELS} levels"))
    }

    pub(super) fn position_of(&self, name: &Ident) -> usize {
        position(name.span).unwrap_or(self.at)
    }

    /// Builds a call, checks it, and folds it if its arguments are constants.
    pub(super) fn call(
        &self,
        at: usize,
        operation: Operation,
        arguments: Vec<Bound>,
    ) -> Result<Bound, SqlError> {
        let (arguments, types): (Vec<_>, Vec<_>) =
            arguments.into_iter().map(|one| (one.expression, one.types)).unzip();
        self.count_patterns(at, usize::from(has_pattern(&operation, &arguments)))?;
        let types = match self.checks_types {
            true => typing::check(&operation, &arguments, &types).map_err(|why| self.bind_error(at, &why))?,
            false => Types::ANY,
        };
        let is_constant =
            !arguments.is_empty() && arguments.iter().all(|one| matches!(one, Expression::Constant(_)));
        let expression = Expression::call(operation, arguments).ok_or_else(|| self.too_deep(at))?;
        if !is_constant {
            return Ok(Bound { expression, types });
        }
        match expression.evaluate(&[]) {
            Ok(value) => self.count_computed(at, &value)?,
            Err(why) if self.checks_types && !self.is_conditional => return Err(self.bind_error(at, &why)),
            Err(_) => {}
        }
        Ok(match expression.clone().folded() {
            Expression::Constant(value) => Bound::constant(value),
            _ => Bound { expression, types },
        })
    }

    pub(super) fn count_computed(&self, at: usize, value: &Value<'_>) -> Result<(), SqlError> {
        self.computed_bytes.set(self.computed_bytes.get() + value.text_bytes());
        match self.computed_bytes.get() {
            ..=MAX_COMPUTED_BYTES => Ok(()),
            _ => Err(self.error(
                at,
                &format!("the constants of this statement have more than {MAX_COMPUTED_BYTES} bytes"),
            )),
        }
    }

    fn count_patterns(&self, at: usize, patterns: usize) -> Result<(), SqlError> {
        self.patterns.set(self.patterns.get() + patterns);
        match self.patterns.get() {
            ..=MAX_PATTERNS => Ok(()),
            _ => Err(self.error(
                at,
                &format!("a statement has at most {MAX_PATTERNS} regular expressions: combine them with |"),
            )),
        }
    }

    /// Copies the expression of an alias. This is limited, since copies multiply the size of a statement.
    pub(super) fn copy(&mut self, at: usize, bound: &Bound) -> Result<Bound, SqlError> {
        self.count_patterns(at, patterns(&bound.expression))?;
        self.operations += size(&bound.expression);
        match self.operations {
            ..=MAX_OPERATIONS => Ok(bound.clone()),
            _ => Err(self.error(at, "the statement is too large once its aliases are replaced")),
        }
    }

    /// Binds an unqualified name.
    pub(super) fn name(&mut self, name: &Ident) -> Result<Bound, SqlError> {
        let at = self.position_of(name);
        let alias = match &self.aliases {
            Aliases::Fallback(aliases) => aliases.get(&name.value).map(|alias| (alias.clone(), true)),
            Aliases::Visible(aliases) => aliases.get(&name.value).map(|alias| (alias.clone(), false)),
            Aliases::Hidden => None,
        };
        match alias {
            None => self.column(name),
            Some((alias, false)) => self.copy(at, &alias),
            Some((alias, true)) => {
                let (field, alias) = (self.column(name)?, self.copy(at, &alias)?);
                match self.check_known(&field.expression) {
                    Ok(()) => self.field_or_alias(name, field, alias),
                    Err(_) => Ok(alias),
                }
            }
        }
    }

    /// Binds a field of the record, or metadata such as `@key`.
    pub(super) fn column(&mut self, name: &Ident) -> Result<Bound, SqlError> {
        let column = self.column_named(name)?;
        self.unqualified(self.position_of(name), column)
    }

    pub(super) fn column_named(&self, name: &Ident) -> Result<Column, SqlError> {
        let at = self.position_of(name);
        if let Some(reason) = self.no_columns {
            return Err(self.error(at, reason));
        }
        if name.value.is_empty() || name.value.chars().count() > MAX_NAME_CHARS {
            return Err(self.error(at, &format!("a name must have 1 to {MAX_NAME_CHARS} characters")));
        }
        if name.quote_style.is_some() || !name.value.starts_with('@') {
            return Ok(Column::Field(name.value.clone()));
        }
        let known = [Column::Key, Column::Id, Column::Time, Column::Attributes];
        match known.iter().find(|column| column.name().eq_ignore_ascii_case(&name.value)) {
            Some(column) => Ok(column.clone()),
            None => {
                let near = nearest(&name.value, known.iter().map(Column::name));
                Err(self.error(at, &format!("there is no column {}{near}", name.value)))
            }
        }
    }

    pub(super) fn types_of(column: &Column) -> Types {
        match column {
            Column::Field(_) | Column::Hidden(_) => Types::ANY,
            Column::Key | Column::Id => Types::of(Type::Text),
            Column::Presence(_) => Types::of(Type::Boolean),
            Column::Time => Types::of(Type::Timestamp),
            Column::Attributes => Types::of(Type::Json),
        }
    }

    /// Takes the columns of the current `SELECT`.
    pub(super) fn take_columns(&mut self) -> Vec<Column> {
        self.column_indexes.clear();
        std::mem::take(&mut self.columns)
    }

    pub(super) fn numbered(&mut self, column: Column) -> Bound {
        let types = Self::types_of(&column);
        let index = *self.column_indexes.entry(column).or_insert_with_key(|column| {
            self.columns.push(column.clone());
            self.columns.len() - 1
        });
        Bound { expression: Expression::Column(index), types }
    }

    /// Returns whether a name before a dot is the source. Otherwise it is a column that holds an object.
    pub(super) fn is_qualifier(&self, name: &str, at: usize, can_be_column: bool) -> Result<bool, SqlError> {
        let Some(known) = self.qualifiers.as_ref().filter(|known| !known.iter().any(|known| known == name))
        else {
            return Ok(true);
        };
        let alias = self.scope.hidden_names.get(name);
        if alias.is_some() || self.outer_qualifiers.iter().any(|outer| outer == name) {
            let own = alias.map(|alias| format!(", or write {alias} for the table of this subquery"));
            let message = format!(
                "only a subquery of the form EXISTS (SELECT 1 FROM … WHERE …), directly in the outer WHERE, \
                 can refer to {name}: use a join{}",
                own.unwrap_or_default()
            );
            return Err(self.bind_error(at, &message));
        }
        let is_column = self.scope.tables.iter().any(|table| table.has(name));
        if is_column && can_be_column {
            return Ok(false);
        }
        let is_misspelt = |known: &&String| {
            known.eq_ignore_ascii_case(name)
                || (name.chars().count() >= MIN_MISSPELT_CHARS
                    && strsim::damerau_levenshtein(known, name) == 1)
        };
        let advice = match known.iter().find(is_misspelt) {
            Some(known) if can_be_column => {
                format!("; did you mean {known}? For a field of the column, write {known}.{name}.…")
            }
            None if can_be_column && self.is_standard() => return Ok(false),
            _ => nearest(name, known.iter().map(String::as_str)),
        };
        Err(self.bind_error(at, &format!("FROM names no stream {name}{advice}")))
    }

    /// Fails if there are more positional parameters than the statement uses.
    pub(super) fn check_parameters(&self) -> Result<(), SqlError> {
        self.parameters.check_used().map_err(unbound)
    }
}

/// Whether a call compiles a regular expression that may be large.
fn has_pattern(operation: &Operation, arguments: &[Expression]) -> bool {
    match (operation.function().map_or("", |function| function.name), arguments.get(1)) {
        ("LIKE" | "ILIKE", Some(Expression::Constant(pattern))) => {
            pattern.text_bytes() > MAX_SMALL_LIKE_BYTES
        }
        (name, _) => name.starts_with("REGEXP") || matches!(name, "~" | "~*" | "SIMILAR TO"),
    }
}

fn patterns(expression: &Expression) -> usize {
    let Expression::Call { operation, arguments, .. } = expression else { return 0 };
    usize::from(has_pattern(operation, arguments)) + arguments.iter().map(patterns).sum::<usize>()
}

/// The cost of copying an expression, in operations.
fn size(expression: &Expression) -> usize {
    match expression {
        Expression::Constant(value) => 1 + value.text_bytes() / size_of::<Expression>(),
        Expression::Column(_) => 1,
        Expression::Call { arguments, .. } => 1 + arguments.iter().map(size).sum::<usize>(),
    }
}

fn unbound(text: String) -> SqlError {
    SqlError { class: "Bind", at: None, text }
}
