//! REST endpoints for the list of findings and the use of the store. The console shows the same responses.

use super::calls::Calls;
use super::input::QueryParams;
use crate::http::context::HttpContext;
use crate::http::problem::Problem;
use axum::Json;
use hstreamdb_proto::management as wire;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

pub(super) fn routes() -> OpenApiRouter<HttpContext> {
    OpenApiRouter::new().routes(routes!(list_findings)).routes(routes!(storage_usage))
}

/// The findings of the whole cluster that the token may see.
#[derive(Debug, Serialize, ToSchema)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub(in crate::http) struct Findings {
    /// The most severe first.
    findings: Vec<Finding>,
}

/// A condition that needs an operator.
#[derive(Debug, Serialize, ToSchema)]
#[cfg_attr(test, derive(ts_rs::TS))]
struct Finding {
    /// A stable name, such as `store_full`. Later releases may add others.
    code: String,
    /// `critical`, `error` or `warning`.
    severity: String,
    /// `cluster`, `store`, `node`, `peer`, `stream`, `subscription`, `table`, `view`, `query` or `connector`.
    subject_kind: String,
    /// Empty for the cluster and the store, and if the token may not see the subject.
    subject: String,
    /// The condition, as text for people.
    text: String,
    /// What to do, and what is lost by it.
    remedy: String,
    /// A shell command for the first step of the remedy.
    command: Option<String>,
    /// The number of affected records.
    records: Option<u64>,
    /// The affected space in the store, with all replicas.
    bytes: Option<u64>,
}

/// Lists the conditions that need an operator, each with a remedy.
#[utoipa::path(get, path = "/v1/findings", tag = "Cluster", responses((status = OK, body = Findings)))]
async fn list_findings(calls: Calls) -> Result<Json<Findings>, Problem> {
    let listed = calls.manage(wire::ListFindingsRequest {}).await?.findings.into_iter().map(|found| {
        let wire::Finding { code, severity, subject_kind, subject, text, remedy, command, records, bytes } =
            found;
        Finding { code, severity, subject_kind, subject, text, remedy, command, records, bytes }
    });
    Ok(Json(Findings { findings: listed.collect() }))
}

#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
struct UsageParams {
    /// Only the owners with this name.
    name: Option<String>,
}

/// The use of the store. All sizes include the replicas.
#[derive(Debug, Serialize, ToSchema)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub(in crate::http) struct StorageUsage {
    /// The size of the log; on NATS, that of the whole account.
    used_bytes: u64,
    /// The space that is left for records. Null without a known limit.
    free_bytes: Option<u64>,
    /// The largest 1,000 owners that the token may see, the largest first.
    owners: Vec<StorageOwner>,
    /// Metadata, overhead, space that is not reclaimed yet, and owners that are not listed.
    other_bytes: u64,
    /// Whether a size is an estimate, or could not be measured in time.
    is_estimate: bool,
}

/// An object with its streams and hidden logs.
#[derive(Debug, Serialize, ToSchema)]
#[cfg_attr(test, derive(ts_rs::TS))]
struct StorageOwner {
    /// `stream`, `queue`, `subscription`, `table`, `view`, `query` or `connector`. Later releases may add others.
    kind: String,
    name: String,
    bytes: u64,
    parts: Vec<StoragePart>,
}

/// A stream or a hidden log.
#[derive(Debug, Serialize, ToSchema)]
#[cfg_attr(test, derive(ts_rs::TS))]
struct StoragePart {
    /// Its purpose, such as `records`, `journal` or `change_log`.
    role: String,
    /// Null for a hidden log.
    stream_name: Option<String>,
    bytes: u64,
    replicas: u32,
    /// Size of the records that at least one holder has not processed.
    held_bytes: u64,
    /// The largest 10 holders.
    holders: Vec<PartHolder>,
}

/// A reader that holds records.
#[derive(Debug, Serialize, ToSchema)]
#[cfg_attr(test, derive(ts_rs::TS))]
struct PartHolder {
    /// `subscription`, `table`, `view`, `query` or `connector`.
    kind: String,
    /// Null if the token may not see the reader.
    name: Option<String>,
    /// Records that the reader has not durably processed.
    records: u64,
    /// Size of the records that it holds.
    bytes: u64,
}

/// Lists the use of the store by stream, queue, table, view, query and connector.
#[utoipa::path(get, path = "/v1/storage", tag = "Cluster", params(UsageParams),
    responses((status = OK, body = StorageUsage)))]
async fn storage_usage(
    calls: Calls,
    QueryParams(UsageParams { name }): QueryParams<UsageParams>,
) -> Result<Json<StorageUsage>, Problem> {
    let wire::StorageUsage { used_bytes, free_bytes, owners, other_bytes, is_estimate } =
        calls.manage(wire::GetStorageUsageRequest { name }).await?;
    let holder =
        |wire::StreamHolder { kind, name, records, bytes, .. }| PartHolder { kind, name, records, bytes };
    let part = |wire::StoragePart { role, stream_name, bytes, replicas, held_bytes, holders }| {
        let holders = holders.into_iter().map(holder).collect();
        StoragePart { role, stream_name, bytes, replicas, held_bytes, holders }
    };
    let owner = |wire::StorageOwner { kind, name, bytes, parts }| StorageOwner {
        kind,
        name,
        bytes,
        parts: parts.into_iter().map(part).collect(),
    };
    let owners = owners.into_iter().map(owner).collect();
    Ok(Json(StorageUsage { used_bytes, free_bytes, owners, other_bytes, is_estimate }))
}
