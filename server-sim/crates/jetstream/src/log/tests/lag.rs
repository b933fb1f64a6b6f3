//! Tests of lag on a node that started after the appends.

use super::*;
use hstream_store::Lag;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_finds_out_how_much_there_was_before_it_came() {
    let nats = alone();
    let world = World::on(&nats).await;
    let first = world.node().await;
    first.create_shards(&[spec(1), spec(2)]).await.unwrap();
    let mut appended = Vec::new();
    for _ in 0..20 {
        appended.push(first.append(1, batch("x")).await.unwrap());
        first.append(2, batch("of others")).await.unwrap();
    }
    let second = world.node().await;
    let all = Lag { records: 20, oldest_ms: Some(appended[0].time_ms) };
    let found = async |after, lag| {
        eventually("the lag", SOON, || async { (second.lag(1, after) == Ok(lag)).then_some(()) }).await;
    };
    found(0, all).await;
    let (fifth, sixth) = (appended[4], appended[5]);
    let lag = second.lag(1, fifth.lsn).unwrap();
    assert!((14..=16).contains(&lag.records), "{lag:?}");
    assert!(lag.oldest_ms.unwrap().abs_diff(sixth.time_ms) <= appended[19].time_ms - appended[0].time_ms);
    first.append(1, batch("one more")).await.unwrap();
    found(0, Lag { records: 21, ..all }).await;
    assert_eq!(second.lag(1, u64::MAX), Ok(Lag::default()));
}
