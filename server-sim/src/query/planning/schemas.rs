//! Finds the columns of the streams, tables and views that a statement names, before it is parsed.
//!
//! | The name is that of | Its columns are those of |
//! | --- | --- |
//! | a table | the table |
//! | a view and a stream | the view in a `SELECT` that ends, and the stream in any other statement |
//! | something that the caller may not see | nothing, so that no error reveals them |

use crate::auth::{Principal, Right};
use crate::error::Result;
use crate::query::definitions::definition::Definition;
use crate::query::definitions::inputs::Schemas;
use crate::query::definitions::statement::invalid_sql;
use crate::query::running::manager::Queries;
use crate::stream::Stream;
use hstream_query::engine::{Conformer, Relation, Schema, SchemaKind, Words};
use hstreamdb_proto::sql_value::Type;
use hstreamdb_proto::sql_value::declared::ColumnType;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;

/// Maximum wait for the changes of other nodes before a statement is parsed.
const REFRESH_TIMEOUT: Duration = Duration::from_secs(2);

/// The names of a statement whose columns are known.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct KnownNames {
    pub schemas: Schemas,
    /// As in [`Context::tables`](hstream_query::engine::Context::tables).
    pub tables: BTreeMap<String, String>,
    /// The tables whose changes are strict by default.
    pub strict_tables: Vec<String>,
    /// The streams, and the views that read one.
    pub streams: Vec<String>,
}

impl Queries {
    /// Brings the streams and views of this node up to date. If the store does not answer, statements get the last
    /// known columns, and report the failure themselves as far as they need the store.
    pub async fn refresh_names(&self) {
        let streams = self.context.streams.catch_up();
        let views = self.context.catalog.catch_up();
        if !matches!(
            timeout(REFRESH_TIMEOUT, futures::future::join(streams, views)).await,
            Ok((Ok(()), Ok(())))
        ) {
            tracing::debug!("cannot refresh the columns of streams and views");
        }
    }

    /// Returns the columns of each word that names something, according to this node's catalogs.
    pub(super) fn known_names(&self, caller: &Principal, words: &Words, namespace: &str) -> KnownNames {
        let name_of = |word: &String| [namespace, word].concat();
        let views: BTreeMap<&str, Arc<Definition>> = {
            let catalog = self.context.catalog.read();
            let words = words.names.iter();
            words.filter_map(|word| Some((word.as_str(), catalog.view(&name_of(word))?.clone()))).collect()
        };
        let mut streams = Vec::new();
        let schema = |word: &String| {
            let stream = self.context.streams.by_name(&name_of(word));
            let view =
                views.get(word.as_str()).filter(|view| view.is_table || words.is_read || stream.is_none());
            let schema = match (view, stream) {
                (Some(view), _) => {
                    if !view.is_granted_to(caller) {
                        view.check_see_columns(caller).ok()?;
                    }
                    streams.extend((!view.reads_only_tables()).then(|| word.clone()));
                    self.schema_of(view).ok()?
                }
                (None, stream) => {
                    let stream = stream.filter(|one| caller.check(Right::Describe, &one.name).is_ok())?;
                    streams.push(word.clone());
                    self.declaration_of(&stream)
                }
            };
            Some((word.clone(), schema?))
        };
        let tables = views.iter().filter(|(_, view)| view.is_table && view.check_see(caller).is_ok());
        KnownNames {
            schemas: words.names.iter().filter_map(schema).collect(),
            streams,
            strict_tables: tables
                .clone()
                .filter(|(_, table)| table.is_strict())
                .map(|(word, _)| (*word).to_owned())
                .collect(),
            tables: tables.map(|(word, table)| ((*word).to_owned(), table.sql.clone())).collect(),
        }
    }

