//! A bounded queue that passes log lines to the logging system of a binding's language.

use crate::error::{Error, ErrorKind, Result};
use crate::lock::{Condvar, Mutex};
use crate::named_enum::named_enum;
use std::{
    collections::VecDeque,
    fmt::{self, Write as _},
    sync::{
        Arc, OnceLock,
        atomic::{AtomicU8, Ordering},
    },
};
use tokio::sync::Notify;
use tracing::{
    Event, Level, Metadata, Subscriber,
    field::{Field, Visit},
    span,
};

/// Maximum message length in bytes. Longer messages are truncated.
const MAX_MESSAGE: usize = 4096;

named_enum! {
    /// The severity of a log line.
    #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
    pub enum LogLevel {
        /// Detailed tracing of every step.
        Trace = "trace",
        /// Information for debugging.
        Debug = "debug",
        /// Events of interest to an operator.
        Info = "info",
        /// A problem that the client handles.
        Warn = "warn",
        /// A problem that the client cannot handle.
        Error = "error",
    }
}

impl LogLevel {
    fn of(level: &Level) -> Self {
        match *level {
            Level::TRACE => LogLevel::Trace,
            Level::DEBUG => LogLevel::Debug,
            Level::INFO => LogLevel::Info,
            Level::WARN => LogLevel::Warn,
            Level::ERROR => LogLevel::Error,
        }
    }
}

/// One log line.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogLine {
    /// The severity.
    pub level: LogLevel,
    /// The module that logged the line.
    pub target: String,
    /// The message followed by its fields, at most 4 KiB.
    pub message: String,
}

/// A bounded queue of log lines that drops the oldest line when it is full. Clones share the queue.
#[derive(Debug, Clone)]
pub struct LogQueue(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    state: Mutex<State>,
    arrived: Notify,
    /// Wakes a thread that is blocked in `wait_next`.
    awake: Condvar,
    capacity: usize,
    /// A `LogLevel` as a number.
    min_level: AtomicU8,
    /// The replacement queue in a forked child.
    in_child: OnceLock<LogQueue>,
}

#[derive(Debug, Default)]
struct State {
    lines: VecDeque<LogLine>,
    dropped: u64,
    closed: bool,
}

impl LogQueue {
    /// Creates a queue for up to `capacity` lines (at least 1) of level `min_level` or above.
    pub fn new(capacity: usize, min_level: LogLevel) -> Self {
        LogQueue(Arc::new(Shared {
            state: Mutex::default(),
            arrived: Notify::new(),
            awake: Condvar::new(),
            capacity: capacity.max(1),
            min_level: AtomicU8::new(min_level as u8),
            in_child: OnceLock::new(),
        }))
    }

    /// Switches all clones to a new, empty queue. Call it in a forked child before any other use of the queue,
    /// because a thread of the parent may have held the old queue's lock.
    pub fn after_fork(&self) {
        let old = self.shared();
        let new = LogQueue::new(old.capacity, LogLevel::Error);
        new.0.min_level.store(old.min_level.load(Ordering::Relaxed), Ordering::Relaxed);
        // Only the forking thread exists in the child, so the cell is still empty.
        let _ = old.in_child.set(new);
    }

    /// Changes the lowest level that the installed queue receives. Lines below it are not even formatted.
    pub fn set_min_level(&self, min_level: LogLevel) {
        self.shared().min_level.store(min_level as u8, Ordering::Relaxed);
        tracing::callsite::rebuild_interest_cache();
    }

    fn shared(&self) -> &Shared {
        let mut shared = &*self.0;
        while let Some(next) = shared.in_child.get() {
            shared = &*next.0;
        }
        shared
    }

    /// Installs the queue as the global `tracing` subscriber. It receives this crate's log lines, and the warnings
    /// and errors of other crates.
    ///
    /// # Errors
    /// `FailedPrecondition` if the process already has a global subscriber. That subscriber stays installed.
    pub fn install(&self) -> Result<()> {
        tracing::subscriber::set_global_default(Receiver(self.clone())).map_err(|error| {
            Error::new(ErrorKind::FailedPrecondition, "receive log lines")
                .with_message("the process already has a global tracing subscriber")
                .with_source(error)
        })
    }

