//! Expressions over whole columns, with DataFusion's expression layer. Nothing outside of this folder uses it.
//!
//! Columns get the narrowest type that all their values have in a step, and expressions are compiled for those types. What a row gives does
//! not depend on the rows beside it: if a batch fails, each of its rows is evaluated alone by [`Expression::evaluate`].

mod call;
mod column;

use crate::expression::{Comparison, Expression, Operation};
use crate::functions::TOO_LONG;
use crate::value::{Type, Value};
use arrow::array::{Array as _, ArrayRef, AsArray as _};
use arrow::compute::filter_record_batch;
use arrow::datatypes::{Field, Schema};
use arrow::record_batch::{RecordBatch, RecordBatchOptions};
use call::Call;
use column::{Builder, Values, data_type, type_of, value_at};
use datafusion_common::{Result, ScalarValue, resources_err};
use datafusion_expr::{ColumnarValue, Operator};
use datafusion_physical_expr::PhysicalExpr;
use datafusion_physical_expr::expressions::{BinaryExpr, Column, IsNullExpr, Literal, NotExpr};
use std::ops::Range;
use std::sync::Arc;

/// Most bytes that the results of one table take.
const MOST_BYTES: usize = 256 << 20;
/// Most bytes that the arguments of one operation take, and its results. More are evaluated row by row.
const MOST_OPERATION_BYTES: usize = 16 << 20;
/// Sets of column types whose expressions are kept.
const MOST_KEPT: usize = 8;

/// The columns of a step.
#[derive(Debug)]
pub(crate) struct Table {
    columns: Vec<Builder>,
    rows: usize,
}

impl Table {
    pub(crate) fn new(columns: usize) -> Table {
        Table { columns: (0..columns).map(|_| Builder::new(Type::Null)).collect(), rows: 0 }
    }

    /// Adds a row, which has a value for each column.
    pub(crate) fn push(&mut self, row: &[Value<'_>]) {
        self.columns.iter_mut().zip(row).for_each(|(column, value)| column.append(value));
        self.rows += 1;
    }

    fn finish(mut self) -> Result<RecordBatch> {
        let columns: Vec<ArrayRef> = self.columns.iter_mut().map(Builder::finish).collect();
        let fields = columns.iter().enumerate();
        let fields =
            fields.map(|(index, column)| Field::new(index.to_string(), column.data_type().clone(), true));
        let schema = Arc::new(Schema::new(fields.collect::<Vec<_>>()));
        let options = RecordBatchOptions::new().with_row_count(Some(self.rows));
        Ok(RecordBatch::try_new_with_options(schema, columns, &options)?)
    }
}

/// A condition and some expressions, for the rows of one table after another.
#[derive(Debug)]
pub(crate) struct Evaluator {
    filter: Option<Expression>,
    results: Vec<Expression>,
    /// Those that were used last stand last.
    kept: Vec<Compiled>,
}

#[derive(Debug)]
struct Compiled {
    schema: Arc<Schema>,
    filter: Option<Arc<dyn PhysicalExpr>>,
    results: Vec<Arc<dyn PhysicalExpr>>,
}

/// The rows of a table for which the condition holds, and what the expressions give for them.
#[derive(Debug)]
pub(crate) struct Evaluated {
    pub(crate) rows: Vec<usize>,
    results: Vec<Values>,
}

impl Evaluated {
    /// What an expression gives for the row at a place of [`Evaluated::rows`].
    pub(crate) fn result(&self, expression: usize, place: usize) -> Value<'_> {
        self.results[expression].at(place)
    }

    /// The same for one place after another, which is faster. `each` gets them counted from 0.
    pub(crate) fn each(&self, expression: usize, places: Range<usize>, each: impl FnMut(usize, Value<'_>)) {
        self.results[expression].each(places, each);
    }
}

/// An expression that gives nothing for a row.
#[derive(Debug)]
pub(crate) struct Failure {
    /// Place of the row in the table.
    pub(crate) row: usize,
    /// Whether it is the condition.
    pub(crate) is_filter: bool,
    pub(crate) why: String,
}

impl Evaluator {
    pub(crate) fn new(filter: Option<Expression>, results: Vec<Expression>) -> Evaluator {
        Evaluator { filter, results, kept: Vec::new() }
    }

