//! Transient queries, which run on the called node for the duration of one call.

use super::manager::Queries;
use super::statement::invalid_sql;
use crate::auth::{Principal, Right};
use crate::error::{Class, Result, ServerError};
use hstream_query::TransientQuery;
use hstream_query::engine::Statement;
use std::collections::BTreeMap;

impl Queries {
    /// Starts a `SELECT … EMIT CHANGES` over new records, or over all records with `WITH (START = EARLIEST)`.
    /// Returns the query and the names of its sources. The query leaves no state behind when it is dropped.
    ///
    /// # Errors
    /// [`Class::InvalidQuerySql`], [`Class::InvalidSqlStatement`], [`Class::StreamNotFound`],
    /// [`Class::PermissionDenied`]; store errors.
    pub async fn watch(&self, caller: &Principal, sql: &str) -> Result<(TransientQuery, Vec<String>)> {
        let engine = self.context.engine()?;
        let wrong = |error| invalid_sql(&error);
        let Statement::Select { query, emits: true, options } = engine.read(sql).map_err(wrong)? else {
            return Err(ServerError::new(
                Class::InvalidSqlStatement,
                "the statement is not a SELECT … EMIT CHANGES",
            ));
        };
        let operator = engine.begin(&query).map_err(wrong)?;
        let mut sources = BTreeMap::new();
        for (place, name) in query.sources.iter().enumerate() {
            caller.check(Right::Read, name)?;
            let Some(stream) = self.context.streams.find(name).await? else {
                return Err(ServerError::new(Class::StreamNotFound, name.clone()));
            };
            let start = self.start_of(&stream, options.from_earliest).await?;
            sources.extend(start.into_iter().map(|(shard, next)| (shard, (next, place))));
        }
        let watch = TransientQuery::open(self.context.records.clone(), sources, operator);
        let watch =
            watch.map_err(|failure| ServerError::new(Class::ServerNotAvailable, failure.to_string()))?;
        Ok((watch, query.sources))
    }
}
