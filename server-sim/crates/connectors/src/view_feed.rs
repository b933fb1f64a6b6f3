//! The interface to the queries that write the changes of a view to a stream, from which a sink exports them.

use async_trait::async_trait;
use bytes::Bytes;
use hstream_records::{Schema, SchemaColumn};
use hstream_streams::auth::Principal;
use hstream_streams::error::{Class, Result, ServerError};
use hstream_task::TableState;
use std::fmt::Debug;

/// The column of a feed that says `insert`, `update` or `delete`.
pub const CHANGE_COLUMN: &str = hstreamdb_proto::change::field::CHANGE;

/// Appends the form of a stored record that has exactly the declared columns, or says why the record does not
/// fit.
pub type Conformer = Box<dyn Fn(&Bytes, &mut Vec<u8>) -> Result<(), String> + Send + Sync>;

/// The problems behind the export of a view.
#[derive(Debug, Default)]
pub struct ViewHealth {
    /// Whether the feed gets no changes. [`ViewFeeds::warning`] has the reason.
    pub is_stopped: bool,
    /// The reasons why its tables may be wrong. They quote no rows.
    pub problems: Vec<(TableState, String)>,
    /// The capture sources of these tables.
    pub sources: Vec<String>,
}

/// Creates and removes feeds. A feed is a query and its result stream, which have the same name.
#[async_trait]
pub trait ViewFeeds: Debug + Send + Sync {
    /// Returns the columns that identify a row in a feed of the view, or `None` if the view has no key.
    ///
    /// # Errors
    /// The view does not exist, cannot have a feed, or `caller` may not read it.
    async fn key(&self, caller: &Principal, view: &str) -> Result<Option<Vec<String>>>;

    /// Creates a feed that runs with the rights of `caller`. It starts with the current rows of the view.
    ///
    /// # Errors
    /// Those of [`ViewFeeds::key`] and of creating a query, also if the name is taken.
    async fn create(&self, caller: &Principal, feed: &str, view: &str) -> Result<()>;

    /// Explains why a feed does not follow the view, and what to do. The text quotes no rows.
    async fn warning(&self, feed: &str, view: &str) -> Option<String>;

    /// Removes a feed. Does nothing if no query of this name is a feed of the view.
    ///
    /// # Errors
    /// The store fails, or the query's node cannot be reached. The call can be repeated.
    async fn remove(&self, feed: &str, view: &str) -> Result<()>;

    /// Like [`ViewFeeds::create`], for a sink that keeps one row for each value of `key`.
    ///
    /// # Errors
    /// As [`ViewFeeds::create`].
    async fn create_keyed(&self, caller: &Principal, feed: &str, view: &str, _key: &[String]) -> Result<()> {
        self.create(caller, feed, view).await
    }

    /// Returns the problems of a feed and of the tables behind it.
    async fn health(&self, _feed: &str, _view: &str) -> ViewHealth {
        ViewHealth::default()
    }

    /// Whether a feed was created for another key, and so cannot keep one row for each value of this one.
    async fn has_other_key(&self, _feed: &str, _key: &[String]) -> bool {
        false
    }

    /// Sets whether the query of a feed holds the streams that it reads. Does nothing if it does not exist.
    ///
    /// # Errors
    /// `caller` may not hold these streams, or the query's node cannot be reached.
    async fn set_hold(&self, _caller: &Principal, _feed: &str, _holds_records: bool) -> Result<()> {
        Ok(())
    }

    /// Makes the query of a feed run with the rights of `owner`. Does nothing if it does not exist.
    ///
    /// # Errors
    /// `owner` could not create the query, or the query's node cannot be reached.
    async fn transfer(&self, _owner: &Principal, _feed: &str) -> Result<()> {
        Ok(())
    }

    /// Returns the columns of a view. Only those of a table, or of a view over declared sources, have types.
    ///
    /// # Errors
    /// The view does not exist.
    async fn columns(&self, _view: &str) -> Result<Vec<SchemaColumn>> {
        Ok(Vec::new())
    }

    /// Returns the number of a feed's first records, which have all rows of the view. Returns `None` until
    /// the feed has computed them.
    async fn initial_rows(&self, _feed: &str) -> Option<u64> {
        Some(0)
    }

    /// Returns the conversion that SQL applies to the records of a declared stream.
    ///
    /// # Errors
    /// This node has no SQL engine, or the engine does not know a type.
    fn conformer(&self, _schema: &Schema) -> Result<Conformer> {
        Err(ServerError::new(Class::Unimplemented, "this node cannot convert records to declared columns"))
    }
}

/// Returns the name of a sink's feed.
pub(super) fn feed_name(connector: &str) -> String {
    format!("{connector}_changes")
}

/// Returns the name of the sink whose feed has this name.
pub fn sink_name(feed: &str) -> Option<&str> {
    feed.strip_suffix("_changes")
}
