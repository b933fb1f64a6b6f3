//! The gossip event loop: the only task that owns the membership and reads the socket, the inbox and the timers.

use super::envelope::{EnvelopeCodec, Kind, MAX_DATAGRAM, Run};
use super::inbox::Message;
use super::push_pull::SyncClient;
use super::refusal::{Refusal, Refusals};
use super::timers::Timers;
use crate::Members;
use crate::net::Datagrams;
use crate::ownership::Session;
use crate::releases::OlderNode;
use crate::swim::{Event, Input, Membership, Output, Packet, SwimStats, TimerToken};
use bytes::Bytes;
use futures::FutureExt as _;
use hstream_store::{LogThrottle, background};
use parking_lot::Mutex;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Semaphore, mpsc, watch};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

/// Maximum number of datagrams and messages handled before timers run.
const MAX_DATAGRAMS_PER_POLL: usize = 256;
const MAX_MESSAGES_PER_POLL: usize = 16;
/// Maximum time spent sending the packets of one input. Packets that are still unsent are dropped.
const SEND_TIMEOUT: Duration = Duration::from_millis(20);
/// Delay after a socket error.
const SOCKET_RETRY_DELAY: Duration = Duration::from_millis(20);
/// Maximum number of concurrent push/pulls. Further ones are skipped until the next round.
const MAX_CONCURRENT_SYNCS: usize = 8;
/// Number of times a leave is announced, because datagrams can be lost.
const LEAVE_ANNOUNCEMENTS: usize = 3;
const LEAVE_INTERVAL: Duration = Duration::from_millis(30);

/// State of the event loop.
#[derive(Debug)]
pub(super) struct EventLoop {
    pub(super) membership: Membership,
    pub(super) codec: EnvelopeCodec,
    pub(super) socket: Datagrams,
    pub(super) session: Arc<Session>,
    pub(super) inbox: mpsc::Receiver<Message>,
    pub(super) timers: Timers<TimerToken>,
    pub(super) members: watch::Sender<Members>,
    /// The counters after the last input.
    pub(super) counted: SwimStats,
    pub(super) stats: Arc<Mutex<SwimStats>>,
    pub(super) refusals: Arc<Refusals>,
    pub(super) sync_client: Arc<SyncClient>,
    pub(super) sync_permits: Arc<Semaphore>,
    pub(super) stop: CancellationToken,
    pub(super) lost: LogThrottle,
    pub(super) duplicate_log: LogThrottle,
}

impl EventLoop {
    pub(super) fn sync_permits() -> Arc<Semaphore> {
        Arc::new(Semaphore::new(MAX_CONCURRENT_SYNCS))
    }

    /// Runs until the node leaves or is dropped.
    pub(super) async fn run(mut self, first: Output) {
        let stop = self.stop.clone();
        tokio::select! {
            () = stop.cancelled() => {}
            () = self.work(first) => stop.cancel(),
        }
    }

    async fn work(&mut self, first: Output) {
        self.apply_output(first).await;
        // One byte more than the largest: a datagram that fills it is too large.
        let mut buffer = [0; MAX_DATAGRAM + 1];
        loop {
            // Handle received data first, so that a probe timeout cannot overtake its response. Both are ready after
            // the whole process was suspended.
            for _ in 0..MAX_DATAGRAMS_PER_POLL {
                let Some(Ok((length, from))) = self.socket.recv_from(&mut buffer).now_or_never() else {
                    break;
                };
                self.datagram(buffer.get(..length).unwrap_or_default(), from).await;
            }
            for _ in 0..MAX_MESSAGES_PER_POLL {
                let Ok(message) = self.inbox.try_recv() else { break };
                if self.message(message).await {
                    return;
                }
            }
            while let Some(token) = self.timers.take_due(Instant::now()) {
                self.handle(Input::Timer(token)).await;
            }
            let next = self.timers.next();
            let due = async {
                match next {
                    Some(due) => tokio::time::sleep_until(due).await,
                    None => std::future::pending().await,
                }
            };
            tokio::select! {
                received = self.socket.recv_from(&mut buffer) => match received {
                    Ok((length, from)) => {
                        self.datagram(buffer.get(..length).unwrap_or_default(), from).await;
                    }
                    Err(error) => {
                        tracing::debug!(%error, "the gossip socket failed to receive");
                        tokio::time::sleep(SOCKET_RETRY_DELAY).await;
                    }
                },
                message = self.inbox.recv() => match message {
                    Some(message) => {
                        if self.message(message).await {
                            return;
                        }
                    }
                    None => return,
                },
                () = due => {}
            }
        }
    }

    async fn datagram(&mut self, bytes: &[u8], from: SocketAddr) {
        if bytes.len() > MAX_DATAGRAM {
            return self.refusals.note(Refusal::TooLarge, None, from);
        }
        let packet = Bytes::copy_from_slice(bytes);
        match self.codec.open(Kind::Datagram, &packet, Instant::now()) {
            Ok(opened) => {
                self.session.heard();
                if !self.handle(Input::Packet(&opened.content)).await {
                    self.refusals.note(Refusal::Malformed, Some(opened.from.id), from);
                }
            }
            Err(refused) => self.refusals.note(refused.why, refused.sender, from),
        }
    }