    /// See [`Context::view_times`](hstream_query::engine::Context::view_times).
    pub(super) fn view_times(&self, known: &KnownNames) -> BTreeMap<String, BTreeMap<String, ColumnType>> {
        let views = known.schemas.iter().filter(|(_, schema)| schema.kind == SchemaKind::View);
        let times = views.filter_map(|(name, _)| {
            let view = self.context.catalog.read().view(name)?.clone();
            let relation = self.relation_of(&view)?;
            let columns =
                relation.columns.iter().map(|column| (column.name.clone(), column.pg_type.static_type()));
            let times =
                columns.filter(|(_, known)| matches!(known.scalar.kind(), Type::Date | Type::Timestamp));
            Some((name.clone(), times.collect()))
        });
        times.collect()
    }

    /// Returns the declared columns of a stream. The mark on the stream of a table is no declaration.
    pub(crate) fn declaration_of(&self, stream: &Stream) -> Option<Arc<Schema>> {
        self.context.streams.schema(stream).filter(|schema| schema.kind == SchemaKind::Stream)
    }

    /// Returns the check for the records of a declared stream, or of the stream of a table.
    pub(crate) async fn conformer_of(&self, stream: &Stream) -> Result<Option<Conformer>> {
        let engine = self.context.engine();
        let Some(schema) = self.context.streams.schema(stream) else {
            return Ok(None);
        };
        let conformer = if schema.kind == SchemaKind::Table {
            engine.change_checker(&self.stored(&*self.view(&stream.name).await?)?.0)
        } else {
            engine.conformer(&schema)
        };
        conformer.map(Some).map_err(|error| invalid_sql(&error))
    }

    /// Returns the columns of a table, a view or the result of a query, or `None` if they depend on the records.
    ///
    /// # Errors
    /// As [`Queries::stored`].
    pub fn schema_of(&self, definition: &Definition) -> Result<Option<Arc<Schema>>> {
        if let Some(known) = definition.result_schema.0.get() {
            return Ok(known.clone());
        }
        let (query, context) = self.stored(definition)?;
        let engine = self.context.engine();
        let schema = match engine.table(&query, &context) {
            Some(table) => Some(table.schema),
            None => engine.result_schema(&query, &context).map_err(|error| invalid_sql(&error))?,
        };
        Ok(definition.result_schema.0.get_or_init(|| schema.map(Arc::new)).clone())
    }

    /// Returns a table or a view as PostgreSQL's catalog shows it, or `None` if this release cannot read its statement.
    pub(crate) fn relation_of(&self, view: &Definition) -> Option<Arc<Relation>> {
        let relation = view.result_schema.1.get_or_init(|| {
            let (query, context) = self.stored(view).ok()?;
            self.context.engine().relation(&view.result.name, &query, &context).map(Arc::new)
        });
        relation.clone()
    }

    /// Returns the declaration for the stream that a query creates, if the types of all its columns are known.
    pub(crate) fn result_declaration(&self, query: &Definition) -> Option<Arc<Schema>> {
        let schema = self.schema_of(query).ok()?.filter(|schema| schema.is_declared() && !query.is_push())?;
        let is_result =
            |(name, _): &(String, String)| schema.columns.iter().any(|column| column.name == *name);
        let is_complete = self
            .columns_of(query)
            .ok()?
            .iter()
            .all(|column| column.0 == "*" || column.0 == "@key" || is_result(column));
        let mut columns = schema.columns.clone();
        // An expression that fails gives NULL.
        columns.iter_mut().for_each(|column| column.not_null = false);
        let has_types = !columns.is_empty() && columns.iter().all(|column| !column.data_type.is_empty());
        (is_complete && has_types)
            .then(|| Arc::new(Schema { kind: SchemaKind::Stream, columns, primary_key: Vec::new() }))
    }

    /// Gives the result stream of a replaced query its new columns, unless a user has changed the declaration.
    pub(in crate::query) async fn redeclare_result(
        &self,
        before: &Definition,
        after: &Definition,
    ) -> Result<()> {
        let (old, new) = (self.result_declaration(before), self.result_declaration(after));
        if after.result.made.is_none() || old == new {
            return Ok(());
        }
        let change = |current: Option<&Schema>| {
            Ok(if current == old.as_deref() { new.as_deref() } else { current }.cloned())
        };
        self.context.streams.declare(&after.result.name, change).await.map(drop)
    }
}
