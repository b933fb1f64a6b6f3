//! The catalog of the streams that a source offers.

use super::configured::{ConfiguredCatalog, ConfiguredStream};
use super::damaged::Damaged;
use super::offered::AirbyteStream;
use crate::suggestions::{list, nearest, similarity};
use serde::Deserialize;
use serde_json::value::RawValue;
use std::collections::{BTreeSet, HashMap, HashSet};

/// The answer to `discover`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Catalog {
    /// The streams in the source's order, without duplicates.
    pub streams: Vec<AirbyteStream>,
}

impl Catalog {
    /// Parses the `catalog` field of a message.
    ///
    /// # Errors
    /// An entry has no name, or has a field of the wrong type.
    pub fn parse(text: &[u8]) -> Result<Catalog, Damaged> {
        #[derive(Deserialize)]
        struct Wire<'a> {
            #[serde(borrow)]
            streams: Vec<&'a RawValue>,
        }
        let wire: Wire<'_> = serde_json::from_slice(text).map_err(|error| Damaged::new("CATALOG", error))?;
        let mut streams = Vec::with_capacity(wire.streams.len());
        let mut names = HashSet::with_capacity(wire.streams.len());
        for entry in wire.streams {
            let stream = AirbyteStream::parse(entry.get())?;
            // Connectors reject a catalog with duplicate streams, even one that they sent
            // themselves.
            if names.insert(stream.name.clone()) {
                streams.push(stream);
            }
        }
        Ok(Catalog { streams })
    }

    /// Builds the configured catalog for the streams in `names`, or for all streams if `names` is
    /// empty.
    ///
    /// A stream with a cursor is read incrementally, and any other stream in full. A name is
    /// `users`, or `public.users` if several namespaces have that stream. `sync_id` must increase
    /// with every run.
    ///
    /// # Errors
    /// A name is unknown or ambiguous, or the source has no streams. The message lists the
    /// available names.
    pub fn select(&self, names: &[String], sync_id: u64) -> Result<ConfiguredCatalog, String> {
        if self.streams.is_empty() {
            return Err("the source offers no streams with this configuration".to_owned());
        }
        let index = Index::of(&self.streams);
        let mut positions = BTreeSet::new();
        let mut wrong = Vec::new();
        for name in names {
            match index.find(name) {
                [position] => drop(positions.insert(*position)),
                [] => wrong.push(self.unknown(name)),
                several => wrong.push(self.ambiguous(name, several)),
            }
        }
        if !wrong.is_empty() {
            return Err(wrong.join("; "));
        }
        let streams = self.streams.iter().enumerate();
        let chosen = streams.filter(|(position, _)| names.is_empty() || positions.contains(position));
        let streams = chosen.map(|(_, stream)| ConfiguredStream::discovered(stream.clone(), sync_id));
        Ok(ConfiguredCatalog { streams: streams.collect() })
    }

    fn unknown(&self, asked: &str) -> String {
        let near = self.streams.iter().filter_map(|stream| {
            let full = stream.name.to_string();
            let names = [stream.name.name.as_str(), full.as_str()];
            let similarity = names.into_iter().filter_map(|name| similarity(asked, name)).reduce(f64::max)?;
            Some((similarity, full))
        });
        match nearest(near.collect()) {
            Some(near) => format!("the source has no stream {asked:?}; similar names: {near}"),
            None => {
                let all = self.streams.iter().map(|stream| stream.name.to_string());
                format!("the source has no stream {asked:?}; it has {}", list(all))
            }
        }
    }

    fn ambiguous(&self, asked: &str, positions: &[usize]) -> String {
        let names = positions
            .iter()
            .filter_map(|position| self.streams.get(*position))
            .map(|stream| stream.name.to_string());
        let count = positions.len();
        format!(
            "{asked:?} matches {count} streams of the source; name one with its namespace: {}",
            list(names)
        )
    }
}

/// Stream indexes by short and qualified name.
struct Index<'a> {
    short: HashMap<&'a str, Vec<usize>>,
    full: HashMap<String, Vec<usize>>,
}

impl<'a> Index<'a> {
    fn of(streams: &'a [AirbyteStream]) -> Index<'a> {
        let mut index = Index { short: HashMap::new(), full: HashMap::new() };
        for (position, AirbyteStream { name, .. }) in streams.iter().enumerate() {
            index.short.entry(name.name.as_str()).or_default().push(position);
            index.full.entry(name.to_string()).or_default().push(position);
        }
        index
    }

    /// Returns the streams that match a name. Among several, a stream without a namespace wins.
    fn find(&self, asked: &str) -> &[usize] {
        let short = self.short.get(asked).map_or(&[][..], Vec::as_slice);
        let full = self.full.get(asked).map_or(&[][..], Vec::as_slice);
        match (short, full) {
            ([_], _) | (_, []) => short,
            (_, [_]) | ([], _) => full,
            _ => short,
        }
    }
}
