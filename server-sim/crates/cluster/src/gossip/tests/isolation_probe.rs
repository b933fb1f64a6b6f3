//! Tests of the isolation probe while the store is unavailable.

use super::*;
use crate::ownership::SessionStart;
use hstream_store::disk::FaultDisk;
use hstream_store::embedded::{EmbeddedOptions, EmbeddedStore};
use hstream_store::failpoints::{Call, FailpointStore, When};

#[tokio::test]
async fn session_survives_a_silent_store_while_a_peer_answers() {
    let store = EmbeddedStore::open(Arc::new(FaultDisk::new()), EmbeddedOptions::default()).await.unwrap();
    let meta = FailpointStore::over(store.meta());
    let start =
        |meta, id| SessionStart { meta, node: NodeId(id), address: id.to_string(), lease: HANG_TIMEOUT * 3 };
    let session = Arc::new(Session::begin(start(meta.clone(), 1)).await.unwrap());
    // No regular gossip happens during this test.
    let rare = GossipSettings {
        probe_interval: HANG_TIMEOUT * 3,
        gossip_interval: HANG_TIMEOUT * 3,
        ..Default::default()
    };
    let one = Spec { settings: rare.clone(), session: session.clone(), ..Spec::new(1, &[]) };
    let one = TestNode::join(&one).await.unwrap();
    let two = TestNode::join(&Spec { settings: rare, ..Spec::new(2, &[one.address]) }).await.unwrap();
    one.until("node 2 is there", |members| members.get(NodeId(2)).is_some()).await;

    let _silent = meta.stop(When::Before, Call::Put, "lease/");
    let over = session.term().over().clone();
    let isolated = Duration::from_secs(6);
    assert!(tokio::time::timeout(isolated, over.cancelled()).await.is_err(), "node 2 answers");
    drop(two);
    tokio::time::timeout(HANG_TIMEOUT, over.cancelled()).await.expect("no node responds any more");
}
