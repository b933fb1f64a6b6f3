//! Appends and reads structured records, without and with a codec, beside JSON text that `serde_json` converts.
//!
//! `cargo bench -p hstreamdb --bench structured -- URL RECORDS` prints the records per second and this process's CPU
//! microseconds per record for each workload, as JSON. The other languages have the same program in `dev/benches`.

use hstreamdb::{
    Client, DeleteStreamOptions, HRecord, Producer, ReceivedRecord, Record, RecordBatch, Result, Serde,
    StartFrom, SubscriptionOptions,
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

/// The conversion of orders to records and back.
#[derive(Clone, Copy)]
enum Format {
    /// A producer and a consumer with `Serde`.
    Codec,
    ByHand {
        encode: fn(&Order) -> Record,
        decode: fn(&ReceivedRecord) -> Order,
    },
}

const STRUCTURED: Format = Format::ByHand {
    encode: |order| Record::hrecord(&HRecord::from_serialize(order).expect("an object")),
    decode: |record| record.deserialize().expect("an order"),
};

const JSON_TEXT: Format = Format::ByHand {
    encode: |order| Record::raw(serde_json::to_vec(order).expect("an object")),
    decode: |record| serde_json::from_slice(&record.payload).expect("an order"),
};

/// The formats, after the prefix of their workloads' names. `serde_json` always validates, so it is also the library
/// that the codec is compared with.
const FORMATS: [(&str, Format); 4] =
    [("", STRUCTURED), ("json_", JSON_TEXT), ("codec_", Format::Codec), ("library_", JSON_TEXT)];

#[tokio::main]
async fn main() -> Result<()> {
    let arguments: Vec<String> = std::env::args().skip(1).filter(|arg| !arg.starts_with("--")).collect();
    let [url, count] = arguments.as_slice() else {
        // A plain `cargo bench` passes no arguments, so there is nothing to run.
        eprintln!("structured: give it URL RECORDS");
        return Ok(());
    };
    let orders: Vec<Order> = (0..count.parse().expect("a number")).map(order).collect();
    let client = Client::builder().url(url).connect().await?;
    let mut figures = Vec::new();
    for (prefix, format) in FORMATS {
        measure(&client, format, &orders[..orders.len() / 10]).await?;
        let measured = measure(&client, format, &orders).await?;
        figures.extend(measured.iter().map(|(work, figure)| format!("\"{prefix}{work}\": {figure}")));
    }
    println!("{{{}}}", figures.join(", "));
    client.close(TIMEOUT).await
}

async fn measure(client: &Client, format: Format, orders: &[Order]) -> Result<Vec<(&'static str, String)>> {
    let stream = format!("structured-{}", rand::random::<u64>());
    client.create_stream(&stream, Default::default()).await?;
    client
        .create_subscription(&stream, &stream, SubscriptionOptions::new().offset(StartFrom::Earliest))
        .await?;

    let clock = Clock::start();
    append(client, &stream, format, orders).await?;
    let mut figures = vec![("append", clock.stop(orders.len()))];

    let clock = Clock::start();
    read(client, &stream, format, orders).await?;
    figures.push(("read", clock.stop(orders.len())));

    if let Format::ByHand { encode, .. } = format {
        let clock = Clock::start();
        append_singly(client, &stream, encode, orders).await?;
        figures.push(("append_single", clock.stop(orders.len())));
    }

    client.delete_stream(&stream, DeleteStreamOptions::new().force(true)).await?;
    Ok(figures)
}

async fn append(client: &Client, stream: &str, format: Format, orders: &[Order]) -> Result<()> {
    let typed = client.producer(stream).codec(Serde::<Order>::new()).await?;
    let producer: &Producer = &typed;
    let mut receipts = Vec::new();
    for orders in orders.chunks(CALL) {
        receipts.push(match format {
            Format::Codec => typed.append_many(orders.iter().map(|order| ("", order))).await?,
            Format::ByHand { encode, .. } => {
                let mut batch = RecordBatch::with_capacity(orders.len(), 0);
                orders.iter().for_each(|order| batch.push_record(&encode(order)));
                producer.append_many(batch).await?
            }
        });
    }
    for receipt in receipts {
        receipt.await.into_result()?;
    }
    producer.close(TIMEOUT).await.map(drop)
}

async fn append_singly(
    client: &Client,
    stream: &str,
    encode: fn(&Order) -> Record,
    orders: &[Order],
) -> Result<()> {
    let producer = client.producer(stream).await?;
    let mut receipts = VecDeque::new();
    for order in orders {
        receipts.push_back(producer.append(encode(order).with_key(&order.user)).await?);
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

async fn read(client: &Client, subscription: &str, format: Format, orders: &[Order]) -> Result<()> {
    let consumer = client.consumer(subscription).codec(Serde::<Order>::new()).await?;
    let mut expected = orders.iter();
    while expected.len() > 0 {
        let batch = consumer.next_batch().await?.expect("the consumer is not stopped");
        match format {
            Format::Codec => {
                for record in batch.records()? {
                    assert_eq!(Some(&record?.value), expected.next());
                }
            }
            Format::ByHand { decode, .. } => {
                for record in batch.decoded()? {
                    assert_eq!(Some(&decode(record)), expected.next());
                }
            }
        }
        batch.ack()?;
    }
    consumer.stop(TIMEOUT).await.map(drop)
}
