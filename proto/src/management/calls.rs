//! The path and the response of each management call.

use super::messages::*;
use crate::api::Stream;
use prost::Message;

/// The request of a management call.
pub trait ManagementCall: Message + Clone + 'static {
    /// The response.
    type Response: Message + Default + 'static;
    /// The path of the RPC.
    const PATH: &'static str;
}

/// Repeats `RedriveSubscription` until it is complete, and returns the number of records.
///
/// # Errors
/// The first error of `redrive`.
pub async fn redrive_all<E, F: Future<Output = Result<RedriveSubscriptionResponse, E>>>(
    mut redrive: impl FnMut() -> F,
) -> Result<u64, E> {
    let mut total = 0_u64;
    loop {
        let RedriveSubscriptionResponse { records, is_complete } = redrive().await?;
        total = total.saturating_add(records);
        if is_complete {
            return Ok(total);
        }
    }
}

macro_rules! calls {
    ($($rpc:ident($request:ty) -> $response:ty;)*) => {
        $(impl ManagementCall for $request {
            type Response = $response;
            const PATH: &'static str = concat!("/hstream.extension.Extensions/", stringify!($rpc));
        })*
    };
}

calls! {
    GetSubscriptionLag(GetSubscriptionLagRequest) -> SubscriptionLag;
    SeekSubscription(SeekSubscriptionRequest) -> SeekSubscriptionResponse;
    RedriveSubscription(RedriveSubscriptionRequest) -> RedriveSubscriptionResponse;
    GetSubscriptionPolicy(GetSubscriptionPolicyRequest) -> SubscriptionPolicy;
    ListSubscriptionPolicies(ListSubscriptionPoliciesRequest) -> ListSubscriptionPoliciesResponse;
    AlterStream(AlterStreamRequest) -> StreamRetention;
    GetStreamStorage(GetStreamStorageRequest) -> StreamStorage;
    RaiseReplicas(RaiseReplicasRequest) -> ChangedReplicas;
    LowerReplicas(LowerReplicasRequest) -> ChangedReplicas;
    CheckStreams(CheckStreamsRequest) -> CheckStreamsResponse;
    AlterSubscription(AlterSubscriptionRequest) -> SubscriptionSettings;
    GetSubscriptionStatus(GetSubscriptionStatusRequest) -> SubscriptionStatus;
    CreateLimitedStream(CreateLimitedStreamRequest) -> Stream;
    ListProducerNames(ListProducerNamesRequest) -> ListProducerNamesResponse;
    DeleteProducerName(DeleteProducerNameRequest) -> ();
    CheckRetention(CheckRetentionRequest) -> RetentionReport;
    ListFindings(ListFindingsRequest) -> ListFindingsResponse;
    GetStorageUsage(GetStorageUsageRequest) -> StorageUsage;
    GetDueTimes(GetDueTimesRequest) -> GetDueTimesResponse;
    CreateQueue(CreateQueueRequest) -> CreateQueueResponse;
    DeleteQueue(DeleteQueueRequest) -> ();
    GetConnectorHealth(GetConnectorHealthRequest) -> ConnectorHealth;
    CheckConnectors(CheckConnectorsRequest) -> CheckConnectorsResponse;
    ListJobs(ListJobsRequest) -> ListJobsResponse;
    CancelJob(CancelJobRequest) -> CancelJobResponse;
    RetryJob(RetryJobRequest) -> RetryJobResponse;
    GetJob(GetJobRequest) -> GetJobResponse;
    StartScrub(StartScrubRequest) -> ();
    GetScrubStatus(GetScrubStatusRequest) -> ScrubStatus;
}
