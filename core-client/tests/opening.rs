//! Tests of calls, of handles that are opened, and of a client that is closed, while the server is down.

use crate::node_under_test::{TestNode, client_builder};
use futures::{FutureExt as _, future::join_all};
use hstream_testkit::simulated_test;
use hstreamdb::{Client, ErrorKind, QueueOptions, Record, Result, bindings::upstream_client};
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// Returns a stopped node, the shard of its stream, and a client.
async fn stopped() -> (TestNode, u64, Client) {
    let mut node = TestNode::start().await;
    let shard = node.stream("s", 1).await[0];
    let builder = client_builder().url(format!("hstream://{}", node.address()));
    let client = builder.await.unwrap();
    node.stop().await;
    (node, shard, client)
}

/// Opens each kind of handle, and returns the outcomes with their times in seconds.
async fn open_all(client: &Client, shard: u64) -> Vec<(Result<(), ErrorKind>, u64)> {
    let began = Instant::now();
    let openings = [
        client.producer("s").build().map(|opened| opened.map(drop)).boxed(),
        client.producer("s").name("importer").build().map(|opened| opened.map(drop)).boxed(),
        client.stream_reader("s").open().map(|opened| opened.map(drop)).boxed(),
        client.polled_reader("s", shard).open().map(|opened| opened.map(drop)).boxed(),
    ];
    let timed = |opened: Result<()>| (opened.map_err(|error| error.kind()), began.elapsed().as_secs());
    join_all(openings.map(|opening| opening.map(timed))).await
}

#[simulated_test]
async fn opening_outlasts_a_restart_except_for_an_upstream_api() {
    for (is_upstream_api, expected) in [(false, Ok(())), (true, Err(ErrorKind::Unavailable))] {
        let (mut node, shard, shared) = stopped().await;
        let client = if is_upstream_api { upstream_client(&shared) } else { shared };
        let restart = async {
            sleep(Duration::from_secs(20)).await;
            node.start_again().await;
        };
        let (outcomes, ()) = tokio::join!(open_all(&client, shard), restart);
        assert!(outcomes.iter().all(|(outcome, _)| *outcome == expected), "{outcomes:?}");
        assert_eq!(client.producer("missing").await.unwrap_err().kind(), ErrorKind::NotFound);
    }
}

#[simulated_test]
async fn a_call_outlasts_a_restart_until_its_deadline_except_for_an_upstream_api() {
    let failed = Err(ErrorKind::Unavailable);
    for (is_upstream_api, outage, expected, seconds) in
        [(false, 20, Ok(()), 20..=25), (false, 130, failed, 25..=120), (true, 20, failed, 0..=2)]
    {
        let (mut node, _, shared) = stopped().await;
        let client = if is_upstream_api { upstream_client(&shared) } else { shared };
        let calls = [
            client.list_streams().map(|outcome| outcome.map(drop)).boxed(),
            client.create_queue("q", QueueOptions::new()).map(|outcome| outcome.map(drop)).boxed(),
            client.execute("SELECT * FROM s", ()).map(|outcome| outcome.map(drop)).boxed(),
            client.execute("INSERT INTO s (n) VALUES (1)", ()).map(|outcome| outcome.map(drop)).boxed(),
        ];
        let began = Instant::now();
        let timed = |outcome: Result<()>| (outcome.map_err(|error| error.kind()), began.elapsed().as_secs());
        let restart = async {
            sleep(Duration::from_secs(outage)).await;
            node.start_again().await;
        };
        let (outcomes, ()) = tokio::join!(join_all(calls.map(|call| call.map(timed))), restart);
        assert!(
            outcomes.iter().all(|(outcome, at)| *outcome == expected && seconds.contains(at)),
            "{outcomes:?}"
        );
    }
}

#[simulated_test]
async fn opening_ends_at_the_limit_of_its_handle() {
    let (_node, shard, client) = stopped().await;
    for ((outcome, seconds), limit) in open_all(&client, shard).await.into_iter().zip([120, 120, 60, 60]) {
        assert_eq!(outcome, Err(ErrorKind::Unavailable));
        assert!((limit - 6..=limit).contains(&seconds), "{seconds} s instead of {limit} s");
    }
}

#[simulated_test]
async fn a_close_waits_for_first_appends_and_reports_those_that_it_abandons() {
    for (timeout, is_stored) in [(60, true), (5, false)] {
        let (mut node, _, client) = stopped().await;
        let appends = join_all((0..20).map(|number| client.append("s", Record::raw(number.to_string()))));
        let close = async { client.close(Duration::from_secs(timeout)).await };
        let restart = async {
            sleep(Duration::from_secs(20)).await;
            node.start_again().await;
        };
        let (appended, closed, ()) = tokio::join!(biased; appends, close, restart);
        if is_stored {
            closed.unwrap();
            assert!(appended.into_iter().map(Result::unwrap).is_sorted());
        } else {
            assert_eq!(closed.unwrap_err().kind(), ErrorKind::Timeout);
            assert!(appended.into_iter().all(|id| id.unwrap_err().kind() == ErrorKind::Closed));
        }
    }
}
