//! Finds the trim points that bring a stream down to its size limit.
//!
//! Only exact sizes count, so that an estimate never deletes records.

use async_trait::async_trait;
use futures::future::try_join_all;
use hstream_store::{LogStore, Lsn, Measured, Result, ShardId};

/// A search ends when the shard would keep at most this fraction more than it must.
const TOLERANCE_DIVISOR: u64 = 64;

/// The part of a log that a search uses.
#[async_trait]
trait ShardSizes: Sync {
    /// Returns the first and the last readable LSN.
    fn bounds(&self, shard: ShardId) -> Result<(Lsn, Lsn)>;

    /// Returns the bytes after an LSN, if they are known exactly.
    async fn bytes_after(&self, shard: ShardId, after: Lsn) -> Result<Option<u64>>;
}

struct LogSizes<'a>(&'a dyn LogStore);

#[async_trait]
impl ShardSizes for LogSizes<'_> {
    fn bounds(&self, shard: ShardId) -> Result<(Lsn, Lsn)> {
        Ok((self.0.trim_point(shard)?, self.0.tail(shard)?))
    }

    async fn bytes_after(&self, shard: ShardId, after: Lsn) -> Result<Option<u64>> {
        let measured = self.0.measure(shard, after).await?;
        Ok((!measured.is_estimate).then_some(measured.bytes))
    }
}

/// Measures all readable batches of these shards.
pub(super) async fn measure(log: &dyn LogStore, shards: &[ShardId]) -> Result<Measured> {
    Ok(try_join_all(shards.iter().map(|shard| log.measure(*shard, 0))).await?.into_iter().sum())
}

/// Returns the last LSN to remove from each shard that is too large.
pub(super) async fn trim_points(
    log: &dyn LogStore,
    shards: &[ShardId],
    limit: u64,
) -> Result<Vec<(ShardId, Lsn)>> {
    plan(&LogSizes(log), shards, limit).await
}

async fn plan(log: &dyn ShardSizes, shards: &[ShardId], limit: u64) -> Result<Vec<(ShardId, Lsn)>> {
    let sizes = try_join_all(shards.iter().map(|shard| certain_size(log, *shard, limit))).await?;
    let Some(share) = share(&sizes, limit) else { return Ok(Vec::new()) };
    let mut large: Vec<(ShardId, u64)> = shards.iter().copied().zip(sizes).collect();
    large.retain(|(_, size)| *size > share);
    let searches = try_join_all(large.iter().map(|(shard, _)| search(log, *shard, share))).await?;
    let points = large.into_iter().zip(searches).filter_map(|((shard, size), search)| {
        // Otherwise the trim would remove no batch.
        search.cut.filter(|(_, kept)| *kept != size).map(|(up_to, _)| (shard, up_to))
    });
    Ok(points.collect())
}

/// Returns the size of a shard, or a lower bound if the size of its oldest batches is unknown.
async fn certain_size(log: &dyn ShardSizes, shard: ShardId, limit: u64) -> Result<u64> {
    match log.bytes_after(shard, 0).await? {
        Some(bytes) => Ok(bytes),
        // The unknown part is not empty.
        None => Ok(search(log, shard, limit).await?.largest.saturating_add(1)),
    }
}

/// Returns the size to which the largest shards must shrink, or `None` if the stream is within its limit.
///
/// Small shards keep everything, and the others divide the rest of the limit equally.
fn share(sizes: &[u64], limit: u64) -> Option<u64> {
    let mut sizes = sizes.to_vec();
    sizes.sort_unstable();
    let mut left = limit;
    for (position, size) in sizes.iter().enumerate() {
        let share = left / (sizes.len() - position) as u64;
        if *size > share {
            return Some(share.max(1));
        }
        left -= size;
    }
    None
}

/// The result of a search.
#[derive(Debug, Default)]
struct Search {
    /// An LSN after which the shard holds enough, and the bytes after it.
    cut: Option<(Lsn, u64)>,
    /// The largest exact size that the search has seen.
    largest: u64,
}

/// Finds an LSN after which the shard holds at least `keep` bytes, and little more.
async fn search(log: &dyn ShardSizes, shard: ShardId, keep: u64) -> Result<Search> {
    let (mut low, mut high) = log.bounds(shard)?;
    let mut found = Search::default();
    while low < high {
        let middle = low + (high - low) / 2;
        let Some(bytes) = log.bytes_after(shard, middle).await? else {
            // Only older batches can have an unknown size.
            low = middle + 1;
            continue;
        };
        found.largest = found.largest.max(bytes);
        if bytes < keep {
            high = middle;
            continue;
        }
        found.cut = Some((middle, bytes));
        if bytes - keep <= keep / TOLERANCE_DIVISOR {
            break;
        }
        low = middle + 1;
    }
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn largest_shards_share_the_remainder_of_the_limit() {
        for (sizes, limit, expected) in [
            (&[90, 10][..], 100, None),
            (&[91, 10], 100, Some(90)),
            (&[0, 500, 20, 60], 100, Some(40)),
            (&[70, 70], 100, Some(50)),
            (&[5, 5, 5], 2, Some(1)),
            (&[u64::MAX, u64::MAX], u64::MAX, Some(u64::MAX / 2)),
        ] {
            assert_eq!(share(sizes, limit), expected, "{sizes:?} within {limit}");
        }
    }

    /// Shards whose batches have ten bytes and LSNs from 1. Each has a number of batches, and the number of the oldest
    /// ones whose size is unknown.
    struct Batches(Vec<(u64, u64)>);

    #[async_trait]
    impl ShardSizes for Batches {
        fn bounds(&self, shard: ShardId) -> Result<(Lsn, Lsn)> {
            Ok((1, self.0[shard as usize].0))
        }

        async fn bytes_after(&self, shard: ShardId, after: Lsn) -> Result<Option<u64>> {
            let (count, unknown) = self.0[shard as usize];
            Ok((after >= unknown).then_some((count - after) * 10))
        }
    }

    #[tokio::test]
    async fn batches_of_unknown_size_do_not_count_towards_the_limit() {
        for (shards, limit, expected) in [
            ([(9, 0), (1, 0)], 100, vec![]),
            ([(20, 0), (20, 0)], 100, vec![(0, 15), (1, 15)]),
            ([(20, 0), (0, 0)], 1, vec![(0, 19)]),
            ([(8, 0), (1000, 999)], 100, vec![]),
            ([(20, 0), (1000, 998)], 100, vec![(0, 12)]),
            ([(20, 0), (1000, 900)], 100, vec![(0, 15), (1, 995)]),
            ([(0, 0), (1000, 990)], 100, vec![(1, 990)]),
            ([(0, 0), (1000, 991)], 100, vec![]),
        ] {
            assert_eq!(
                plan(&Batches(shards.to_vec()), &[0, 1], limit).await.unwrap(),
                expected,
                "{shards:?}"
            );
        }
    }
}
