//! Forwards one connection through a link.

use super::bottleneck::Bottlenecks;
use super::conditions::{Conditions, Ending, Flow, Way};
use super::stats::Counters;
use crate::net::Stream;
use bytes::{Buf as _, Bytes};
use rand::{Rng as _, SeedableRng as _, rngs::StdRng};
use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering},
};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _, ReadHalf, WriteHalf, split},
    sync::{mpsc, watch},
    time::{Instant, sleep_until},
};

/// Maximum number of bytes per socket read.
const MAX_CHUNK_BYTES: usize = 64 * 1024;

/// A chunk and its arrival time.
type DelayedChunk = (Instant, Bytes);

/// A connection that the link has accepted.
pub(super) struct Accepted {
    pub(super) client: Stream,
    /// The connection to the server. With `None`, the link connects to its target.
    pub(super) server: Option<Stream>,
    /// Its position among the link's connections.
    pub(super) number: u64,
    /// The number of earlier cuts, which do not affect it.
    pub(super) cuts: u64,
    /// Seeds the jitter.
    pub(super) seed: u64,
    pub(super) bottlenecks: Arc<Bottlenecks>,
}

/// Forwards a connection until it ends.
pub(super) async fn carry(
    accepted: Accepted,
    conditions: watch::Receiver<Conditions>,
    counters: Arc<Counters>,
) {
    count(&counters.open);
    forward(accepted, conditions, &counters).await;
    counters.open.fetch_sub(1, Ordering::Relaxed);
}

async fn forward(accepted: Accepted, mut conditions: watch::Receiver<Conditions>, counters: &Counters) {
    let Accepted { mut client, server, number, cuts, seed, bottlenecks } = accepted;
    let cut = cut(conditions.clone(), cuts);
    tokio::pin!(cut);
    let thaw = async { conditions.wait_for(|now| !now.frozen).await.map(|now| now.target) };
    let target = tokio::select! {
        biased;
        ending = &mut cut => Err(ending),
        // The connection is accepted but not forwarded until the link resumes.
        Ok(target) = thaw => Ok(target),
    };
    let target = match target {
        Ok(target) => target,
        Err(ending) => {
            count(&counters.broken);
            return end(client, server, ending, conditions).await;
        }
    };
    let server = match server {
        Some(server) => Ok(server),
        None => Stream::connect(target).await,
    };
    let Ok(mut server) = server else {
        finish(&client, Ending::Reset);
        return;
    };
    // Only the link may add latency.
    client.send_without_delay();
    server.send_without_delay();
    let ending = {
        let (from_client, to_client) = split(&mut client);
        let (from_server, to_server) = split(&mut server);
        let up = Pump {
            way: Way::ToServer,
            conditions: conditions.clone(),
            counters,
            bottlenecks: &bottlenecks,
            connection: number,
            cuts,
        };
        let down = Pump { way: Way::ToClient, ..up.clone() };
        tokio::select! {
            // Bytes that are sent after a cut must not arrive.
            biased;
            ending = &mut cut => {
                count(&counters.broken);
                ending
            }
            ended = async {
                tokio::try_join!(
                    up.run(from_client, to_server, StdRng::seed_from_u64(seed)),
                    down.run(from_server, to_client, StdRng::seed_from_u64(seed + 1)),
                )
            } => ended.err().unwrap_or(Ending::Close),
        }
    };
    end(client, Some(server), ending, conditions).await;
}

/// Ends both sides of a connection.
async fn end(
    client: Stream,
    server: Option<Stream>,
    mut ending: Ending,
    conditions: watch::Receiver<Conditions>,
) {
    while ending == Ending::Stall {
        let cuts = conditions.borrow().cuts;
        ending = cut(conditions.clone(), cuts).await;
    }
    let (first, last) =
        if ending == Ending::Orphan { (Some(client), server) } else { (server, Some(client)) };
    if let Some(first) = first {
        finish(&first, ending);
    }
    if let Some(mut last) = last {
        if matches!(ending, Ending::Silence | Ending::Orphan) {
            swallow(&mut last).await;
        }
        finish(&last, ending);
    }
}

/// Discards input until the peer closes the connection.
async fn swallow(stream: &mut Stream) {
    let mut buffer = vec![0; MAX_CHUNK_BYTES];
    while let Ok(1..) = stream.read(&mut buffer).await {}
}

fn finish(socket: &Stream, ending: Ending) {
    if ending != Ending::Close {
        socket.reset_on_drop();
    }
}

fn count(counter: &AtomicU64) {
    counter.fetch_add(1, Ordering::Relaxed);
}

/// Resolves at the first cut after `seen`, or when the link is dropped.
async fn cut(mut conditions: watch::Receiver<Conditions>, seen: u64) -> Ending {
    conditions.wait_for(|now| now.cuts > seen).await.map_or(Ending::Reset, |now| now.cut)
}

/// Forwards one direction of a connection.
#[derive(Debug, Clone)]
struct Pump<'a> {
    way: Way,
    conditions: watch::Receiver<Conditions>,
    counters: &'a Counters,
    bottlenecks: &'a Bottlenecks,
    connection: u64,
    /// The number of cuts before this connection.
    cuts: u64,
}

