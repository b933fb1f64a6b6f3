//! Repeats one SQL statement from several clients, and prints the number of calls.
//!
//! `cargo bench -p hstreamdb --bench statements -- URL SQL KEYS CLIENTS SECONDS`. Each client has its own connection,
//! and makes one call at a time. `$1` takes scattered numbers below `KEYS`.

use futures::future::try_join_all;
use hstreamdb::{Client, Parameters, Result};
use std::time::{Duration, Instant};

/// A prime, so that its multiples visit all keys.
const STRIDE: u64 = 2_654_435_761;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let arguments: Vec<String> = std::env::args().skip(1).filter(|arg| !arg.starts_with("--")).collect();
    let [url, sql, keys, clients, seconds] = arguments.as_slice() else {
        eprintln!("statements: give it URL SQL KEYS CLIENTS SECONDS");
        return Ok(());
    };
    let [keys, clients, seconds] =
        [keys, clients, seconds].map(|text| text.parse::<u64>().expect("a number"));
    let connected = try_join_all((0..clients).map(|_| Client::builder().url(url).connect())).await?;
    let end = Instant::now() + Duration::from_secs(seconds);
    let runs = connected.iter().zip(0..).map(async |(client, number): (_, u64)| {
        let mut calls = 0;
        while Instant::now() < end {
            let key = (calls * clients + number) * STRIDE % keys;
            client.execute(sql, &Parameters::positional([key.cast_signed()])).await?;
            calls += 1;
        }
        Result::<u64>::Ok(calls)
    });
    println!("{}", try_join_all(runs).await?.iter().sum::<u64>());
    Ok(())
}
