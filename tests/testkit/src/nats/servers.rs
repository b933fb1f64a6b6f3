//! Starts and controls a NATS server or cluster.

use super::binary::nats_binary;
use super::options::NatsOptions;
use super::peer::Peer;
use super::ports::Ports;
use crate::{HANG_TIMEOUT, reaper};
use anyhow::{Context as _, Result, bail, ensure};
use parking_lot::{Mutex, MutexGuard};
use std::{
    fmt,
    path::Path,
    process::Command,
    sync::{
        Arc, LazyLock,
        atomic::{AtomicU32, Ordering},
    },
    time::{Duration, Instant},
};
use tempfile::TempDir;

/// Maximum number of start attempts when another process takes one of the ports.
const MAX_ATTEMPTS: usize = 5;
/// Interval between readiness checks.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Running NATS servers. Peers are numbered from 0.
///
/// The methods can be called from many tasks. `start`, `kill`, `stop` and `wait_until_ready` block the thread while
/// they wait; use [`Nats::ready`] in async code.
pub struct Nats {
    shared: Arc<Shared>,
}

struct Shared {
    // Declared first, so that the peers are dropped before their folder.
    peers: Vec<Mutex<Peer>>,
    options: NatsOptions,
    ports: Vec<Ports>,
    folder: TempDir,
}

impl fmt::Debug for Nats {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Nats").field("options", &self.shared.options).finish_non_exhaustive()
    }
}

impl Nats {
    /// Starts servers and waits until they are ready.
    ///
    /// # Errors
    /// If there is no executable, or a server exits or is not ready in time. The error includes the last log lines.
    pub fn start(options: NatsOptions) -> Result<Nats> {
        ensure!(options.peers > 0, "a cluster of no peers");
        let mut tries = 0;
        loop {
            tries += 1;
            let nats = Nats::launch(options.clone())?;
            match nats.wait_until_ready() {
                Ok(()) => return Ok(nats),
                // Another process took the port before the server bound it.
                Err(error)
                    if tries < MAX_ATTEMPTS && error.to_string().contains("address already in use") => {}
                Err(error) => return Err(error),
            }
        }
    }

