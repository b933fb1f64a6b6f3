//! Measures the server's side of sources and sinks, with programs that do almost no work.
//!
//! `cargo bench -p hstream-connectors --bench throughput [-- memory|sink|source]`. With `cargo test` in place of
//! `cargo bench`, it only checks that the measurements run, on a hundredth of the records; ignore the rates.

mod node;
mod sink;
mod source;

#[tokio::main]
async fn main() {
    let (flags, names): (Vec<_>, Vec<_>) = std::env::args().skip(1).partition(|word| word.starts_with('-'));
    let divisor = if flags.iter().any(|flag| flag == "--bench") { 1 } else { 100 };
    let is_chosen = |name: &str| names.is_empty() || names.iter().any(|chosen| chosen == name);
    // First, because the allocator keeps memory that the other measurements have freed.
    if is_chosen("memory") {
        sink::memory(divisor).await;
    }
    if is_chosen("sink") {
        sink::throughput(divisor).await;
    }
    if is_chosen("source") {
        source::throughput(divisor).await;
    }
}
