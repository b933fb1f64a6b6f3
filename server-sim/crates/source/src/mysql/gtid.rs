//! Global transaction ids, in the two incompatible forms of MySQL and MariaDB.

use mysql_async::{GnoInterval, Sid};
use serde::{Deserialize, Serialize};
use std::{collections::BTreeMap, fmt};

/// The id of one transaction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Gtid {
    /// `origin` is a server's UUID in 32 hexadecimal digits, followed by `:` and the tag if there is one.
    Mysql {
        origin: String,
        number: u64,
    },
    Mariadb {
        domain: u32,
        server: u32,
        number: u64,
    },
}

/// The transactions up to a point of the log.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Gtids {
    /// The inclusive ranges of numbers of each origin. They are sorted, and do not touch.
    Mysql(BTreeMap<String, Vec<(u64, u64)>>),
    /// The server and number of the last transaction of each domain.
    Mariadb(BTreeMap<u32, (u32, u64)>),
}

impl Gtid {
    pub fn mysql(uuid: [u8; 16], tag: Option<&str>, number: u64) -> Gtid {
        let uuid = u128::from_be_bytes(uuid);
        let origin = tag.map_or_else(|| format!("{uuid:032x}"), |tag| format!("{uuid:032x}:{tag}"));
        Gtid::Mysql { origin, number }
    }
}

/// Writes the id as the server does.
impl fmt::Display for Gtid {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Gtid::Mysql { origin, number } => {
                let [a, b, c, d, rest] = [0..8, 8..12, 12..16, 16..20, 20..origin.len()]
                    .map(|part| origin.get(part).unwrap_or_default());
                write!(formatter, "{a}-{b}-{c}-{d}-{rest}:{number}")
            }
            Gtid::Mariadb { domain, server, number } => write!(formatter, "{domain}-{server}-{number}"),
        }
    }
}

impl Gtids {
    /// Parses a set such as `3e11fa47-71ca-11e1-9e33-c80aa9429562:1-5:7:tag:1`.
    pub fn parse_mysql(text: &str) -> Option<Gtids> {
        let mut origins = BTreeMap::<String, Vec<_>>::new();
        for part in text.split(',').map(str::trim).filter(|part| !part.is_empty()) {
            let mut fields = part.split(':');
            let uuid = format!("{:032x}", u128::from_str_radix(&fields.next()?.replace('-', ""), 16).ok()?);
            let mut origin = uuid.clone();
            for field in fields {
                if field.starts_with(|first: char| first.is_ascii_digit()) {
                    let (first, last) = field.split_once('-').unwrap_or((field, field));
                    insert(
                        origins.entry(origin.clone()).or_default(),
                        first.parse().ok()?,
                        last.parse().ok()?,
                    );
                } else {
                    origin = format!("{uuid}:{field}");
                }
            }
        }
        Some(Gtids::Mysql(origins))
    }

    /// Parses a list such as `0-1-100,1-2-7`.
    pub fn parse_mariadb(text: &str) -> Option<Gtids> {
        let entry = |part: &str| {
            let (domain, rest) = part.trim().split_once('-')?;
            let (server, number) = rest.split_once('-')?;
            Some((domain.parse().ok()?, (server.parse().ok()?, number.parse().ok()?)))
        };
        text.split(',').filter(|part| !part.is_empty()).map(entry).collect::<Option<_>>().map(Gtids::Mariadb)
    }

    pub fn add(&mut self, gtid: &Gtid) {
        match (self, gtid) {
            (Gtids::Mysql(origins), Gtid::Mysql { origin, number }) => match origins.get_mut(origin) {
                Some(ranges) => insert(ranges, *number, *number),
                None => drop(origins.insert(origin.clone(), vec![(*number, *number)])),
            },
            (Gtids::Mariadb(domains), Gtid::Mariadb { domain, server, number }) => {
                domains.insert(*domain, (*server, *number));
            }
            _ => {}
        }
    }

