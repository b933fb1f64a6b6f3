//! Tests of a client on a real cluster whose nodes are killed, paused, partitioned, stopped and restarted.
//!
//! The client must keep appending, consuming and reading, and every result that it received must remain true.

mod faults;
mod forwarding;
mod histories;
mod load;

use std::sync::OnceLock;
use tokio::sync::{Mutex, MutexGuard};

/// Runs one cluster at a time. Concurrent clusters would slow each other down and cause false suspicions.
async fn alone() -> MutexGuard<'static, ()> {
    static SERIAL: OnceLock<Mutex<()>> = OnceLock::new();
    SERIAL.get_or_init(Mutex::default).lock().await
}
