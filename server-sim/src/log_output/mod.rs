//! Logging in the format of upstream servers or as JSON: one line per event, to stderr or to rotating files.

mod background;
mod json;
mod line;
mod rotation;

use crate::config::{LogFormat, LogSettings};
use line::Line;
use rotation::RotatingFile;
use std::io::IsTerminal as _;
use tracing::Level;
use tracing_appender::non_blocking::WorkerGuard;
use tracing_subscriber::EnvFilter;

/// Tags this thread's later log lines with a node id, for a process that runs several nodes.
pub(crate) fn of_node(node: u32) {
    line::of_node(node);
}

/// A guard that keeps logging active. Dropping it flushes the queued lines, and waits about a second if the
/// disk is stalled. Later events are lost.
#[derive(Debug)]
#[must_use = "dropping it ends the log"]
pub struct Log(#[expect(dead_code, reason = "it works when it is dropped")] WorkerGuard);

/// Builds the level filter. `debug` applies only to our crates, because dependencies would log every frame of
/// every connection. `trace` applies to everything.
fn filter(level: Level) -> EnvFilter {
    match level {
        Level::DEBUG => EnvFilter::new("info,hstream=debug"),
        level => EnvFilter::new(level.as_str()),
    }
}

/// Sets up logging for the whole process.
///
/// # Errors
/// A one-sentence message if the log file cannot be opened.
pub fn start(settings: &LogSettings) -> Result<Log, String> {
    start_as(settings, LogFormat::Text)
}

/// Like [`start`], in the given format.
pub(crate) fn start_as(settings: &LogSettings, format: LogFormat) -> Result<Log, String> {
    let is_terminal = settings.file.is_none() && std::io::stderr().is_terminal();
    let line = match format {
        LogFormat::Text => Line::Text { color: settings.color.unwrap_or(is_terminal) },
        LogFormat::Json => Line::Json,
    };
    // Disable ANSI, or the fields after a message would get their own colours.
    let builder = tracing_subscriber::fmt().with_ansi(false).with_env_filter(filter(settings.level));
    let (writer, end) = match &settings.file {
        None => background::write_to(std::io::stderr(), line),
        Some(file) => {
            let files = RotatingFile::open(file).map_err(|error| {
                format!("cannot write the log file --file-log-path {}: {error}", file.path.display())
            })?;
            background::write_to(files, line)
        }
    };
    builder.event_format(line).with_writer(writer).init();
    Ok(Log(end))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::{Arc, Mutex};
    use tracing::level_filters::LevelFilter;
    use tracing_subscriber::fmt::MakeWriter;

    #[derive(Clone, Default)]
    struct Written(Arc<Mutex<Vec<u8>>>);

    impl std::io::Write for Written {
        fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
            self.0.lock().unwrap().extend(bytes);
            Ok(bytes.len())
        }

        fn flush(&mut self) -> std::io::Result<()> {
            Ok(())
        }
    }

    impl MakeWriter<'_> for Written {
        type Writer = Written;

        fn make_writer(&self) -> Written {
            self.clone()
        }
    }

    #[test]
    fn debug_level_omits_debug_events_of_dependencies() {
        for (level, seen) in [
            (Level::INFO, vec!["own info", "other info"]),
            (Level::DEBUG, vec!["own info", "own debug", "other info"]),
            (Level::TRACE, vec!["own info", "own debug", "other info", "other debug"]),
        ] {
            assert_eq!(filter(level).max_level_hint(), Some(LevelFilter::from_level(level)));
            let written = Written::default();
            let log = tracing_subscriber::fmt().with_env_filter(filter(level)).with_writer(written.clone());
            tracing::subscriber::with_default(log.finish(), || {
                tracing::info!(target: "hstream_server::node", "own info");
                tracing::debug!(target: "hstream_server::node", "own debug");
                tracing::info!(target: "h2::codec", "other info");
                tracing::debug!(target: "h2::codec", "other debug");
            });
            let text = String::from_utf8(written.0.lock().unwrap().clone()).unwrap();
            let found: Vec<_> = ["own info", "own debug", "other info", "other debug"]
                .into_iter()
                .filter(|line| text.contains(line))
                .collect();
            assert_eq!(found, seen, "{level}");
        }
    }
}
