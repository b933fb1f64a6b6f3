//! Lists the findings of a cluster, and the use of its store by owner.

use super::storage::{StreamHolder, holder};
use crate::{
    client::Client,
    cluster::Target,
    error::Result,
    retry::Operation,
    value::{Count, IntoValue, Shape, Value, described},
};
use hstreamdb_proto::management as wire;
use std::time::Duration;

described! {
    /// A condition that needs an operator.
    #[derive(Debug, Clone, PartialEq, Eq)]
    #[non_exhaustive]
    pub struct Finding {
        /// A stable name, such as "store_full". Later servers may add others.
        pub code: String,
        /// One of "critical", "error" and "warning".
        pub severity: String,
        /// The type of the subject, such as "store", "node", "stream", "subscription" or "view".
        pub subject_kind: String,
        /// Name of the subject. It is empty for the cluster and the store, and if the token may not see it.
        pub subject: String,
        /// The condition, as text for people.
        pub text: String,
        /// What to do, and what is lost by it.
        pub remedy: String,
        /// A shell command for the first step of the remedy.
        pub command: Option<String>,
        /// Number of affected records.
        pub records: Option<u64> as OptionalCount,
        /// The affected space in the store, with all replicas.
        pub bytes: Option<u64> as OptionalCount,
    }
}

described! {
    /// The use of the store. All sizes include the replicas.
    #[derive(Debug, Clone, PartialEq, Eq)]
    #[non_exhaustive]
    pub struct StorageUsage {
        /// Size of the log; on NATS, that of the whole account.
        pub used_bytes: u64 as Count,
        /// The space that is left for records, if the store has a known limit.
        pub free_bytes: Option<u64> as OptionalCount,
        /// The largest 1,000 owners that the token may see, the largest first.
        pub owners: Vec<StorageOwner>,
        /// Metadata, overhead, space that is not reclaimed yet, and owners that are not listed.
        pub other_bytes: u64 as Count,
        /// Whether a size is an estimate, or could not be measured in time.
        pub is_estimate: bool,
    }
}

described! {
    /// An object with its streams and hidden logs.
    #[derive(Debug, Clone, PartialEq, Eq)]
    #[non_exhaustive]
    pub struct StorageOwner {
        /// One of "stream", "queue", "subscription", "table", "view", "query" and "connector". Later servers may add
        /// others.
        pub kind: String,
        /// Name of the object.
        pub name: String,
        /// Size of all its parts.
        pub bytes: u64 as Count,
        /// Its streams and hidden logs, the largest first.
        pub parts: Vec<StoragePart>,
    }
}

described! {
    /// A stream or a hidden log.
    #[derive(Debug, Clone, PartialEq, Eq)]
    #[non_exhaustive]
    pub struct StoragePart {
        /// Its purpose, such as "records", "journal" or "change_log".
        pub role: String,
        /// Name of the stream. A hidden log has none.
        pub stream: Option<String>,
        /// Its size.
        pub bytes: u64 as Count,
        /// Number of its replicas.
        pub replicas: u32,
        /// Size of the records that at least one holder has not processed.
        pub held_bytes: u64 as Count,
        /// The largest 10 holders, the largest first.
        pub holders: Vec<StreamHolder>,
    }
}

/// A [`Count`] that can be missing.
struct OptionalCount(Option<Count>);

impl From<Option<u64>> for OptionalCount {
    fn from(number: Option<u64>) -> Self {
        OptionalCount(number.map(Count::from))
    }
}

impl IntoValue for OptionalCount {
    const SHAPE: Shape = <Option<Count> as IntoValue>::SHAPE;

    fn into_value(self) -> Value {
        self.0.into_value()
    }
}

impl Client {
    /// Lists the conditions of the whole cluster that need an operator, the most severe first.
    ///
    /// # Errors
    /// `Unimplemented` if the server lacks the call.
    pub async fn list_findings(&self) -> Result<Vec<Finding>> {
        let request = wire::ListFindingsRequest {};
        // The server waits for each check that a failed store or node does not answer.
        let operation = Operation::read("list findings").with_min_timeout(Duration::from_secs(15));
        let listed = self.manage(operation, None, Target::Any, request).await?;
        let findings = listed.findings.into_iter().map(|found| {
            let wire::Finding {
                code,
                severity,
                subject_kind,
                subject,
                text,
                remedy,
                command,
                records,
                bytes,
            } = found;
            Finding { code, severity, subject_kind, subject, text, remedy, command, records, bytes }
        });
        Ok(findings.collect())
    }

    /// Internal, for the command line: begins a full check of the store for damage.
    #[doc(hidden)]
    pub async fn start_scrub(&self) -> Result<()> {
        self.manage(Operation::repeatable("start scrub"), None, Target::Any, wire::StartScrubRequest {}).await
    }

    /// Internal, for the command line: returns the progress and the result of that check.
    #[doc(hidden)]
    pub async fn scrub_status(&self) -> Result<wire::ScrubStatus> {
        self.manage(Operation::read("get scrub status"), None, Target::Any, wire::GetScrubStatusRequest {})
            .await
    }

    /// Lists the use of the store by stream, queue, table, view, query and connector, or by the owners with `name`.
    ///
    /// # Errors
    /// `Unimplemented` if the server lacks the call.
    pub async fn storage_usage(&self, name: Option<&str>) -> Result<StorageUsage> {
        let request = wire::GetStorageUsageRequest { name: name.map(str::to_owned) };
        let wire::StorageUsage { used_bytes, free_bytes, owners, other_bytes, is_estimate } =
            self.manage(Operation::read("get storage usage"), None, Target::Any, request).await?;
        let part = |wire::StoragePart { role, stream_name: stream, bytes, replicas, held_bytes, holders }| {
            let holders = holders.into_iter().map(holder).collect();
            StoragePart { role, stream, bytes, replicas, held_bytes, holders }
        };
        let owner = |wire::StorageOwner { kind, name, bytes, parts }| StorageOwner {
            kind,
            name,
            bytes,
            parts: parts.into_iter().map(part).collect(),
        };
        let owners = owners.into_iter().map(owner).collect();
        Ok(StorageUsage { used_bytes, free_bytes, owners, other_bytes, is_estimate })
    }
}
