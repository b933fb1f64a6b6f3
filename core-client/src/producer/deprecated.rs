//! Deprecated append methods, kept for compatibility.

use super::{Completion, Producer, outcome::seeing, posted::Posted};
use crate::{
    error::{Error, Result},
    record::{RecordBatch, RecordView},
};

impl Producer {
    /// Accepts a batch of records if capacity is available now. Otherwise returns the arguments with the
    /// error.
    ///
    /// # Errors
    /// As for [`append_many`](Self::append_many); `Overloaded` if no capacity is available.
    #[doc(hidden)]
    #[deprecated(note = "use `post`, or `try_append` for each record")]
    #[allow(clippy::result_large_err, reason = "the batch goes back to the caller without a copy")]
    pub fn try_append_many(
        &self,
        batch: RecordBatch,
        done: Completion,
    ) -> Result<(), (Error, RecordBatch, Completion)> {
        self.append_now(&batch, seeing(done)).map(drop).map_err(|(error, done)| (error, batch, done))
    }

    /// Waits until there is capacity for `records` and `bytes`. The capacity is not reserved.
    ///
    /// # Errors
    /// `InvalidArgument` if the amount exceeds the flow-control limits, or `Closed`.
    #[doc(hidden)]
    #[deprecated(note = "use `append` or `append_many`, which wait for room if `when_full` lets them")]
    pub async fn room(&self, records: usize, bytes: usize) -> Result<()> {
        self.wait_for_room(records, bytes).await.map(drop).map_err(|error| self.named(error))
    }

    /// Like [`post`](Self::post), but for borrowed records.
    #[doc(hidden)]
    #[deprecated(note = "use `post`, or `bindings::post_views` for other languages")]
    pub fn post_views(&self, records: &[RecordView<'_>], done: Completion) -> Posted {
        self.post_in_place(records, seeing(done))
    }

    /// Waits until no previously [posted](Self::post) record is waiting for capacity.
    #[doc(hidden)]
    #[deprecated(note = "use `Posted::wait`, or `flush`")]
    pub async fn drain(&self) {
        self.wait_for_posts().await;
    }
}
