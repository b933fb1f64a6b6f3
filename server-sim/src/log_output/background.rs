//! Writes log lines on a background thread, so that a stalled disk or pipe does not block the node.

use super::line::{self, Line};
use std::io::{self, Write};
use std::sync::{Arc, OnceLock};
use tracing::Level;
use tracing_appender::non_blocking::{ErrorCounter, NonBlocking, NonBlockingBuilder, WorkerGuard};

/// Maximum queued lines. Further lines are dropped and counted.
const MAX_QUEUED_LINES: usize = 8192;

/// Writes to `output` in the background until the guard is dropped. Dropping it flushes the queue, and waits
/// about a second if `output` is stalled.
pub(super) fn write_to<W: Write + Send + 'static>(output: W, format: Line) -> (NonBlocking, WorkerGuard) {
    let dropped = Arc::<OnceLock<ErrorCounter>>::default();
    let counted = DropReporter { output, format, dropped: Arc::clone(&dropped), reported: 0, failed: 0 };
    let builder = NonBlockingBuilder::default().buffered_lines_limit(MAX_QUEUED_LINES).thread_name("log");
    let (writer, end) = builder.finish(counted);
    let _ = dropped.set(writer.error_counter());
    (writer, end)
}

/// A writer that logs how many lines were lost.
struct DropReporter<W> {
    output: W,
    format: Line,
    /// Lines dropped because the queue was full.
    dropped: Arc<OnceLock<ErrorCounter>>,
    /// Dropped lines that have already been reported.
    reported: usize,
    /// Failed writes since the last report.
    failed: usize,
}

/// Each write is one line.
impl<W: Write> Write for DropReporter<W> {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        if let Err(error) = self.output.write_all(line) {
            if self.failed == 0 {
                // Writing to stderr may fail too.
                let _ = writeln!(io::stderr(), "hstream-server: cannot write the log: {error}");
            }
            self.failed += 1;
        }
        Ok(line.len())
    }

    /// Called when the queue is empty.
    fn flush(&mut self) -> io::Result<()> {
        let dropped = self.dropped.get().map_or(0, ErrorCounter::dropped_lines);
        let missing = dropped - self.reported + self.failed;
        if missing > 0 {
            let text = format!("{missing} lines are missing here: the log could not be written in time");
            self.output.write_all(line::own(Level::WARN, self.format, &text).as_bytes())?;
            (self.reported, self.failed) = (dropped, 0);
        }
        self.output.flush()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::mpsc::{Receiver, Sender, channel};
    use std::sync::{Mutex, MutexGuard};

    #[derive(Clone, Default)]
    struct Written(Arc<Mutex<Vec<u8>>>);

    impl Written {
        fn lock(&self) -> MutexGuard<'_, Vec<u8>> {
            self.0.lock().unwrap()
        }

        fn lines(&self) -> Vec<String> {
            String::from_utf8(self.lock().clone()).unwrap().lines().map(str::to_owned).collect()
        }
    }

    impl Write for Written {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            self.lock().write(bytes)
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    /// Passes each line on, and then blocks while the sender of `gate` exists.
    struct Gated {
        lines: Sender<String>,
        gate: Receiver<()>,
    }

    impl Write for Gated {
        fn write(&mut self, line: &[u8]) -> io::Result<usize> {
            self.lines.send(String::from_utf8_lossy(line).into_owned()).unwrap();
            self.gate.recv().unwrap_err();
            Ok(line.len())
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    /// Logs the numbers below `count` while the output is blocked, shuts the log down, and returns what it has written.
    fn log_while_blocked(count: usize) -> Vec<String> {
        let ((lines, written), (blocker, gate)) = (channel(), channel());
        let (mut log, end) = write_to(Gated { lines, gate }, Line::Text { color: false });
        log.write_all(b"first").unwrap();
        assert_eq!(written.recv().unwrap(), "first");
        for number in 0..count {
            log.write_all(number.to_string().as_bytes()).unwrap();
        }
        drop((blocker, end, log));
        written.iter().collect()
    }

    #[test]
    fn shutdown_flushes_queued_lines() {
        assert!(log_while_blocked(1000).into_iter().eq((0..1000).map(|number| number.to_string())));
    }

    #[test]
    fn blocked_output_drops_and_counts_lines_without_blocking_threads() {
        let mut lines = log_while_blocked(MAX_QUEUED_LINES + 100);
        let last = lines.pop().unwrap();
        assert!(last.starts_with("[WARNING][") && last.contains("]100 lines are missing here"), "{last}");
        assert!(lines.into_iter().eq((0..MAX_QUEUED_LINES).map(|number| number.to_string())));
    }

    #[test]
    fn lines_that_could_not_be_written_are_counted() {
        struct Full(Written, usize);
        impl Write for Full {
            fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
                self.1 += 1;
                if (2..=4).contains(&self.1) {
                    Err(io::ErrorKind::StorageFull.into())
                } else {
                    self.0.write(bytes)
                }
            }

            fn flush(&mut self) -> io::Result<()> {
                Ok(())
            }
        }
        let written = Written::default();
        let mut log = DropReporter {
            output: Full(written.clone(), 0),
            format: Line::Text { color: false },
            dropped: Arc::default(),
            reported: 0,
            failed: 0,
        };
        for line in ["a\n", "b\n", "c\n"] {
            log.write_all(line.as_bytes()).unwrap();
        }
        assert!(log.flush().is_err(), "there is still no room");
        log.flush().unwrap();
        let lines = written.lines();
        assert!(
            lines.len() == 2 && lines[0] == "a" && lines[1].contains("]2 lines are missing here"),
            "{lines:?}"
        );
    }
}
