//! A graph of resources, and the selection of a part of it.

use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet, HashMap};

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, serde::Deserialize)]
#[serde(rename_all = "snake_case")]
#[cfg_attr(test, derive(ts_rs::TS), ts(rename = "ResourceKind"))]
pub(super) enum Kind {
    Source,
    Stream,
    Table,
    View,
    Query,
    Sink,
}

/// The kind and the name of a resource.
pub(super) type Id = (Kind, String);

/// One box of the lineage.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub(super) struct Resource {
    pub kind: Kind,
    pub name: String,
    /// The query that maintains a table or a view.
    pub query: Option<String>,
    /// A stream has no status.
    pub status: Option<String>,
    /// The reason why it waits, has failed or has incomplete results, or else its first warning.
    pub trouble: Option<String>,
    pub records_behind: u64,
    /// Append time of the oldest unread record.
    pub oldest_ms: Option<u64>,
    pub is_estimate: bool,
    /// Records per second appended to a stream.
    pub records_in: f64,
    /// The positions in the list of the resources that it reads.
    pub inputs: Vec<usize>,
    /// Whether it also reads a resource that is not in the list.
    pub has_other_inputs: bool,
}

impl Resource {
    pub fn new((kind, name): Id) -> Resource {
        Resource {
            kind,
            name,
            query: None,
            status: None,
            trouble: None,
            records_behind: 0,
            oldest_ms: None,
            is_estimate: false,
            records_in: 0.0,
            inputs: Vec::new(),
            has_other_inputs: false,
        }
    }

    pub fn add_lag(&mut self, records: u64, oldest_ms: Option<u64>, is_estimate: bool) {
        self.records_behind += records;
        self.oldest_ms = self.oldest_ms.into_iter().chain(oldest_ms).min();
        self.is_estimate |= is_estimate;
    }
}

/// The resources that a caller may see. An edge can name another one, which is then never returned or followed.
#[derive(Debug, Default)]
pub(super) struct Graph {
    resources: BTreeMap<Id, Resource>,
    inputs: HashMap<Id, BTreeSet<Id>>,
    outputs: HashMap<Id, BTreeSet<Id>>,
}

impl Graph {
    pub fn add(&mut self, resource: Resource) {
        self.resources.insert((resource.kind, resource.name.clone()), resource);
    }

    pub fn remove(&mut self, id: &Id) -> Option<Resource> {
        self.resources.remove(id)
    }

    pub fn connect(&mut self, from: Id, to: Id) {
        if from != to {
            self.inputs.entry(to.clone()).or_default().insert(from.clone());
            self.outputs.entry(from).or_default().insert(to);
        }
    }

    /// Returns the resources that match, with everything that feeds them and that they feed, the nearest first. Streams
    /// without a reader or writer are left out.
    pub fn around(&self, matches: impl Fn(&Id) -> bool) -> Vec<Id> {
        let directions = [&self.inputs, &self.outputs];
        let is_connected =
            |id: &Id| id.0 != Kind::Stream || directions.iter().any(|edges| edges.contains_key(id));
        let start: Vec<&Id> = self.resources.keys().filter(|id| is_connected(id) && matches(id)).collect();
        let mut distances = BTreeMap::new();
        for edges in directions {
            let mut visited = BTreeSet::from_iter(start.clone());
            let mut front = start.clone();
            let mut distance = 0;
            while !front.is_empty() {
                distances.extend(front.iter().map(|id| (*id, distance)));
                let next = front.iter().filter_map(|id| edges.get(*id)).flatten();
                front = next.filter(|id| self.resources.contains_key(*id) && visited.insert(*id)).collect();
                distance += 1;
            }
        }
        let mut found = Vec::from_iter(distances);
        // Related resources tend to share a prefix, so a list that is cut by name keeps most of its edges.
        found.sort_by_key(|(id, distance)| (*distance, &id.1));
        found.into_iter().map(|(id, _)| id.clone()).collect()
    }

    /// Returns these resources with the edges between them.
    pub fn into_list(mut self, ids: &[Id]) -> Vec<Resource> {
        let positions: HashMap<&Id, usize> = ids.iter().zip(0..).collect();
        let with_inputs = |id: &Id| {
            let all = self.inputs.remove(id).unwrap_or_default();
            let inputs: Vec<usize> = all.iter().filter_map(|input| positions.get(input).copied()).collect();
            Some(Resource {
                has_other_inputs: inputs.len() < all.len(),
                inputs,
                ..self.resources.remove(id)?
            })
        };
        ids.iter().filter_map(with_inputs).collect()
    }
}