    /// Returns a standalone server shared by the whole process. Each caller must use its own namespace.
    ///
    /// # Errors
    /// As [`Nats::start`]. Every call returns the same error.
    pub fn shared() -> Result<&'static Nats> {
        static NATS: LazyLock<Result<Nats>> = LazyLock::new(|| Nats::start(NatsOptions::for_nodes()));
        NATS.as_ref().map_err(|error| anyhow::anyhow!("{error:#}"))
    }

    fn launch(options: NatsOptions) -> Result<Nats> {
        static CLUSTERS: AtomicU32 = AtomicU32::new(0);
        let binary = match &options.binary {
            Some(binary) => binary.clone(),
            None => nats_binary()?,
        };
        let folder = tempfile::Builder::new().prefix("nats-").tempdir()?;
        reaper::remove_at_end(folder.path());
        // A unique name keeps a peer from joining another test's cluster through a reused port.
        let cluster = format!("testkit-{}-{}", std::process::id(), CLUSTERS.fetch_add(1, Ordering::Relaxed));
        let ports: Vec<Ports> = (0..options.peers).map(|_| Ports::pick()).collect();
        let mut peers = Vec::new();
        for (number, own) in ports.iter().enumerate() {
            let name = format!("peer-{number}");
            let file = |suffix: &str| folder.path().join(format!("{name}{suffix}"));
            std::fs::write(file(".conf"), options.file(&name, &cluster, own, &ports, &file("")))?;
            let mut peer = Peer::new(name.clone(), *own, binary.clone(), file(".conf"), file(".log"));
            peer.launch()?;
            peers.push(Mutex::new(peer));
        }
        Ok(Nats { shared: Arc::new(Shared { peers, options, ports, folder }) })
    }

    /// Returns the number of peers, including stopped ones.
    pub fn peers(&self) -> usize {
        self.shared.peers.len()
    }

    /// `nats://127.0.0.1:PORT` of each peer, or `tls://`.
    pub fn urls(&self) -> Vec<String> {
        let scheme = self.scheme();
        self.shared.ports.iter().map(|ports| format!("{scheme}://127.0.0.1:{}", ports.client)).collect()
    }

    /// Returns the URL for `hstream-server --store`: all peers, the credentials if any, and a namespace.
    pub fn store_url(&self, namespace: &str) -> String {
        let user = self.shared.options.user.as_ref();
        let user = user.map(|(user, password)| format!("{}:{}@", escaped(user), escaped(password)));
        let user = user.unwrap_or_default();
        let peers: Vec<_> =
            self.shared.ports.iter().map(|ports| format!("127.0.0.1:{}", ports.client)).collect();
        format!("{}://{user}{}/{namespace}", self.scheme(), peers.join(","))
    }

    fn scheme(&self) -> &'static str {
        if self.shared.options.tls.is_some() { "tls" } else { "nats" }
    }

    /// Client port of a peer.
    ///
    /// # Panics
    /// When there is no such peer.
    pub fn port(&self, peer: usize) -> u16 {
        self.shared.ports[peer].client
    }

    /// Returns the data folder of a peer.
    pub fn data(&self, peer: usize) -> std::path::PathBuf {
        self.folder().join(format!("peer-{peer}"))
    }

    /// Returns the folder with the configuration files, logs and data of all peers.
    pub fn folder(&self) -> &Path {
        self.shared.folder.path()
    }

    /// Sends SIGKILL to a running or paused peer. If all peers of a cluster run, first waits until all replicas are
    /// current: NATS does not count the vote of a replica that has not received anything yet, so an earlier kill can
    /// prevent an election.
    ///
    /// # Errors
    /// If the peer is not running, or the wait times out.
    pub fn kill(&self, peer: usize) -> Result<()> {
        if self.peers() > 1 && self.shared.running().len() == self.peers() {
            self.shared.wait_until_ready()?;
            self.shared.wait_for_replicas()?;
        }
        self.kill_now(peer)
    }

    /// Like [`Nats::kill`], but does not wait for replicas.
    ///
    /// # Errors
    /// If the peer is not running.
    pub fn kill_now(&self, peer: usize) -> Result<()> {
        self.shared.peer(peer)?.kill()
    }

    /// Sends SIGTERM to a peer and waits for it to exit.
    ///
    /// # Errors
    /// If the peer is not running or does not exit in time.
    pub fn stop(&self, peer: usize) -> Result<()> {
        self.shared.peer(peer)?.stop()
    }

    /// Restarts a killed or stopped peer with the same ports and data. Does not wait until it is ready.
    ///
    /// # Errors
    /// If the peer is already running or cannot be started.
    pub fn restart(&self, peer: usize) -> Result<()> {
        self.shared.peer(peer)?.launch()
    }

    /// Stops a peer, copies its data, restarts it and returns the copy.
    ///
    /// # Errors
    /// Those of [`Nats::stop`] and [`Nats::restart`], or if there is no space for the copy.
    pub fn back_up(&self, peer: usize) -> Result<TempDir> {
        self.stop(peer)?;
        let backup = tempfile::tempdir()?;
        copy(&self.data(peer), backup.path())?;
        self.restart(peer)?;
        Ok(backup)
    }

    /// Replaces a peer's data with a copy. This simulates a power failure between two syncs, or a restore from a
    /// backup.
    ///
    /// # Errors
    /// As [`Nats::back_up`].
    pub fn put_back(&self, peer: usize, backup: &TempDir) -> Result<()> {
        self.stop(peer)?;
        let data = self.data(peer);
        std::fs::remove_dir_all(&data)?;
        std::fs::create_dir(&data)?;
        copy(backup.path(), &data)?;
        self.restart(peer)
    }

    /// Sends SIGSTOP to a peer. Its connections stay open, but it does not respond.
    ///
    /// # Errors
    /// If the peer is not running.
    pub fn pause(&self, peer: usize) -> Result<()> {
        self.shared.peer(peer)?.pause()
    }

    /// Sends SIGCONT to a peer.
    ///
    /// # Errors
    /// If the peer is not running.
    pub fn resume(&self, peer: usize) -> Result<()> {
        self.shared.peer(peer)?.resume()
    }

    /// Waits until all running, unpaused peers agree on the meta leader, every stream has a leader among them, and
    /// their replicas are up to date.
    ///
    /// # Errors
    /// If a peer exits or the wait times out. The message names the unmet condition.
    pub fn wait_until_ready(&self) -> Result<()> {
        self.shared.wait_until_ready()
    }

    /// As [`Nats::wait_until_ready`], for async code.
    ///
    /// # Errors
    /// As [`Nats::wait_until_ready`].
    pub async fn ready(&self) -> Result<()> {
        let shared = self.shared.clone();
        tokio::task::spawn_blocking(move || shared.wait_until_ready()).await?
    }

    /// Returns the meta leader as the running peers see it. A standalone server has none.
    ///
    /// # Errors
    /// If the peers see no leader or disagree.
    pub fn leader(&self) -> Result<usize> {
        self.shared.leader()
    }

    /// Returns the peer that leads a stream.
    ///
    /// # Errors
    /// If the stream is unknown or has no leader.
    pub fn leader_of(&self, stream: &str) -> Result<usize> {
        for peer in self.shared.running() {
            let leaders = peer.leaders()?;
            let of = leaders.streams.into_iter().find(|(name, _)| name == stream);
            if let Some((_, leader)) = of {
                return self.shared.number(&leader.with_context(|| format!("{stream} has no leader"))?);
            }
        }
        bail!("no peer that runs holds {stream}")
    }

    /// Waits until only one peer holds a stream, and returns that peer. A new single-replica lane starts with more
    /// replicas, and on a busy machine drops them only after its first records.
    ///
    /// # Errors
    /// If the wait times out.
    pub async fn only_peer_of(&self, stream: &str) -> Result<usize> {
        let (shared, stream) = (self.shared.clone(), stream.to_owned());
        tokio::task::spawn_blocking(move || {
            let end = Instant::now() + HANG_TIMEOUT;
            loop {
                match shared.only_peer_of(&stream) {
                    Err(_) if Instant::now() < end => std::thread::sleep(POLL_INTERVAL),
                    found => return found,
                }
            }
        })
        .await?
    }

    /// The last lines of a peer's log.
    ///
    /// # Errors
    /// When there is no such peer.
    pub fn log_tail(&self, peer: usize) -> Result<String> {
        Ok(self.shared.peer(peer)?.log_tail())
    }
}

