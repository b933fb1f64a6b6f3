//! The commands for idempotency keys, delivery times, withdrawal and concurrent appends.

use crate::missing;
use base64::{Engine as _, engine::general_purpose::STANDARD as BASE64};
use futures::{FutureExt as _, future::try_join_all};
use hstream_testkit::HANG_TIMEOUT;
use hstreamdb::{Client, Error, Producer, Record, RecordBatch, RecordId};
use serde_json::{Value, json};
use std::time::{Duration, UNIX_EPOCH};

fn record(given: &Value) -> Record {
    let text = |name| given.get(name).and_then(Value::as_str);
    let mut record =
        Record::raw(text("text").unwrap_or_default().to_owned()).with_key(text("key").unwrap_or_default());
    if let Some(key) = text("idempotency_key") {
        record = record.with_idempotency_key(key);
    }
    if let Some(ms) = text("deliver_at").and_then(|ms| ms.parse().ok()) {
        record = record.with_deliver_at(UNIX_EPOCH + Duration::from_millis(ms));
    }
    if let Some(ms) = given["delay_ms"].as_u64() {
        record = record.with_delay(Duration::from_millis(ms));
    }
    record
}

pub async fn annotated(client: &Client, producer: &Producer, command: &Value) -> Result<Value, Error> {
    let records: Vec<Record> = command["records"].as_array().into_iter().flatten().map(record).collect();
    let (stream, mut ids) = (command["stream"].as_str(), Vec::new());
    if command["singly"] == true {
        for record in records {
            ids.push(match stream {
                Some(stream) => client.append(stream, record).await?,
                None => producer.append(record).await?.await?,
            });
        }
    } else {
        let batch = RecordBatch::from_iter(&records);
        ids = match stream {
            Some(stream) => client.append_batch(stream, batch).await?.into_result()?,
            None => producer.append_many(batch).await?.await.into_result()?,
        };
    }
    Ok(json!({ "duplicates": ids.iter().map(RecordId::is_duplicate).collect::<Vec<_>>() }))
}

pub async fn within(producer: &Producer, command: &Value) -> Result<Value, Error> {
    let limit = Duration::from_millis(command["timeout_ms"].as_u64().unwrap_or_default());
    let mut receipt = producer.append(Record::raw("late")).await?;
    let timed_out = tokio::time::timeout(limit, &mut receipt).await.is_err();
    Ok(json!({ "timed_out": timed_out, "withdrawn": timed_out && producer.withdraw(&receipt) }))
}

pub async fn unawaited(
    client: &Client,
    producer: Option<&Producer>,
    command: &Value,
) -> Result<Vec<RecordId>, Error> {
    let mut appends = Vec::new();
    for given in command["records"].as_array().into_iter().flatten() {
        let payload = BASE64.decode(given[1].as_str().unwrap_or_default()).map_err(|_| missing("payload"))?;
        let record = Record::raw(payload).with_key(given[0].as_str().unwrap_or_default());
        appends.push(match command["stream"].as_str() {
            Some(stream) => client.append(stream, record).boxed(),
            None => producer.ok_or_else(|| missing("producer"))?.append(record).await?.boxed(),
        });
    }
    // A future does nothing before it is polled, and a close follows the first poll of each.
    let appends = tokio::task::unconstrained(try_join_all(appends));
    let close = async { if command["close"] == true { client.close(HANG_TIMEOUT).await } else { Ok(()) } };
    Ok(tokio::try_join!(biased; appends, close)?.0)
}
