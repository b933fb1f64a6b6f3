//! Combines the health that a connector reports with that of the sources and views that it reads.

use super::definition::Definition;
use super::manager::{ConnectorInfo, Connectors};
use super::registry::ConnectorKind;
use super::status::stop_reason;
use super::view_feed::{ViewHealth, feed_name};
use hstream_records::commit_log::{Link, last_commit};
use hstream_task::{Activity, DesiredState, Health, Status, TableHealth, TableState, TaskHandle as _};
use std::collections::HashSet;

impl Connectors {
    /// Returns the state of each table of a connector, its warnings and its retries. Works on any node.
    pub async fn health(&self, shown: &ConnectorInfo) -> Health {
        let ConnectorInfo { definition, status, .. } = shown;
        let mut health = self.health_with_inputs(definition, status.activity).await;
        fail_tables(&mut health, definition, status.activity);
        health.warnings.extend(self.status_warning(definition).await.map(|text| ("status".to_owned(), text)));
        health
    }

    /// Explains why changes of a source are missing, from its failure or pause until it has caught up. Works on any
    /// node.
    pub fn stopped_source(&self, name: &str) -> Option<String> {
        let source = self.manager.definition(name)?;
        stop_reason(&source, self.current_status(&source).activity)
            .or_else(|| self.is_behind(name).then(|| behind_reason(name)))
    }

    /// Returns the time at which a source that retries by itself has first failed, until it has caught up.
    pub fn failing_since_ms(&self, name: &str) -> Option<u64> {
        let source =
            self.manager.definition(name).filter(|source| source.intent.wanted == DesiredState::Running)?;
        let status = self.current_status(&source);
        self.reported_health(name, status.activity).failing_since_ms
    }

    /// Every read of a captured table calls this, so it does not copy the health.
    fn is_behind(&self, name: &str) -> bool {
        match self.manager.known(name).and_then(|known| known.runner()).filter(|runner| runner.is_current()) {
            Some(runner) => runner.progress().is_behind(),
            None => self.context.catalog.read().is_behind(name),
        }
    }

    /// Like [`Connectors::health`], without the parts that the status line has in another form.
    pub(super) async fn health_with_inputs(&self, definition: &Definition, activity: Activity) -> Health {
        let mut health = self.reported_health(&definition.name, activity);
        match (definition.kind, definition.view()) {
            (ConnectorKind::Source, _) => {
                health.warnings.extend(self.context.catalog.read().table_warnings(&definition.name));
                return health;
            }
            (ConnectorKind::Sink, Some(view)) => self.add_view(definition, view, &mut health).await,
            (ConnectorKind::Sink, None) => self.add_sources(definition, &mut health).await,
        }
        health.tables.sort_by(|one, other| one.table.cmp(&other.table));
        health
    }

    fn reported_health(&self, name: &str, activity: Activity) -> Health {
        let stored = || self.context.catalog.read().health(name);
        let mut health = self.manager.known(name).map_or_else(stored, |connector| connector.health());
        // The owner may have crashed during the retries.
        health.retry.take_if(|_| activity != Activity::Running);
        health
    }

    async fn add_view(&self, sink: &Definition, view: &str, health: &mut Health) {
        let Some(feeds) = self.context.view_feeds.get() else { return };
        let feed = feed_name(&sink.name);
        let ViewHealth { is_stopped, problems, sources } = feeds.health(&feed, view).await;
        let table = table_of(health, &feed, view);
        view.clone_into(&mut table.table);
        if let Some(warning) = self.context.feed_warning(sink).await {
            table.worsen(if is_stopped { TableState::Failed } else { TableState::Stale }, &warning);
        }
        problems.iter().for_each(|(state, reason)| table.worsen(*state, reason));
        for source in sources.iter().filter_map(|name| self.manager.definition(name)) {
            let activity = self.current_status(&source).activity;
            if !fail_tables(health, &source, activity) {
                warn_of_delay(health, &source, activity, &self.reported_health(&source.name, activity));
            }
        }
    }

    async fn add_sources(&self, sink: &Definition, health: &mut Health) {
        for (table, stream) in self.context.mirrored_tables(sink) {
            if health.tables.iter().all(|known| known.stream != stream) {
                table_of(health, &stream, &table)
                    .worsen(TableState::Copying, "the sink has not written it yet");
            }
        }
        let ids = self.context.reader(sink).streams.into_iter();
        let streams: HashSet<String> =
            ids.filter_map(|id| Some(self.context.streams.by_id(id)?.name.clone())).collect();
        let may_write = |source: &Definition| {
            source.kind == ConnectorKind::Source
                && source.intent.wanted != DesiredState::Deleted
                && source.settings().is_ok_and(|settings| streams.iter().any(|name| settings.writes(name)))
        };
        let mut sources = self.manager.definitions();
        sources.retain(|source| may_write(source));
        for source in sources {
            let status = self.current_status(&source);
            let mut upstream = self.reported_health(&source.name, status.activity);
            for stream in status.positions.keys() {
                let is_captured = source.extension.confirmations && streams.contains(stream);
                if is_captured && upstream.tables.iter().all(|table| table.stream != *stream) {
                    upstream.tables.extend(self.dropped_table(stream).await);
                } else if is_captured && sink.source().is_none() {
                    self.add_unapplied_migrations(stream, health).await;
                }
            }
            add_source(health, &streams, &source, &status, upstream);
        }
    }

