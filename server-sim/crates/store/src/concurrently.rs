//! Runs independent store calls concurrently, so that their round trips to a distant store do not add up.

use crate::error::Result;
use crate::meta_store::{Expect, MetaStore};
use futures::future::BoxFuture;
use futures::{StreamExt as _, TryStreamExt as _, stream};

/// Maximum number of calls in flight.
const MAX_CONCURRENT_CALLS: usize = 64;

/// Runs all calls, and returns their results in order.
pub fn all<'a, T: Send + 'a>(
    calls: impl IntoIterator<Item = impl Future<Output = T> + Send + 'a>,
) -> BoxFuture<'a, Vec<T>> {
    Box::pin(stream::iter(Vec::from_iter(calls)).buffered(MAX_CONCURRENT_CALLS).collect())
}

/// Like [`all`], for calls that can fail.
///
/// # Errors
/// The first error in the order of the calls. The later calls are cancelled.
pub fn try_all<'a, T: Send + 'a, E: Send + 'a>(
    calls: impl IntoIterator<Item = impl Future<Output = Result<T, E>> + Send + 'a>,
) -> BoxFuture<'a, Result<Vec<T>, E>> {
    Box::pin(stream::iter(Vec::from_iter(calls)).buffered(MAX_CONCURRENT_CALLS).try_collect())
}

/// Deletes keys unconditionally, in any order.
///
/// # Errors
/// Any error of the store. Some keys may have been deleted.
pub async fn delete_all(meta: &dyn MetaStore, keys: Vec<String>) -> Result<()> {
    try_all(keys.iter().map(|key| meta.delete(key, Expect::Any))).await.map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;
    use tokio::time::{Instant, sleep};

    #[tokio::test(start_paused = true)]
    async fn calls_overlap_up_to_the_limit_and_keep_their_order() {
        let call = |number: usize| async move {
            sleep(Duration::from_secs(1)).await;
            number
        };
        let began = Instant::now();
        let numbers = 0..2 * MAX_CONCURRENT_CALLS;
        assert_eq!(all(numbers.clone().map(call)).await, Vec::from_iter(numbers));
        assert_eq!(began.elapsed(), Duration::from_secs(2));
    }
}
