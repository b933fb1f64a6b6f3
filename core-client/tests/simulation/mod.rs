//! Runs real clients and nodes on a simulated clock, with the network and the stores in memory.
//!
//! A test with the attribute `#[simulated_test]` can assert exact times and counts. The clock advances only while all
//! tasks wait, so a test polls with `eventually` and never with `yield_now`. The clock does not wait for other threads:
//! tests of SQL, processes, sockets and the embedded store use `#[tokio::test]`.

pub mod memory_log;
mod memory_meta;
mod node;
mod runtime;
mod trace;

pub use node::{SimulatedNode, stores};
pub use runtime::run_seed;
pub use trace::start_tracing;

/// Runs the body of a `#[simulated_test]`. `RUST_LOG` turns on a trace.
#[allow(dead_code, reason = "the consumer histories have their own seeds")]
pub fn run<F: Future<Output = ()> + 'static>(test: fn() -> F) {
    run_seed(hstream_testkit::sample::seed(), move || {
        if let Ok(filter) = std::env::var("RUST_LOG") {
            start_tracing(&filter);
        }
        test()
    });
}
