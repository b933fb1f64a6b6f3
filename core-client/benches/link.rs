//! Runs the test kit's [`Link`] for `make compare ARGS=--network`.
//!
//! `cargo bench -p hstreamdb --bench link -- --serve` prints the link's port, and runs until its input ends. An input
//! line `TARGET_PORT ROUND_TRIP_MS BYTES_PER_SECOND` resets the open connections and sets the conditions of both
//! directions. A rate of 0 means no limit. The answer is the bytes carried so far, as JSON.

use hstream_testkit::{Ending, Flow, Link, LinkStats, Way};
use std::time::Duration;

#[tokio::main]
async fn main() {
    if !std::env::args().any(|argument| argument == "--serve") {
        // A plain `cargo bench` passes no arguments, so there is nothing to run.
        eprintln!("link: give it --serve");
        return;
    }
    // The target comes later, because Kafka must know the link's port before it starts.
    let link = Link::start(0, 0).await.expect("a free port");
    println!("{}", link.port());
    // Blocking is harmless here: the link runs on the runtime's other threads.
    for line in std::io::stdin().lines() {
        let line = line.expect("a line of text");
        let numbers: Vec<u64> = line.split_whitespace().map(|word| word.parse().expect("a number")).collect();
        let &[target_port, round_trip_ms, rate] = numbers.as_slice() else {
            panic!("expected TARGET_PORT ROUND_TRIP_MS BYTES_PER_SECOND, not {line:?}");
        };
        let latency = Duration::from_millis(round_trip_ms) / 2;
        let flow = Flow { latency, bytes_per_second: (rate > 0).then_some(rate), ..Flow::default() };
        link.cut(Ending::Reset);
        link.point_at(target_port.try_into().expect("a port"));
        link.set(Way::ToServer, flow);
        link.set(Way::ToClient, flow);
        let LinkStats { to_server, to_client, .. } = link.stats();
        println!("{{\"to_server\": {to_server}, \"to_client\": {to_client}}}");
    }
}