    /// Adds a line without blocking. If the queue is full, the oldest line is dropped and counted.
    pub fn push(&self, line: LogLine) {
        {
            let mut state = self.shared().state.lock();
            if state.closed {
                return;
            }
            if state.lines.len() >= self.shared().capacity {
                state.lines.pop_front();
                state.dropped = state.dropped.saturating_add(1);
            }
            state.lines.push_back(line);
        }
        self.notify();
    }

    /// Puts an undelivered line back at the front of the queue.
    pub fn put_back(&self, line: LogLine) {
        self.shared().state.lock().lines.push_front(line);
        self.notify();
    }

    fn notify(&self) {
        self.shared().arrived.notify_one();
        self.shared().awake.notify_one();
    }

    /// Removes and returns the oldest line, if there is one, without blocking.
    pub fn try_next(&self) -> Option<LogLine> {
        self.shared().state.lock().lines.pop_front()
    }

    /// Waits for the next line. Returns `None` once the queue is closed and empty. Cancel-safe; intended for a
    /// single reader.
    pub async fn next(&self) -> Option<LogLine> {
        loop {
            {
                let mut state = self.shared().state.lock();
                if let Some(line) = state.lines.pop_front() {
                    return Some(line);
                }
                if state.closed {
                    // Wake any other waiting reader.
                    self.shared().arrived.notify_one();
                    return None;
                }
            }
            self.shared().arrived.notified().await;
        }
    }

    /// Like [`next`](Self::next), but blocks the thread.
    ///
    /// A forked child can keep using the queue if a thread of the parent was blocked here. That is not safe if a
    /// future was waiting in `next`.
    pub fn wait_next(&self) -> Option<LogLine> {
        let waiting = |state: &mut State| state.lines.is_empty() && !state.closed;
        let line = self.shared().awake.wait_while(self.shared().state.lock(), waiting).lines.pop_front();
        if line.is_none() {
            // Wake any other waiting thread.
            self.shared().awake.notify_one();
        }
        line
    }

    /// Returns the number of dropped lines.
    pub fn dropped(&self) -> u64 {
        self.shared().state.lock().dropped
    }

    /// Stops accepting lines. Readers receive the remaining lines and then `None`.
    pub fn close(&self) {
        self.shared().state.lock().closed = true;
        self.notify();
    }

    fn wants(&self, metadata: &Metadata<'_>) -> bool {
        let level = LogLevel::of(metadata.level());
        let ours = metadata.target().starts_with("hstreamdb");
        level as u8 >= self.shared().min_level.load(Ordering::Relaxed) && (ours || level >= LogLevel::Warn)
    }
}

/// The `tracing` subscriber. It ignores spans.
struct Receiver(LogQueue);

impl Subscriber for Receiver {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        metadata.is_event() && self.0.wants(metadata)
    }

    fn new_span(&self, _: &span::Attributes<'_>) -> span::Id {
        span::Id::from_u64(1)
    }

    fn record(&self, _: &span::Id, _: &span::Record<'_>) {}

    fn record_follows_from(&self, _: &span::Id, _: &span::Id) {}

    fn event(&self, event: &Event<'_>) {
        let mut text = Text::default();
        event.record(&mut text);
        self.0.push(LogLine {
            level: LogLevel::of(event.metadata().level()),
            target: event.metadata().target().to_owned(),
            message: text.finish(),
        });
    }

    fn enter(&self, _: &span::Id) {}

    fn exit(&self, _: &span::Id) {}
}

/// The message followed by the other fields.
#[derive(Default)]
struct Text {
    message: String,
    fields: String,
}

