//! Reports the size of streams, their holders, and the records that readers have lost.

use crate::{
    client::Client,
    cluster::Target,
    error::Result,
    record::RecordId,
    retry::Operation,
    value::{Count, described},
    warning::warn,
};
use hstreamdb_proto::management as wire;

described! {
    /// The size of a stream, and the readers that hold its records.
    #[derive(Debug, Clone, PartialEq, Eq)]
    #[non_exhaustive]
    pub struct StreamStorage {
        /// Size of the readable records as they were appended, after compression, for one replica.
        pub bytes: u64 as Count,
        /// Number of readable records.
        pub records: u64 as Count,
        /// Whether the size and the number of records are estimates.
        pub is_estimate: bool,
        /// Size limit in bytes. 0 is unlimited.
        pub retention_bytes: u64 as Count,
        /// The readers that hold the records until they have processed them.
        pub holders: Vec<StreamHolder>,
        /// Size of the records that at least one holder has not processed.
        pub held_bytes: u64 as Count,
        /// The amount by which the held records exceed the size limit.
        pub held_bytes_above_limit: u64 as Count,
        /// On NATS, the time by which held records from before the stream's first hold still expire, in milliseconds
        /// since the Unix epoch.
        pub earlier_records_expire_ms: Option<i64>,
        /// An explanation for the user, if the holds do not protect all records yet.
        pub notice: Option<String>,
        /// Time for which the stream remembers an idempotency key, in seconds.
        pub idempotency_window_secs: Option<u32>,
    }
}

described! {
    /// A reader that holds a stream's records.
    #[derive(Debug, Clone, PartialEq, Eq)]
    #[non_exhaustive]
    pub struct StreamHolder {
        /// One of "subscription", "table", "view", "query" and "connector". Later servers may add others.
        pub kind: String,
        /// Name of the reader, if the token may see it.
        pub name: Option<String>,
        /// Number of records that the reader has not durably processed.
        pub records: u64 as Count,
        /// Size of the records that it holds: these, and the processed ones after the oldest of them.
        pub bytes: u64 as Count,
        /// Append time of the oldest of them, in milliseconds since the Unix epoch.
        pub oldest_ms: Option<i64>,
        /// A record that is not due yet, if it keeps processed records after it.
        pub scheduled_record: Option<RecordId>,
        /// When that record is due, in milliseconds since the Unix epoch.
        pub scheduled_ms: Option<i64>,
        /// That condition and its remedy, as text for people.
        pub cause: Option<String>,
    }
}

described! {
    /// The readers that have lost records, and the holds that need attention.
    #[derive(Debug, Clone, PartialEq, Eq)]
    #[non_exhaustive]
    pub struct RetentionReport {
        /// The readers that have lost records, in order of kind and name.
        pub losses: Vec<ReaderLoss>,
        /// The streams whose holds exceed the size limit or do not protect all records, in order of their names.
        pub holds: Vec<HoldNotice>,
    }
}

described! {
    /// The records that a reader has lost since it was created.
    #[derive(Debug, Clone, PartialEq, Eq)]
    #[non_exhaustive]
    pub struct ReaderLoss {
        /// One of "subscription", "table", "view", "query" and "connector". Later servers may add others.
        pub kind: String,
        /// Name of the reader.
        pub name: String,
        /// Number of records that retention or a trim has removed before the reader read them.
        pub removed_unread_records: u64 as Count,
        /// Whether the reader may have lost more.
        pub is_lower_bound: bool,
    }
}

described! {
    /// A stream whose holds need attention.
    #[derive(Debug, Clone, PartialEq, Eq)]
    #[non_exhaustive]
    pub struct HoldNotice {
        /// Name of the stream.
        pub stream: String,
        /// The amount by which the held records exceed the size limit.
        pub held_bytes_above_limit: u64 as Count,
        /// The condition, as text for people.
        pub text: String,
    }
}

pub(super) fn holder(holder: wire::StreamHolder) -> StreamHolder {
    let wire::StreamHolder { kind, name, records, bytes, oldest_ms, scheduled } = holder;
    StreamHolder {
        kind,
        name,
        records,
        bytes,
        oldest_ms,
        scheduled_record: scheduled.as_ref().and_then(|hold| hold.record_id).map(RecordId::from),
        scheduled_ms: scheduled.as_ref().map(|hold| hold.due_ms),
        cause: scheduled.map(|hold| hold.text),
    }
}

impl Client {
    /// Returns the size of a stream, its size limit and its holders.
    ///
    /// # Errors
    /// `NotFound`, `InvalidArgument` for a malformed name, `Unimplemented` if the server lacks the call.
    pub async fn stream_storage(&self, name: &str) -> Result<StreamStorage> {
        let request = wire::GetStreamStorageRequest { stream_name: name.to_owned() };
        let storage =
            self.manage(Operation::read("get stream storage"), Some(name), Target::Any, request).await?;
        Ok(StreamStorage {
            bytes: storage.bytes,
            records: storage.records,
            is_estimate: storage.is_estimate,
            retention_bytes: storage.retention_bytes,
            holders: storage.holders.into_iter().map(holder).collect(),
            held_bytes: storage.held_bytes,
            held_bytes_above_limit: storage.held_bytes_above_limit,
            earlier_records_expire_ms: storage.earlier_records_expire_ms,
            notice: storage.notice,
            idempotency_window_secs: storage.idempotency_window_secs,
        })
    }

    /// Lists the subscriptions, tables, views, queries and sinks that have lost records to retention or a trim, and the
    /// streams whose holds need attention.
    ///
    /// # Errors
    /// `Unimplemented` if the server lacks the call.
    pub async fn check_retention(&self) -> Result<RetentionReport> {
        let request = wire::CheckRetentionRequest {};
        let report = self.manage(Operation::read("check retention"), None, Target::Any, request).await?;
        let loss = |wire::ReaderLoss { kind, name, removed_unread_records, is_lower_bound }| ReaderLoss {
            kind,
            name,
            removed_unread_records,
            is_lower_bound,
        };
        let notice = |wire::HoldNotice { stream_name: stream, held_bytes_above_limit, text }| HoldNotice {
            stream,
            held_bytes_above_limit,
            text,
        };
        Ok(RetentionReport {
            losses: report.losses.into_iter().map(loss).collect(),
            holds: report.holds.into_iter().map(notice).collect(),
        })
    }

    /// Warns if the new hold of a subscription does not protect all records yet. The hold is stored, so nothing fails.
    pub(super) async fn warn_of_partial_hold(&self, subscription: &str, stream: &str) {
        if let Ok(StreamStorage { notice: Some(notice), .. }) = self.stream_storage(stream).await {
            warn(&format!("subscription {subscription:?}: {notice}"));
        }
    }
}
