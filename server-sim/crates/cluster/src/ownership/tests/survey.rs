//! Tests of the search for older nodes at a node's start.

use super::sim_store::SimStore;
use crate::NodeId;
use crate::ownership::lease::LeaseRecord;
use crate::ownership::running_older_node;
use hstream_store::Expect;
use serde_json::{Value, json};
use std::time::Duration;
use tokio::time::Instant;

const LEASE: Duration = Duration::from_secs(3);

fn current(session: u64) -> LeaseRecord {
    LeaseRecord::new(session, "there".into(), LEASE, None)
}

fn unversioned(session: u64, change: impl FnOnce(&mut LeaseRecord)) -> LeaseRecord {
    let mut record = current(session);
    record.version = None;
    change(&mut record);
    record
}

/// Returns the version of the older node and whether the check has waited, if node 7 writes `next` a second after
/// `first`.
async fn check(entry: &Value, first: LeaseRecord, next: LeaseRecord) -> (Option<String>, bool) {
    let store = SimStore::new(0, 1, 2);
    let meta = store.link(0);
    let clock = tokio::spawn(async move {
        for now in (0..).step_by(10) {
            store.step(now);
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    });
    meta.put("query/node/7", entry.to_string().into(), Expect::Any).await.unwrap();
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
    let (of_0_6, of_0_7) = (json!({"session": 5}), json!({"session": 5, "shared_subscriptions": true}));
    let at = |session, beat| unversioned(session, |record| record.beat = beat);
    let keyless = |beat| unversioned(6, |record| (record.beat, record.call_key) = (beat, None));
    let released = || unversioned(5, |record| record.released = true);
    for (case, entry, first, next, version, waits) in [
        ("running", &of_0_6, at(5, 0), at(5, 1), Some("0.6.0"), true),
        ("without capabilities", &of_0_7, keyless(0), keyless(1), Some("0.6.0 or earlier"), true),
        ("killed", &of_0_6, at(5, 0), at(5, 0), None, true),
        ("stopped", &of_0_6, released(), released(), None, false),
        ("stopping", &of_0_6, at(5, 0), released(), None, true),
        ("upgraded meanwhile", &of_0_6, at(5, 0), current(6), None, true),
        ("starting as 0.7", &of_0_6, at(6, 0), at(6, 1), Some("0.7.0 or earlier"), true),
        ("0.7", &of_0_7, at(5, 0), at(5, 1), Some("0.7.0"), true),
        ("current", &of_0_7, current(6), current(7), None, false),
    ] {
        assert_eq!(check(entry, first, next).await, (version.map(str::to_owned), waits), "{case}");
    }
}
