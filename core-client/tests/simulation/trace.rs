//! Traces a simulation with the times of its clock.

use std::fmt;
use tokio::time::Instant;
use tracing_subscriber::fmt::{
    format::{FmtSpan, Writer},
    time::FormatTime,
};

struct Elapsed(Instant);

impl FormatTime for Elapsed {
    fn format_time(&self, writer: &mut Writer<'_>) -> fmt::Result {
        write!(writer, "{:8.3}", self.0.elapsed().as_secs_f64())
    }
}

/// Writes events and spans to stderr. `filter` is like `hstreamdb=debug`.
pub fn start_tracing(filter: &str) {
    let output =
        tracing_subscriber::fmt().with_env_filter(filter).with_ansi(false).with_writer(std::io::stderr);
    let _ =
        output.with_span_events(FmtSpan::NEW | FmtSpan::CLOSE).with_timer(Elapsed(Instant::now())).try_init();
}
