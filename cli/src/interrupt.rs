//! Handles Ctrl-C and SIGTERM. The first signal requests a graceful shutdown, and the second exits immediately.

use std::future::pending;
use tokio::sync::watch;

/// The conventional exit code of an interrupted command.
pub(crate) const INTERRUPTED: u8 = 130;

/// A shutdown signal, shared between clones.
#[derive(Debug, Clone)]
pub(crate) struct Interrupt(watch::Receiver<bool>);

impl Interrupt {
    /// Installs the signal handlers. After this call, the first signal no longer terminates the program.
    pub(crate) fn listen() -> Self {
        let (asked, receiver) = watch::channel(false);
        let signals = Signals::new();
        tokio::spawn(async move {
            let Ok(mut signals) = signals else { return pending().await };
            signals.next().await;
            asked.send_replace(true);
            signals.next().await;
            std::process::exit(INTERRUPTED.into());
        });
        Interrupt(receiver)
    }

    /// Resolves once shutdown has been requested, including before this call.
    pub(crate) async fn asked(&mut self) {
        if self.0.wait_for(|asked| *asked).await.is_err() {
            pending::<()>().await;
        }
    }
}

/// Ctrl-C handling for the SQL shell, which keeps running afterwards.
#[derive(Debug)]
pub(crate) struct CtrlC(watch::Receiver<()>);

impl CtrlC {
    /// Installs the handler, so that Ctrl-C no longer terminates the program.
    ///
    /// # Errors
    /// The handler cannot be installed.
    pub(crate) fn listen() -> std::io::Result<Self> {
        let (pressed, receiver) = watch::channel(());
        // Install it now, because the line editor restores the handler that it found.
        let mut signal = ctrl_c()?;
        tokio::spawn(async move {
            while signal.recv().await.is_some() {
                pressed.send_replace(());
            }
        });
        Ok(CtrlC(receiver))
    }

    /// Resolves when Ctrl-C is pressed, or if it was pressed since the last call to [`was_pressed`](Self::was_pressed).
    pub(crate) async fn pressed(&mut self) {
        if self.0.changed().await.is_err() {
            pending::<()>().await;
        }
    }

    /// Whether Ctrl-C was pressed since the last check.
    pub(crate) fn was_pressed(&mut self) -> bool {
        let was_pressed = self.0.has_changed().unwrap_or(false);
        self.0.mark_unchanged();
        was_pressed
    }
}

#[cfg(unix)]
fn ctrl_c() -> std::io::Result<tokio::signal::unix::Signal> {
    tokio::signal::unix::signal(tokio::signal::unix::SignalKind::interrupt())
}

#[cfg(not(unix))]
use tokio::signal::windows::ctrl_c;

#[cfg(unix)]
struct Signals {
    interrupt: tokio::signal::unix::Signal,
    terminate: tokio::signal::unix::Signal,
}

#[cfg(unix)]
impl Signals {
    fn new() -> std::io::Result<Self> {
        use tokio::signal::unix::{SignalKind, signal};
        Ok(Signals { interrupt: ctrl_c()?, terminate: signal(SignalKind::terminate())? })
    }

    async fn next(&mut self) {
        tokio::select! {
            _ = self.interrupt.recv() => {}
            _ = self.terminate.recv() => {}
        }
    }
}

#[cfg(not(unix))]
struct Signals(tokio::signal::windows::CtrlC);

#[cfg(not(unix))]
impl Signals {
    fn new() -> std::io::Result<Self> {
        ctrl_c().map(Signals)
    }

    async fn next(&mut self) {
        self.0.recv().await;
    }
}

#[cfg(all(test, unix))]
mod tests {
    use super::*;

    fn signal(name: &str) {
        let this = std::process::id().to_string();
        assert!(std::process::Command::new("kill").args([name, &this]).status().unwrap().success());
    }

    /// One test covers both types, because a signal reaches every listener in the process. The runtime is
    /// single-threaded, so no other task has run when the signal arrives.
    #[tokio::test]
    async fn a_signal_counts_as_soon_as_the_command_listens() {
        let mut ctrl_c = CtrlC::listen().unwrap();
        assert!(!ctrl_c.was_pressed());
        for _ in 0..2 {
            signal("-INT");
            ctrl_c.pressed().await;
            assert!(!ctrl_c.was_pressed());
        }
        let mut interrupt = Interrupt::listen();
        signal("-TERM");
        interrupt.asked().await;
    }
}
