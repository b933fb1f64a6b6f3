//! The console endpoint for the lineage: the flow from sources through streams, tables and views to sinks.
//!
//! A table and its own stream are one resource. So are the sink of a view and the query and stream that feed it.

mod graph;

use super::cluster::ClusterStats;
use super::error::with_store_timeout;
use super::listing::Listing;
use super::view::View;
use super::{connectors, queries};
use crate::http::problem::Problem;
use crate::io::{ConnectorInfo, ConnectorKind};
use crate::query::{Definition, QueryDetails};
use axum::Json;
use axum::extract::Query;
use futures::future::{join_all, try_join_all};
use graph::{Graph, Id, Kind, Resource};
use serde::{Deserialize, Serialize};
use std::collections::HashMap;

/// Maximum number of resources in one drawing.
const MAX_RESOURCES: usize = 200;

/// Selects the resources whose lineage is shown: one by its kind and name, or else all whose name contains the filter.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct Params {
    kind: Option<Kind>,
    name: String,
    filter: String,
}

#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub(super) struct Lineage {
    /// The selected resources come first.
    resources: Vec<Resource>,
    /// Their number before the list was cut.
    total: usize,
    is_restricted: bool,
}

pub(super) async fn show(
    View { node, seen, .. }: View,
    Query(Params { kind, name, filter }): Query<Params>,
) -> Result<Json<Lineage>, Problem> {
    let (queries, connectors) = tokio::try_join!(queries::all(&node), connectors::all(&node))?;
    let manager = &node.as_server().connectors;
    let written = connectors.iter().map(|shown| manager.written_streams(&shown.definition));
    let written = with_store_timeout(try_join_all(written)).await?;
    let rows = connectors::rows(&node, &connectors, &seen).await?;

    let mut builder = Builder::new(&queries, &connectors, &seen);
    for stream in node.visible_streams("") {
        let records_in = seen.streams.get(&stream.id.0).map_or(0.0, |figures| figures.records_in);
        builder.graph.add(Resource { records_in, ..Resource::new((Kind::Stream, stream.name.clone())) });
    }
    queries.iter().for_each(|shown| builder.add_query(shown));
    for ((shown, row), written) in connectors.iter().zip(rows).zip(written) {
        builder.add_connector(shown, row, &manager.input_streams(&shown.definition), &written);
    }

    let selected = kind.map(|kind| builder.id(kind, &name));
    let matches = Listing::<()> { filter, ..Listing::default() }.matcher();
    let mut ids =
        builder.graph.around(|id| selected.as_ref().map_or_else(|| matches(&id.1), |one| one == id));
    let total = ids.len();
    ids.truncate(MAX_RESOURCES);
    let mut resources = builder.graph.into_list(&ids);

    // Measuring a sink reads the store, so it is done only for those that are shown.
    let mut measures = Vec::new();
    for sink in resources.iter_mut().filter(|resource| resource.kind == Kind::Sink) {
        let Some(shown) = connectors.iter().find(|shown| shown.definition.name == sink.name) else {
            continue;
        };
        measures.push(async move {
            for measured in manager.lags(&shown.definition).await {
                sink.add_lag(measured.lag.records, measured.lag.oldest_ms, measured.is_estimate);
            }
        });
    }
    with_store_timeout(async { Ok(join_all(measures).await) }).await?;
    Ok(Json(Lineage { resources, total, is_restricted: !node.caller().rights().are_all() }))
}

struct Builder<'a> {
    graph: Graph,
    /// The resource under which each of these is drawn.
    merged: HashMap<Id, Id>,
    seen: &'a ClusterStats,
}

impl<'a> Builder<'a> {
    fn new(queries: &[QueryDetails], connectors: &[ConnectorInfo], seen: &'a ClusterStats) -> Self {
        let mut merged = HashMap::new();
        for QueryDetails { definition, .. } in queries {
            let id = query_id(definition);
            // The statements that read a table name it like a view.
            if definition.is_table() {
                merged.insert((Kind::View, id.1.clone()), id.clone());
            }
            if let Some(own) = definition.own_stream() {
                merged.insert((Kind::Stream, own.name.clone()), id);
            }
        }
        for ConnectorInfo { definition, .. } in connectors {
            let of_view = definition.settings().ok().filter(|settings| settings.view.is_some());
            for feed in of_view.into_iter().flat_map(|settings| settings.streams) {
                let sink = (Kind::Sink, definition.name.clone());
                merged.extend([Kind::Stream, Kind::Query].map(|kind| ((kind, feed.clone()), sink.clone())));
            }
        }
        Builder { graph: Graph::default(), merged, seen }
    }

    fn id(&self, kind: Kind, name: &str) -> Id {
        let id = (kind, name.to_owned());
        self.merged.get(&id).cloned().unwrap_or(id)
    }

    fn add_query(&mut self, shown: &QueryDetails) {
        let QueryDetails { definition, report, .. } = shown;
        let (kind, name) = query_id(definition);
        let id = self.id(kind, &name);
        for (name, is_view) in definition.named_sources() {
            self.graph.connect(self.id(if is_view { Kind::View } else { Kind::Stream }, name), id.clone());
        }
        let result = (!definition.is_view).then_some(&definition.result);
        for target in result.into_iter().chain(&definition.dead_letters) {
            self.graph.connect(id.clone(), self.id(Kind::Stream, &target.name));
        }
        let row = queries::Row::of(shown, self.seen);
        let lost = (report.removed_unread.records > 0)
            .then(|| "records were removed before it read them".to_owned());
        let mut resource = Resource {
            query: Some(row.name),
            status: Some(row.status.to_owned()),
            trouble: row.trouble.or(lost).or_else(|| report.warning_messages().into_iter().next()),
            ..Resource::new(id)
        };
        resource.add_lag(row.records_behind, row.oldest_ms, row.is_estimate);
        self.graph.add(resource);
    }

    fn add_connector(
        &mut self,
        shown: &ConnectorInfo,
        row: connectors::Row,
        read: &[String],
        written: &[String],
    ) {
        let definition = &shown.definition;
        let is_sink = definition.kind == ConnectorKind::Sink;
        let id = (if is_sink { Kind::Sink } else { Kind::Source }, definition.name.clone());
        for stream in written {
            self.graph.connect(id.clone(), self.id(Kind::Stream, stream));
        }
        if is_sink && let Ok(settings) = definition.settings() {
            let streams = read.iter().map(|name| (Kind::Stream, name));
            for (kind, name) in streams.chain(settings.view.iter().map(|name| (Kind::View, name))) {
                self.graph.connect(self.id(kind, name), id.clone());
            }
        }
        // The sink of a view takes over the lag and the trouble of its query.
        let feed = self.graph.remove(&id).unwrap_or_else(|| Resource::new(id));
        let stopped = feed.status.filter(|status| status != "RUNNING");
        let stopped = stopped.map(|status| format!("the query that feeds it is {}", status.to_lowercase()));
        let trouble = row.error.filter(|_| row.failures > 0).or(feed.trouble).or(stopped).or(row.trouble);
        self.graph.add(Resource { status: Some(row.status), trouble, query: None, ..feed });
    }
}

fn query_id(definition: &Definition) -> Id {
    match (definition.is_table(), definition.is_view) {
        (true, _) => (Kind::Table, definition.result.name.clone()),
        (false, true) => (Kind::View, definition.result.name.clone()),
        (false, false) => (Kind::Query, definition.id.clone()),
    }
}
