//! Validates the sinks of views, and creates and removes their feeds.

use super::connector::refused;
use super::context::ConnectorContext;
use super::definition::Definition;
use super::run::Failure;
use super::sink::{gap_warning, key_warning};
use super::view_feed::{ViewFeeds, feed_name};
use hstream_cluster::ownership::Claim;
use hstream_streams::auth::Principal;
use hstream_streams::error::{Class, Result, ServerError};

pub(super) fn not_exported(error: ServerError) -> Failure {
    Failure::passing(format!("the view cannot be exported again: {error}"))
}

impl Definition {
    /// Whether this is the sink of a view, and a reset replaces the rows that it has exported.
    pub(super) fn replaces_rows(&self) -> bool {
        self.takes_truncation()
            && self
                .settings()
                .is_ok_and(|settings| settings.view.is_some() && !settings.primary_key.is_empty())
    }

    /// Rejects a change of the view or the source, or one that leaves its rows without a key.
    pub(super) fn check_same_view(&self, before: &Definition) -> Result<()> {
        for (name, is_same) in
            [("view", self.view() == before.view()), ("source", self.source() == before.source())]
        {
            if !is_same {
                return Err(refused(format!(
                    "{name:?} cannot change; delete the connector and create it again"
                )));
            }
        }
        self.check_view_key()
    }

    /// Warns if the sink deletes the windows that its view evicts, and the user has not chosen that.
    pub(super) fn eviction_warning(&self) -> Option<String> {
        let has_windows = self.view_key.as_ref()?.iter().any(|column| column == "window_start");
        let is_default = !self.has_setting("keep_deleted_rows") && self.has_tables() && self.replaces_rows();
        let view = self.view().filter(|_| has_windows && is_default)?;
        Some(format!(
            "the windows that view {view} evicts after its KEEP time are deleted from the table too; set \
             \"keep_deleted_rows\" to true to keep them, or to false to accept that"
        ))
    }

    /// Returns the key of the sink's table, if that differs from the key of the view.
    fn own_key(&self) -> Option<Vec<String>> {
        let key = self.settings().ok()?.primary_key;
        let is_of_view = self.view_key.as_ref().is_some_and(|all| all.iter().all(|name| key.contains(name)));
        (!is_of_view && !key.is_empty()).then_some(key)
    }

    /// Returns the key of the sink's table if it may not identify a row of the view, and otherwise no columns. A column
    /// without a type can have both `7` and `"7"`.
    fn ambiguous_key(&self) -> Vec<String> {
        let key = self.settings().map(|settings| settings.primary_key).unwrap_or_default();
        let is_typed = |name: &String| {
            self.view_columns.iter().any(|column| column.name == *name && !column.data_type.is_empty())
        };
        if self.own_key().is_none() && key.iter().all(is_typed) { Vec::new() } else { key }
    }

    /// Checks that a reset would accept this key of the sink's view.
    ///
    /// # Errors
    /// [`Class::ConnectorCheckFailed`].
    pub fn check_new_view_key(&self, key: Option<Vec<String>>) -> Result<()> {
        let mut planned = self.clone();
        planned.view_key = key;
        planned.check_view_key()
    }

    fn check_view_key(&self) -> Result<()> {
        let Some(view) = self.view() else { return Ok(()) };
        let Some(key) = &self.view_key else {
            if self.has_setting("primary_key") {
                return Ok(());
            }
            return Err(refused(format!(
                "view {view} does not select a key: select all its GROUP BY values and its window_start, or its \
                 partition and ROW_NUMBER, or name the columns that identify a row in \"primary_key\""
            )));
        };
        // An update does not delete the previous version, so only the columns of the view's key identify it.
        match self.settings().map_err(refused)?.primary_key.iter().find(|column| !key.contains(column)) {
            Some(column) => Err(refused(format!(
                "{column:?} is not in the key of view {view} ({}), so outdated rows could stay in the table; remove \
                 it from \"primary_key\"",
                key.join(", ")
            ))),
            None => Ok(()),
        }
    }
}

impl ConnectorContext {
    fn feeds(&self) -> Result<&dyn ViewFeeds> {
        let missing = || ServerError::new(Class::Unimplemented, "this node cannot export views");
        self.view_feeds.get().map(|feeds| &**feeds).ok_or_else(missing)
    }

    /// Checks the view or the source of a sink, if it has one, and describes it in the definition.
    pub async fn resolve_view(&self, caller: &Principal, definition: &mut Definition) -> Result<()> {
        let Some(view) = definition.view() else { return self.resolve_source(caller, definition).await };
        let key = self.feeds()?.key(caller, view).await?;
        let columns = self.feeds()?.columns(view).await?;
        (definition.view_key, definition.view_columns) = (key, columns);
        definition.check_view_key()
    }

