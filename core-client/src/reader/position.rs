//! [`StreamPosition`]: a reader's progress, in a form that another process can resume from.

use crate::error::{Error, ErrorKind, Result};
use crate::record::{Offset, RecordId};
use hstreamdb_proto::parse::time::starts_with_date;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
use std::{collections::BTreeMap, fmt, str::FromStr, time::SystemTime};

/// The point at which reading a shard starts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Start {
    /// At the oldest record.
    Earliest,
    /// At the first record appended at or after this time.
    Time(i64),
    /// At this record.
    At(RecordId),
    /// At the first batch with this id or a higher one.
    Next(RecordId),
    /// After this record, which has been read.
    After(RecordId),
}

/// A reader's progress: for each shard, the last record read or the starting point.
///
/// The text form is a single line that any process, in any language, can parse. `serde` uses the same text.
///
/// ```
/// use hstreamdb::{RecordId, StreamPosition};
///
/// let mut position = StreamPosition::new();
/// position.advance("7-1000000000000000003-2".parse::<RecordId>()?);
/// let kept = position.to_string();
/// assert_eq!(kept, "7:>1000000000000000003-2");
/// assert_eq!(kept.parse::<StreamPosition>()?, position);
/// # Ok::<(), hstreamdb::Error>(())
/// ```
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct StreamPosition(BTreeMap<u64, Start>);

impl StreamPosition {
    /// Creates an empty position. Shards that a position does not list are read from their oldest record.
    pub fn new() -> Self {
        StreamPosition::default()
    }

    /// Whether the position lists no shard.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the listed shard ids in ascending order.
    pub fn shards(&self) -> impl Iterator<Item = u64> {
        self.0.keys().copied()
    }

    /// Returns the last record read from a shard, if any.
    pub fn last_read(&self, shard_id: u64) -> Option<RecordId> {
        match self.0.get(&shard_id) {
            Some(Start::After(id)) => Some(*id),
            _ => None,
        }
    }

    /// Marks the record's shard as read up to and including `record`. An earlier record has no effect.
    pub fn advance(&mut self, record: RecordId) {
        let entry_start = self.0.entry(record.shard_id).or_insert(Start::After(record));
        match entry_start {
            Start::After(last) if *last >= record => {}
            _ => *entry_start = Start::After(record),
        }
    }

    pub(super) fn begin(&mut self, shard_id: u64, start: Start) {
        self.0.insert(shard_id, start);
    }

    pub(super) fn start_of(&self, shard_id: u64) -> Option<Start> {
        self.0.get(&shard_id).copied()
    }
}

/// Formats as `shard:start,shard:start`. A start is `earliest`, `t<ms>`, `batch-index` (at that record),
/// `>=batch-index` (at that batch or the next one) or `>batch-index` (after that record).
impl fmt::Display for StreamPosition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (number, (shard, start)) in self.0.iter().enumerate() {
            if number > 0 {
                f.write_str(",")?;
            }
            write!(f, "{shard}:")?;
            match start {
                Start::Earliest => f.write_str("earliest")?,
                Start::Time(ms) => write!(f, "t{ms}")?,
                Start::At(id) => write!(f, "{}-{}", id.batch_id, id.batch_index)?,
                Start::Next(id) => write!(f, ">={}-{}", id.batch_id, id.batch_index)?,
                Start::After(id) => write!(f, ">{}-{}", id.batch_id, id.batch_index)?,
            }
        }
        Ok(())
    }
}

impl FromStr for StreamPosition {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self> {
        let mut position = StreamPosition::new();
        for entry in text.split(',').filter(|_| !text.is_empty()) {
            let parsed = entry.split_once(':').and_then(|(shard, entry_start)| {
                let shard = shard.parse().ok()?;
                Some((shard, parse_start(shard, entry_start)?))
            });
            let fresh = parsed.is_some_and(|(shard, start)| position.0.insert(shard, start).is_none());
            if !fresh {
                return Err(Error::new(ErrorKind::InvalidArgument, "parse position").with_message(format!(
                    "{:?} is not a position; use shard:earliest, shard:t<ms>, shard:batch-index, shard:>=batch-index, \
                     or shard:>batch-index, and each shard once",
                    entry.chars().take(80).collect::<String>()
                )));
            }
        }
        Ok(position)
    }
}

fn parse_start(shard_id: u64, entry_start: &str) -> Option<Start> {
    let id = |text: &str| {
        let (batch, index) = text.split_once('-')?;
        Some(RecordId { shard_id, batch_id: batch.parse().ok()?, batch_index: index.parse().ok()? })
    };
    if entry_start == "earliest" {
        return Some(Start::Earliest);
    }
    if let Some(ms) = entry_start.strip_prefix('t') {
        return ms.parse().ok().map(Start::Time);
    }
    if let Some(rest) = entry_start.strip_prefix(">=") {
        return id(rest).map(Start::Next);
    }
    match entry_start.strip_prefix('>') {
        Some(rest) => id(rest).map(Start::After),
        None => id(entry_start).map(Start::At),
    }
}

