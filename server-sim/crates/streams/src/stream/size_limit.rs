//! Finds the trim points that bring a stream down to its size limit.

use super::Stream;
use futures::future::try_join_all;
use hstream_store::{LogStore, Lsn, Measured, Result, ShardId};

/// A search ends when the shard would keep at most this fraction more than it must.
const TOLERANCE_DIVISOR: u64 = 64;

/// Measures all readable batches of each shard.
pub(super) async fn measure(log: &dyn LogStore, stream: &Stream) -> Result<Vec<Measured>> {
    try_join_all(stream.shards.iter().map(|shard| log.measure(shard.id, 0))).await
}

/// Returns the last LSN to remove from each shard that is too large. `sizes` are the bytes of the stream's shards.
pub(super) async fn trim_points(
    log: &dyn LogStore,
    stream: &Stream,
    sizes: &[u64],
    limit: u64,
) -> Result<Vec<(ShardId, Lsn)>> {
    let Some(share) = share(sizes, limit) else { return Ok(Vec::new()) };
    let large = stream.shards.iter().zip(sizes).filter(|(_, size)| **size > share);
    let points = try_join_all(large.map(|(shard, size)| trim_point(log, shard.id, *size, share))).await?;
    Ok(points.into_iter().flatten().collect())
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

/// Finds an LSN after which the shard holds at least `keep` bytes, and little more.
async fn trim_point(
    log: &dyn LogStore,
    shard: ShardId,
    size: u64,
    keep: u64,
) -> Result<Option<(ShardId, Lsn)>> {
    let (mut low, mut high) = (log.trim_point(shard)?, log.tail(shard)?);
    let mut found = None;
    while low < high {
        let middle = low + (high - low) / 2;
        let after = log.measure(shard, middle).await?;
        if after.is_estimate {
            // An estimate must not delete records. Only older batches can have an unknown size.
            low = middle + 1;
        } else if after.bytes < keep {
            high = middle;
        } else {
            found = (after.bytes != size).then_some((shard, middle));
            if after.bytes - keep <= keep / TOLERANCE_DIVISOR {
                break;
            }
            low = middle + 1;
        }
    }
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_largest_shards_share_what_the_small_ones_leave() {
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
}
