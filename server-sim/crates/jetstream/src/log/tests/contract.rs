//! Runs the `LogStore` contract tests against the JetStream log.

use super::*;
use hstream_store::contract;
use hstream_store::contract::Subject;

async fn fresh() -> Subject {
    let mut world = World::on(Nats::shared().expect("a server")).await;
    let clock = Arc::new(AtomicU64::new(1));
    let now = Arc::clone(&clock);
    world.settings.clock = Arc::new(move || now.load(Ordering::Relaxed));
    let log = world.node().await;
    Subject { log, clock, _keep: Box::new(world) }
}

contract!(fresh);
