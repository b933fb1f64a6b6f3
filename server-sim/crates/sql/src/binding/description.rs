//! Describes the parameters and the result of a statement, without values and without data.

use super::bound::Bound;
use super::inference::Parameter;
use super::parameter_values::ParameterValues;
use super::prepared_read::PreparedRead;
use super::purpose::Purpose;
use super::scope::Binder;
use super::table::PreparedChange;
use super::visible::Known;
use crate::expressions::Expression;
use crate::logical::query::Blocks;
use crate::logical::select::Item;
use crate::values::declared::{ColumnType, Scalar};
use crate::values::record::WHOLE_ROW;
use crate::values::{Type, Types};
use hstream_query::engine::{
    Action, Attachment, Context, Description, Query, ResultColumn, SessionUse, Source, SqlError, ViewQueries,
};
use hstreamdb_proto::sql_error::SqlState;
use hstreamdb_proto::sql_value::pg_type::{Base, PgType};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

/// The types of the columns of views that declare none, by the names of the view and of the column.
type ViewTypes = BTreeMap<String, BTreeMap<String, Types>>;

/// The state of a description. The binders of all clauses share it.
#[derive(Debug, Default)]
pub(super) struct Findings {
    pub(super) parameters: Vec<Parameter>,
    pub(super) session_use: SessionUse,
    views: ViewTypes,
    /// The result of the query that was bound last.
    columns: Vec<ResultColumn>,
    read: Option<PreparedRead>,
    pub(super) change: Option<PreparedChange>,
}

impl Findings {
    pub(super) fn new(types: &[Option<PgType>], views: ViewTypes) -> Arc<Mutex<Findings>> {
        let parameters = types.iter().map(|&pg_type| Parameter { pg_type, ..Parameter::default() }).collect();
        Arc::new(Mutex::new(Findings { parameters, views, ..Findings::default() }))
    }
}

/// See [`Engine::describe`](hstream_query::engine::Engine::describe).
pub(crate) fn describe(text: &str, context: &Context, views: &ViewQueries) -> Result<Description, SqlError> {
    let views = views.iter().map(|(name, (query, context))| (name.clone(), column_types(query, context)));
    let views: ViewTypes = views.collect();
    let mut context = context.clone();
    let mut parameters = ParameterValues::of_context(&context)?.types;
    let mut is_repeated = false;
    loop {
        let shared = Findings::new(&parameters, views.clone());
        context.attachment = Attachment::new(shared.clone());
        let action = super::statement(text, &context)?;
        let found = shared.lock().map(|mut found| std::mem::take(&mut *found)).unwrap_or_default();
        parameters = found.parameters.iter().map(|parameter| parameter.pg_type).collect();
        if found.parameters.iter().any(|parameter| parameter.is_late) && !is_repeated {
            is_repeated = true;
            continue;
        }
        let session_use = super::catalog::check_use(found.session_use, &action)?;
        if let Some(index) = found.parameters.iter().position(|one| one.uses == 0 && one.pg_type.is_none()) {
            let text = SqlState::IndeterminateDatatype
                .fault(format!("the statement does not use ${}, so its type is unknown", index + 1));
            return Err(super::scope::unbound(text));
        }
        let (columns, read) = match action {
            Action::Select { emits, .. } => (found.columns, found.read.filter(|_| !emits)),
            Action::ChangeTable(change) if change.returning.is_some() => (found.columns, None),
            _ => (Vec::new(), None),
        };
        let change = found.change.map(|change| Attachment::new(Arc::new(change)));
        let plan = read.map(|read| Attachment::new(Arc::new(read))).or(change).unwrap_or_default();
        return Ok(Description { parameters, columns, plan, session_use });
    }
}

