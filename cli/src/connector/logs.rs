//! `hstream connector logs`: prints and follows a connector's log.

use crate::text::plain;
use anyhow::Result;
use clap::Args;
use hstreamdb::Client;
use std::io::{ErrorKind, Write as _};
use std::time::Duration;

/// Number of lines per request.
const PAGE_LINES: u32 = 1000;
/// Interval between polls for new lines.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

#[derive(Debug, Args)]
pub(crate) struct Lines {
    /// Keep printing new lines
    #[arg(long, short)]
    follow: bool,
    /// First line, counted from 1
    #[arg(long, value_name = "NUMBER", default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..))]
    begin: u32,
    /// Maximum number of lines [default: all]
    #[arg(long, value_name = "NUMBER")]
    count: Option<u32>,
}

impl Lines {
    pub(crate) async fn print(&self, client: &Client, name: &str) -> Result<()> {
        let mut begin = self.begin;
        let mut first = String::new();
        let mut left = self.count.unwrap_or(u32::MAX);
        while left > 0 {
            let text = client.connector_logs(name, begin, left.min(PAGE_LINES)).await?;
            let lines = u32::try_from(text.lines().count()).unwrap_or(u32::MAX);
            if lines == 0 {
                if !self.follow {
                    break;
                }
                tokio::time::sleep(POLL_INTERVAL).await;
                // A connector that has moved to another node has a new log there.
                let now = client.connector_logs(name, 1, 1).await?;
                if is_different_log(&first, &now) {
                    begin = 1;
                }
                first = now;
                continue;
            }
            let mut out = std::io::stdout().lock();
            let written = writeln!(out, "{}", plain(text.trim_end_matches('\n'))).and_then(|()| out.flush());
            match written {
                // The reader, such as `head`, has closed the pipe.
                Err(error) if error.kind() == ErrorKind::BrokenPipe => return Ok(()),
                written => written?,
            }
            begin = oldest(&text).unwrap_or(begin.saturating_add(lines));
            left -= lines.min(left);
        }
        Ok(())
    }
}

/// Parses the number of the oldest retained line from the notice that a server returns for discarded lines.
fn oldest(page: &str) -> Option<u32> {
    let said = page.trim_end().strip_prefix("[lines ")?.strip_suffix(']')?;
    let (_, oldest) = said.split_once(" are gone, the oldest line is ")?;
    oldest.parse().ok()
}

/// Whether the first line shows that this is a different log. A log that has only lost its oldest lines is the same
/// log.
fn is_different_log(first: &str, now: &str) -> bool {
    !first.is_empty() && !now.is_empty() && oldest(now).is_none() && first != now
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn truncation_notice_yields_the_oldest_line_number() {
        assert_eq!(oldest("[lines 1 to 4999 are gone, the oldest line is 5000]\n"), Some(5000));
        assert_eq!(oldest("2026-12-20T13:30:00Z INFO [lines 1 to 4 are gone, the oldest line is 5]\n"), None);
    }

    #[test]
    fn restarted_log_is_detected_by_its_first_line() {
        assert!(is_different_log("10:00 INFO starts", "10:05 INFO starts"));
        for now in ["10:00 INFO starts", "", "[lines 1 to 4 are gone, the oldest line is 5]"] {
            assert!(!is_different_log("10:00 INFO starts", now), "{now}");
        }
        assert!(!is_different_log("", "10:00 INFO starts"));
    }
}
