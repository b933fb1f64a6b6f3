//! Shows the warnings of calls that succeed.

use std::io::{self, Write as _};
use tracing::subscriber::NoSubscriber;

/// Logs a warning, or writes it to stderr if the program has no subscriber.
pub(crate) fn warn(text: &str) {
    if tracing::dispatcher::get_default(tracing::Dispatch::is::<NoSubscriber>) {
        // Unlike `eprintln`, this does not panic if stderr is closed.
        let _ = writeln!(io::stderr(), "hstreamdb: {text}");
    } else {
        // Programs filter their logs by this target.
        tracing::warn!(target: "hstreamdb::admin::warning", "{text}");
    }
}