impl Shared {
    fn peer(&self, number: usize) -> Result<MutexGuard<'_, Peer>> {
        let peer = self.peers.get(number).with_context(|| format!("there is no peer {number}"))?;
        Ok(peer.lock())
    }

    /// Returns the monitors of the running peers.
    fn running(&self) -> Vec<super::monitor::Monitor> {
        let peers = self.peers.iter().map(|peer| peer.lock());
        peers.filter(|peer| peer.runs()).map(|peer| peer.monitor.clone()).collect()
    }

    fn number(&self, name: &str) -> Result<usize> {
        let of = |peer: &Mutex<Peer>| peer.lock().name == name;
        self.peers.iter().position(of).with_context(|| format!("no peer is named {name}"))
    }

    fn only_peer_of(&self, stream: &str) -> Result<usize> {
        let mut leaders = Vec::new();
        for peer in self.running() {
            let held = peer.leaders()?.streams.into_iter().filter(|(name, _)| name == stream);
            leaders.extend(held.map(|(_, leader)| leader));
        }
        match leaders.as_slice() {
            [Some(leader)] => self.number(leader),
            _ => bail!("{stream} has {} copies, whose leaders are {leaders:?}", leaders.len()),
        }
    }

    fn wait_until_ready(&self) -> Result<()> {
        let end = Instant::now() + HANG_TIMEOUT;
        loop {
            for peer in 0..self.peers.len() {
                self.peer(peer)?.check()?;
            }
            let Err(missing) = self.look() else { return Ok(()) };
            if Instant::now() > end {
                let words: Vec<_> = self.peers.iter().map(|peer| peer.lock().log_tail()).collect();
                bail!(
                    "NATS was not ready within {HANG_TIMEOUT:?}: {missing:#}; it said:\n{}",
                    words.join("\n--\n")
                );
            }
            std::thread::sleep(POLL_INTERVAL);
        }
    }

    /// Waits until each replica has been current once. Under constant writes, they may never all be current at the same
    /// time.
    fn wait_for_replicas(&self) -> Result<()> {
        let end = Instant::now() + HANG_TIMEOUT;
        for monitor in self.running() {
            let mut awaited = monitor.leaders()?.lagging;
            while !awaited.is_empty() {
                ensure!(
                    Instant::now() < end,
                    "replicas were not current within {HANG_TIMEOUT:?}: {awaited:?}"
                );
                std::thread::sleep(POLL_INTERVAL);
                let lagging = monitor.leaders()?.lagging;
                awaited.retain(|replica| lagging.contains(replica));
            }
        }
        Ok(())
    }

    /// Returns an error that names the unmet readiness condition, if any.
    fn look(&self) -> Result<()> {
        for number in 0..self.peers.len() {
            let (runs, monitor, name, client) = {
                let peer = self.peer(number)?;
                (peer.runs(), peer.monitor.clone(), peer.name.clone(), peer.ports.client)
            };
            if !runs {
                continue;
            }
            monitor.healthy().with_context(|| format!("{name} is not well"))?;
            std::net::TcpStream::connect(("127.0.0.1", client))
                .with_context(|| format!("{name} takes no clients"))?;
            if self.options.jetstream && self.peers.len() > 1 {
                for (stream, leader) in monitor.leaders()?.streams {
                    let leader = leader.with_context(|| format!("{name} knows no leader of {stream}"))?;
                    let number = self.number(&leader)?;
                    ensure!(self.peer(number)?.runs(), "{name} takes {leader} for the leader of {stream}");
                }
            }
        }
        if self.options.jetstream && self.peers.len() > 1 {
            let leader = self.leader()?;
            ensure!(self.peer(leader)?.runs(), "the leader is away");
        }
        Ok(())
    }

    fn leader(&self) -> Result<usize> {
        let mut agreed: Option<String> = None;
        for monitor in self.running() {
            let leader = monitor.leaders()?.meta.context("a peer knows no leader")?;
            ensure!(agreed.as_ref().is_none_or(|agreed| *agreed == leader), "peers know different leaders");
            agreed = Some(leader);
        }
        self.number(&agreed.context("no peer runs")?)
    }
}

/// Copies the contents of a directory into another directory.
fn copy(from: &Path, to: &Path) -> Result<()> {
    let status = Command::new("cp").arg("-a").arg(from.join(".")).arg(to).status()?;
    ensure!(status.success(), "cp {} {}: {status}", from.display(), to.display());
    Ok(())
}

/// Percent-encodes text for a URL.
fn escaped(text: &str) -> String {
    let escape = |byte: u8| match byte {
        b'0'..=b'9' | b'A'..=b'Z' | b'a'..=b'z' => char::from(byte).to_string(),
        other => format!("%{other:02X}"),
    };
    text.bytes().map(escape).collect()
}
