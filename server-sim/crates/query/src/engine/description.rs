//! The types of a statement's parameters and results, which are known before it has values.

use super::context::Context;
use super::pg_catalog::SessionUse;
use super::statement::Query;
use hstreamdb_proto::sql_value::pg_type::PgType;
use std::any::Any;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The definitions of the views that a statement reads, by their names.
pub type ViewQueries = BTreeMap<String, (Query, Context)>;

/// The result of [`Engine::describe`](super::Engine::describe).
#[derive(Debug, Clone, Default)]
pub struct Description {
    /// The type of each parameter. One without a type is read like a string literal.
    pub parameters: Vec<Option<PgType>>,
    /// The columns of a `SELECT` or of `RETURNING`.
    pub columns: Vec<ResultColumn>,
    /// For [`Context::attachment`]. It spares a view read or a change from being bound again, while its view or table
    /// stays the same.
    pub plan: Attachment,
    /// The part of [`Context::session`] that a run needs.
    pub session_use: SessionUse,
}

/// A column of a result.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ResultColumn {
    /// The name that PostgreSQL gives it. Several columns can have the same.
    pub name: String,
    /// The field of the row. `None` stands for the whole row.
    pub field: Option<String>,
    /// The type to which its values must be converted.
    pub pg_type: PgType,
}

/// Data of the engine that accompanies a context on one node. It does not change the meaning of the statement.
#[derive(Debug, Clone, Default)]
pub struct Attachment(Option<Arc<dyn Any + Send + Sync>>);

impl Attachment {
    /// Wraps the data.
    pub fn new(data: Arc<dyn Any + Send + Sync>) -> Attachment {
        Attachment(Some(data))
    }

    /// Returns the data, if it has this type.
    pub fn get<T: Any + Send + Sync>(&self) -> Option<Arc<T>> {
        self.0.clone()?.downcast().ok()
    }
}

impl PartialEq for Attachment {
    fn eq(&self, _: &Attachment) -> bool {
        true
    }
}