impl Pump<'_> {
    /// Returns `Ok` after forwarding the end of the stream. An error says how to end the whole connection.
    async fn run(
        self,
        from: ReadHalf<&mut Stream>,
        to: WriteHalf<&mut Stream>,
        random: StdRng,
    ) -> Result<(), Ending> {
        // `held` bounds the channel in bytes.
        let (sender, receiver) = mpsc::unbounded_channel();
        let held = watch::Sender::new(0);
        let writer = self.clone();
        tokio::try_join!(self.take(from, sender, &held, random), writer.give(to, receiver, &held)).map(|_| ())
    }

    /// Never resolves after a cut. Another thread can cut the link and restore its flow during one poll of this task.
    async fn thawed(&mut self) -> Result<Flow, Ending> {
        let (way, cuts) = (self.way, self.cuts);
        let now = self.conditions.wait_for(|now| !now.frozen && now.cuts == cuts).await;
        now.map(|now| now.flow(way)).map_err(|_| Ending::Reset)
    }

    /// Reads chunks and assigns each an arrival time.
    async fn take(
        mut self,
        mut from: ReadHalf<&mut Stream>,
        sender: mpsc::UnboundedSender<DelayedChunk>,
        held: &watch::Sender<usize>,
        mut random: StdRng,
    ) -> Result<(), Ending> {
        let mut buffer = vec![0; MAX_CHUNK_BYTES];
        let mut latest = Instant::now();
        loop {
            let capacity = self.thawed().await?.capacity();
            held.subscribe().wait_for(|held| *held < capacity).await.map_err(|_| Ending::Reset)?;
            let length = from.read(&mut buffer).await.map_err(|_| Ending::Reset)?;
            let Some(piece) = buffer.get(..length).filter(|piece| !piece.is_empty()) else { return Ok(()) };
            if self.way == Way::ToServer {
                self.counters.record(self.connection, piece);
            }
            let flow = self.conditions.borrow().flow(self.way);
            let delay = flow.latency + flow.jitter.mul_f64(random.random::<f64>());
            // Jitter must not reorder bytes.
            latest = latest.max(Instant::now() + delay);
            held.send_modify(|held| *held += length);
            if sender.send((latest, Bytes::copy_from_slice(piece))).is_err() {
                return Ok(());
            }
        }
    }

    /// Writes each chunk when it is due, subject to the direction's conditions.
    async fn give(
        mut self,
        mut to: WriteHalf<&mut Stream>,
        mut receiver: mpsc::UnboundedReceiver<DelayedChunk>,
        held: &watch::Sender<usize>,
    ) -> Result<(), Ending> {
        let mut swallowed = false;
        let mut budget = Budget::default();
        let mut ended = false;
        loop {
            let (due, mut piece) = tokio::select! {
                parcel = receiver.recv(), if !ended => parcel.unwrap_or_else(|| {
                    ended = true;
                    (Instant::now(), Bytes::new())
                }),
                changed = self.conditions.changed() => {
                    let flow = self.conditions.borrow_and_update().flow(self.way);
                    if changed.is_err() || (swallowed && !flow.swallow) {
                        count(&self.counters.broken);
                        return Err(Ending::Reset);
                    }
                    continue;
                }
            };
            // A timer rounds up to the next millisecond, which a paused clock may never reach.
            if due > Instant::now() {
                sleep_until(due).await;
            }
            held.send_modify(|held| *held -= piece.len());
            loop {
                let flow = self.thawed().await?;
                if flow.swallow {
                    swallowed = true;
                    break;
                }
                if swallowed {
                    count(&self.counters.broken);
                    return Err(Ending::Reset);
                }
                if piece.is_empty() {
                    if ended {
                        return to.shutdown().await.map_err(|_| Ending::Reset);
                    }
                    break;
                }
                let mut length = piece.len();
                if let Some((after, ending)) = flow.ends_after {
                    let left = budget.left(after, ending);
                    if left == 0 {
                        count(&self.counters.broken);
                        return Err(ending);
                    }
                    length = length.min(left as usize);
                }
                if flow.bytes_per_second.is_some() {
                    let rate = || self.conditions.borrow().flow(self.way).bytes_per_second;
                    length = self.bottlenecks.pass(self.way, length, rate).await;
                }
                to.write_all(&piece[..length]).await.map_err(|_| Ending::Reset)?;
                piece.advance(length);
                budget.carried += length as u64;
                let arrived = match self.way {
                    Way::ToServer => &self.counters.to_server,
                    Way::ToClient => &self.counters.to_client,
                };
                arrived.fetch_add(length as u64, Ordering::Relaxed);
            }
        }
    }
}

/// Bytes carried since the current limit was set.
#[derive(Debug, Default)]
struct Budget {
    limit: Option<(u64, Ending)>,
    carried: u64,
}

impl Budget {
    fn left(&mut self, after: u64, ending: Ending) -> u64 {
        if self.limit != Some((after, ending)) {
            *self = Budget { limit: Some((after, ending)), carried: 0 };
        }
        after.saturating_sub(self.carried)
    }
}
