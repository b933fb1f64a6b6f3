//! Results for a caller that waits for them here.

use super::manager::Queries;
use super::statement::invalid_sql;
use crate::auth::{Principal, Right};
use crate::error::{Class, Result, ServerError};
use hstream_query::TransientQuery;
use hstream_query::engine::Statement;
use std::collections::BTreeMap;

impl Queries {
    /// The results of `SELECT … EMIT CHANGES` for what is appended from now on, or from the beginning of what is there with
    /// `WITH (START = EARLIEST)`. Nothing is left of the query when its reader goes. The names of its sources come with it.
    ///
    /// # Errors
    /// [`Class::InvalidQuerySql`], [`Class::InvalidSqlStatement`], [`Class::StreamNotFound`], [`Class::PermissionDenied`]; what the
    /// store reports.
    pub async fn watch(&self, caller: &Principal, sql: &str) -> Result<(TransientQuery, Vec<String>)> {
        let engine = self.context.engine()?;
        let wrong = |error| invalid_sql(&error);
        let Statement::Select { query, emits: true, options } = engine.read(sql).map_err(wrong)? else {
            return Err(ServerError::new(Class::InvalidSqlStatement, "it is no SELECT … EMIT CHANGES"));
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
