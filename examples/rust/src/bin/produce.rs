//! Appends five orders to a stream.

use hstreamdb::{Client, HRecord, Record, Result, StreamOptions};
use serde::Serialize;
use std::{env, time::Duration};

const STREAM: &str = "example_orders";
const ORDERS: [(u32, &str, &str, u32); 5] = [
    (1, "alice", "apples", 2),
    (2, "bob", "pears", 6),
    (3, "alice", "plums", 9),
    (4, "carol", "lemons", 3),
    (5, "bob", "figs", 8),
];

#[derive(Serialize)]
struct Order {
    number: u32,
    item: &'static str,
    quantity: u32,
}

#[tokio::main]
async fn main() -> Result<()> {
    let url = env::var("HSTREAM_URL").unwrap_or_else(|_| "hstream://127.0.0.1:6570".into());
    let client = Client::builder().url(url).await?;
    client.create_stream(STREAM, StreamOptions::new()).await?;

    let producer = client.producer(STREAM).await?;
    let mut receipts = Vec::new();
    for (number, customer, item, quantity) in ORDERS {
        let order = HRecord::from_serialize(&Order { number, item, quantity })?;
        // `append` queues a record, so the producer can batch it with the next ones.
        // Records with the same key stay in order.
        receipts.push(producer.append(Record::hrecord(&order).with_key(customer)).await?);
    }
    // A receipt resolves to the record's id when the server has stored the record.
    let mut ids = Vec::new();
    for receipt in receipts {
        ids.push(receipt.await?);
    }

    println!("appended {} orders", ids.len());
    client.close(Duration::from_secs(10)).await
}
