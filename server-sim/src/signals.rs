//! The signals that stop the program, or make it reload its credentials.

use std::process::ExitCode;
use std::sync::LazyLock;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::watch;

/// The status that shells report for a process that SIGHUP has ended.
const HANGUP_STATUS: u8 = 129;

/// Changes with each signal that asks the nodes of this process to reload.
static RELOADS: LazyLock<watch::Sender<()>> = LazyLock::new(watch::Sender::default);

/// Returns a receiver that changes with each later request to reload.
pub(crate) fn reloads() -> watch::Receiver<()> {
    RELOADS.subscribe()
}

/// Listens for SIGTERM and SIGINT, which no longer end the process once this exists.
pub(crate) struct Signals {
    terminate: Signal,
    interrupt: Signal,
    /// SIGHUP, while it would stop the program.
    hangup: Option<Signal>,
    has_hung_up: bool,
}

impl Signals {
    pub(crate) fn new() -> Result<Signals, String> {
        Ok(Signals {
            terminate: listen(SignalKind::terminate())?,
            interrupt: listen(SignalKind::interrupt())?,
            hangup: None,
            has_hung_up: false,
        })
    }

    /// Also listens for SIGHUP. It stops the program, as a closed terminal expects, unless `reloads` is set or the
    /// process would have survived it.
    pub(crate) fn with_hangup(reloads: bool) -> Result<Signals, String> {
        let mut signals = Signals::new()?;
        match reloads.then_some(true).or_else(survives_hangup) {
            Some(true) => drop(tokio::spawn(request_reloads(listen(SignalKind::hangup())?))),
            Some(false) => signals.hangup = Some(listen(SignalKind::hangup())?),
            // A handler could undo `nohup`.
            None => {}
        }
        Ok(signals)
    }

    /// Waits for a signal that stops the program, and returns its name.
    pub(crate) async fn next(&mut self) -> &'static str {
        let hangup = async { self.hangup.as_mut()?.recv().await };
        let name = tokio::select! {
            _ = self.terminate.recv() => "SIGTERM",
            _ = self.interrupt.recv() => "SIGINT",
            Some(()) = hangup => {
                tracing::warn!("SIGHUP stops this server; with --reload-on-sighup, it reloads the certificates and tokens");
                self.has_hung_up = true;
                "SIGHUP"
            }
        };
        // A closed terminal sends SIGHUP twice, which must not cut the shutdown short.
        self.hangup = None;
        name
    }

    /// Returns the status of a program that has stopped in order.
    pub(crate) fn exit_code(&self) -> ExitCode {
        if self.has_hung_up { ExitCode::from(HANGUP_STATUS) } else { ExitCode::SUCCESS }
    }
}

fn listen(kind: SignalKind) -> Result<Signal, String> {
    signal(kind).map_err(|error| format!("cannot listen for signals: {error}"))
}

async fn request_reloads(mut hangup: Signal) {
    while hangup.recv().await.is_some() {
        tracing::info!("SIGHUP received, reloading certificates and tokens; other settings need a restart");
        RELOADS.send_replace(());
    }
}

/// Returns whether the process ignores SIGHUP, as under `nohup` or as the first process of a container. Only Linux
/// tells.
fn survives_hangup() -> Option<bool> {
    let status = std::fs::read_to_string("/proc/self/status").ok()?;
    let ignored = status.lines().find_map(|line| line.strip_prefix("SigIgn:"))?;
    // SIGHUP is the lowest bit.
    Some(std::process::id() == 1 || u128::from_str_radix(ignored.trim(), 16).ok()? & 1 == 1)
}