/// Finds the types of a view's columns from its definition, and from those of the views that it reads.
pub(super) fn column_types(view: &Query, context: &Context) -> BTreeMap<String, Types> {
    let sources = view.sources.iter().zip(&context.sources).filter_map(|(name, source)| match source {
        Source::View { query, context } if !super::table::is_table(query) => {
            Some((name.clone(), column_types(query, context)))
        }
        _ => None,
    });
    let mut informed = context.clone();
    informed.attachment = Attachment::new(Findings::new(&[], sources.collect()));
    let bind = |context| {
        super::bind_query(view, context, Purpose::View, |binder, blocks| {
            let names = blocks.root.columns().into_iter().flatten();
            names.map(|name| (name.clone(), binder.result_types(&name))).collect()
        })
    };
    // The types can reveal that an expression of a valid view always fails.
    bind(&informed).or_else(|_| bind(context)).unwrap_or_default()
}

/// Whether values of these types are computed as numbers. Over undeclared fields, the same operations also apply to
/// times.
pub(super) fn is_number(types: Types) -> bool {
    Types::NUMBER.iter().any(|kind| types.may_be(kind))
        && ![Type::Text, Type::Json, Type::Boolean, Type::Bytes].iter().any(|kind| types.may_be(*kind))
}

pub(super) fn announced(types: Types) -> PgType {
    match ColumnType::of_types(types) {
        Some(known) => known.into(),
        None if !is_number(types) => PgType::TEXT,
        None if types.may_be(Type::Decimal) => Base::Numeric.into(),
        None if types.may_be(Type::Float) => Base::Float8.into(),
        None => Base::Int8.into(),
    }
}

impl Binder<'_> {
    /// Gives the columns of a view without declared columns the types of its definition, if the statement is being
    /// described. A run outside UTC also needs those of its times.
    pub(super) fn with_view_types(&self, source: usize, mut columns: Vec<Known>) -> Vec<Known> {
        if let Some(times) = self.sources.get(source).and_then(|name| self.view_times.get(name)) {
            for column in &mut columns {
                column.types = times.get(&column.name).map_or(column.types, |known| known.types());
            }
        }
        if let Some(findings) = self.findings()
            && let Some(view) = self.sources.get(source).and_then(|name| findings.views.get(name))
        {
            for column in columns.iter_mut().filter(|column| column.types.declared().is_none()) {
                column.types = view.get(&column.name).copied().unwrap_or(column.types);
            }
        }
        columns
    }

    /// A part of a JSON value can have any type when it is computed, but is described as JSON.
    pub(super) fn described_as_json(&self, function: &str, arguments: &[Bound], result: Types) -> Types {
        let is_json = self.parameters.findings.is_some()
            && (matches!(function, "->" | "->$" | "#>" | "[]" | "||" | "-") || function.starts_with("JSON"))
            && (arguments.iter().any(|argument| argument.types.declared() == Some(Scalar::Json.into()))
                || (function == "JSON_EXTRACT_PATH"
                    && matches!(arguments, [Bound { expression: Expression::Constant(_), .. }, ..])))
            && result.may_be(Type::Json)
            && ColumnType::of_types(result).is_none();
        if is_json { Scalar::Json.types() } else { result }
    }

    /// Notes the result of a query, if the statement is being described.
    pub(super) fn note_result(&self, blocks: &Blocks) {
        let Some(mut findings) = self.findings() else { return };
        let column = |field: &String, pg_type| {
            let label =
                self.result.iter().find(|known| known.name == *field).and_then(|known| known.label.clone());
            ResultColumn { name: label.unwrap_or_else(|| field.clone()), field: Some(field.clone()), pg_type }
        };
        let items = blocks.root.select.items.iter().filter_map(|item| match item {
            Item::Field(field, _) => Some(column(field, announced(self.result_types(field)))),
            Item::All => {
                Some(ResultColumn { name: WHOLE_ROW.to_owned(), field: None, pg_type: Base::Jsonb.into() })
            }
            Item::Key(_) => None,
        });
        findings.columns =
            items.chain(blocks.change_column.iter().map(|field| column(field, PgType::TEXT))).collect();
        // A run binds the statement without the types of views.
        let is_reusable = findings.views.is_empty()
            && findings.parameters.iter().all(|parameter| parameter.uses == parameter.plain_uses);
        findings.read = PreparedRead::of(blocks, is_reusable);
    }
}
