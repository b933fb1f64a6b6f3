//! Tells tables, views and streams apart, for the statements that an earlier release would treat differently.

use crate::row;
use crate::{
    client::Client,
    cluster::unary,
    error::{ErrorKind, Result},
    retry::Operation,
};
use hstreamdb_proto::{api, parse::sql::sources};
use serde_json::Value as Json;
use std::collections::{HashMap, HashSet};

/// The tables and views that a token may see. Any other name counts as a stream.
#[derive(Default)]
pub(crate) struct Relations {
    tables: HashSet<String>,
    /// The statement of each view.
    views: HashMap<String, String>,
}

impl Relations {
    pub(crate) fn is_table(&self, name: &str) -> bool {
        self.tables.contains(name)
    }

    pub(super) fn is_stream(&self, name: &str) -> bool {
        !self.is_table(name) && !self.views.contains_key(name)
    }

    /// Whether one of the names is a stream, or a view that reads one, also through other views.
    pub(super) fn lead_to_stream(&self, mut names: Vec<String>) -> bool {
        let mut seen = HashSet::new();
        while let Some(name) = names.pop() {
            if !self.is_table(&name) && seen.insert(name.clone()) {
                let read = self.views.get(&name).map(|sql| sources(sql)).unwrap_or_default();
                // A view can have the name of its stream.
                if read.is_empty() || read.contains(&name) {
                    return true;
                }
                names.extend(read);
            }
        }
        false
    }
}

impl Client {
    pub(crate) async fn relations(&self) -> Result<Relations> {
        use ErrorKind::{Internal, InvalidArgument, Unimplemented};
        let request = api::CommandQuery { stmt_text: "SHOW VIEWS;".to_owned() };
        let listed = unary!(self.cluster, execute_query(request), Operation::sql_read("list tables"), None);
        let rows = match listed.await {
            // A server without this statement has no tables.
            Err(error)
                if matches!(error.kind(), Internal | InvalidArgument | Unimplemented)
                    && !self.cluster.has_seen(|node| node.select) =>
            {
                Vec::new()
            }
            response => response?.result_set,
        };
        let views = rows.into_iter().find_map(|row| row::from_wire(row).remove("views")).unwrap_or_default();
        let mut relations = Relations::default();
        for view in views.as_array().into_iter().flatten() {
            let text = |field| view.get(field).and_then(Json::as_str).unwrap_or_default().to_owned();
            if view.get("isTable") == Some(&Json::Bool(true)) {
                relations.tables.insert(text("viewId"));
            } else {
                relations.views.insert(text("viewId"), text("sql"));
            }
        }
        Ok(relations)
    }
}
