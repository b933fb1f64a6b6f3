//! Resolves the offsets in read requests to LSN ranges.

use crate::error::{Class, Result, ServerError};
use hstream_store::{FIRST_LSN, LogStore, Lsn, ShardId, concurrently};
use hstreamdb_proto::api::{RecordId, ShardOffset, SpecialOffset, StreamOffset};
use hstreamdb_proto::api::{shard_offset, stream_offset};
use hstreamdb_proto::metadata::{START_FOLLOWS_TAIL, START_WAS_READ, STORE_WAS_REPLACED};
use tonic::Code;

/// The LSN for "earliest". It is below all real LSNs, so it never lies after the end of a range.
const OLDEST: Lsn = 1;

/// A position in a shard, as given by a client.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Offset {
    /// The oldest stored record.
    Earliest,
    /// The current tail. A read from here gets only new records, and a read until here gets all existing
    /// ones.
    Latest,
    /// The whole batch that contains this record.
    Record(RecordId),
    /// The first batch appended at or after this time, in milliseconds since the Unix epoch.
    Time(u64),
}

impl Offset {
    /// Converts a shard offset from a request. Returns `None` if it is unset.
    ///
    /// # Errors
    /// Returns [`Class::InvalidShardOffset`] for an unknown special offset.
    pub fn of_shard(offset: Option<ShardOffset>) -> Result<Option<Self>> {
        match offset.and_then(|offset| offset.offset) {
            None => Ok(None),
            Some(shard_offset::Offset::SpecialOffset(special)) => Self::special(special).map(Some),
            Some(shard_offset::Offset::RecordOffset(id)) => Ok(Some(Offset::Record(id))),
            Some(shard_offset::Offset::TimestampOffset(time)) => Ok(Some(Self::time(time.timestamp_in_ms))),
        }
    }

    /// Converts a stream offset from a request. Returns `None` if it is unset.
    ///
    /// # Errors
    /// Returns [`Class::InvalidShardOffset`] for an unknown special offset.
    pub fn of_stream(offset: Option<StreamOffset>) -> Result<Option<Self>> {
        match offset.and_then(|offset| offset.offset) {
            None => Ok(None),
            Some(stream_offset::Offset::SpecialOffset(special)) => Self::special(special).map(Some),
            Some(stream_offset::Offset::TimestampOffset(time)) => Ok(Some(Self::time(time.timestamp_in_ms))),
        }
    }

    fn special(special: i32) -> Result<Self> {
        match SpecialOffset::try_from(special) {
            Ok(SpecialOffset::Earliest) => Ok(Offset::Earliest),
            Ok(SpecialOffset::Latest) => Ok(Offset::Latest),
            Err(_) => Err(ServerError::new(
                Class::InvalidShardOffset,
                format!("there is no special offset {special}; 0 is EARLIEST, 1 is LATEST"),
            )),
        }
    }

    fn time(ms: i64) -> Self {
        Offset::Time(u64::try_from(ms).unwrap_or(0))
    }

    fn check_shard(self, shard: ShardId) -> Result<()> {
        match self {
            Offset::Record(id) if id.shard_id != shard => Err(ServerError::new(
                Class::ConflictShardReaderOffset,
                format!("the offset {id} is of shard {}, but shard {shard} is read", id.shard_id),
            )),
            _ => Ok(()),
        }
    }

    /// Resolves a start offset to an LSN. `None` means the earliest record.
    ///
    /// # Errors
    /// Returns [`Class::ConflictShardReaderOffset`] for a record of another shard, FAILED_PRECONDITION for a position
    /// that the store has lost, or any store error.
    pub async fn start(offset: Option<Self>, log: &dyn LogStore, shard: ShardId) -> Result<Lsn> {
        if offset == Some(Offset::Latest) {
            log.catch_up(&[shard]).await?;
        }
        Offset::start_caught_up(offset, log, shard).await
    }

    async fn start_caught_up(offset: Option<Self>, log: &dyn LogStore, shard: ShardId) -> Result<Lsn> {
        let tail = log.tail(shard)?;
        let Some(offset) = offset else { return Ok(OLDEST) };
        offset.check_shard(shard)?;
        Ok(match offset {
            Offset::Earliest => OLDEST,
            Offset::Latest => tail.saturating_add(1),
            Offset::Record(id) => {
                check_position(log, id).await?;
                id.batch_id
            }
            Offset::Time(ms) => log.find_time(shard, ms).await?,
        })
    }
}

