//! Runs the order service as a process, against a test server.

use hstream_testkit::HANG_TIMEOUT;
use hstreamdb::{Client, ReceivedRecord, Record, testing::Server};
use rustix::process::{Pid, Signal, kill_process};
use std::process::Stdio;
use tokio::{process::Command, time::timeout};

const TRACE: &str = "0af7651916cd43dd8448eb211c80319c";
const ID: &str = r#""67e55044-10b1-426f-9247-bb680e5fe0c8""#;
const TERMS: &str =
    r#""placed_at":{"$timestamp":"2026-01-31T13:00:00.123456Z"},"price":{"$numberDecimal":"12.50"}"#;

fn order(quantity: i64) -> Record {
    let fields = format!(r#"{{"id":{ID},"customer":"ada",{TERMS},"quantity":{quantity}}}"#);
    Record::hrecord(&hstreamdb::HRecord::from_labelled_json(&fields).unwrap())
}

/// Waits until a stream has `count` records, and returns them.
async fn read(client: &Client, stream: &str, count: usize) -> Vec<ReceivedRecord> {
    let reader = client.stream_reader(stream).open().await.unwrap();
    let mut records = Vec::new();
    while records.len() < count {
        let batch = timeout(HANG_TIMEOUT, reader.next_batch()).await.expect(stream).unwrap().unwrap();
        records.extend(batch.records().unwrap());
    }
    records
}

#[tokio::test]
async fn orders_become_invoices_or_dead_letters() {
    // Outside this repository, `Server::start()` finds the server on the PATH.
    let server = Server::builder().binary(hstream_testkit::server_binary()).start().await.unwrap();
    let client = server.client().await.unwrap();
    // The service keeps the settings of an existing queue.
    let impatient = hstreamdb::QueueOptions::new().max_deliveries(4).backoff_base_ms(10);
    client.create_queue("shop_orders", impatient).await.unwrap();
    client.create_stream("shop_invoices", Default::default()).await.unwrap();
    let traced = order(2).with_attribute("traceparent", format!("00-{TRACE}-b7ad6b7169203331-01"));
    for record in [traced, order(0), Record::raw("not an order")] {
        client.append("shop_orders", record).await.unwrap();
    }
    let mut command = Command::new(env!("CARGO_BIN_EXE_orders"));
    let service =
        command.env("HSTREAM_URL", server.url()).stdout(Stdio::piped()).kill_on_drop(true).spawn().unwrap();

    let invoice = read(&client, "shop_invoices", 1).await.remove(0);
    assert_eq!(invoice.key, "ada");
    assert_eq!(invoice.to_json().unwrap(), format!(r#"{{"order_id":{ID},{TERMS},"quantity":2}}"#));
    assert!(invoice.attribute("traceparent").unwrap().contains(TRACE));
    read(&client, "shop_orders-dead-letters", 2).await;

    // Without its stream, an invoice fails on every retry.
    client.delete_stream("shop_invoices", Default::default()).await.unwrap();
    client.append("shop_orders", order(1)).await.unwrap();
    let dead = read(&client, "shop_orders-dead-letters", 3).await;
    let reasons: Vec<_> = dead.iter().map(|record| record.attribute("dead-letter-reason").unwrap()).collect();
    for expected in ["the quantity must be positive", "not a JSON object", "shop_invoices"] {
        assert!(reasons.iter().any(|reason| reason.contains(expected)), "{expected} in {reasons:?}");
    }

    let pid = Pid::from_raw(service.id().unwrap().try_into().unwrap()).unwrap();
    kill_process(pid, Signal::TERM).unwrap();
    let output = timeout(HANG_TIMEOUT, service.wait_with_output()).await.unwrap().unwrap();
    assert!(output.status.success(), "{output:?}");
    // One call for each of the first three records, and four for the last.
    assert_eq!(String::from_utf8_lossy(&output.stdout).matches("process shop_orders").count(), 7);
    assert_eq!(client.subscription_lag("shop_orders").await.unwrap().records, 0);
}
