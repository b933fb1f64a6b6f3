//! The queries that write the changes of a view to a stream for a sink.

use super::manager::Queries;
use super::statement::{NewQuery, refused};
use crate::auth::Principal;
use crate::error::{Class, Result};
use hstream_connectors::view_feed::CHANGE_COLUMN;

/// The constant key of a view that has only one row.
const SINGLE_ROW_KEY: &str = "_hstream_row";

impl Queries {
    /// Returns the columns that identify a row in a feed of the view, or `None` if the view does not select a key.
    ///
    /// # Errors
    /// [`Class::ViewNotFound`], [`Class::PermissionDenied`]; [`Class::InvalidQuerySql`] if a stream hides the view; store errors.
    pub async fn feed_key(&self, caller: &Principal, view: &str) -> Result<Option<Vec<String>>> {
        let engine = &**self.context.engine()?;
        self.context.catalog.catch_up().await?;
        let definition = self.view(view).await?;
        definition.check_read(caller)?;
        if self.context.streams.find(view).await?.is_some() {
            return Err(refused(format!(
                "a stream is also named {view}, so no query can read the view; rename the view"
            )));
        }
        let key = definition
            .parse(engine)
            .and_then(|(query, _)| engine.key_columns(&query, &definition.plan_context(engine)?))
            .map_err(|error| self.sql_error(&error))?;
        Ok(key.map(|key| if key.is_empty() { vec![SINGLE_ROW_KEY.to_owned()] } else { key }))
    }

    /// Returns the query of a new feed. Both names must be valid, so that they need no escapes.
    ///
    /// # Errors
    /// As [`Queries::feed_key`].
    pub async fn new_feed(&self, caller: &Principal, feed: &str, view: &str) -> Result<NewQuery> {
        let is_single = self.feed_key(caller, view).await?.is_some_and(|key| key == [SINGLE_ROW_KEY]);
        let constant = if is_single { format!(", 1 AS {SINGLE_ROW_KEY}") } else { String::new() };
        let sql = format!(
            "CREATE STREAM `{feed}` AS SELECT *{constant} FROM `{view}` WITH (CHANGE_COLUMN = {CHANGE_COLUMN});"
        );
        Ok(NewQuery { id: feed.to_owned(), sql, namespace: String::new(), parameters: String::new() })
    }

    /// Deletes the stream of a feed. Returns `false` and does nothing if no query of this name is a feed of the view.
    /// The caller deletes the query last, because only the query identifies the stream after a crash.
    ///
    /// # Errors
    /// Store errors.
    pub async fn drop_feed_stream(&self, feed: &str, view: &str) -> Result<bool> {
        self.context.catalog.catch_up().await?;
        let query = match self.manager.find(feed).await {
            Err(error) if error.class() == Some(Class::QueryNotFound) => return Ok(false),
            found => found?,
        };
        if query.is_view
            || !query.sql.contains(CHANGE_COLUMN)
            || !query.copies().any(|copy| copy.name == view)
        {
            return Ok(false);
        }
        if self.context.streams.find(feed).await?.is_some_and(|stream| stream.id == query.result.stream) {
            self.drop_stream(feed).await?;
        }
        Ok(true)
    }
}
