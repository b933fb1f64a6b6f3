//! Binds the functions of a PostgreSQL session.

use crate::binding::bound::Bound;
use crate::binding::coercion::{array_of, is_untyped};
use crate::binding::description::announced;
use crate::binding::scope::Binder;
use crate::catalog::functions::{self, CatalogFunction};
use crate::expressions::{Arithmetic, Expression, Operation};
use crate::values::Value;
use crate::values::declared::{ColumnType, Scalar};
use hstream_query::engine::{SessionUse, SqlError};
use hstreamdb_proto::sql_error::SqlState;
use hstreamdb_proto::sql_value::pg_type::{Base, PgType};
use sqlparser::ast::Ident;

type Outcome = Result<Bound, SqlError>;

/// The functions that need no parentheses.
const BARE: [&str; 6] =
    ["current_catalog", "current_role", "current_schema", "current_user", "session_user", "user"];

impl Binder<'_> {
    /// Binds a word such as `current_user`. Many records have a field `user`, so a possible column of that name wins.
    pub(in crate::binding) fn session_word(&self, at: usize, name: &Ident) -> Option<Outcome> {
        if !self.rules.session.catalog || name.quote_style.is_some() {
            return None;
        }
        let word = BARE.into_iter().find(|word| word.eq_ignore_ascii_case(&name.value))?;
        let mut scopes = self.outer.iter().map(|frame| &frame.scope).chain([&self.scope]);
        let is_column =
            word == "user" && scopes.any(|scope| scope.may_have(name) || scope.selected.contains_key(word));
        (!is_column).then(|| self.session_scalar(at, word, Vec::new()))
    }

    /// Like [`Binder::scalar`], with the functions of the catalog.
    pub(in crate::binding) fn session_scalar(&self, at: usize, name: &str, of: Vec<Bound>) -> Outcome {
        let of = self.shown_arguments(at, name, of)?;
        let of = if name == "FORMAT" { self.plain_format(at, of)? } else { of };
        let is_subscript_of_vector = matches!(name, "ARRAY_LOWER" | "ARRAY_UPPER" | "ARRAY_POSITION")
            && of.first().and_then(|first| array_of(first.types)).is_some_and(ColumnType::is_vector);
        let call = match (functions::named(name), &of[..]) {
            (Some(function), _) => self.catalog_call(at, function, of, function.needs)?,
            (None, [value]) if name == "PG_TYPEOF" => {
                let pg_type = if is_untyped(value) { Base::Unknown.into() } else { announced(value.types) };
                Bound::constant(Value::Integer(pg_type.oid().into())).with_type(Scalar::System(Base::RegType))
            }
            _ if self.rules.strict => self.strict_scalar(at, name, of)?,
            _ => self.default_scalar(at, name, of)?,
        };
        match is_subscript_of_vector {
            true => self.call(
                at,
                Operation::Arithmetic(Arithmetic::Subtract),
                vec![call, Bound::constant(Value::Integer(1))],
            ),
            false => Ok(call),
        }
    }

    /// Converts the arguments of a function or an aggregate that puts their text into its result.
    pub(in crate::binding) fn shown_arguments(
        &self,
        at: usize,
        name: &str,
        of: Vec<Bound>,
    ) -> Result<Vec<Bound>, SqlError> {
        match name {
            "QUOTE_LITERAL" | "QUOTE_NULLABLE" => {
                of.into_iter().map(|value| self.declared_cast(at, value, Scalar::Text.into())).collect()
            }
            _ if name.contains("JSON") || matches!(name, "FORMAT" | "ARRAY_TO_STRING") => {
                of.into_iter().map(|value| self.with_names(at, value)).collect()
            }
            _ => Ok(of),
        }
    }

    /// A call that needs the session is never folded here, so that a run binds it as its description did.
    pub(super) fn catalog_call(
        &self,
        at: usize,
        function: &'static CatalogFunction,
        of: Vec<Bound>,
        needs: SessionUse,
    ) -> Outcome {
        let name = function.function.name;
        function.function.check_count(name, of.len()).map_err(|why| self.error(at, why))?;
        let arguments = of
            .into_iter()
            .zip(function.parameters)
            .map(|(value, to)| self.catalog_argument(at, name, value, *to));
        let arguments = arguments.collect::<Result<Vec<_>, _>>()?;
        let returns = function.returns.static_type();
        self.note_session_use(needs);
        if needs < SessionUse::Facts {
            let session = self.catalog.session.clone().unwrap_or_default();
            return Ok(self.plain_call(at, function.operation(Some(session)), arguments)?.with_type(returns));
        }
        // A constant name must exist, even if no row needs it.
        if self.catalog.session.is_some() && !function.function.is_volatile {
            self.plain_call(at, function.operation(self.catalog.session.clone()), arguments.clone())?;
        }
        let arguments = arguments.into_iter().map(|argument| argument.expression).collect();
        let call = Expression::call(function.operation(self.catalog.session.clone()), arguments);
        Ok(Bound { expression: call.ok_or_else(|| self.too_deep(at))?, types: returns.types() })
    }

    fn catalog_argument(&self, at: usize, function: &str, value: Bound, to: Base) -> Outcome {
        let pg_type = PgType::of(to);
        let value = match to {
            Base::Unknown => return Ok(value),
            _ if to.is_reference() => self.system_cast(at, self.expecting(value, pg_type), pg_type)?,
            _ => self.coerced(at, self.expecting(value, pg_type), pg_type.static_type().types())?,
        };
        if value.types.may_be(to.held_as().kind()) {
            return Ok(value);
        }
        Err(self.bind_error(
            at,
            SqlState::UndefinedFunction.fault(format!(
                "{function} takes {pg_type}, but its argument has the type {}",
                value.types.names()
            )),
        ))
    }

    pub(super) fn note_session_use(&self, needs: SessionUse) {
        if let Some(mut findings) = self.findings() {
            findings.session_use = findings.session_use.max(needs);
        }
    }
}
