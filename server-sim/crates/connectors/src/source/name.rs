//! Assigns a target stream name to each stream of a source.
//!
//! The name is the prefix, the namespace, `_` and the source's name. In the last two, every
//! character outside `A-Z a-z 0-9 _ -` becomes `_`. Assignments are stored with the task, so a new
//! stream never takes the name of an existing one.

use crate::airbyte::{ConfiguredCatalog, StreamName};
use crate::suggestions::list;
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

/// Maximum length of a stream name.
const MAX_CHARS: usize = 255;

/// The names that a task has assigned.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Names {
    /// The prefix of the names. A different prefix discards the assignments.
    prefix: String,
    streams: Vec<Named>,
}

/// A stream of the source and the name of its target stream.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Named {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    namespace: Option<String>,
    name: String,
    stream: String,
}

impl Names {
    /// Keeps the assignments if they use `prefix`, and otherwise starts with none.
    pub fn under(self, prefix: &str) -> Names {
        if self.prefix == prefix { self } else { Names { prefix: prefix.to_owned(), streams: Vec::new() } }
    }

    /// Gives the only stream of a catalog the name `target`, as the setting `stream` asks.
    ///
    /// # Errors
    /// The catalog does not have exactly one stream.
    pub fn exactly(catalog: &ConfiguredCatalog, target: &str) -> Result<Names, String> {
        let [only] = &catalog.streams[..] else {
            let names = list(catalog.streams.iter().map(|configured| configured.stream.name.to_string()));
            return Err(format!(
                "\"stream\" names one target stream, but the source has {} streams ({names}); select one of them, or \
                 remove \"stream\" to get a target stream for each",
                catalog.streams.len()
            ));
        };
        let StreamName { namespace, name } = only.stream.name.clone();
        // No valid prefix has a space, so any prefix discards this assignment.
        Ok(Names {
            prefix: " ".to_owned(),
            streams: vec![Named { namespace, name, stream: target.to_owned() }],
        })
    }

    /// Returns whether no name has been assigned yet.
    pub fn is_empty(&self) -> bool {
        self.streams.is_empty()
    }

    /// Returns the target name of a stream, and assigns one if necessary.
    pub fn name(&mut self, stream: &StreamName) -> String {
        if let Some(known) = self.find(stream) {
            return known.stream.clone();
        }
        let plain = plain(&self.prefix, stream);
        let taken = |name: &str| self.streams.iter().any(|other| other.stream == name);
        let fits = plain.chars().count() <= MAX_CHARS && !taken(&plain);
        let given = if fits {
            plain
        } else {
            let marked = |seed: u64| {
                let mark = format!("_{:08x}", hash(stream, seed));
                plain.chars().take(MAX_CHARS - mark.len()).collect::<String>() + &mark
            };
            (0..).map(marked).find(|name| !taken(name)).unwrap_or_default()
        };
        self.streams.push(Named {
            namespace: stream.namespace.clone(),
            name: stream.name.clone(),
            stream: given.clone(),
        });
        given
    }

    /// Returns the source's stream whose target has this name.
    pub fn origin(&self, target: &str) -> Option<StreamName> {
        let named = self.streams.iter().find(|known| known.stream == target)?;
        Some(StreamName { namespace: named.namespace.clone(), name: named.name.clone() })
    }

    /// Returns the source's streams that have a target.
    pub fn origins(&self) -> Vec<StreamName> {
        let name =
            |named: &Named| StreamName { namespace: named.namespace.clone(), name: named.name.clone() };
        self.streams.iter().map(name).collect()
    }

    /// Returns the target name of a stream, if one is assigned.
    pub fn target(&self, stream: &StreamName) -> Option<&str> {
        self.find(stream).map(|named| named.stream.as_str())
    }

    /// Returns the assigned names.
    pub fn into_targets(self) -> impl Iterator<Item = String> {
        self.streams.into_iter().map(|named| named.stream)
    }