    async fn link_of(&self, stream: &str) -> Option<Link> {
        let id = self.context.streams.by_name(stream)?.id.0;
        Link::find(&*self.context.meta, id).await.ok()?
    }

    /// The sink of a stream writes only what the records have.
    async fn add_unapplied_migrations(&self, stream: &str, health: &mut Health) {
        let Some(link) = self.link_of(stream).await else { return };
        let (Some(schema), table) = (link.latest(), link.table()) else { return };
        if let Some(missing) = schema.missing_columns() {
            health.warnings.insert(format!("columns of {stream}"), format!("the copy of {table} {missing}"));
        }
        if let names @ [_, ..] = &Vec::from_iter(schema.histories().map(|column| column.name))[..] {
            let reason = format!(
                "earlier rows lack the values of column {}, which a migration has added or renamed; run `hstream \
                 connector reset {} {table}`; a source with \"on_schema_change\" = 'snapshot' does that itself, and \
                 a database sink with \"source\" follows such migrations",
                names.join(", "),
                link.connector
            );
            table_of(health, stream, &table).worsen(TableState::Stale, &reason);
        }
    }

    /// A dropped table leaves the status of its source, but stays in the commit log for its copies.
    async fn dropped_table(&self, stream: &str) -> Option<TableHealth> {
        let link = self.link_of(stream).await?;
        let commit = last_commit(&*self.context.records, link.log).await.ok()??;
        let found = commit.table(link.stream_id).filter(|table| table.is_dropped)?;
        let table = found.table.clone();
        let reason = found.reason.clone();
        Some(TableHealth { table, stream: stream.to_owned(), state: found.state, reason })
    }
}

/// Adds the problems of a source to the health of a sink that reads `streams`.
fn add_source(
    health: &mut Health,
    streams: &HashSet<String>,
    source: &Definition,
    status: &Status,
    mut upstream: Health,
) {
    let is_in_tables = fail_tables(&mut upstream, source, status.activity);
    let mut is_read =
        upstream.tables.is_empty() && status.positions.keys().any(|name| streams.contains(name));
    for table in upstream.tables.iter().filter(|table| streams.contains(&table.stream)) {
        table_of(health, &table.stream, &table.table).worsen(table.state, &table.reason);
        is_read = true;
    }
    if is_read && !is_in_tables {
        warn_of_delay(health, source, status.activity, &upstream);
    }
}

/// Adds a warning to the health of a sink if its source is stopped, retries or is behind.
fn warn_of_delay(health: &mut Health, source: &Definition, activity: Activity, upstream: &Health) {
    let subject = format!("source {}", source.name);
    let retry = upstream
        .retry
        .as_ref()
        .map(|_| format!("{subject} retries a failed request, so changes are delayed"));
    let behind = upstream.is_behind.then(|| behind_reason(&source.name));
    health.warnings.extend(stop_reason(source, activity).or(retry).or(behind).map(|text| (subject, text)));
}

fn behind_reason(source: &str) -> String {
    format!("source {source} has not caught up since it failed or was paused")
}

/// Returns the table of a stream, which is added under `name` if it is missing.
fn table_of<'a>(health: &'a mut Health, stream: &str, name: &str) -> &'a mut TableHealth {
    let index = health.tables.iter().position(|table| table.stream == stream).unwrap_or_else(|| {
        let table = name.to_owned();
        let stream = stream.to_owned();
        health.tables.push(TableHealth { table, stream, state: TableState::InSync, reason: String::new() });
        health.tables.len() - 1
    });
    &mut health.tables[index]
}

/// Marks the tables of a failed connector as failed, and returns whether there were any.
fn fail_tables(health: &mut Health, connector: &Definition, activity: Activity) -> bool {
    let Some(reason) = stop_reason(connector, activity).filter(|_| activity != Activity::Paused) else {
        return false;
    };
    health.tables.iter_mut().for_each(|table| table.worsen(TableState::Failed, &reason));
    !health.tables.is_empty()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::status::problems;

    #[test]
    fn a_sink_has_the_problems_of_the_streams_that_it_reads_and_no_others() {
        let source = Definition::new("shop".into(), ConnectorKind::Source, "t".into(), 0);
        let mut captured = Health::default();
        table_of(&mut captured, "shop_a", "a");
        table_of(&mut captured, "shop_b", "b").worsen(TableState::Stale, "renamed");
        let seen = |stream: &str, activity, upstream: &Health| {
            let positions = [("shop_a".to_owned(), Default::default())].into();
            let (status, mut health) =
                (Status { activity, positions, ..Status::default() }, Health::default());
            add_source(&mut health, &[stream.to_owned()].into(), &source, &status, upstream.clone());
            problems(&health).join("|")
        };
        let failed = stop_reason(&source, Activity::Failed).unwrap();
        assert_eq!(seen("shop_a", Activity::Running, &captured), "");
        assert_eq!(seen("shop_b", Activity::Running, &captured), "table b is stale: renamed");
        assert_eq!(
            seen("shop_b", Activity::Failed, &captured),
            format!("table b has failed: renamed; {failed}")
        );
        assert_eq!(
            seen("shop_a", Activity::Paused, &captured),
            "source shop is paused, so no changes arrive"
        );
        assert_eq!(seen("shop_a", Activity::Failed, &Health::default()), failed);
        assert_eq!(seen("shop_c", Activity::Failed, &captured), "");
        captured.is_behind = true;
        assert_eq!(seen("shop_a", Activity::Running, &captured), behind_reason("shop"));
    }
}
