//! Replays the stream from its start and adds up the items of each customer. Run `produce` first.

use hstreamdb::{Client, Offset, Result};
use serde::Deserialize;
use std::{collections::BTreeMap, env, time::Duration};

const STREAM: &str = "example_orders";

#[derive(Deserialize)]
struct Order {
    quantity: u32,
}

#[tokio::main]
async fn main() -> Result<()> {
    let url = env::var("HSTREAM_URL").unwrap_or_else(|_| "hstream://127.0.0.1:6570".into());
    let client = Client::builder().url(url).await?;

    let mut totals = BTreeMap::<String, u32>::new();
    // A reader needs no subscription. Without `until`, it would wait for new records.
    let reader = client.stream_reader(STREAM).until(Offset::Latest).await?;
    let mut records = reader.records();
    while let Some(record) = records.next().await.transpose()? {
        let order: Order = record.deserialize()?;
        *totals.entry(record.key).or_default() += order.quantity;
    }

    for (customer, total) in totals {
        println!("{customer} ordered {total} items");
    }
    client.close(Duration::from_secs(10)).await
}
