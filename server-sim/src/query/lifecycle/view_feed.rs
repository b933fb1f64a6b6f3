//! The queries that write the changes of a view to a stream for a sink.

use crate::auth::Principal;
use crate::error::{Class, Result};
use crate::query::definitions::definition::Definition;
use crate::query::definitions::inputs::ViewCopy;
use crate::query::definitions::statement::{NewQuery, refused};
use crate::query::planning::parsed::SqlText;
use crate::query::planning::settings::Settings;
use crate::query::running::manager::Queries;
use crate::task::{Activity, DesiredState};
use hstream_connectors::view_feed::CHANGE_COLUMN;

/// The constant key of a view that has only one row.
const SINGLE_ROW_KEY: &str = "_hstream_row";

impl Definition {
    /// Returns the query's copy of a view, if the query is a feed of that view.
    pub(super) fn fed_view(&self, view: &str) -> Option<&ViewCopy> {
        self.copies().find(|copy| self.is_feed() && copy.name == view)
    }
}

/// Returns the option for a sink with this key, with a leading comma.
fn change_key_option(key: &[String]) -> String {
    if key.is_empty() || key == [SINGLE_ROW_KEY] {
        return String::new();
    }
    let mut columns: Vec<String> = key.iter().map(|name| format!("'{}'", name.replace('\'', "''"))).collect();
    columns.sort();
    format!(", CHANGE_KEY = [{}]", columns.join(", "))
}

impl Queries {
    /// Returns the columns that identify a row in a feed of the view, or `None` if the view does not select a key.
    ///
    /// # Errors
    /// [`Class::ViewNotFound`], [`Class::PermissionDenied`]; [`Class::InvalidQuerySql`] if a stream hides the view;
    /// store errors.
    pub async fn feed_key(&self, caller: &Principal, view: &str) -> Result<Option<Vec<String>>> {
        self.context.catalog.catch_up().await?;
        let definition = self.view(view).await?;
        definition.check_read(caller)?;
        if !definition.is_table && self.context.streams.find(view).await?.is_some() {
            return Err(refused(format!(
                "a stream is also named {view}, so no query can read the view; rename the view"
            )));
        }
        self.key_in_feed(&definition)
    }

    pub(super) fn key_in_feed(&self, definition: &Definition) -> Result<Option<Vec<String>>> {
        let engine = self.context.engine();
        let key = definition
            .parse(engine)
            .and_then(|(query, _)| engine.key_columns(&query, &definition.plan_context(engine)?))
            .map_err(|error| self.sql_error(&error))?;
        Ok(key.map(|key| if key.is_empty() { vec![SINGLE_ROW_KEY.to_owned()] } else { key }))
    }

    /// Whether a feed lacks the option that a new one would get for this key.
    pub(crate) async fn feed_has_other_key(&self, feed: &str, key: &[String]) -> bool {
        self.manager.find(feed).await.is_ok_and(|query| !query.sql.contains(&change_key_option(key)))
    }

    /// Returns the query of a new feed, for a sink that keeps one row for each value of `key`. Both names must be
    /// valid, so that they need no escapes.
    ///
    /// # Errors
    /// As [`Queries::feed_key`].
    pub(crate) async fn new_feed(
        &self,
        caller: &Principal,
        feed: &str,
        view: &str,
        key: &[String],
    ) -> Result<NewQuery> {
        let change_key = change_key_option(key);
        let is_single = self.feed_key(caller, view).await?.is_some_and(|key| key == [SINGLE_ROW_KEY]);
        let constant = if is_single { format!(", 1 AS {SINGLE_ROW_KEY}") } else { String::new() };
        let sql = format!(
            "CREATE STREAM `{feed}` AS SELECT *{constant} FROM `{view}` WITH (CHANGE_COLUMN = {CHANGE_COLUMN}{change_key});"
        );
        // The statement needs the latest dialect, whatever the node's default is.
        let (action, parsed) = self.parse(caller, SqlText::new(&sql, Settings::new(None))).await?;
        Ok(NewQuery { id: feed.to_owned(), statement: parsed.new_statement(action) })
    }

    /// Explains why a feed does not follow the view. Returns `None` if it does, or if the store fails.
    pub async fn feed_warning(&self, feed: &str, view: &str) -> Option<String> {
        let query = match self.manager.find(feed).await {
            Err(error) if error.class() == Some(Class::QueryNotFound) => None,
            found => Some(found.ok()?),
        };
        let Some((query, copy)) = query.as_ref().and_then(|query| Some((query, query.fed_view(view)?)))
        else {
            return Some(format!(
                "query {feed} was dropped or replaced, so the view is not exported; drop any query and stream of \
                 that name, and reset the sink"
            ));
        };
        if let Some(change) = self.context.change_of(copy) {
            let noun = if copy.is_table { "table" } else { "view" };
            let is_same_task =
                self.context.catalog.read().view(view).is_some_and(|now| now.task == copy.task);
            let change = if copy.is_table && is_same_task { "altered" } else { change };
            return Some(format!(
                "{noun} {view} was {change}, and the sink has its previous definition; reset the sink"
            ));
        }
        if let Some(waiting) = self.stopped_tables(query).into_iter().next() {
            return Some(waiting.message);
        }
        if query.intent.wanted != DesiredState::Running {
            return Some(format!("query {feed} is stopped, so no changes arrive; run RESUME QUERY {feed}"));
        }
        if self.report_of(feed).task.activity == Activity::Failed {
            return Some(format!(
                "query {feed} has failed, so no changes arrive; SHOW QUERIES has the reason"
            ));
        }
        let removed = self.context.streams.known_removed_unread(&query.reader_id());
        (removed.records > 0).then(|| {
            format!(
                "retention or a trim has removed {removed} that query {feed} had not read, so the export may differ \
                 from the view; reset the sink"
            )
        })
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
        if query.fed_view(view).is_none() {
            return Ok(false);
        }
        if self.context.streams.find(feed).await?.is_some_and(|stream| stream.id == query.result.stream) {
            self.drop_stream(feed).await?;
        }
        Ok(true)
    }
}
