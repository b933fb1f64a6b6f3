//! Inspects errors: their kind, whether they are retryable, and whether the call may have been applied.
//!
//! `cargo run --example errors`, with a server at `HSTREAM_URL` (default `hstream://127.0.0.1:6570`).

use hstreamdb::{Client, DeleteStreamOptions, Error, ErrorKind, Record, Result, StreamOptions};
use std::time::Duration;

#[tokio::main]
async fn main() -> Result<()> {
    let url = std::env::var("HSTREAM_URL").unwrap_or_else(|_| "hstream://127.0.0.1:6570".into());
    run(&url).await
}

/// The example; tests call it too.
pub async fn run(url: &str) -> Result<()> {
    // The client validates options and URLs. The error names the violated rule.
    explain(&Client::connect("127.0.0.1:6570").await.expect_err("a URL needs its scheme"));
    explain(&Client::builder().set("request_timeout", 5).expect_err("its name carries the unit"));

    let client = Client::connect(url).await?;
    let stream = "errors";
    client.delete_stream(stream, DeleteStreamOptions::new().force(true).ignore_missing(true)).await?;

    // Match on the kind. The gRPC status and the server's error code are also available.
    match client.get_stream(stream).await {
        Err(error) if error.kind() == ErrorKind::NotFound => explain(&error),
        Err(error) => return Err(error),
        Ok(_) => unreachable!("it was deleted"),
    }
    client.create_stream(stream, StreamOptions::new()).await?;
    let only_new = StreamOptions::new().if_not_exists(false);
    explain(&client.create_stream(stream, only_new).await.expect_err("it exists"));

    // The client rejects an oversized record without sending it.
    let producer = client.producer(stream).await?;
    explain(&producer.append(Record::raw(vec![0; 2 << 20])).await.expect_err("above 1 MiB"));

    // Handle a failed append.
    let receipt = producer.append(Record::raw("paid 20")).await?;
    match receipt.await {
        Ok(id) => println!("stored as {id}"),
        // Check whether the record was stored before you append it again. This repository's server deduplicates
        // retries, so the case is rare there.
        Err(error) if error.may_have_been_applied() => explain(&error),
        // The record was not stored, and a retry may succeed.
        Err(error) if error.is_retryable() => explain(&error),
        // The record was not stored, and a retry cannot succeed.
        Err(error) => explain(&error),
    }
    client.close(Duration::from_secs(10)).await?;
    explain(&client.list_streams().await.expect_err("the client is closed"));
    Ok(())
}

fn explain(error: &Error) {
    println!("{error}");
    println!(
        "    kind {}, status {:?}, code {:?}, retryable {}, may have been applied {}",
        error.kind(),
        error.status(),
        error.code(),
        error.is_retryable(),
        error.may_have_been_applied()
    );
}