impl Text {
    fn finish(mut self) -> String {
        self.message.push_str(&self.fields);
        if self.message.len() > MAX_MESSAGE {
            let end = (0..=MAX_MESSAGE).rev().find(|end| self.message.is_char_boundary(*end)).unwrap_or(0);
            self.message.truncate(end);
        }
        self.message
    }
}

impl Visit for Text {
    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        // Writing to a string cannot fail.
        if field.name() == "message" {
            let _ = write!(self.message, "{value:?}");
        } else {
            let _ = write!(self.fields, " {}={value:?}", field.name());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn line(message: &str) -> LogLine {
        LogLine { level: LogLevel::Info, target: "hstreamdb".into(), message: message.into() }
    }

    #[tokio::test]
    async fn a_full_queue_drops_the_oldest_and_counts() {
        let queue = LogQueue::new(2, LogLevel::Trace);
        for message in ["a", "b", "c"] {
            queue.push(line(message));
        }
        assert_eq!(queue.dropped(), 1);
        assert_eq!(queue.next().await, Some(line("b")));
        queue.close();
        assert_eq!(queue.next().await, Some(line("c")));
        assert_eq!(queue.next().await, None);
        queue.push(line("late"));
        assert_eq!(queue.try_next(), None);
    }

    #[tokio::test]
    async fn line_put_back_is_returned_first() {
        let queue = LogQueue::new(2, LogLevel::Trace);
        queue.push(line("a"));
        queue.push(line("b"));
        let first = queue.next().await.unwrap();
        queue.put_back(first);
        assert_eq!([queue.next().await, queue.next().await], [Some(line("a")), Some(line("b"))]);
    }

    #[test]
    fn a_thread_gets_lines_as_they_come_and_ends_with_the_queue() {
        let queue = LogQueue::new(2, LogLevel::Trace);
        let waiting = queue.clone();
        let reader =
            std::thread::spawn(move || std::iter::from_fn(|| waiting.wait_next()).collect::<Vec<_>>());
        queue.push(line("a"));
        queue.push(line("b"));
        queue.close();
        assert_eq!(reader.join().unwrap(), [line("a"), line("b")]);
    }

    #[test]
    fn forked_child_can_log_although_the_lock_is_held() {
        let queue = LogQueue::new(2, LogLevel::Trace);
        let receiver = queue.clone();
        queue.push(line("of the parent"));
        let held = queue.0.state.lock();
        // Repeat, because a child may fork too.
        for _ in 0..2 {
            queue.after_fork();
            receiver.push(line("of the child"));
            assert_eq!(queue.try_next(), Some(line("of the child")));
            assert_eq!(queue.try_next(), None);
        }
        drop(held);
    }

    #[test]
    fn the_level_can_change() {
        let queue = LogQueue::new(10, LogLevel::Warn);
        tracing::subscriber::with_default(Receiver(queue.clone()), || {
            for (level, message) in [(LogLevel::Warn, "a"), (LogLevel::Info, "b"), (LogLevel::Error, "c")] {
                queue.set_min_level(level);
                tracing::info!(target: "hstreamdb", "{message}");
            }
        });
        assert_eq!([queue.try_next(), queue.try_next()], [Some(line("b")), None]);
    }

    #[test]
    fn lines_of_the_level_arrive_with_their_fields() {
        let queue = LogQueue::new(10, LogLevel::Info);
        tracing::subscriber::with_default(Receiver(queue.clone()), || {
            tracing::info!(target: "hstreamdb::test", node = "a:1", "connected");
            tracing::debug!(target: "hstreamdb::test", "too fine");
            tracing::info!(target: "h2", "not ours");
            tracing::warn!(target: "h2", "{}", "x".repeat(10_000));
        });
        let first = queue.try_next().unwrap();
        assert_eq!((first.level, first.message.as_str()), (LogLevel::Info, "connected node=\"a:1\""));
        assert_eq!(queue.try_next().unwrap().message.len(), MAX_MESSAGE);
        assert_eq!(queue.try_next(), None);
    }
}