    fn find(&self, stream: &StreamName) -> Option<&Named> {
        self.streams.iter().find(|known| known.name == stream.name && known.namespace == stream.namespace)
    }
}

/// Returns the preferred name. It gets a hash suffix if it is taken or too long.
fn plain(prefix: &str, stream: &StreamName) -> String {
    let allowed = |c: char| if c.is_ascii_alphanumeric() || c == '-' { c } else { '_' };
    let mut name = prefix.to_owned();
    if let Some(namespace) = stream.namespace.as_deref().filter(|namespace| !namespace.is_empty()) {
        name.extend(namespace.chars().map(allowed));
        name.push('_');
    }
    name.extend(stream.name.chars().map(allowed));
    if name.starts_with(char::is_alphabetic) { name } else { format!("s_{name}") }
}

fn hash(stream: &StreamName, seed: u64) -> u32 {
    let namespace = stream.namespace.as_deref().unwrap_or_default();
    let text = format!("{namespace}\0{}\0{seed}", stream.name);
    xxh3_64(text.as_bytes()) as u32
}

#[cfg(test)]
mod tests {
    use super::*;
    use hstream_streams::error::Class;
    use hstream_streams::stream::check_name;
    use proptest::prelude::*;
    use std::collections::HashSet;

    fn stream(namespace: Option<&str>, name: &str) -> StreamName {
        StreamName { namespace: namespace.map(Into::into), name: name.into() }
    }

    #[test]
    fn names_are_prefix_namespace_and_name() {
        let mut names = Names::default().under("people_");
        assert_eq!(names.name(&stream(None, "users")), "people_users");
        assert_eq!(names.name(&stream(Some("public"), "users")), "people_public_users");
        assert_eq!(names.name(&stream(Some("dbo"), "Order Details")), "people_dbo_Order_Details");
        let mut names = Names::default();
        assert_eq!(names.name(&stream(None, "2020")), "s_2020");
        assert_eq!(names.name(&stream(None, "")), "s_");
    }

    #[test]
    fn colliding_stream_name_gets_a_stable_suffix() {
        let mut names = Names::default();
        assert_eq!(names.name(&stream(None, "a.b")), "a_b");
        let marked = names.name(&stream(Some("a"), "b"));
        assert!(marked.starts_with("a_b_") && marked.len() == 12, "{marked}");
        // The names stay even if the first stream is no longer read, or comes later.
        let stored = serde_json::to_string(&names).unwrap();
        let mut again: Names = serde_json::from_str(&stored).unwrap();
        assert_eq!(again.name(&stream(Some("a"), "b")), marked);
        assert_eq!(again.name(&stream(None, "a.b")), "a_b");
        assert_eq!(again, names);
    }

    #[test]
    fn changing_the_prefix_discards_assigned_names() {
        let mut names = Names::default().under("a_");
        names.name(&stream(None, "users"));
        assert_eq!(names.clone().under("a_"), names);
        let mut others = names.under("b_");
        assert!(others.is_empty());
        assert_eq!(others.name(&stream(None, "users")), "b_users");
    }

    proptest! {
        #[test]
        fn every_stream_gets_a_valid_unique_name(
            prefix in "([a-zé][a-zé0-9_]{0,3}|[a-z]{250,255})?",
            streams in proptest::collection::vec((proptest::option::of("[a-b._]{0,2}"), "[a-b._]{0,3}|.{250,300}"), 0..20),
        ) {
            let mut names = Names::default().under(&prefix);
            let streams: HashSet<_> = streams.into_iter().collect();
            let mut given = HashSet::new();
            for (namespace, name) in &streams {
                let name = names.name(&StreamName { namespace: namespace.clone(), name: name.clone() });
                prop_assert_eq!(check_name(Class::InvalidStreamName, &name), Ok(()));
                prop_assert!(given.insert(name));
            }
        }
    }
}
