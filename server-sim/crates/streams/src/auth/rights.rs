//! Rights that a token grants on all streams, on one stream, or on a name prefix.
//!
//! Rights are written as words: `read`, `write:clicks`, `manage:orders-*,returns-*`, or `all` for everything. The word
//! `connectors` allows the included connectors, and concerns no stream. `read-only` is `read` without subscriptions and
//! polled readers, whose positions other clients share. `read-ack` adds consuming from existing subscriptions.
//! `read-view` names views instead of streams, and allows only their rows.

use hstreamdb_proto::parse::name;
use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

/// A permission on a stream and its related resources.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Right {
    /// View the stream's existence, settings and statistics. Every other right includes this one.
    Describe,
    /// Read its records, and create, use, seek and delete its subscriptions and readers.
    Read,
    /// Append records.
    Write,
    /// Create, trim and delete the stream. Together with `Read` or `Write`, run connectors for it.
    Manage,
}

impl Right {
    const ALL: [Right; 4] = [Right::Describe, Right::Read, Right::Write, Right::Manage];

    fn word(self) -> &'static str {
        match self {
            Right::Describe => "describe",
            Right::Read => "read",
            Right::Write => "write",
            Right::Manage => "manage",
        }
    }

    /// Returns the verb that follows "may not" in an error message.
    fn verb(self) -> &'static str {
        match self {
            Right::Describe => "see",
            Right::Read => "read",
            Right::Write => "write to",
            Right::Manage => "manage",
        }
    }

    fn includes(self, other: Right) -> bool {
        self == other || other == Right::Describe
    }
}

/// One word of a token's rights.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Grant {
    Whole(Right),
    /// [`Right::Read`] for records and rows alone.
    ReadOnly,
    /// Also receiving and settling the records of existing subscriptions.
    ReadAck,
    /// The rows of the views with these names. It includes no right to a stream or a table.
    ReadView,
}

impl Grant {
    fn all() -> impl Iterator<Item = Grant> {
        Right::ALL.into_iter().map(Grant::Whole).chain([Grant::ReadOnly, Grant::ReadAck, Grant::ReadView])
    }

    fn word(self) -> &'static str {
        match self {
            Grant::Whole(right) => right.word(),
            // Earlier releases refuse a word that starts like a right. They could take any other as a part of the
            // token.
            Grant::ReadOnly => "read-only",
            Grant::ReadAck => "read-ack",
            Grant::ReadView => "read-view",
        }
    }

    fn includes(self, other: Right) -> bool {
        match self {
            Grant::Whole(right) => right.includes(other),
            Grant::ReadOnly | Grant::ReadAck => Right::Read.includes(other),
            Grant::ReadView => false,
        }
    }
}

/// A pattern that matches stream names.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum StreamPattern {
    /// Matches names with this prefix. An empty prefix matches all names.
    Beginning(String),
    /// Matches exactly this name.
    One(String),
}

impl StreamPattern {
    /// Returns whether this pattern matches every name that `others` matches.
    fn hold(&self, others: &StreamPattern) -> bool {
        match (self, others) {
            (StreamPattern::Beginning(prefix), StreamPattern::Beginning(name) | StreamPattern::One(name)) => {
                name.starts_with(prefix)
            }
            (StreamPattern::One(own), StreamPattern::One(name)) => own == name,
            (StreamPattern::One(_), StreamPattern::Beginning(_)) => false,
        }
    }

    pub(super) fn are_all(&self) -> bool {
        matches!(self, StreamPattern::Beginning(prefix) if prefix.is_empty())
    }
}

impl FromStr for StreamPattern {
    type Err = ParseRightError;

    fn from_str(text: &str) -> Result<Self, ParseRightError> {
        if let Some(prefix) = text.strip_suffix('*') {
            let is_valid = prefix.is_empty() || name::check(prefix).is_ok();
            return if is_valid {
                Ok(StreamPattern::Beginning(prefix.to_owned()))
            } else {
                Err(ParseRightError::Name)
            };
        }
        name::check(text).map_err(|_| ParseRightError::Name)?;
        Ok(StreamPattern::One(text.to_owned()))
    }
}

impl fmt::Display for StreamPattern {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            StreamPattern::Beginning(prefix) => write!(f, "{prefix}*"),
            StreamPattern::One(name) => f.write_str(name),
        }
    }
}

/// The error for an invalid right. It never quotes the input, which may be part of a token.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum ParseRightError {
    /// The word does not start with a known right.
    #[error(
        "rights are all, describe, read, read-ack, read-only, read-view, write and manage, as in read:orders-*, and connectors"
    )]
    Word,
    /// The text after the colon is not a list of stream names or prefixes.
    #[error(
        "the colon must be followed by comma-separated stream names, or name prefixes that end in *, as in read:orders-*"
    )]
    Name,
}

/// The set of rights that a token grants.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Rights {
    /// `None` grants everything, including operations that concern no stream.
    streams: Option<Arc<[(Grant, StreamPattern)]>>,
    connectors: bool,
}

