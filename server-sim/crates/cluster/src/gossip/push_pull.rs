//! The client side of push/pull: a handshake followed by an exchange of the full membership state.

use super::envelope::Run;
use super::error::GossipError;
use super::handshake::{HandshakeError, LocalIdentity, Peer};
use super::inbox::{Inbox, Message};
use crate::net::Net;
use crate::swim::MAX_RECORDS;
use bytes::Bytes;
use hstreamdb_proto::internal::node_client::NodeClient;
use hstreamdb_proto::internal::{HelloRequest, HelloResponse, Sealed};
use parking_lot::Mutex;
use rand::Rng as _;
use rand::rngs::StdRng;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::oneshot;
use tonic::transport::{Channel, Endpoint};

/// Maximum size of a push or pull: the largest state plus its envelope and framing.
pub(super) const MAX_PUSH_PULL_BYTES: usize = MAX_RECORDS + 1024;
/// Maximum size of a handshake response.
const MAX_HELLO_BYTES: usize = 16 * 1024;
/// Timeout of a whole push/pull.
const SYNC_TIMEOUT: Duration = Duration::from_secs(5);
/// Timeout for connecting and for the handshake. A live node responds immediately.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(2);

/// The result of a successful push/pull.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum SyncOutcome {
    /// Both nodes have merged each other's state.
    Done(Peer),
    /// The address is this node's own.
    OwnAddress,
}

/// The reason why a push/pull failed.
#[derive(Debug, Clone)]
pub(super) enum SyncError {
    /// The peer is unreachable or did not respond. This may be transient.
    Absent(String),
    /// The peer failed the handshake.
    Stranger(HandshakeError),
    /// A live node has this node's id.
    SameId(SocketAddr),
    /// The cluster lists a live node with this node's id, but that node does not respond.
    IdLives(SocketAddr),
}

impl SyncError {
    /// Returns the start-up error for this failure, or `None` if it is transient.
    pub(super) fn fatal_error(&self, at: SocketAddr, me: &LocalIdentity) -> Option<GossipError> {
        match self {
            SyncError::Absent(_) | SyncError::IdLives(_) => None,
            SyncError::Stranger(stranger) => Some(GossipError::Stranger {
                address: at,
                id: stranger.id,
                difference: stranger.difference.clone(),
            }),
            SyncError::SameId(address) => {
                Some(GossipError::DuplicateId { id: me.run().id, address: *address })
            }
        }
    }
}

impl std::fmt::Display for SyncError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            SyncError::Absent(reason) => f.write_str(reason),
            SyncError::Stranger(stranger) => write!(f, "it {}", stranger.difference),
            SyncError::SameId(address) => write!(f, "the node at {address} has the same id as this node"),
            SyncError::IdLives(address) => {
                write!(
                    f,
                    "the cluster still lists this node as alive at {address}; waiting until that process is down"
                )
            }
        }
    }
}

/// Runs push/pulls with other nodes.
#[derive(Debug)]
pub(super) struct SyncClient {
    net: Net,
    pub(super) me: Arc<LocalIdentity>,
    inbox: Inbox,
    nonces: Mutex<StdRng>,
    visits: AtomicU64,
    failed: AtomicU64,
}

impl SyncClient {
    pub(super) fn new(net: Net, me: Arc<LocalIdentity>, inbox: Inbox, nonces: StdRng) -> Self {
        let visits = AtomicU64::new(0);
        let failed = AtomicU64::new(0);
        SyncClient { net, me, inbox, nonces: Mutex::new(nonces), visits, failed }
    }

    /// Returns the total and failed numbers of push/pulls.
    pub(super) fn counts(&self) -> (u64, u64) {
        (self.visits.load(Ordering::Relaxed), self.failed.load(Ordering::Relaxed))
    }

    /// Performs the handshake and exchanges state. Times out after five seconds.
    pub(super) async fn sync(&self, address: SocketAddr) -> Result<SyncOutcome, SyncError> {
        self.visits.fetch_add(1, Ordering::Relaxed);
        let outcome = self.try_sync(address).await;
        if outcome.is_err() {
            self.failed.fetch_add(1, Ordering::Relaxed);
        }
        outcome
    }

