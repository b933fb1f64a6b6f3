//! Tests of the search for older nodes at a node's start.

use super::sim_store::SimStore;
use crate::NodeId;
use crate::ownership::lease::LeaseRecord;
use crate::ownership::running_older_node;
use hstream_store::Expect;
use std::time::Duration;
use tokio::time::Instant;

const LEASE: Duration = Duration::from_secs(3);

fn current(session: u64) -> LeaseRecord {
    LeaseRecord::new(session, "there".into(), LEASE, None)
}

fn older(session: u64, change: impl FnOnce(&mut LeaseRecord)) -> LeaseRecord {
    let mut record = current(session);
    record.version = Some("0.9.0".to_owned());
    change(&mut record);
    record
}

/// Returns the version of the older node and whether the check has waited, if node 7 writes `next` a second after
/// `first`.
async fn check(first: LeaseRecord, next: LeaseRecord) -> (Option<String>, bool) {
    let store = SimStore::new(0, 1, 2);
    let meta = store.link(0);
    let clock = tokio::spawn(async move {
        for now in (0..).step_by(10) {
            store.step(now);
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    });
    meta.put("lease/7", first.encode().unwrap(), Expect::Any).await.unwrap();
    let began = Instant::now();
    let found = async {
        let older = running_older_node(&*meta, NodeId(1), LEASE).await.unwrap();
        (older.map(|older| older.version), began.elapsed() >= LEASE / 2)
    };
    let write = async {
        tokio::time::sleep(LEASE / 3).await;
        meta.put("lease/7", next.encode().unwrap(), Expect::Any).await.unwrap();
    };
    let (found, ()) = tokio::join!(found, write);
    clock.abort();
    found
}

#[tokio::test(start_paused = true)]
async fn only_an_older_node_that_renews_its_lease_is_found() {
    let at = |beat| older(5, |record| record.beat = beat);
    let unversioned = |beat| older(5, |record| (record.beat, record.version) = (beat, None));
    let preceding =
        |beat| older(5, |record| (record.beat, record.version) = (beat, Some("1.0.0".to_owned())));
    let released = || older(5, |record| record.released = true);
    for (case, first, next, version, waits) in [
        ("running", at(0), at(1), Some("0.9.0"), true),
        ("without a version", unversioned(0), unversioned(1), Some("0.7.0 or earlier"), true),
        ("killed", at(0), at(0), None, true),
        ("stopped", released(), released(), None, false),
        ("stopping", at(0), released(), None, true),
        ("upgraded meanwhile", at(0), current(6), None, true),
        ("preceding", preceding(0), preceding(1), None, false),
        ("current", current(6), current(7), None, false),
    ] {
        assert_eq!(check(first, next).await, (version.map(str::to_owned), waits), "{case}");
    }
}