/// The word for the right to use the included connectors. It is not a [`Right`], because it names no streams.
pub(super) const CONNECTORS: &str = "connectors";

impl Rights {
    /// Unrestricted access.
    pub const ALL: Rights = Rights { streams: None, connectors: true };

    /// Returns an empty set of rights.
    pub fn none() -> Rights {
        Rights { streams: Some(Arc::default()), connectors: false }
    }

    /// Returns whether access is unrestricted.
    pub fn are_all(&self) -> bool {
        self.streams.is_none()
    }

    /// Returns whether the included connectors may be used. Their streams need rights of their own.
    pub fn allow_connectors(&self) -> bool {
        self.connectors
    }

    /// Returns whether `right` is granted on every stream that matches `names`.
    pub fn allow(&self, right: Right, names: &StreamPattern) -> bool {
        self.any(|granted, of| granted.includes(right) && of.hold(names))
    }

    /// Returns whether `right` is granted on one stream.
    pub fn allow_one(&self, right: Right, name: &str) -> bool {
        self.any(|granted, of| {
            granted.includes(right)
                && match of {
                    StreamPattern::Beginning(prefix) => name.starts_with(prefix.as_str()),
                    StreamPattern::One(own) => own == name,
                }
        })
    }

    /// Returns whether `right` is granted on all streams.
    pub fn allow_everywhere(&self, right: Right) -> bool {
        self.any(|granted, of| granted.includes(right) && of.are_all())
    }

    /// Returns whether `right` is granted on at least one stream.
    pub fn allow_somewhere(&self, right: Right) -> bool {
        self.any(|granted, _| granted.includes(right))
    }

    /// Returns whether the subscriptions and polled readers of every stream that matches `names` may be used and
    /// changed.
    pub fn allow_consuming(&self, names: &StreamPattern) -> bool {
        self.any(|granted, of| granted == Grant::Whole(Right::Read) && of.hold(names))
    }

    /// Returns whether the existing subscriptions of every stream that matches `names` may be consumed.
    pub fn allow_fetching(&self, names: &StreamPattern) -> bool {
        self.any(|granted, of| {
            matches!(granted, Grant::Whole(Right::Read) | Grant::ReadAck) && of.hold(names)
        })
    }

    /// Returns whether the rows of a view may be read without a right to its sources.
    pub fn allow_view(&self, name: &str) -> bool {
        self.any(|granted, of| granted == Grant::ReadView && of.hold(&StreamPattern::One(name.to_owned())))
    }

    /// Returns whether there is a right to any stream or view.
    pub fn allow_anything(&self) -> bool {
        self.any(|_, _| true)
    }

    fn any(&self, holds: impl Fn(Grant, &StreamPattern) -> bool) -> bool {
        self.streams.as_ref().is_none_or(|granted| granted.iter().any(|(right, names)| holds(*right, names)))
    }

    /// Returns the union of two sets of rights.
    pub fn with(&self, others: &Rights) -> Rights {
        match (&self.streams, &others.streams) {
            (Some(own), Some(more)) => Rights {
                streams: Some(own.iter().chain(&**more).cloned().collect()),
                connectors: self.connectors || others.connectors,
            },
            _ => Rights::ALL,
        }
    }

    /// Whether a word is a right, or a list that starts with one, in any letter case: `describe`, `READ:orders`,
    /// `read,write`.
    pub(super) fn is_right(word: &str) -> bool {
        let right = word.split([':', ',', '=']).next().unwrap_or(word);
        let mut known = Right::ALL.iter().map(|right| right.word()).chain(["all"]);
        known.any(|known| known.eq_ignore_ascii_case(right))
    }

    /// Whether a line starts with a word such as `read-only`, as tokens and user names of earlier releases can.
    pub(super) fn starts_with_limited_read(line: &str) -> bool {
        line.split([':', ' ', '\t']).next().is_some_and(|word| {
            [Grant::ReadOnly, Grant::ReadAck, Grant::ReadView]
                .iter()
                .any(|grant| word.eq_ignore_ascii_case(grant.word()))
        })
    }

    /// Whether a word is a right or starts like one, as `readonly` does.
    pub(super) fn resembles_right(word: &str) -> bool {
        let lower_case = word.to_ascii_lowercase();
        Rights::is_right(word) || Right::ALL.iter().any(|right| lower_case.starts_with(right.word()))
    }

    /// Parses one right per word.
    ///
    /// # Errors
    /// Fails if there are no words or a word is invalid.
    pub(super) fn read<'a>(words: impl IntoIterator<Item = &'a str>) -> Result<Rights, ParseRightError> {
        let mut granted = Vec::new();
        let mut are_all = false;
        let mut connectors = false;
        for word in words {
            let (right, names) = word.split_once(':').unwrap_or((word, "*"));
            if word == "all" {
                are_all = true;
                continue;
            }
            if word == CONNECTORS {
                connectors = true;
                continue;
            }
            let right = Grant::all().find(|known| known.word() == right).ok_or(ParseRightError::Word)?;
            for names in names.split(',') {
                granted.push((right, names.parse()?));
            }
        }
        match (are_all, granted.is_empty() && !connectors) {
            (true, _) => Ok(Rights::ALL),
            (false, true) => Err(ParseRightError::Word),
            (false, false) => Ok(Rights { streams: Some(granted.into()), connectors }),
        }
    }
}

