//! The recent write history of a key, for resolving writes whose response was lost.
//!
//! Every compare-and-set carries the ids of the last few writes to its key. A node can thus tell from the newest value
//! whether its own write was stored, even if it never observed that write.

use std::fmt;
use std::str::FromStr;

/// Maximum number of writes in a chain.
const MAX_LINKS: usize = 4;

/// Consecutive writes of a key, oldest first.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Chain {
    /// The version before the first link.
    base: u64,
    /// The version and write id of each change. The id is 0 if it is unknown.
    links: Vec<(u64, u128)>,
}

/// The outcome of a write.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum WriteOutcome {
    /// The write was stored with this version.
    Stored(u64),
    /// The write was not stored and never can be.
    Refused,
    /// The chain does not reach back far enough.
    Unknown,
}

impl Chain {
    /// Creates an empty chain after the version `base`.
    pub(super) fn from(base: u64) -> Chain {
        Chain { base, links: Vec::new() }
    }

    /// Returns the chain extended by one change.
    pub(super) fn then(&self, version: u64, id: Option<u128>) -> Chain {
        let mut next = self.clone();
        next.links.push((version, id.unwrap_or(0)));
        if next.links.len() > MAX_LINKS {
            next.base = next.links.remove(0).0;
        }
        next
    }

    /// Returns the outcome of the write `id`, which was conditional on the version `expected`.
    pub(super) fn outcome_of(&self, expected: u64, id: u128) -> WriteOutcome {
        if let Some((version, _)) = self.links.iter().find(|(_, link)| *link == id) {
            return WriteOutcome::Stored(*version);
        }
        let known = self.base == expected && !self.links.is_empty();
        let overtaken = |(version, _): &(u64, u128)| *version == expected;
        let before_last = self.links.iter().rev().skip(1).any(overtaken);
        if known || before_last { WriteOutcome::Refused } else { WriteOutcome::Unknown }
    }
}

/// Formats the chain as `base` followed by ` version:write` for each link.
impl fmt::Display for Chain {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.base)?;
        self.links.iter().try_for_each(|(version, id)| write!(f, " {version}:{id:x}"))
    }
}

impl FromStr for Chain {
    type Err = ();

    fn from_str(text: &str) -> Result<Self, ()> {
        let mut parts = text.split(' ');
        let base = parts.next().and_then(|base| base.parse().ok()).ok_or(())?;
        let link = |text: &str| {
            let (version, id) = text.split_once(':')?;
            Some((version.parse().ok()?, u128::from_str_radix(id, 16).ok()?))
        };
        let links: Option<Vec<_>> = parts.map(link).collect();
        let links = links.filter(|links| links.len() <= MAX_LINKS).ok_or(())?;
        Ok(Chain { base, links })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn write_outcome_is_known_while_the_chain_covers_its_base_version() {
        let mut chain = Chain::from(5);
        assert_eq!(chain.outcome_of(5, 77), WriteOutcome::Unknown, "nothing has come after it");
        for (version, id) in [(6, 66), (9, 99), (10, 100), (12, 120)] {
            chain = chain.then(version, Some(id));
        }
        assert_eq!(chain.outcome_of(6, 99), WriteOutcome::Stored(9));
        assert_eq!(chain.outcome_of(5, 77), WriteOutcome::Refused);
        assert_eq!(chain.outcome_of(9, 77), WriteOutcome::Refused);
        assert_eq!(chain.outcome_of(12, 77), WriteOutcome::Unknown, "it may be the next one");
        assert_eq!(chain.outcome_of(4, 77), WriteOutcome::Unknown);
        chain = chain.then(13, None);
        assert_eq!(chain.outcome_of(5, 66), WriteOutcome::Unknown, "too long ago");
        assert_eq!(
            (chain.outcome_of(6, 77), chain.outcome_of(12, 77)),
            (WriteOutcome::Refused, WriteOutcome::Refused)
        );
    }

    #[test]
    fn malformed_chains_are_refused() {
        for text in ["", "x", "1 2", "1 2:g", "1 a:1", "1  2:3", "1 2:1 3:1 4:1 5:1 6:1"] {
            assert!(text.parse::<Chain>().is_err(), "{text:?}");
        }
    }

    proptest! {
        #[test]
        fn a_chain_is_written_and_read(base: u64, ids in prop::collection::vec(1u128.., 0..9)) {
            let mut chain = Chain::from(base);
            for (at, id) in ids.iter().enumerate() {
                chain = chain.then(at as u64, Some(*id));
            }
            prop_assert_eq!(chain.to_string().parse(), Ok(chain));
        }
    }
}