    /// Adds another set of MySQL.
    pub fn extend(&mut self, other: &Gtids) {
        let (Gtids::Mysql(origins), Gtids::Mysql(others)) = (self, other) else { return };
        for (origin, added) in others {
            let ranges = origins.entry(origin.clone()).or_default();
            added.iter().for_each(|(first, last)| insert(ranges, *first, *last));
        }
    }

    pub fn contains(&self, gtid: &Gtid) -> bool {
        match gtid {
            Gtid::Mysql { origin, number } => self.has_range(origin, *number, *number),
            Gtid::Mariadb { domain, number, .. } => self.has_reached(*domain, *number),
        }
    }

    pub fn includes(&self, other: &Gtids) -> bool {
        match other {
            Gtids::Mysql(origins) => origins.iter().all(|(origin, ranges)| {
                ranges.iter().all(|(first, last)| self.has_range(origin, *first, *last))
            }),
            Gtids::Mariadb(domains) => {
                domains.iter().all(|(domain, (_, number))| self.has_reached(*domain, *number))
            }
        }
    }

    fn has_range(&self, origin: &str, first: u64, last: u64) -> bool {
        let Gtids::Mysql(origins) = self else { return false };
        origins
            .get(origin)
            .is_some_and(|ranges| ranges.iter().any(|range| range.0 <= first && last <= range.1))
    }

    fn has_reached(&self, domain: u32, number: u64) -> bool {
        matches!(self, Gtids::Mariadb(domains) if domains.get(&domain).is_some_and(|last| last.1 >= number))
    }
}

/// Converts the set of [`Gtids::Mysql`] for a binlog request.
pub fn sids(origins: &BTreeMap<String, Vec<(u64, u64)>>) -> Option<Vec<Sid<'static>>> {
    let sid = |(origin, ranges): (&String, &Vec<(u64, u64)>)| {
        let (uuid, tag) =
            origin.split_once(':').map_or((origin.as_str(), None), |(uuid, tag)| (uuid, Some(tag)));
        let intervals = ranges.iter().map(|(first, last)| GnoInterval::new(*first, last.saturating_add(1)));
        let sid =
            Sid::new(u128::from_str_radix(uuid, 16).ok()?.to_be_bytes()).with_intervals(intervals.collect());
        Some(match tag {
            Some(tag) => sid.with_tag(tag.to_owned().try_into().ok()?),
            None => sid,
        })
    };
    origins.iter().map(sid).collect()
}

fn insert(ranges: &mut Vec<(u64, u64)>, first: u64, last: u64) {
    ranges.insert(ranges.partition_point(|range| range.0 < first), (first, last));
    ranges.dedup_by(|next, earlier| {
        let touches = next.0 <= earlier.1.saturating_add(1);
        if touches {
            earlier.1 = earlier.1.max(next.1);
        }
        touches
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mysql_ranges_merge_and_keep_their_tags() {
        let set = |ranges: &str| {
            Gtids::parse_mysql(&format!("01010101-0101-0101-0101-010101010101:{ranges}")).unwrap()
        };
        let mut gtids = set("1-3:5:nightly:2");
        assert!(!gtids.contains(&Gtid::mysql([1; 16], None, 4)) && !gtids.includes(&set("1-5")));
        assert!(!gtids.contains(&Gtid::mysql([1; 16], Some("nightly"), 1)));
        gtids.add(&Gtid::mysql([1; 16], None, 4));
        gtids.add(&Gtid::mysql([1; 16], Some("nightly"), 1));
        assert_eq!(gtids, set("1-5:nightly:1-2"));
        assert!(gtids.includes(&set("2-4")) && !gtids.includes(&set("other:1")));
    }

    #[test]
    fn mariadb_domains_are_compared_one_by_one() {
        let list = |text| Gtids::parse_mariadb(text).unwrap();
        assert!(list("0-1-9,1-2-3").includes(&list("0-5-8")) && list("0-1-9").includes(&list("")));
        assert!(!list("0-1-9").includes(&list("0-1-2,1-2-3")));
        assert_eq!(Gtids::parse_mariadb("0-1"), None);
    }
}
