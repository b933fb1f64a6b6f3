//! Finds the line of stderr that explains why a program exited.

use bytes::Bytes;
use memchr::memmem;
use std::time::Duration;
use tokio::time::Instant;

/// An older line is unrelated to the exit. Some programs take a while to exit after an error.
const MAX_LINE_AGE: Duration = Duration::from_secs(30);

/// The last informative line of stderr, and its time.
#[derive(Debug, Default)]
pub(super) struct ExitReason(Option<(Instant, Bytes)>);

impl ExitReason {
    /// Processes the next line.
    pub fn hear(&mut self, line: &Bytes) {
        if is_informative(line) {
            self.0 = Some((Instant::now(), line.clone()));
        }
    }

    /// Returns the line if it is recent. Call it after the program has exited.
    pub fn at_end(self) -> Bytes {
        let recent = self.0.filter(|(at, _)| at.elapsed() <= MAX_LINE_AGE);
        recent.map(|(_, line)| line).unwrap_or_default()
    }
}

/// Returns whether a line is informative. Skips indented lines, which are stack frames, and Python
/// warnings such as `…/api.py:273: FutureWarning: …`.
fn is_informative(line: &[u8]) -> bool {
    line.first().is_some_and(|first| !first.is_ascii_whitespace())
        && line.iter().any(u8::is_ascii_alphabetic)
        && ["Warning:", "WARNING:"].iter().all(|word| memmem::find(line, word.as_bytes()).is_none())
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::time::advance;

    #[tokio::test(start_paused = true)]
    async fn exit_reason_is_a_recent_error_line_of_stderr() {
        let reason_of = async |lines: &[(u64, &'static str)]| {
            let mut words = ExitReason::default();
            for (pause, line) in lines {
                words.hear(&Bytes::from_static(line.as_bytes()));
                advance(Duration::from_secs(*pause)).await;
            }
            String::from_utf8(words.at_end().to_vec()).unwrap()
        };
        let warning = "/lib/api.py:273: FutureWarning: You are using a Python version which Google will stop supporting";
        assert_eq!(reason_of(&[(0, "KeyError: 'a'"), (0, "  at b"), (5, "---")]).await, "KeyError: 'a'");
        assert_eq!(
            reason_of(&[(0, "KeyError: 'a'"), (0, warning), (0, "  warnings.warn(")]).await,
            "KeyError: 'a'"
        );
        assert_eq!(reason_of(&[(0, warning)]).await, "");
        assert_eq!(reason_of(&[(3600, "loading the model")]).await, "");
        assert_eq!(reason_of(&[]).await, "");
    }
}
