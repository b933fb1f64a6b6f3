//! Forwards the core's log lines to one logger in JavaScript.
//!
//! The log belongs to the process, but each thread and context that loads the module offers a logger.

use std::sync::{Arc, LazyLock, Weak};

use hstreamdb::bindings::{CancelToken, LogLevel, LogLine, LogQueue, Runtime};
use napi::bindgen_prelude::{Env, Result};
use napi_derive::napi;
use parking_lot::Mutex;
use serde_json::{Value as Json, json};

use crate::callbacks::{Callback, Question};
use crate::errors::{invalid_argument, to_napi};
use crate::port::NativePort;
use crate::runtime::{end_of, runtime};

/// Maximum number of queued lines. Older lines are dropped and counted.
const MAX_QUEUED_LINES: usize = 1000;
const MAX_LINES_PER_CALL: usize = 100;
const LEVELS: [LogLevel; 4] = [LogLevel::Debug, LogLevel::Info, LogLevel::Warn, LogLevel::Error];

static QUEUE: LazyLock<LogQueue> = LazyLock::new(|| {
    let queue = LogQueue::new(MAX_QUEUED_LINES, LogLevel::Warn);
    // Nothing else in this library installs a subscriber.
    let _ = queue.install();
    queue
});
static LOGGERS: Mutex<Loggers> =
    Mutex::new(Loggers { offered: Vec::new(), level: None, forwarding: Weak::new() });

#[derive(Clone)]
struct Logger {
    callback: Callback,
    level: LogLevel,
    /// Whether the application has not set a logger there.
    is_default: bool,
    /// Fires when the logger's thread ends.
    end: CancelToken,
}

struct Loggers {
    offered: Vec<Logger>,
    /// The level of the queue.
    level: Option<LogLevel>,
    /// The runtime on which [`forward`] runs.
    forwarding: Weak<Runtime>,
}

impl Loggers {
    /// Returns the logger that the application set last, or else the oldest default logger, and applies its level.
    fn select(&mut self) -> Option<&Logger> {
        self.offered.retain(|logger| !logger.end.is_cancelled());
        let current = self.offered.iter().rfind(|logger| !logger.is_default).or(self.offered.first())?;
        if self.level.replace(current.level) != Some(current.level) {
            QUEUE.set_min_level(current.level);
        }
        Some(current)
    }
}

/// Offers a logger, or replaces the port's earlier one. `to` is asked with a JSON list of `[level, message]`.
#[napi]
pub fn receive_logs(env: &Env, port: &NativePort, to: f64, level: String, is_default: bool) -> Result<()> {
    let level = LEVELS.into_iter().find(|known| known.name() == level);
    let level = level.ok_or_else(|| invalid_argument("the log level is debug, info, warn or error"))?;
    let logger = Logger { callback: Callback::new(&port.port(), to), level, is_default, end: end_of(env)? };
    let runtime = runtime()?;
    let mut loggers = LOGGERS.lock();
    loggers.offered.retain(|known| !known.callback.has_port_of(&logger.callback));
    loggers.offered.push(logger);
    loggers.select();
    if !loggers.forwarding.ptr_eq(&Arc::downgrade(&runtime)) {
        runtime.spawn_detached(forward()).map_err(|error| to_napi(&error))?;
        loggers.forwarding = Arc::downgrade(&runtime);
    }
    Ok(())
}

/// Waits for each call of the logger, so that a busy event loop cannot make lines accumulate.
async fn forward() {
    let mut reported = QUEUE.dropped();
    while let Some(first) = QUEUE.next().await {
        let mut lines = Vec::new();
        let dropped = QUEUE.dropped().saturating_sub(reported);
        if dropped > 0 {
            reported += dropped;
            let message = format!("{dropped} log lines were dropped: the logger is too slow");
            lines.push(json!(["warn", message]));
        }
        let waiting = std::iter::once(first).chain(std::iter::from_fn(|| QUEUE.try_next()));
        let written = |LogLine { level, message, .. }| json!([level.name(), message]);
        lines.extend(waiting.take(MAX_LINES_PER_CALL).map(written));
        let Some(logger) = LOGGERS.lock().select().cloned() else { continue };
        let text = Some(Json::from(lines).to_string());
        tokio::select! {
            _ = logger.callback.ask(|question| Question { text, ..question }) => {}
            () = logger.end.cancelled() => {}
        }
    }
}
