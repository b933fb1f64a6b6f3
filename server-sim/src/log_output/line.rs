//! The log line format: `[LEVEL][2021-02-01T15:03:30+0800][target:line][thread#N]message`.
//!
//! If the process runs several nodes, each node's threads add `[node#N]` before the message.

use super::json::Entry;
use std::cell::Cell;
use std::fmt;
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::{FmtContext, FormatEvent, FormatFields};
use tracing_subscriber::registry::LookupSpan;

/// Writes one event as one line.
#[derive(Debug, Clone, Copy)]
pub(super) enum Line {
    Text { color: bool },
    Json,
}

/// Returns the name and ANSI colour of a level.
fn level(level: Level) -> (&'static str, u8) {
    match level {
        Level::ERROR => ("ERROR", 31),
        Level::WARN => ("WARNING", 33),
        Level::INFO => ("INFO", 32),
        Level::DEBUG => ("DEBUG", 36),
        Level::TRACE => ("TRACE", 35),
    }
}

thread_local! {
    /// The node this thread belongs to, if there are several.
    static NODE: Cell<Option<u32>> = const { Cell::new(None) };
    /// The number in `ThreadId(7)`, for which there is no stable accessor.
    static THREAD: u64 = {
        let text = format!("{:?}", std::thread::current().id());
        text.chars().filter(char::is_ascii_digit).collect::<String>().parse().unwrap_or_default()
    };
}

/// Formats a message of the logger itself.
pub(super) fn own(of: Level, format: Line, text: &str) -> String {
    let Line::Text { color } = format else {
        let mut entry = Entry::new(level(of).0, module_path!(), line!(), None);
        entry.message = text.to_owned();
        return entry.to_line();
    };
    let mut line = String::new();
    // Writing to a string does not fail.
    let _ = begin(&mut line, color, of, module_path!(), line!());
    line + text + "\n"
}

/// Writes the prefix of a line.
fn begin(writer: &mut dyn fmt::Write, color: bool, of: Level, target: &str, location: u32) -> fmt::Result {
    let (name, ansi) = level(of);
    if color {
        write!(writer, "[\x1b[{ansi}m{name}\x1b[0m]")?;
    } else {
        write!(writer, "[{name}]")?;
    }
    let time = chrono::Local::now().format("%Y-%m-%dT%H:%M:%S%z");
    write!(writer, "[{time}][{target}:{location}][thread#{}]", THREAD.with(|id| *id))?;
    match NODE.get() {
        Some(node) => write!(writer, "[node#{node}]"),
        None => Ok(()),
    }
}

/// Tags this thread's later lines with a node id.
pub(super) fn of_node(node: u32) {
    NODE.set(Some(node));
}

/// Escapes line breaks, so that a client's text in an error or a name cannot add lines to the log.
struct OneLine<W>(W);

impl<W: fmt::Write> fmt::Write for OneLine<W> {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        text.chars().try_for_each(|c| match c {
            '\n' | '\r' => write!(self.0, "{}", c.escape_default()),
            _ => self.0.write_char(c),
        })
    }
}