    /// Evaluates the expressions. Those that fail for a row give NULL for it, and are reported.
    ///
    /// # Errors
    /// The library refuses what it should take.
    pub(crate) fn evaluate(
        &mut self,
        table: Table,
        mut failed: impl FnMut(Failure),
    ) -> Result<Evaluated, String> {
        let run = || -> Result<Evaluated> {
            let mut batch = table.finish()?;
            let compiled = match self.kept.iter().position(|kept| kept.schema == batch.schema()) {
                Some(place) => self.kept.remove(place),
                None => Compiled::new(batch.schema(), self.filter.as_ref(), &self.results)?,
            };
            let mut rows: Vec<usize> = (0..batch.num_rows()).collect();
            if let (Some(filter), Some(compiled)) = (&self.filter, &compiled.filter) {
                let mut failed = |row, why| failed(Failure { row, is_filter: true, why });
                let holds = values_of(filter, compiled, &batch, &mut failed)?.column(rows.len())?;
                if type_of(holds.data_type()) == Type::Boolean {
                    let holds = holds.as_boolean();
                    batch = filter_record_batch(&batch, holds)?;
                    rows = holds.values().set_indices().filter(|row| holds.is_valid(*row)).collect();
                } else {
                    // It is NULL everywhere.
                    (batch, rows) = (batch.slice(0, 0), Vec::new());
                }
            }
            let mut results = Vec::with_capacity(self.results.len());
            let mut bytes = 0;
            for (expression, compiled) in self.results.iter().zip(&compiled.results) {
                let mut failed =
                    |place: usize, why| failed(Failure { row: rows[place], is_filter: false, why });
                let values = values_of(expression, compiled, &batch, &mut failed)?;
                bytes += values.bytes();
                if bytes > MOST_BYTES {
                    return resources_err!("the values of {} rows take too much memory", rows.len());
                }
                results.push(values);
            }
            self.kept.push(compiled);
            if self.kept.len() > MOST_KEPT {
                self.kept.remove(0);
            }
            Ok(Evaluated { rows, results })
        };
        run().map_err(|error| error.to_string())
    }
}

/// What an expression gives for the rows of a batch.
fn values_of(
    expression: &Expression,
    compiled: &Arc<dyn PhysicalExpr>,
    batch: &RecordBatch,
    failed: &mut dyn FnMut(usize, String),
) -> Result<Values> {
    if let Ok(values) = compiled.evaluate(batch).and_then(Values::new) {
        return Ok(values);
    }
    let mut results = Builder::new(Type::Null);
    let mut bytes = 0;
    for row in 0..batch.num_rows() {
        let values: Vec<Value<'_>> = batch.columns().iter().map(|column| value_at(column, row)).collect();
        let result = expression.evaluate(&values).and_then(|result| {
            bytes += result.text_bytes();
            if bytes > MOST_BYTES { Err(TOO_LONG.into()) } else { Ok(result) }
        });
        results.append(&result.unwrap_or_else(|why| {
            failed(row, why);
            Value::Null
        }));
    }
    Values::new(ColumnarValue::Array(results.finish()))
}

impl Compiled {
    fn new(schema: Arc<Schema>, filter: Option<&Expression>, results: &[Expression]) -> Result<Compiled> {
        let compiled = |expression| compile(expression, &schema).map(|(compiled, _)| compiled);
        Ok(Compiled {
            filter: filter.map(compiled).transpose()?,
            results: results.iter().map(compiled).collect::<Result<_>>()?,
            schema,
        })
    }
}

/// The expression for columns of these types, and the type of its results.
fn compile(expression: &Expression, schema: &Schema) -> Result<(Arc<dyn PhysicalExpr>, Type)> {
    let (operation, arguments) = match expression {
        Expression::Constant(value) => {
            let mut column = Builder::new(Type::Null);
            column.append(value);
            let column = column.finish();
            let literal = Literal::new(ScalarValue::try_from_array(&column, 0)?);
            return Ok((Arc::new(literal), type_of(column.data_type())));
        }
        Expression::Column(index) => {
            let kind = type_of(schema.field(*index).data_type());
            return Ok((Arc::new(Column::new(schema.field(*index).name(), *index)), kind));
        }
        Expression::Call { operation, arguments, .. } => (*operation, arguments),
    };
    let arguments = arguments.iter().map(|argument| compile(argument, schema)).collect::<Result<Vec<_>>>()?;
    let (mut arguments, types): (Vec<_>, Vec<_>) = arguments.into_iter().unzip();
    let returns = type_of(&data_type(operation.returns(&types)));
    let compiled: Arc<dyn PhysicalExpr> = match (operation, types.as_slice()) {
        (Operation::And | Operation::Or, _) => {
            // Whatever is no BOOLEAN fails on its way through this operation.
            for (argument, kind) in arguments.iter_mut().zip(&types) {
                if *kind != Type::Boolean {
                    *argument = Arc::new(Call { operation, arguments: vec![argument.clone()], returns });
                }
            }
            joined(if operation == Operation::And { Operator::And } else { Operator::Or }, &arguments)
        }
        (Operation::Not, [Type::Boolean]) => Arc::new(NotExpr::new(arguments.remove(0))),
        // If it fails, its rows are evaluated one by one.
        (Operation::OrNull, [_]) => arguments.remove(0),
        (Operation::IsNull, [_]) => Arc::new(IsNullExpr::new(arguments.remove(0))),
        (Operation::Compare(comparison), [left, right]) if left == right && is_ordered(*left) => {
            let operator = match comparison {
                Comparison::Equal => Operator::Eq,
                Comparison::NotEqual => Operator::NotEq,
                Comparison::Less => Operator::Lt,
                Comparison::LessOrEqual => Operator::LtEq,
                Comparison::Greater => Operator::Gt,
                Comparison::GreaterOrEqual => Operator::GtEq,
            };
            joined(operator, &arguments)
        }
        _ => Arc::new(Call { operation, arguments, returns }),
    };
    Ok((compiled, returns))
}

/// Types whose order the library knows.
fn is_ordered(kind: Type) -> bool {
    matches!(kind, Type::Boolean | Type::Integer | Type::Float | Type::Text | Type::Timestamp)
}

/// Operands with an operator between them, as a tree that is not deep.
fn joined(operator: Operator, operands: &[Arc<dyn PhysicalExpr>]) -> Arc<dyn PhysicalExpr> {
    match operands {
        [operand] => operand.clone(),
        _ => {
            let (left, right) = operands.split_at(operands.len() / 2);
            Arc::new(BinaryExpr::new(joined(operator, left), operator, joined(operator, right)))
        }
    }
}
