//! Observers that detect overlapping subscription owners and checkpoints that move backwards.

use super::stream::SETTLE_TIMEOUT;
use anyhow::{Context as _, Result, bail, ensure};
use hstreamdb::{Client, Consumer, ConsumerEvent};
use hstreamdb_proto::api::{LookupSubscriptionRequest, h_stream_api_client::HStreamApiClient};
use std::{
    collections::HashMap,
    net::SocketAddr,
    sync::{Arc, Mutex, PoisonError},
    time::{Duration, Instant},
};
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

/// Name of the witness subscription.
pub(super) const NAME: &str = "witness";
/// The server's default lease: how long a node may serve its resources without renewing.
pub(super) const LEASE: Duration = Duration::from_secs(3);
/// The default lease with a replicated store.
pub(super) const LEASE_OVER_STORE: Duration = Duration::from_secs(10);
/// Number of witness consumers. When the subscription moves, one of them may still be served by the old owner.
const CONSUMERS: usize = 2;
/// Interval between checkpoint samples.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Returns the number of the node that owns the subscription.
pub(super) async fn owner_of(address: SocketAddr, subscription: &str) -> Result<u32> {
    let mut node = HStreamApiClient::connect(format!("http://{address}")).await?;
    let request = LookupSubscriptionRequest { subscription_id: subscription.to_owned() };
    let answer = node.lookup_subscription(request).await?.into_inner();
    Ok(answer.server_node.context("the lookup returned no owner")?.id)
}

/// The deliveries of one node in one session.
#[derive(Debug, Clone)]
struct Served {
    node: String,
    first: Instant,
    last: Instant,
    /// Earlier periods of delivery. Each ended with a gap longer than a lease, during which another node could take
    /// over.
    earlier: Vec<(Instant, Instant)>,
}

impl Served {
    fn new(node: String, now: Instant) -> Served {
        Served { node, first: now, last: now, earlier: Vec::new() }
    }

    /// Records a delivery. A long gap starts a new period, because a frozen node may send buffered data when it
    /// resumes.
    fn note(&mut self, now: Instant, lease: Duration) {
        if now.duration_since(self.last) > lease {
            self.earlier.push((self.first, self.last));
            self.first = now;
        }
        self.last = now;
    }

    fn times(&self) -> impl Iterator<Item = (Instant, Instant)> {
        self.earlier.iter().copied().chain([(self.first, self.last)])
    }

    fn began(&self) -> Instant {
        self.earlier.first().map_or(self.first, |(first, _)| *first)
    }
}

/// Two consumers of one subscription that record which node served them.
pub(super) struct Witness {
    client: Client,
    lease: Duration,
    served: Arc<Mutex<Vec<Served>>>,
    ended: CancellationToken,
    tasks: Vec<JoinHandle<Result<()>>>,
}

impl Witness {
    pub(super) async fn start(url: &str, subscription: &str, lease: Duration) -> Result<Witness> {
        let client = Client::connect(url).await?;
        let served = Arc::<Mutex<Vec<Served>>>::default();
        let ended = CancellationToken::new();
        let mut tasks = Vec::new();
        for _ in 0..CONSUMERS {
            let node = Arc::<Mutex<Option<(String, u64)>>>::default();
            let now = node.clone();
            let consumer = client.consumer(subscription).on_event(move |event| {
                if let ConsumerEvent::Connected { node, .. } = event {
                    let mut now = now.lock().unwrap_or_else(PoisonError::into_inner);
                    let session = now.as_ref().map_or(0, |(_, session)| session + 1);
                    *now = Some((node.clone(), session));
                }
            });
            let consumer = consumer.start().await?;
            let task = follow(consumer, node, served.clone(), lease, ended.clone());
            tasks.push(tokio::spawn(task));
        }
        Ok(Witness { client, lease, served, ended, tasks })
    }

    /// Returns how often the subscription moved, and the longest time in which two nodes served it. That time must not
    /// exceed a lease.
    pub(super) async fn end(self) -> Result<(usize, Duration)> {
        self.ended.cancel();
        for task in self.tasks {
            task.await??;
        }
        self.client.close(SETTLE_TIMEOUT).await?;
        let mut served = self.served.lock().unwrap_or_else(PoisonError::into_inner).clone();
        served.sort_by_key(Served::began);
        let moves = served.windows(2).filter(|pair| pair[0].node != pair[1].node).count();
        let overlap = longest_overlap(&served);
        ensure!(
            overlap <= self.lease,
            "two nodes served one subscription for {overlap:.1?}, a lease is {:?}:\n{}",
            self.lease,
            describe(&served)
        );
        Ok((moves, overlap))
    }
}

