//! Appends and reads structured records, beside JSON text that `serde_json` converts.
//!
//! `cargo bench -p hstreamdb --bench structured -- URL RECORDS` prints the records per second and this process's CPU
//! microseconds per record for each workload, as JSON. The other languages have the same program in `dev/benches`.

use hstreamdb::{
    Client, DeleteStreamOptions, HRecord, ReceivedRecord, Record, RecordBatch, Result, StartFrom,
    SubscriptionOptions,
};
use serde::{Deserialize, Serialize};
use std::{collections::VecDeque, time::Duration};

#[allow(dead_code, reason = "this benchmark has its own records")]
mod work;
use work::{CALL, Clock};

/// Maximum number of single appends that await their receipt.
const WINDOW: usize = 20 * CALL;
const TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Order {
    id: usize,
    user: String,
    item: String,
    price: f64,
    quantity: usize,
    paid: bool,
}

fn order(id: usize) -> Order {
    let (user, item) = (format!("user-{}", id % 1000), format!("item-{}", id % 50));
    let price = (id % 10_000) as f64 / 100.0 + 0.005;
    Order { id, user, item, price, quantity: id % 7 + 1, paid: id.is_multiple_of(2) }
}

struct Codec {
    /// The prefix of the workloads' names.
    prefix: &'static str,
    encode: fn(&Order) -> Record,
    decode: fn(&ReceivedRecord) -> Order,
}

const CODECS: [Codec; 2] = [
    Codec {
        prefix: "",
        encode: |order| Record::hrecord(&HRecord::from_serialize(order).expect("an object")),
        decode: |record| record.deserialize().expect("an order"),
    },
    Codec {
        prefix: "json_",
        encode: |order| Record::raw(serde_json::to_vec(order).expect("an object")),
        decode: |record| serde_json::from_slice(&record.payload).expect("an order"),
    },
];

#[tokio::main]
async fn main() -> Result<()> {
    let arguments: Vec<String> = std::env::args().skip(1).filter(|arg| !arg.starts_with("--")).collect();
    let [url, count] = arguments.as_slice() else {
        // A plain `cargo bench` passes no arguments, so there is nothing to run.
        eprintln!("structured: give it URL RECORDS");
        return Ok(());
    };
    let orders: Vec<Order> = (0..count.parse().expect("a number")).map(order).collect();
    let client = Client::connect(url).await?;
    let mut figures = Vec::new();
    for codec in &CODECS {
        measure(&client, codec, &orders[..orders.len() / 10]).await?;
        let measured = measure(&client, codec, &orders).await?;
        figures.extend(measured.map(|(work, figure)| format!("\"{}{work}\": {figure}", codec.prefix)));
    }
    println!("{{{}}}", figures.join(", "));
    client.close(TIMEOUT).await
}

async fn measure(client: &Client, codec: &Codec, orders: &[Order]) -> Result<[(&'static str, String); 3]> {
    let stream = format!("structured-{}", rand::random::<u64>());
    client.create_stream(&stream, Default::default()).await?;
    client
        .create_subscription(&stream, &stream, SubscriptionOptions::new().offset(StartFrom::Earliest))
        .await?;

    let clock = Clock::start();
    append(client, &stream, codec, orders).await?;
    let appended = clock.stop(orders.len());

    let clock = Clock::start();
    read(client, &stream, codec, orders).await?;
    let read = clock.stop(orders.len());

    let clock = Clock::start();
    append_singly(client, &stream, codec, orders).await?;
    let appended_singly = clock.stop(orders.len());

    client.delete_stream(&stream, DeleteStreamOptions::new().force(true)).await?;
    Ok([("append", appended), ("append_single", appended_singly), ("read", read)])
}

async fn append(client: &Client, stream: &str, codec: &Codec, orders: &[Order]) -> Result<()> {
    let producer = client.producer(stream).build().await?;
    let mut receipts = Vec::new();
    for orders in orders.chunks(CALL) {
        let mut batch = RecordBatch::with_capacity(orders.len(), 0);
        orders.iter().for_each(|order| batch.push_record(&(codec.encode)(order)));
        receipts.push(producer.append_many(batch).await?);
    }
    for receipt in receipts {
        receipt.await.into_result()?;
    }
    producer.close(TIMEOUT).await.map(drop)
}

async fn append_singly(client: &Client, stream: &str, codec: &Codec, orders: &[Order]) -> Result<()> {
    let producer = client.producer(stream).build().await?;
    let mut receipts = VecDeque::new();
    for order in orders {
        receipts.push_back(producer.append((codec.encode)(order).with_key(&order.user)).await?);
        if receipts.len() > WINDOW
            && let Some(oldest) = receipts.pop_front()
        {
            oldest.await?;
        }
    }
    for receipt in receipts {
        receipt.await?;
    }
    producer.close(TIMEOUT).await.map(drop)
}

async fn read(client: &Client, subscription: &str, codec: &Codec, orders: &[Order]) -> Result<()> {
    let consumer = client.consumer(subscription).start().await?;
    let mut expected = orders.iter();
    while expected.len() > 0 {
        let batch = consumer.next_batch().await?.expect("the consumer is not stopped");
        for record in batch.decoded()? {
            assert_eq!(Some(&(codec.decode)(record)), expected.next());
        }
        consumer.ack_batch(&batch)?;
    }
    consumer.stop(TIMEOUT).await.map(drop)
}