/// Refuses to resume from a batch id that the shard could assign again, because the read would skip records.
async fn check_position(log: &dyn LogStore, start: RecordId) -> Result<()> {
    let (shard, assigned) = match start.batch_index {
        START_WAS_READ => (start.shard_id, start.batch_id),
        START_FOLLOWS_TAIL => (start.shard_id, start.batch_id.saturating_sub(1)),
        _ => return Ok(()),
    };
    if assigned <= log.tail(shard)? || precedes_restore(log, shard, assigned) {
        return Ok(());
    }
    log.catch_up(&[shard]).await?;
    let tail = log.tail(shard)?;
    if assigned <= tail {
        return Ok(());
    }
    let text = format!(
        "{STORE_WAS_REPLACED}: the reader has reached batch {assigned} of shard {shard}, which now ends \
         with batch {tail}; open a new reader from a time or from the earliest record"
    );
    Err(ServerError::plain(Code::FailedPrecondition, text))
}

/// Whether all batches that the shard stores from now on come after `lsn`, because of a restore.
fn precedes_restore(log: &dyn LogStore, shard: ShardId, lsn: Lsn) -> bool {
    log.first_lsn_since_restore(shard).is_some_and(|first| lsn < first)
}

/// Whether a range depends on the appends of other nodes that this node may not have observed yet.
fn needs_current_tail(from: Option<Offset>, until: Option<Offset>) -> bool {
    from == Some(Offset::Latest) || matches!(until, Some(Offset::Latest | Offset::Time(_)))
}

/// The LSN range that a call reads from one shard.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ShardRange {
    /// First LSN to read.
    pub start: Lsn,
    /// Last LSN to read; `None` follows the tail for ever.
    pub end: Option<Lsn>,
}

impl ShardRange {
    /// Resolves the start and end offsets against the current state of the shard.
    ///
    /// # Errors
    /// Returns [`Class::ConflictShardReaderOffset`] if the start is after the end or an offset names another
    /// shard, or any store error.
    pub async fn resolve(
        log: &dyn LogStore,
        shard: ShardId,
        from: Option<Offset>,
        until: Option<Offset>,
    ) -> Result<Self> {
        if needs_current_tail(from, until) {
            log.catch_up(&[shard]).await?;
        }
        ShardRange::resolve_caught_up(log, shard, from, until).await
    }

    /// Resolves the start and end offsets of several shards at once. Omits the shards whose range is empty.
    ///
    /// # Errors
    /// As [`ShardRange::resolve`], except for [`Class::ConflictShardReaderOffset`].
    pub async fn resolve_all(
        log: &dyn LogStore,
        reads: Vec<(ShardId, Option<Offset>, Option<Offset>)>,
    ) -> Result<Vec<(ShardId, Self)>> {
        let current = reads.iter().filter(|(_, from, until)| needs_current_tail(*from, *until));
        let current: Vec<ShardId> = current.map(|(shard, ..)| *shard).collect();
        if !current.is_empty() {
            log.catch_up(&current).await?;
        }
        let ranges = reads.into_iter().map(|(shard, from, until)| async move {
            match ShardRange::resolve_caught_up(log, shard, from, until).await {
                Err(error) if error.class() == Some(Class::ConflictShardReaderOffset) => Ok(None),
                range => range.map(|range| Some((shard, range))),
            }
        });
        Ok(concurrently::try_all(ranges).await?.into_iter().flatten().collect())
    }

    async fn resolve_caught_up(
        log: &dyn LogStore,
        shard: ShardId,
        from: Option<Offset>,
        until: Option<Offset>,
    ) -> Result<Self> {
        let start = Offset::start_caught_up(from, log, shard).await?;
        let Some(until) = until else {
            return Ok(ShardRange { start: start.max(FIRST_LSN), end: None });
        };
        until.check_shard(shard)?;
        let tail = log.tail(shard)?;
        let (nominal, end) = match until {
            Offset::Earliest => (OLDEST, OLDEST),
            Offset::Latest => (tail, tail),
            // The backup may lack the last batches of the range. They never come, so the read must not wait for them.
            Offset::Record(id) if precedes_restore(log, shard, id.batch_id) => {
                (id.batch_id, id.batch_id.min(tail))
            }
            Offset::Record(id) => (id.batch_id, id.batch_id),
            Offset::Time(ms) => {
                // The range ends just before the first batch later than `ms`. The log ignores times from a
                // clock that was ahead.
                let at = log.find_time(shard, ms).await?.min(tail);
                let later = log.find_time(shard, ms.saturating_add(1)).await?;
                let end = later.saturating_sub(1).min(tail);
                // Several batches can have this time, and the read may start at any of them.
                (at.max(end), end)
            }
        };
        if start > nominal {
            return Err(ServerError::new(
                Class::ConflictShardReaderOffset,
                format!("the read of shard {shard} would start at LSN {start}, after its end {nominal}"),
            ));
        }
        Ok(ShardRange { start: start.max(FIRST_LSN), end: Some(end) })
    }
}