async fn follow(
    consumer: Consumer,
    node: Arc<Mutex<Option<(String, u64)>>>,
    served: Arc<Mutex<Vec<Served>>>,
    lease: Duration,
    ended: CancellationToken,
) -> Result<()> {
    let mut current: Option<(u64, usize)> = None;
    loop {
        let batch = tokio::select! {
            batch = consumer.next_batch() => batch?,
            () = ended.cancelled() => break,
        };
        let Some(batch) = batch else { break };
        consumer.ack_batch(&batch)?;
        let Some((node, session)) = node.lock().unwrap_or_else(PoisonError::into_inner).clone() else {
            continue;
        };
        let mut served = served.lock().unwrap_or_else(PoisonError::into_inner);
        let now = Instant::now();
        match current.filter(|(of, _)| *of == session).and_then(|(_, index)| served.get_mut(index)) {
            Some(served) => served.note(now, lease),
            None => {
                current = Some((session, served.len()));
                served.push(Served::new(node, now));
            }
        }
    }
    consumer.stop(SETTLE_TIMEOUT).await?;
    Ok(())
}

/// Returns the longest overlap between the delivery periods of two different nodes.
fn longest_overlap(served: &[Served]) -> Duration {
    let mut longest = Duration::ZERO;
    for (index, one) in served.iter().enumerate() {
        for other in served.iter().skip(index + 1).filter(|other| other.node != one.node) {
            for (first, last) in one.times() {
                let both = |(from, until): (Instant, Instant)| {
                    last.min(until).saturating_duration_since(first.max(from))
                };
                longest = other.times().map(both).fold(longest, Duration::max);
            }
        }
    }
    longest
}

/// Describes each session on one line. Times are relative to the first delivery.
fn describe(served: &[Served]) -> String {
    let Some(base) = served.iter().map(Served::began).min() else { return String::new() };
    let since = |time: Instant| time.duration_since(base).as_secs_f64();
    let line = |served: &Served| {
        let times: Vec<String> =
            served.times().map(|(first, last)| format!("{:.1}-{:.1}s", since(first), since(last))).collect();
        format!("{}: {}", served.node, times.join(", "))
    };
    served.iter().map(line).collect::<Vec<_>>().join("\n")
}

/// Continuously samples the checkpoints of subscriptions.
pub(super) struct Checkpoints {
    ended: CancellationToken,
    task: JoinHandle<Result<usize>>,
}

impl Checkpoints {
    pub(super) fn watch(client: Client, subscriptions: Vec<String>) -> Checkpoints {
        let ended = CancellationToken::new();
        let task = tokio::spawn(look(client, subscriptions, ended.clone()));
        Checkpoints { ended, task }
    }

    /// Stops sampling and returns the number of samples.
    pub(super) async fn end(self) -> Result<usize> {
        self.ended.cancel();
        self.task.await?
    }
}

async fn look(client: Client, subscriptions: Vec<String>, ended: CancellationToken) -> Result<usize> {
    let begun = Instant::now();
    let mut known: HashMap<(usize, u64), u64> = HashMap::new();
    let mut looks = 0;
    while !ended.is_cancelled() {
        for (number, id) in subscriptions.iter().enumerate() {
            // The call may fail while the owner is down.
            let Ok((_, checkpoints)) = client.get_subscription(id).await else { continue };
            looks += 1;
            for (shard, batch) in checkpoints {
                let before = known.insert((number, shard), batch).unwrap_or(0);
                if before > batch {
                    let owner = client.lookup_subscription(id).await;
                    let owner = owner.map_or_else(|error| error.to_string(), |node| node.address.to_string());
                    bail!(
                        "the checkpoint of {id} went back from {before} to {batch} on shard {shard}, {:.1?} after the \
                         watch began; its owner is now: {owner}",
                        begun.elapsed()
                    );
                }
            }
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Ok(looks)
}

#[cfg(test)]
mod tests {
    use super::*;

    const LEASE: Duration = Duration::from_secs(3);

    /// A session with a delivery in each of these seconds.
    fn served(node: &str, seconds: impl IntoIterator<Item = u64>, base: Instant) -> Served {
        let mut times = seconds.into_iter().map(|second| base + Duration::from_secs(second));
        let mut served = Served::new(node.into(), times.next().unwrap());
        times.for_each(|now| served.note(now, LEASE));
        served
    }

    #[test]
    fn overlap_is_the_time_in_which_two_nodes_both_serve() {
        let base = Instant::now();
        let apart = [served("a", 0..=5, base), served("b", 6..=9, base), served("a", 10..=12, base)];
        assert_eq!(longest_overlap(&apart), Duration::ZERO);
        let same = [served("a", 0..=5, base), served("a", 1..=9, base)];
        assert_eq!(longest_overlap(&same), Duration::ZERO, "two consumers of one owner");
        let both = [served("a", 0..=5, base), served("b", 3..=9, base), served("b", 4..=12, base)];
        assert_eq!(longest_overlap(&both), Duration::from_secs(2));
    }

    #[test]
    fn frozen_node_overlaps_only_after_it_resumes_serving() {
        let base = Instant::now();
        let other = served("b", 5..=30, base);
        let late = served("a", [0, 1, 20], base);
        assert_eq!(longest_overlap(&[late, other.clone()]), Duration::ZERO);
        let going_on = served("a", [0, 1].into_iter().chain(20..=24), base);
        assert_eq!(longest_overlap(&[going_on, other]), Duration::from_secs(4));
    }
}
