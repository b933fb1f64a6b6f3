//! Helpers shared by this crate's benchmarks.

use async_nats::jetstream::{self, stream};
use bytes::Bytes;

pub const KIB: usize = 1 << 10;
pub const MIB: u64 = 1 << 20;

pub fn list(name: &str, default: &str) -> Vec<String> {
    let text = std::env::var(name).unwrap_or_else(|_| default.to_owned());
    text.split(',').map(str::to_owned).collect()
}

pub fn setting(name: &str, default: u64) -> u64 {
    std::env::var(name).ok().and_then(|text| text.parse().ok()).unwrap_or(default)
}

pub fn median(mut values: Vec<f64>) -> f64 {
    values.sort_by(f64::total_cmp);
    values.get(values.len() / 2).copied().unwrap_or_default()
}

/// Returns incompressible bytes that depend on `seed`.
pub fn payload(len: usize, seed: u64) -> Bytes {
    let mut state = seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1;
    let words = std::iter::repeat_with(|| {
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        state.to_le_bytes()
    });
    Bytes::from(words.take(len.div_ceil(8)).flatten().take(len).collect::<Vec<u8>>())
}

/// Creates a stream, with retries: peers that have just started may not answer the first request.
pub async fn created(context: &jetstream::Context, config: stream::Config) -> stream::Stream {
    for _ in 0..10 {
        match context.create_stream(config.clone()).await {
            Err(error) if error.kind() == jetstream::context::CreateStreamErrorKind::TimedOut => {}
            answer => return answer.expect("a stream"),
        }
    }
    panic!("no answer when a stream was to be created")
}