    /// Handles a message. Returns true if the loop must end.
    async fn message(&mut self, message: Message) -> bool {
        // A reply fails only if the caller has stopped waiting.
        match message {
            Message::Push { to, reply } => {
                let _ = reply.send(self.encode_state(Kind::Push, to));
            }
            Message::Pull { packet, from, reply } => {
                let merged = self.merge(Kind::Pull, &packet, from).await;
                let _ = reply.send(merged.map(|_| ()));
            }
            Message::Exchange { packet, from, reply } => {
                let merged = self.merge(Kind::Push, &packet, from).await;
                let _ = reply.send(merged.map(|sender| self.encode_state(Kind::Pull, sender)));
            }
            Message::Phase(phase) => {
                self.handle(Input::Phase(phase)).await;
            }
            Message::Generation(generation) => {
                self.codec.renew(generation);
                self.handle(Input::Generation(generation)).await;
            }
            Message::SessionOver(node, generation) => {
                self.handle(Input::SessionOver(node, generation)).await;
            }
            Message::WriteOff(node) => {
                self.handle(Input::WriteOff(node)).await;
            }
            Message::Leave { reply } => {
                self.leave().await;
                let _ = reply.send(());
                return true;
            }
        }
        false
    }

    async fn merge(&mut self, kind: Kind, packet: &Bytes, from: SocketAddr) -> Result<Run, Refusal> {
        let opened = self.codec.open(kind, packet, Instant::now()).map_err(|refused| {
            self.refusals.note(refused.why, refused.sender, from);
            refused.why
        })?;
        self.session.heard();
        if !self.handle(Input::Records(&opened.content)).await {
            self.refusals.note(Refusal::Malformed, Some(opened.from.id), from);
            return Err(Refusal::Malformed);
        }
        Ok(opened.from)
    }

    fn encode_state(&mut self, kind: Kind, to: Run) -> Bytes {
        let records = self.membership.records();
        self.codec.close(kind, to, &records)
    }

    /// Handles an input. Returns false if it was malformed.
    async fn handle(&mut self, input: Input<'_>) -> bool {
        let before = self.counted.malformed;
        let output = self.membership.handle(input, Instant::now().into_std());
        self.apply_output(output).await;
        self.counted.malformed == before
    }

    async fn apply_output(&mut self, output: Output) {
        let now = Instant::now();
        for (after, token) in output.timers {
            self.timers.add(now + after, token);
        }
        self.send(&output.packets).await;
        for peer in output.push_pull {
            self.sync(peer.internal);
        }
        for event in output.events {
            self.log_event(event);
        }
        if output.members_changed {
            self.publish_members();
        }
        self.counted = self.membership.stats();
        *self.stats.lock() = self.counted;
    }

    fn publish_members(&self) {
        let members = self.membership.members();
        let known: Vec<OlderNode> = self.members.borrow().older_nodes().collect();
        for older in members.older_nodes().filter(|older| !known.contains(older)) {
            let advice = OlderNode::STOP_ADVICE;
            tracing::error!("{older}; {advice}");
        }
        self.members.send_replace(members);
    }

    async fn send(&mut self, packets: &[Packet]) {
        let send_deadline = Instant::now() + SEND_TIMEOUT;
        for packet in packets {
            let to = Run { id: packet.to.id, generation: packet.to.generation };
            let sealed = self.codec.close(Kind::Datagram, to, &packet.bytes);
            let sending = self.socket.send_to(&sealed, packet.to.internal);
            let lost = match tokio::time::timeout_at(send_deadline, sending).await {
                Ok(Ok(())) => continue,
                Ok(Err(error)) => error.to_string(),
                Err(_) => "the send timed out".to_owned(),
            };
            if let Some(times) = self.lost.due() {
                let to = packet.to;
                tracing::info!("cannot send gossip to {to}: {lost}{times}");
            }
        }
    }

    fn sync(&self, address: SocketAddr) {
        let Ok(permit) = self.sync_permits.clone().try_acquire_owned() else { return };
        let sync_client = self.sync_client.clone();
        let stop = self.stop.clone();
        background::spawn(async move {
            let _permit = permit;
            tokio::select! {
                () = stop.cancelled() => {}
                outcome = sync_client.sync(address) => if let Err(failure) = outcome {
                    tracing::debug!("push/pull with {address} failed: {failure}");
                }
            }
        });
    }

    fn log_event(&self, event: Event) {
        match event {
            Event::Up(peer) => tracing::info!("{peer} is up"),
            Event::Suspect(peer) => tracing::info!("{peer} does not answer"),
            Event::Refuted(peer) => tracing::info!("{peer} answers again"),
            Event::Down(peer) => tracing::warn!("{peer} is down"),
            Event::Left(peer) => tracing::info!("{peer} has left"),
            Event::WronglyDown(peer) => tracing::warn!("{peer} was declared dead by mistake and is back"),
            Event::Returned => tracing::warn!("others declared this node dead by mistake; it is back"),
            Event::Duplicate { older, newer } => {
                if let Some(times) = self.duplicate_log.due() {
                    tracing::error!(
                        "{older} and {newer} have the same id: give every node a --server-id of its own. If \
                         the first one has crashed, it will be declared dead soon and no action is needed{times}"
                    );
                }
            }
        }
    }

    async fn leave(&mut self) {
        let farewell = self.membership.handle(Input::Leave, Instant::now().into_std());
        let packets = farewell.packets.clone();
        self.apply_output(farewell).await;
        for _ in 1..LEAVE_ANNOUNCEMENTS {
            tokio::time::sleep(LEAVE_INTERVAL).await;
            self.send(&packets).await;
        }
    }
}