    async fn try_sync(&self, address: SocketAddr) -> Result<SyncOutcome, SyncError> {
        within(SYNC_TIMEOUT, async {
            let mut client = self.connect(address).await?;
            let (peer, taken_by) = self.hello(&mut client).await?;
            if self.me.is_me(peer.run) {
                return Ok(SyncOutcome::OwnAddress);
            }
            if peer.run.id == self.me.run().id {
                return Err(SyncError::SameId(address));
            }
            if let Some(other) = taken_by {
                return Err(self.identify(other).await);
            }
            self.exchange(&mut client, peer.run, address).await?;
            Ok(SyncOutcome::Done(peer))
        })
        .await
    }

    /// Checks whether a node with this node's id really runs at `address`.
    async fn identify(&self, address: SocketAddr) -> SyncError {
        let asked = async {
            let mut client = self.connect(address).await?;
            self.hello(&mut client).await
        };
        match asked.await {
            Ok((peer, _)) if peer.run.id == self.me.run().id && !self.me.is_me(peer.run) => {
                SyncError::SameId(address)
            }
            _ => SyncError::IdLives(address),
        }
    }

    async fn connect(&self, address: SocketAddr) -> Result<NodeClient<Channel>, SyncError> {
        let unusable = |error: tonic::transport::Error| SyncError::Absent(reason(&error));
        let endpoint = Endpoint::from_shared(format!("http://{address}")).map_err(unusable)?;
        let channel = within(HANDSHAKE_TIMEOUT, async {
            endpoint.connect_with_connector(self.net.node_connector(address)).await.map_err(unusable)
        });
        Ok(NodeClient::new(channel.await?).max_decoding_message_size(MAX_PUSH_PULL_BYTES))
    }

    async fn hello(&self, client: &mut NodeClient<Channel>) -> Result<(Peer, Option<SocketAddr>), SyncError> {
        let nonce = self.nonces.lock().random();
        let question: HelloRequest = self.me.ask(nonce);
        let answer: HelloResponse = within(HANDSHAKE_TIMEOUT, async {
            let mut client = client.clone().max_decoding_message_size(MAX_HELLO_BYTES);
            Ok(client.hello(question).await.map_err(|status| refused(&status))?.into_inner())
        })
        .await?;
        let peer = self.me.hear_answer(&answer, nonce).map_err(SyncError::Stranger)?;
        Ok((peer, answer.taken_by.parse().ok()))
    }

    async fn exchange(
        &self,
        client: &mut NodeClient<Channel>,
        peer: Run,
        address: SocketAddr,
    ) -> Result<(), SyncError> {
        let packet: Bytes = self.ask(|reply| Message::Push { to: peer, reply }).await?;
        let answer = client.push_pull(Sealed { packet }).await.map_err(|status| refused(&status))?;
        let packet = answer.into_inner().packet;
        let merged = self.ask(|reply| Message::Pull { packet, from: address, reply }).await?;
        merged.map_err(|refusal| SyncError::Absent(format!("its response was rejected: {refusal}")))
    }

    async fn ask<T>(&self, message: impl FnOnce(oneshot::Sender<T>) -> Message) -> Result<T, SyncError> {
        self.inbox.ask(message).await.ok_or_else(|| SyncError::Absent("this node is stopping".to_owned()))
    }
}

async fn within<T>(
    limit: Duration,
    work: impl Future<Output = Result<T, SyncError>>,
) -> Result<T, SyncError> {
    match tokio::time::timeout(limit, work).await {
        Ok(outcome) => outcome,
        Err(_) => Err(SyncError::Absent(format!("no answer within {limit:?}"))),
    }
}

fn refused(status: &tonic::Status) -> SyncError {
    SyncError::Absent(format!("it answered {:?}: {}", status.code(), status.message()))
}

/// Returns the innermost cause, because the outer errors are generic.
fn reason(error: &dyn std::error::Error) -> String {
    let mut innermost = error;
    while let Some(source) = innermost.source() {
        innermost = source;
    }
    innermost.to_string()
}
