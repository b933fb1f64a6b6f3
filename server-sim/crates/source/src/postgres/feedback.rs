//! Tells PostgreSQL which changes are durable, and that the source is alive.

use super::{progress::Position, wire::Transport};
use crate::confirmations;
use bytes::{BufMut as _, BytesMut};
use pg_walstream::Lsn;
use postgres_protocol::message::frontend::CopyData;
use std::{
    io,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicU64, Ordering},
    },
    time::{Duration, SystemTime, UNIX_EPOCH},
};

/// PostgreSQL counts time from the year 2000.
pub const EPOCH: Duration = Duration::from_secs(946_684_800);

/// Sends status updates from its own threads, so they continue while stdout is blocked.
#[derive(Debug, Default)]
pub struct Feedback {
    /// The newest position that the runtime has saved. PostgreSQL ignores 0.
    durable: AtomicU64,
    /// Set once the stream has started.
    transport: OnceLock<Arc<Transport>>,
}

impl Feedback {
    /// Starts to receive confirmations, if the runtime sends them.
    pub fn listen() -> Arc<Feedback> {
        let feedback = Arc::new(Feedback::default());
        if confirmations::are_sent() {
            let feedback = feedback.clone();
            confirmations::listen(move |state| {
                if let Ok(position) = serde_json::from_value::<Position>(state.shared) {
                    feedback.confirm(position.lsn.0);
                }
            });
        }
        feedback
    }

    /// Starts to send an update every `interval`. Each asks for an answer, so that silence means a dead connection.
    pub fn start(self: &Arc<Self>, transport: Arc<Transport>, interval: Duration) {
        let _ = self.transport.set(transport);
        let feedback = self.clone();
        std::thread::spawn(move || {
            while feedback.send(true).is_ok() {
                std::thread::sleep(interval);
            }
        });
    }

    /// Lets PostgreSQL discard the changes before `position`.
    pub fn confirm(&self, position: Lsn) {
        self.durable.fetch_max(position.0, Ordering::Relaxed);
        // The reading thread reports a broken connection.
        let _ = self.send(false);
    }

    fn send(&self, wants_answer: bool) -> io::Result<()> {
        let Some(transport) = self.transport.get() else { return Ok(()) };
        let now = SystemTime::now().duration_since(UNIX_EPOCH + EPOCH).unwrap_or_default();
        let mut update = BytesMut::new();
        let durable = self.durable.load(Ordering::Relaxed);
        update.put_u8(b'r');
        // Written, flushed and applied.
        (0..3).for_each(|_| update.put_u64(durable));
        update.put_u64(now.as_micros() as u64);
        update.put_u8(wants_answer.into());
        let mut message = BytesMut::new();
        CopyData::new(update)?.write(&mut message);
        transport.send(&message)
    }
}
