//! The binder's state: the columns, aliases, aggregates and parameters of a statement.

use super::bound::Bound;
use super::catalog::CatalogState;
use super::parameter_values::ParameterValues;
use super::session_json::selects_null;
use super::subqueries::placeholder::Placeholders;
use super::visible::{Frame, Known, Named, Scope};
use crate::expressions::typing::{self, Types};
use crate::expressions::{Expression, MAX_LEVELS, Operation};
use crate::logical::feature_use::FeatureUse;
use crate::logical::query::Block;
use crate::logical::select::Aggregate;
use crate::syntax::{Source, position};
use crate::values::declared::ColumnType;
use crate::values::record::Column;
use crate::values::{Type, Value};
use chrono::{DateTime, Utc};
use hstream_query::engine::{Cause, Context, Release, Rules, Schema, SqlError};
use hstreamdb_proto::sql_error::{Fault, SqlState};
use sqlparser::ast::Ident;
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

/// Maximum number of operations in a statement, after aliases are replaced with their expressions.
const MAX_OPERATIONS: usize = 200_000;
/// Maximum total size of the constants that a statement computes, as with `REPEAT`. It bounds the time and memory for
/// binding.
const MAX_COMPUTED_BYTES: usize = 64 << 20;
/// Maximum number of regular expressions in a statement. Each can take megabytes once it is compiled.
const MAX_PATTERNS: usize = 64;
/// A longer `LIKE` pattern counts as a regular expression.
const MAX_SMALL_LIKE_BYTES: usize = 100;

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
    pub(super) rules: Rules,
    /// Set within `CASE`, `COALESCE` and the like, where a constant that fails may never be used.
    pub(super) is_conditional: bool,
    /// Whether the current operation reads its operands as JSON. `None` outside of an operation.
    pub(super) reads_json: Option<bool>,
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
    /// The queries around the current subquery whose columns it can read, from the outermost.
    pub(super) outer: Vec<Frame>,
    pub(super) placeholders: Placeholders,
    /// The streams and views that the statement names.
    pub(super) sources: Vec<String>,
    /// The columns of each source, if it is known to be a view.
    pub(super) source_columns: Vec<Option<Vec<String>>>,
    /// Whether each of [`Context::sources`] is a stream. `None` while a statement is only parsed.
    pub(super) is_stream: Option<Vec<bool>>,
    pub(super) subqueries: Vec<Block>,
    /// The result columns of the `SELECT` that was bound last.
    pub(super) result: Vec<Known>,
    /// The result columns of each subquery.
    pub(super) results: HashMap<usize, Vec<Known>>,
    /// The visible queries of `WITH`.
    pub(super) named: Vec<Named>,
    pub(super) change_column: Option<String>,
    /// The position and the columns of the option `CHANGE_KEY`.
    pub(super) change_key: Option<(usize, Vec<String>)>,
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
    pub(super) features: FeatureUse,
    /// See [`Blocks::surprises`](crate::logical::query::Blocks::surprises).
    pub(super) surprises: RefCell<Vec<String>>,
    /// See [`Context::schemas`].
    pub(super) schemas: BTreeMap<String, Arc<Schema>>,
    /// See [`Context::view_times`].
    pub(super) view_times: BTreeMap<String, BTreeMap<String, ColumnType>>,
    /// See [`Binder::follows_postgres`].
    pub(super) is_postgres: bool,
    /// Whether the statement is stored, and then bound without its session.
    pub(super) is_definition: bool,
    /// Whether any source has declared columns.
    pub(super) has_declarations: bool,
    /// Whether any source lacks declared columns.
    pub(super) has_undeclared_sources: bool,
    /// Whether every source is a table or a view with declared columns.
    pub(super) reads_only_tables: bool,
    /// Whether the schemas of undeclared views give the names of their columns.
    pub(super) uses_view_names: bool,
    pub(super) catalog: CatalogState,
    /// In a PostgreSQL session, the value of `NOW()` for all rows of a change.
    pub(super) now: Option<DateTime<Utc>>,
    operations: Cell<usize>,
    computed_bytes: Cell<usize>,
    patterns: Cell<usize>,
}