    /// Prepares the streams that a new sink reads: creates its feed if it has a view, and begins its holds.
    pub async fn prepare_input(&self, caller: &Principal, definition: &Definition) -> Result<()> {
        let Some(view) = definition.view() else { return self.update_holds(caller, definition).await };
        let feed = feed_name(&definition.name);
        self.feeds()?.create_keyed(caller, &feed, view, &definition.ambiguous_key()).await.map_err(|error| match error.class() {
            Some(Class::QueryExists | Class::StreamExists) => refused(format!(
                "the sink needs a query and a stream named {feed}, and that name is taken; drop them, or give the \
                 connector another name"
            )),
            _ => error,
        })?;
        if definition.holds_records()
            && let Err(error) = self.update_holds(caller, definition).await
        {
            self.remove_feed(definition).await?;
            return Err(error);
        }
        Ok(())
    }

    /// Applies `hold_records` to the streams of a sink, and to the query of its feed if it has one.
    pub async fn update_holds(&self, caller: &Principal, definition: &Definition) -> Result<()> {
        for stream in self.reader(definition).held {
            // The status repeats the warning for as long as it applies.
            self.streams.prepare_hold(stream).await?;
        }
        if definition.view().is_some() {
            self.feeds()?.set_hold(caller, &feed_name(&definition.name), definition.holds_records()).await?;
        }
        Ok(())
    }

    /// Gives the feed of a sink to `owner`, if the sink has one.
    pub async fn transfer_feed(&self, definition: &Definition, owner: &Principal) -> Result<()> {
        match definition.view() {
            Some(_) => self.feeds()?.transfer(owner, &feed_name(&definition.name)).await,
            None => Ok(()),
        }
    }

    /// Returns the token with whose rights a connector runs.
    fn maker_of(&self, definition: &Definition) -> Principal {
        match &definition.maker {
            None => Principal::anonymous(),
            Some(name) => {
                self.tokens.rights_of(name).map_or_else(Principal::unknown, |all| Principal::new(name, all))
            }
        }
    }

    /// Returns the definition with the current key and columns of its view.
    pub async fn with_current_view(&self, definition: &Definition) -> Result<Definition> {
        let mut current = definition.clone();
        self.resolve_view(&self.maker_of(definition), &mut current).await?;
        Ok(current)
    }

    /// Replaces the feed of a sink with one that begins with the view's current rows. The call can be repeated.
    pub async fn renew_feed(&self, definition: &Definition) -> Result<(), Failure> {
        let current = self.with_current_view(definition).await.map_err(not_exported)?;
        if (&current.view_key, &current.view_columns) != (&definition.view_key, &definition.view_columns) {
            let text =
                "the view now has another key or other columns; reset the sink to export it in that form";
            return Err(Failure::lasting(text));
        }
        self.remove_feed(definition).await.map_err(not_exported)?;
        self.prepare_input(&self.maker_of(definition), definition).await.map_err(not_exported)
    }

    /// See [`ViewFeeds::initial_rows`].
    pub async fn initial_rows(&self, feed: &str) -> Option<u64> {
        self.feeds().ok()?.initial_rows(feed).await
    }

    /// Explains why the table of a sink does not follow its view.
    pub async fn feed_warning(&self, definition: &Definition) -> Option<String> {
        let view = definition.view()?;
        let feeds = self.feeds().ok()?;
        let feed = feed_name(&definition.name);
        let mut of_feed = feeds.warning(&feed, view).await;
        if let (None, Some(key)) = (&of_feed, definition.own_key())
            && feeds.has_other_key(&feed, &key).await
        {
            of_feed = Some(format!(
                "query {feed} was not created for this \"primary_key\", so the table can differ from view {view}; reset the sink"
            ));
        }
        let of_keys = key_warning(&*self.meta, &definition.saved(), view).await;
        let of_gap = gap_warning(&*self.meta, &definition.saved(), view).await;
        of_feed.into_iter().chain(of_keys).chain(of_gap).reduce(|first, second| format!("{first}; {second}"))
    }

    /// Removes the feed of a sink, if it has a view.
    pub async fn remove_feed(&self, definition: &Definition) -> Result<()> {
        let Some(view) = definition.view() else { return Ok(()) };
        self.feeds()?.remove(&feed_name(&definition.name), view).await
    }

    /// Removes the feed after a failed write of a new definition, unless that write was applied.
    pub async fn abandon_feed(&self, claim: &Claim, definition: &Definition) {
        if definition.view().is_none() {
            return;
        }
        let removed = async {
            self.ownership.settle(claim).await?;
            match self.catalog.fetch(&Definition::key(&definition.name)).await? {
                Some(_) => Ok(()),
                None => self.remove_feed(definition).await,
            }
        };
        if let Err(error) = removed.await {
            tracing::warn!(connector = definition.name, %error, "cannot remove the query of a sink whose creation failed");
        }
    }
}
