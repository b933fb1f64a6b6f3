//! Binds casts to and from the types of the catalog.
//!
//! Within a statement, a `regclass` and the like is its OID. It becomes a name when it is cast to text, and in the
//! result.

use crate::binding::bound::Bound;
use crate::binding::coercion::array_of;
use crate::binding::scope::Binder;
use crate::catalog::functions::{CatalogFunction, TO_NAME, TO_OID};
use crate::catalog::names::oid;
use crate::expressions::Expression;
use crate::logical::query::Block;
use crate::logical::select::Item;
use crate::values::declared::{ColumnType, Scalar};
use crate::values::{Type, Types, Value};
use hstream_query::engine::{SessionUse, SqlError};
use hstreamdb_proto::sql_error::SqlState;
use hstreamdb_proto::sql_value::pg_type::{Base, PgType};
use sqlparser::ast::DataType;

type Outcome = Result<Bound, SqlError>;

/// The part of a session that has the names for a type.
fn names_need(kind: Base) -> SessionUse {
    match kind {
        Base::RegClass => SessionUse::Relations,
        Base::RegRole => SessionUse::Facts,
        _ => SessionUse::None,
    }
}

/// Returns the type of a `regclass` and the like, or of an array of those.
fn reference_type(types: Types) -> Option<PgType> {
    types.declared().map(PgType::from).filter(|pg_type| pg_type.base.is_reference())
}

impl Binder<'_> {
    /// Looks up a type that only a PostgreSQL session has.
    pub(in crate::binding) fn system_type(&self, data_type: &DataType) -> Option<PgType> {
        let name = self.rules.session.catalog.then(|| data_type.to_string())?;
        ColumnType::parse(&name).err().and_then(|_| PgType::named(&name))
    }

    pub(in crate::binding) fn system_cast(&self, at: usize, value: Bound, to: PgType) -> Outcome {
        let as_type = |scalar| ColumnType { scalar, ..to.column_type() };
        let is_text = value.types.only() == Some(Type::Text);
        let cast = if to.base == Base::Oid || to.base.is_reference() {
            let is_number = matches!(&value.expression, Expression::Constant(value) if oid(value).is_ok());
            let needs = if is_number { SessionUse::None } else { names_need(to.base) };
            let value = if to.levels > 0 && is_text {
                self.declared_cast(at, value, as_type(Scalar::Text))?
            } else {
                value
            };
            self.conversion(at, &TO_OID, value, to.base, needs)?
        } else if to.base == Base::Char {
            if matches!(&value.expression, Expression::Constant(Value::Text(text)) if text.len() == 4 && text.starts_with('\\'))
            {
                return Err(self.error(
                    at,
                    SqlState::Unsupported
                        .fault("an octal escape in a \"char\" is not supported: write the character"),
                ));
            }
            self.declared_cast(at, value, as_type(Scalar::VarChar(1)))?
        } else if is_text && to.static_type().is_vector() {
            let elements = self.scalar(at, "STRING_TO_ARRAY", vec![value, Bound::text(" ")])?;
            self.declared_cast(at, elements, to.column_type())?
        } else {
            self.declared_cast(at, value, to.column_type())?
        };
        Ok(cast.with_type(to.static_type()))
    }

    fn conversion(
        &self,
        at: usize,
        function: &'static CatalogFunction,
        value: Bound,
        kind: Base,
        needs: SessionUse,
    ) -> Outcome {
        let kind = Bound::constant(Value::Integer(kind.entry().oid.into()));
        self.catalog_call(at, function, vec![value, kind], needs)
    }

    /// Replaces references with their names. Other values stay as they are.
    pub(in crate::binding) fn with_names(&self, at: usize, value: Bound) -> Outcome {
        let Some(PgType { base, levels, .. }) = reference_type(value.types) else { return Ok(value) };
        let names = self.conversion(at, &TO_NAME, value, base, names_need(base))?;
        Ok(names.with_type(ColumnType { scalar: Scalar::Text, levels }))
    }

    /// Prepares a value for its conversion to text.
    pub(in crate::binding) fn system_text(&self, at: usize, value: Bound) -> Outcome {
        match array_of(value.types).is_some_and(|array| array.is_vector() && array != ColumnType::CAST_VECTOR)
        {
            true => self.scalar(at, "ARRAY_TO_STRING", vec![value, Bound::text(" ")]),
            false => self.with_names(at, value),
        }
    }

    /// Applies [`Binder::with_names`] to the result of a query. Its columns keep their types.
    pub(in crate::binding) fn name_results(&self, root: &mut Block) -> Result<(), SqlError> {
        for known in self.result.iter().filter(|known| reference_type(known.types).is_some()) {
            for item in &mut root.select.items {
                if let Item::Field(name, expression) = item
                    && *name == known.name
                {
                    let value = Bound { expression: expression.clone(), types: known.types };
                    *expression = self.with_names(self.at, value)?.expression;
                }
            }
        }
        Ok(())
    }
}