impl<S, N> FormatEvent<S, N> for Line
where
    S: Subscriber + for<'a> LookupSpan<'a>,
    N: for<'a> FormatFields<'a> + 'static,
{
    fn format_event(
        &self,
        context: &FmtContext<'_, S, N>,
        mut writer: Writer<'_>,
        event: &Event<'_>,
    ) -> fmt::Result {
        let metadata = event.metadata();
        let line = metadata.line().unwrap_or_default();
        let Line::Text { color } = *self else {
            let mut entry = Entry::new(level(*metadata.level()).0, metadata.target(), line, NODE.get());
            event.record(&mut entry);
            return writer.write_str(&entry.to_line());
        };
        begin(&mut writer, color, *metadata.level(), metadata.target(), line)?;
        context.field_format().format_fields(Writer::new(&mut OneLine(&mut writer)), event)?;
        writeln!(writer)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Write;
    use std::sync::{Arc, Mutex};

    #[derive(Clone, Default)]
    struct Written(Arc<Mutex<Vec<u8>>>);

    impl Write for Written {
        fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
            self.0.lock().unwrap().extend_from_slice(bytes);
            Ok(bytes.len())
        }

        fn flush(&mut self) -> std::io::Result<()> {
            Ok(())
        }
    }

    fn logged(color: bool) -> String {
        logged_as(Line::Text { color }, || tracing::warn!(shard = 7, "it is {}", "so"))
    }

    fn logged_as(format: Line, log: impl FnOnce()) -> String {
        let written = Written::default();
        let writer = written.clone();
        let subscriber = tracing_subscriber::fmt()
            .with_ansi(false)
            .event_format(format)
            .with_writer(move || writer.clone())
            .finish();
        tracing::subscriber::with_default(subscriber, log);
        let bytes = written.0.lock().unwrap().clone();
        String::from_utf8(bytes).unwrap()
    }

    #[test]
    fn line_format_matches_the_upstream_server() {
        let line = logged(false);
        let parts: Vec<&str> = line.trim_end().splitn(5, ['[', ']']).collect();
        assert_eq!((parts[0], parts[1]), ("", "WARNING"), "{line}");
        let time = parts[3];
        assert!(chrono::DateTime::parse_from_str(time, "%Y-%m-%dT%H:%M:%S%z").is_ok(), "{line}");
        let rest = parts[4];
        assert!(rest.starts_with("[hstream_server::log_output::line::tests:"), "{line}");
        let (location, message) = rest.split_once("][thread#").unwrap();
        assert!(location.rsplit_once(':').unwrap().1.parse::<u32>().is_ok(), "{line}");
        let (thread, message) = message.split_once(']').unwrap();
        assert!(thread.parse::<u64>().unwrap() > 0, "{line}");
        assert_eq!(message, "it is so shard=7");
        assert!(line.ends_with('\n'));
    }

    #[test]
    fn node_thread_lines_include_the_node_id() {
        let line = std::thread::spawn(|| {
            of_node(12);
            logged(false)
        });
        let line = line.join().unwrap();
        assert!(line.trim_end().ends_with("][node#12]it is so shard=7"), "{line}");
        assert!(!logged(false).contains("node#"));
    }

    #[test]
    fn json_event_with_newlines_is_written_as_one_line() {
        let text = "two\nlines \"é\"";
        let line = logged_as(Line::Json, || tracing::warn!(shard = u64::MAX, level = "x", "{text}"));
        assert_eq!(line.lines().count(), 1, "{line}");
        let entry: serde_json::Value = serde_json::from_str(&line).unwrap();
        assert_eq!([&entry["level"], &entry["message"], &entry["target"]], ["WARNING", text, module_path!()]);
        assert_eq!(entry["fields"], serde_json::json!({"shard": "18446744073709551615", "level": "x"}));
        chrono::DateTime::parse_from_rfc3339(entry["time"].as_str().unwrap()).unwrap();
        let own: serde_json::Value = serde_json::from_str(&own(Level::WARN, Line::Json, "lost")).unwrap();
        assert_eq!(own["message"], "lost");
    }

    #[test]
    fn text_event_with_newlines_is_written_as_one_line() {
        let text = "two\r\nlines";
        let line = logged_as(Line::Text { color: false }, || tracing::warn!(error = %text, "{text}"));
        assert!(line.ends_with("]two\\r\\nlines error=two\\r\\nlines\n"), "{line:?}");
    }

    #[test]
    fn only_the_level_is_coloured() {
        let line = logged(true);
        assert!(line.starts_with("[\u{1b}[33mWARNING\u{1b}[0m]["), "{line:?}");
        assert_eq!(line.matches('\u{1b}').count(), 2, "{line:?}");
    }
}
