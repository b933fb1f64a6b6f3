//! Bounds the memory of replaced rows that slow readers keep in their snapshots.

use crate::error::{Class, ServerError};
use hstream_query::engine::RowSnapshot;
use hstream_query::{MemoryUsage, scaled};
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::time::sleep;

/// The readers of one table or view can always keep this much.
const FREE_BYTES: usize = 64 << 20;
/// They can keep this much, or twice the size of their rows, unless the node is short of memory.
const SPARE_BYTES: usize = 1 << 30;
/// A shorter read is never ended.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The snapshots of one reader, for as long as it has them.
#[derive(Debug, Clone, Default)]
pub struct Pins(Vec<Weak<dyn RowSnapshot>>);

impl Pins {
    pub fn of<'a>(snapshots: impl IntoIterator<Item = &'a Arc<dyn RowSnapshot>>) -> Pins {
        Pins(snapshots.into_iter().map(Arc::downgrade).collect())
    }

    /// Resolves when the reader must release its snapshots.
    pub async fn exceeded(self) -> ServerError {
        while self.0.iter().any(|rows| rows.strong_count() > 0) {
            sleep(CHECK_INTERVAL).await;
            for rows in self.0.iter().filter_map(Weak::upgrade) {
                // One reader cannot keep more than its own rows, so only a lack of memory ends it.
                let pinned = rows.pinned_bytes();
                let allowed = rows.held_bytes().saturating_mul(2).max(scaled(SPARE_BYTES));
                if pinned > scaled(FREE_BYTES) && (pinned > allowed || MemoryUsage::now().is_under_pressure())
                {
                    let text = format!(
                        "slow readers kept {} MiB of rows that have changed since, so the server has released the rest of \
                         the result; read faster, or in ranges of the key",
                        pinned >> 20
                    );
                    return ServerError::new(Class::ResourceExhausted, text);
                }
            }
        }
        std::future::pending().await
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use hstream_query::engine::{Context, KeyedRow, Query, RowSet, SqlError};
    use tokio::time::timeout;

    /// The size of the rows, and the pinned bytes.
    #[derive(Debug)]
    struct Sizes(usize, usize);

    impl RowSnapshot for Sizes {
        fn held_bytes(&self) -> usize {
            self.0
        }

        fn pinned_bytes(&self) -> usize {
            self.1
        }

        fn page(&self, _: &[u8], _: usize) -> Vec<KeyedRow> {
            unreachable!()
        }

        fn select(&self, _: &Query, _: &Context, _: usize) -> Result<Box<dyn RowSet>, SqlError> {
            unreachable!()
        }
    }

    #[tokio::test(start_paused = true)]
    async fn readers_end_once_they_keep_several_versions_of_a_large_table() {
        for (held, pinned, ends) in [
            (1, 1000, false),
            (40 << 20, 120 << 20, false),
            (1 << 30, 1 << 30, false),
            (1 << 30, 3 << 30, true),
        ] {
            let rows: Arc<dyn RowSnapshot> = Arc::new(Sizes(held, pinned));
            assert_eq!(timeout(10 * CHECK_INTERVAL, Pins::of([&rows]).exceeded()).await.is_ok(), ends);
        }
    }
}