impl<'a> Binder<'a> {
    pub(super) fn new(source: &'a Source<'a>, context: &Context) -> Result<Binder<'a>, SqlError> {
        let parameters = ParameterValues::of_context(context)?;
        Ok(Binder {
            source,
            rules: context.rules(),
            is_conditional: false,
            reads_json: None,
            at: 0,
            levels: 0,
            qualifiers: None,
            outer_qualifiers: Vec::new(),
            preceding_qualifiers: Vec::new(),
            scope: Scope::default(),
            outer: Vec::new(),
            placeholders: Placeholders::default(),
            sources: Vec::new(),
            source_columns: Vec::new(),
            is_stream: None,
            subqueries: Vec::new(),
            result: Vec::new(),
            results: HashMap::new(),
            named: Vec::new(),
            change_column: None,
            change_key: None,
            no_columns: None,
            no_aggregates: None,
            aliases: Aliases::Hidden,
            columns: Vec::new(),
            column_indexes: HashMap::new(),
            aggregates: Vec::new(),
            parameters,
            newest_function: Cell::new(None),
            features: FeatureUse::new(context),
            schemas: context.schemas.clone(),
            view_times: context.view_times.clone(),
            surprises: RefCell::default(),
            is_postgres: context.rules().strict,
            is_definition: false,
            has_undeclared_sources: false,
            has_declarations: false,
            reads_only_tables: false,
            uses_view_names: false,
            catalog: CatalogState { session: context.session.clone(), scans: Vec::new() },
            now: context.rules().session.one_now.then(Utc::now),
            operations: Cell::new(0),
            computed_bytes: Cell::new(0),
            patterns: Cell::new(0),
        })
    }

    /// Fails without [`Rules::standard_syntax`].
    pub(super) fn needs_standard_syntax(&self, at: usize, what: &str) -> Result<(), SqlError> {
        if self.rules.standard_syntax { Ok(()) } else { Err(self.error(at, format!("found {what}"))) }
    }

    pub(super) fn error(&self, at: usize, message: impl Into<Fault>) -> SqlError {
        self.source.error(at, message)
    }

    pub(super) fn bind_error(&self, at: usize, message: impl Into<Fault>) -> SqlError {
        SqlError { at: self.error(at, "").at, ..Cause::Bind.error(message) }
    }

    pub(super) fn too_deep(&self, at: usize) -> SqlError {
        self.error(at, format!("this expression has more than {MAX_LEVELS} levels"))
    }

    pub(super) fn position_of(&self, name: &Ident) -> usize {
        position(name.span).unwrap_or(self.at)
    }

    /// Builds a call, checks it, and folds it if its arguments are constants.
    pub(super) fn plain_call(
        &self,
        at: usize,
        mut operation: Operation,
        mut arguments: Vec<Bound>,
    ) -> Result<Bound, SqlError> {
        if self.rules.session.jsonb {
            self.adapt_to_jsonb(at, &mut operation, &mut arguments)?;
        }
        if let Operation::Function(function) = &mut operation {
            *function = self.revised(function, &arguments);
        }
        let (arguments, types): (Vec<_>, Vec<_>) =
            arguments.into_iter().map(|one| (one.expression, one.types)).unzip();
        self.count_patterns(at, usize::from(has_pattern(&operation, &arguments)))?;
        let types = match self.rules.checks_types {
            true => typing::check(&operation, &arguments, &types).map_err(|why| self.bind_error(at, why))?,
            false => Types::ANY,
        };
        let is_constant =
            !arguments.is_empty() && arguments.iter().all(|one| matches!(one, Expression::Constant(_)));
        let expression = Expression::call(operation, arguments).ok_or_else(|| self.too_deep(at))?;
        if !is_constant || (self.rules.session.jsonb && selects_null(&expression)) {
            return Ok(Bound { expression, types });
        }
        match expression.evaluate(&[]) {
            Ok(value) => self.count_computed(at, &value)?,
            Err(why) if self.rules.checks_types && !self.is_conditional => {
                return Err(self.bind_error(at, why));
            }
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
                format!("the constants of this statement have more than {MAX_COMPUTED_BYTES} bytes"),
            )),
        }
    }

    fn count_patterns(&self, at: usize, patterns: usize) -> Result<(), SqlError> {
        self.patterns.set(self.patterns.get() + patterns);
        match self.patterns.get() {
            ..=MAX_PATTERNS => Ok(()),
            _ => Err(self.error(
                at,
                format!("a statement has at most {MAX_PATTERNS} regular expressions: combine them with |"),
            )),
        }
    }

    /// Copies the expression of an alias. This is limited, since copies multiply the size of a statement.
    pub(super) fn copy(&self, at: usize, bound: &Bound) -> Result<Bound, SqlError> {
        self.count_patterns(at, patterns(&bound.expression))?;
        self.operations.set(self.operations.get() + size(&bound.expression));
        match self.operations.get() {
            ..=MAX_OPERATIONS => Ok(bound.clone()),
            _ => Err(self.error(
                at,
                SqlState::OutOfRange.fault("the statement is too large once its aliases are replaced"),
            )),
        }
    }

    pub(super) fn types_of(column: &Column) -> Types {
        match column {
            Column::Field(_) | Column::Hidden(_) | Column::Row => Types::ANY,
            Column::Declared(column) => column.types(),
            Column::Key | Column::Id => Types::of(Type::Text),
            Column::Presence(_) => Types::of(Type::Boolean),
            Column::Time => Types::of(Type::Timestamp),
            Column::Attributes => Types::of(Type::Json),
        }
    }

    /// Exchanges the current `SELECT` with one of [`Binder::outer`].
    pub(super) fn swap_frame(&mut self, level: usize) {
        let frame = &mut self.outer[level];
        std::mem::swap(&mut self.scope, &mut frame.scope);
        std::mem::swap(&mut self.qualifiers, &mut frame.qualifiers);
        std::mem::swap(&mut self.columns, &mut frame.columns);
        std::mem::swap(&mut self.column_indexes, &mut frame.column_indexes);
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

pub(super) fn unbound(why: Fault) -> SqlError {
    Cause::Bind.error(why)
}
