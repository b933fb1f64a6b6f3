//! The management calls, without a client.

use hstreamdb_proto::api::SpecialOffset;
use hstreamdb_proto::internal::call_unary;
use hstreamdb_proto::management::{
    AlterStreamRequest, AlterSubscriptionRequest, GetStreamStorageRequest, GetSubscriptionLagRequest,
    GetSubscriptionPolicyRequest, ManagementCall, SeekSubscriptionRequest, ShardLag, StreamRetention,
    SubscriptionPolicy, seek_subscription_request::To,
};
use std::net::SocketAddr;
use tonic::client::Grpc;
use tonic::transport::Endpoint;
use tonic::{Request, Response, Status};

/// Makes one call to the node with this address.
pub async fn manage<C: ManagementCall>(node: SocketAddr, request: C) -> Result<C::Response, Status> {
    let channel = Endpoint::from_shared(format!("http://{node}")).unwrap().connect_lazy();
    call_unary(&mut Grpc::new(channel), C::PATH, Request::new(request)).await.map(Response::into_inner)
}

/// Returns the lag of a subscription in its only shard.
pub async fn shard_lag(node: SocketAddr, id: &str) -> ShardLag {
    let request = GetSubscriptionLagRequest { subscription_id: id.into() };
    let [lag] = manage(node, request).await.unwrap().shards.try_into().unwrap();
    lag
}

/// Moves a subscription to its first record.
pub async fn rewind(node: SocketAddr, id: &str, force: bool) {
    let to = Some(To::SpecialOffset(SpecialOffset::Earliest.into()));
    manage(node, SeekSubscriptionRequest { subscription_id: id.into(), to, force }).await.unwrap();
}

pub async fn policy_of(node: SocketAddr, id: &str) -> SubscriptionPolicy {
    manage(node, GetSubscriptionPolicyRequest { subscription_id: id.into() }).await.unwrap()
}

/// Returns a request that changes no setting yet.
pub fn alteration(id: &str) -> AlterSubscriptionRequest {
    AlterSubscriptionRequest { subscription_id: id.into(), ..Default::default() }
}

pub async fn set_retention(node: SocketAddr, stream: &str, secs: u32) -> StreamRetention {
    let request = AlterStreamRequest {
        stream_name: stream.into(),
        backlog_duration_secs: Some(secs),
        ..Default::default()
    };
    manage(node, request).await.unwrap()
}

/// Sets a retention of one second, which makes the store look for expired records. Returns the number of the others.
pub async fn expire(node: SocketAddr, stream: &str) -> u64 {
    set_retention(node, stream, 1).await;
    manage(node, GetStreamStorageRequest { stream_name: stream.into() }).await.unwrap().records
}