impl Serialize for StreamPosition {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for StreamPosition {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = String::deserialize(deserializer)?;
        text.parse().map_err(de::Error::custom)
    }
}

/// The start of a read: one [`Offset`] for all shards, or the [`StreamPosition`] of an earlier reader.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum ReadFrom {
    /// At an offset.
    Offset(Offset),
    /// At an earlier reader's position. Shards that it does not list are read from their oldest record.
    Position(StreamPosition),
}

impl ReadFrom {
    /// The offset, unless it is a position.
    pub(super) fn offset(&self) -> Option<Offset> {
        match self {
            ReadFrom::Offset(offset) => Some(*offset),
            ReadFrom::Position(_) => None,
        }
    }
}

impl From<Offset> for ReadFrom {
    fn from(offset: Offset) -> Self {
        ReadFrom::Offset(offset)
    }
}

impl From<SystemTime> for ReadFrom {
    fn from(time: SystemTime) -> Self {
        ReadFrom::Offset(time.into())
    }
}

impl From<StreamPosition> for ReadFrom {
    fn from(position: StreamPosition) -> Self {
        ReadFrom::Position(position)
    }
}

impl From<&StreamPosition> for ReadFrom {
    fn from(position: &StreamPosition) -> Self {
        ReadFrom::Position(position.clone())
    }
}

/// Parses an offset or a position.
impl FromStr for ReadFrom {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self> {
        // A position contains a colon. Among offsets, only times do.
        if text.contains(':') && !starts_with_date(text) {
            text.parse().map(ReadFrom::Position)
        } else {
            text.parse().map(ReadFrom::Offset)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::{Duration, UNIX_EPOCH};

    fn id(batch_id: u64, batch_index: u32) -> RecordId {
        RecordId { shard_id: 7, batch_id, batch_index }
    }

    #[test]
    fn every_place_survives_a_round_trip_through_text_and_serde() {
        let mut position = StreamPosition::new();
        let starts = [
            Start::Earliest,
            Start::Time(-5),
            Start::At(id(u64::MAX, u32::MAX)),
            Start::Next(id(10, 0)),
            Start::After(id(11, 3)),
        ];
        for (shard, start) in (1..).zip(starts) {
            let start = match start {
                Start::At(id) => Start::At(RecordId { shard_id: shard, ..id }),
                Start::Next(id) => Start::Next(RecordId { shard_id: shard, ..id }),
                Start::After(id) => Start::After(RecordId { shard_id: shard, ..id }),
                other => other,
            };
            position.begin(shard, start);
        }
        let text = position.to_string();
        assert_eq!(text, "1:earliest,2:t-5,3:18446744073709551615-4294967295,4:>=10-0,5:>11-3");
        assert_eq!(text.parse::<StreamPosition>().unwrap(), position);
        let json = serde_json::to_string(&position).unwrap();
        assert_eq!(serde_json::from_str::<StreamPosition>(&json).unwrap(), position);
        assert_eq!("".parse::<StreamPosition>().unwrap(), StreamPosition::new());
    }

    #[test]
    fn malformed_positions_are_invalid_arguments_that_name_the_entry() {
        let alone = ["7", "7:", "x:earliest", "7:t", "7:>5", "7:=5-1", "7:>-1"].map(|text| (text, text));
        let in_lists = [("7:earliest,", ""), ("7:earliest,7:t1", "7:t1"), (",", ""), ("7:t,8:t1", "7:t")];
        for (text, entry) in alone.into_iter().chain(in_lists) {
            let error = text.parse::<StreamPosition>().unwrap_err();
            assert_eq!(error.kind(), ErrorKind::InvalidArgument, "{text:?}");
            assert!(error.to_string().contains(&format!(": {entry:?} is not a position; use ")), "{error}");
        }
    }

    #[test]
    fn a_position_only_goes_forward() {
        let mut position = StreamPosition::new();
        position.begin(7, Start::Earliest);
        assert_eq!(position.last_read(7), None);
        position.advance(id(10, 1));
        position.advance(id(10, 0));
        position.advance(id(9, 9));
        assert_eq!(position.last_read(7), Some(id(10, 1)));
        position.advance(id(10, 2));
        assert_eq!(position.last_read(7), Some(id(10, 2)));
        assert_eq!(position.shards().collect::<Vec<_>>(), [7]);
    }

    #[test]
    fn read_from_parses_offsets_and_positions() {
        assert_eq!("latest".parse::<ReadFrom>().unwrap(), ReadFrom::Offset(Offset::Latest));
        assert_eq!("7-10-1".parse::<ReadFrom>().unwrap(), ReadFrom::Offset(Offset::Record(id(10, 1))));
        let mut position = StreamPosition::new();
        position.advance(id(10, 1));
        assert_eq!("7:>10-1".parse::<ReadFrom>().unwrap(), ReadFrom::Position(position));
        let time = ReadFrom::Offset(Offset::Timestamp(1_700_000_000_000));
        assert_eq!("2023-11-14T22:13:20Z".parse::<ReadFrom>().unwrap(), time);
        assert_eq!(ReadFrom::from(UNIX_EPOCH + Duration::from_secs(1_700_000_000)), time);
    }
}