/// Formats the rights in the syntax of the token file.
impl fmt::Display for Rights {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Some(granted) = &self.streams else { return f.write_str("all") };
        for (position, (right, names)) in granted.iter().enumerate() {
            write!(f, "{}{}:{names}", if position == 0 { "" } else { " " }, right.word())?;
        }
        if self.connectors {
            write!(f, "{}{CONNECTORS}", if granted.is_empty() { "" } else { " " })?;
        }
        Ok(())
    }
}

/// Describes a missing right, as in `may not read orders`.
pub(super) fn refusal(right: Right, what: &str) -> String {
    format!("may not {} {what}", right.verb())
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn rights(text: &str) -> Result<Rights, ParseRightError> {
        Rights::read(text.split_whitespace())
    }

    #[test]
    fn a_right_holds_for_the_streams_that_it_names() {
        let held = rights("read:orders-*,clicks write:clicks manage:tmp-* describe").unwrap();
        for (right, name, allowed) in [
            (Right::Read, "orders-eu", true),
            (Right::Read, "orders", false),
            (Right::Read, "clicks", true),
            (Right::Read, "clicks2", false),
            (Right::Write, "orders-eu", false),
            (Right::Write, "clicks", true),
            (Right::Manage, "tmp-1", true),
            (Right::Read, "tmp-1", false),
            (Right::Describe, "anything", true),
        ] {
            assert_eq!(held.allow_one(right, name), allowed, "{right:?} {name}");
            assert_eq!(held.allow(right, &StreamPattern::One(name.to_owned())), allowed, "{right:?} {name}");
        }
        let beginning = |prefix: &str| StreamPattern::Beginning(prefix.to_owned());
        assert!(
            held.allow(Right::Read, &beginning("orders-eu")) && !held.allow(Right::Read, &beginning("o"))
        );
        assert!(!held.allow(Right::Write, &beginning("clicks")), "others may begin so, too");
        assert!(held.allow_everywhere(Right::Describe) && !held.allow_everywhere(Right::Read));
        assert!(held.allow_somewhere(Right::Manage) && !Rights::none().allow_somewhere(Right::Describe));
        assert!(
            rights("read all").unwrap().are_all() && rights("read").unwrap().allow_everywhere(Right::Read)
        );
    }

    #[test]
    fn the_right_to_connectors_is_separate_from_those_to_streams() {
        let (streams, connectors) = (rights("read write manage").unwrap(), rights("connectors").unwrap());
        assert!(!streams.allow_connectors() && Rights::ALL.allow_connectors());
        assert!(connectors.allow_connectors() && !connectors.allow_somewhere(Right::Describe));
        let both = streams.with(&connectors);
        assert!(both.allow_connectors() && !both.are_all());
        assert_eq!(both.to_string(), "read:* write:* manage:* connectors");
        for held in [both, connectors] {
            assert_eq!(rights(&held.to_string()), Ok(held));
        }
    }

    #[test]
    fn malformed_rights_are_refused() {
        for (text, why) in [
            ("", ParseRightError::Word),
            ("raed:orders", ParseRightError::Word),
            ("Read", ParseRightError::Word),
            ("all:orders", ParseRightError::Word),
            ("connectors:orders", ParseRightError::Word),
            ("read:", ParseRightError::Name),
            ("read:a,,b", ParseRightError::Name),
            ("read:1a", ParseRightError::Name),
            ("read:*a", ParseRightError::Name),
            ("read:a:b", ParseRightError::Name),
        ] {
            assert_eq!(rights(text), Err(why), "{text:?}");
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(256))]

        #[test]
        fn rights_are_read_as_they_are_written(
            words in proptest::collection::vec("(describe|read|read-ack|read-only|read-view|write|manage)(:[a-c]{1,3}\\*?(,[a-c]{1,3}\\*?){0,2})?", 1..4),
            name in "[a-c]{1,4}",
        ) {
            let held = rights(&words.join(" ")).unwrap();
            prop_assert_eq!(&rights(&held.to_string()).unwrap(), &held);
            for right in Right::ALL {
                // A name matches itself as a prefix.
                prop_assert!(!held.allow(right, &StreamPattern::Beginning(name.clone())) || held.allow_one(right, &name));
                prop_assert!(!held.allow_one(right, &name) || held.allow_somewhere(right));
            }
        }

        #[test]
        fn arbitrary_text_never_panics(text in "\\PC{0,40}") {
            let _ = rights(&text);
        }
    }
}
