//! Handles the first five orders through a subscription. Run `produce` first.

use hstreamdb::{Client, Consumer, DeleteSubscriptionOptions, ReceivedRecord, Result, SubscriptionOptions};
use serde::Deserialize;
use std::{env, time::Duration};

const STREAM: &str = "example_orders";
const SUBSCRIPTION: &str = "example_billing";
const LAST_ORDER: u32 = 5;
const TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Deserialize)]
struct Order {
    number: u32,
    item: String,
    quantity: u32,
}

#[tokio::main]
async fn main() -> Result<()> {
    let url = env::var("HSTREAM_URL").unwrap_or_else(|_| "hstream://127.0.0.1:6570".into());
    let client = Client::builder().url(url).await?;
    // A subscription remembers its acknowledgements. Recreate it so that every run starts at the first order.
    let in_any_case = DeleteSubscriptionOptions::new().force(true).ignore_missing(true);
    client.delete_subscription_with(SUBSCRIPTION, in_any_case).await?;
    client.create_subscription(SUBSCRIPTION, STREAM, SubscriptionOptions::new()).await?;

    let consumer = client.consumer(SUBSCRIPTION).await?;
    let handle = consumer.clone();
    // The consumer acknowledges each record when the handler returns `Ok`.
    consumer.run_records(move |record, _context| bill(record, handle.clone())).await?;
    client.close(TIMEOUT).await
}

async fn bill(record: ReceivedRecord, consumer: Consumer) -> Result<()> {
    let order: Order = record.deserialize()?;
    println!("billing {} for {} {}", record.key, order.quantity, order.item);
    if order.number == LAST_ORDER {
        consumer.stop(TIMEOUT).await?;
    }
    Ok(())
}
