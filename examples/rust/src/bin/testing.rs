//! Starts a test server and checks that an order survives a crash.

use hstreamdb::{Offset, Record, StreamOptions, testing::Server};
use std::{error::Error, time::Duration};

const STREAM: &str = "example_orders";

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    // The server uses a free port and a temporary directory.
    let mut server = Server::start().await?;
    let client = server.client().await?;
    client.create_stream(STREAM, StreamOptions::new()).await?;
    let producer = client.producer(STREAM).await?;
    let receipt = producer.append(Record::raw("2 apples").with_key("alice")).await?;
    receipt.await?;

    server.kill().await?;
    server.restart().await?;

    // The client reconnects automatically.
    let reader = client.stream_reader(STREAM).until(Offset::Latest).await?;
    let mut payloads = Vec::new();
    let mut records = reader.records();
    while let Some(record) = records.next().await.transpose()? {
        payloads.push(record.payload);
    }
    assert_eq!(payloads, ["2 apples"]);

    client.close(Duration::from_secs(10)).await?;
    server.stop().await?;
    println!("the order survived a crash");
    Ok(())
}
