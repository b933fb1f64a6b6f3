//! Tests of producers and consumers with a codec.

use crate::node_under_test::{TestNode, WAIT_TIMEOUT, soon};
use chrono::{DateTime, Utc};
use hstream_testkit::{eventually, simulated_test};
use hstreamdb::{
    Client, Error, ErrorKind, FailureAction, FailureReason, Parameters, Protobuf, Record, RunOptions, Serde,
    TypedConsumer, TypedProducer, TypedRecord,
};
use rust_decimal::Decimal;
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use serde_json::json;
use std::sync::{Arc, Mutex};
use uuid::Uuid;

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
struct Order {
    id: Uuid,
    serial: i64,
    price: Decimal,
    weight: f64,
    placed_at: DateTime<Utc>,
}

fn order(number: u8) -> Order {
    Order {
        id: Uuid::from_bytes([number; 16]),
        serial: (1 << 53) + i64::from(number),
        price: Decimal::new(10 * i64::from(number), 2),
        weight: 3.0,
        placed_at: format!("2026-01-31T13:00:0{number}.000001Z").parse().unwrap(),
    }
}

/// Starts a node with the stream `orders` and its subscription `billing`.
async fn shop() -> (TestNode, Client, TypedProducer<Order>) {
    let mut node = TestNode::start().await;
    node.stream("orders", 1).await;
    node.subscription("billing", "orders").await;
    let client = node.client().await;
    let producer = client.producer("orders").codec(Serde::new()).build().await.unwrap();
    (node, client, producer)
}

async fn consumer<T: Serialize + DeserializeOwned + 'static>(
    client: &Client,
    name: &str,
) -> TypedConsumer<T> {
    client.consumer(name).codec(Serde::new()).start().await.unwrap()
}

async fn receive<T: 'static>(consumer: &TypedConsumer<T>, count: usize) -> Vec<TypedRecord<T>> {
    let mut records = Vec::new();
    while records.len() < count {
        let batch = soon(consumer.next_batch()).await.unwrap().unwrap();
        records.extend(batch.records().unwrap().map(Result::unwrap));
        consumer.ack_batch(&batch).unwrap();
    }
    records
}

/// Appends one batch: order 1, a record that is no order, and order 2.
async fn append_with_invalid(client: &Client, producer: &TypedProducer<Order>) {
    let [first, last] = [1, 2].map(|number| producer.encode(&order(number)).unwrap());
    let records = [first, Record::hrecord_json(r#"{"serial":"seven"}"#).unwrap(), last];
    client.append_batch("orders", records.iter().collect()).await.unwrap().into_result().unwrap();
}

#[simulated_test]
async fn values_arrive_unchanged_and_can_be_forwarded() {
    let (_node, client, producer) = shop().await;
    let id = producer.append("a", &order(1)).await.unwrap().await.unwrap();
    let refused =
        producer.append_many([("b", order(4)), ("b", Order { weight: f64::NAN, ..order(5) })]).await;
    let refused = refused.unwrap_err();
    assert_eq!(refused.kind(), ErrorKind::InvalidArgument);
    assert!(refused.message().starts_with(r#"record 1: field "weight": NaN"#), "{refused}");
    producer.append_many([("b", &order(2))]).await.unwrap().await.into_result().unwrap();
    let with_attribute = producer.encode(&order(3)).unwrap().with_key("c").with_attribute("via", "web");
    producer.append_record(with_attribute).await.unwrap().await.unwrap();

    let consumer = consumer::<Order>(&client, "billing").await;
    let records = receive(&consumer, 3).await;
    let received: Vec<_> = records.iter().map(|record| (record.key.as_str(), record.value.clone())).collect();
    assert_eq!(received, [("a", order(1)), ("b", order(2)), ("c", order(3))]);
    assert_eq!((records[0].id, records[0].value.price.to_string()), (id, "0.10".into()));

    producer.append_record(records[2].clone()).await.unwrap().await.unwrap();
    let again = receive(&consumer, 1).await.remove(0);
    assert_eq!(again.attribute("via"), Some("web"));
    assert_eq!(Record::from(again), Record::from(records[2].clone()));
}

#[simulated_test]
async fn protobuf_messages_use_the_same_interface() {
    let (_node, client, _) = shop().await;
    let message = prost_types::Timestamp { seconds: i64::MAX, nanos: 7 };
    let producer = client.producer("orders").codec(Protobuf::new()).build().await.unwrap();
    producer.append("", &message).await.unwrap().await.unwrap();
    let consumer = client.consumer("billing").codec(Protobuf::<prost_types::Timestamp>::new()).start().await;
    assert_eq!(receive(&consumer.unwrap(), 1).await[0].value, message);
}

#[simulated_test]
async fn an_invalid_record_follows_on_error_without_retries() {
    let (_node, client, producer) = shop().await;
    append_with_invalid(&client, &producer).await;
    let consumer = consumer::<Order>(&client, "billing").await;
    let handled = Arc::new(Mutex::new(Vec::new()));
    let values = Arc::clone(&handled);
    let options = RunOptions::new().retries(3).on_error(FailureAction::Acknowledge);
    let run = consumer.run_records_with(options, move |order, _| {
        values.lock().unwrap().push(order.value);
        async { Ok::<_, Error>(()) }
    });
    let stop = async {
        eventually("two orders", WAIT_TIMEOUT, || async {
            (handled.lock().unwrap().len() == 2).then_some(())
        })
        .await;
        consumer.stop(WAIT_TIMEOUT).await
    };
    tokio::try_join!(run, stop).unwrap();
    assert_eq!(*handled.lock().unwrap(), [order(1), order(2)]);
    assert_eq!(consumer.stats().handler_failures, 1);

    // All three are acknowledged, so the next consumer starts with a new record.
    producer.append("", &order(3)).await.unwrap().await.unwrap();
    assert_eq!(receive(&self::consumer::<Order>(&client, "billing").await, 1).await[0].value, order(3));
}

#[simulated_test]
async fn a_batch_handler_that_returns_the_decoding_error_fails_as_invalid() {
    let (_node, client, producer) = shop().await;
    append_with_invalid(&client, &producer).await;
    let options = RunOptions::new().on_failure(|failure| match failure.reason() {
        FailureReason::Invalid => FailureAction::Stop,
        _ => FailureAction::Skip,
    });
    let consumer = consumer::<Order>(&client, "billing").await;
    let run = consumer.run_with(options, |batch, _| async move {
        let kinds = batch.records()?.map(|record| record.err().map(|error| error.kind()));
        assert_eq!(kinds.collect::<Vec<_>>(), [None, Some(ErrorKind::Codec), None]);
        batch.records()?.try_for_each(|record| record.map(drop))
    });
    let error = soon(run).await.unwrap_err().to_string();
    assert!(error.contains(r#"field "serial": invalid type: string "seven", expected i64"#), "{error}");
}

#[tokio::test]
async fn sql_computes_with_typed_values_and_its_results_decode() {
    let (mut node, client, producer) = shop().await;
    let copy = "CREATE STREAM doubled AS SELECT id, serial + 1 AS serial, price * 2 AS price, weight, \
                placed_at + INTERVAL 1 SECOND AS placed_at FROM orders;";
    client.execute(copy, ()).await.unwrap();
    producer
        .append_many([1, 2, 3].map(|number| ("", order(number))))
        .await
        .unwrap()
        .await
        .into_result()
        .unwrap();

    // As doubles, 0.1 + 0.2 is not 0.3, and 2^53 + 1 is 2^53.
    let sql = "SELECT SUM(price) = DECIMAL '0.3' AS exact, CAST(SUM(price) AS STRING) AS total, \
               MIN(serial) AS serial, MAX(placed_at) - MIN(placed_at) AS period, \
               COUNT(*) FILTER (WHERE id = $1 AND price = $2 AND serial = $3) AS found \
               FROM orders WHERE placed_at < TIMESTAMP '2026-01-31 14:00:03+01'";
    let parameters = Parameters::from_serialize(&(order(2).id, order(2).price, order(2).serial)).unwrap();
    let mut rows = client.select(sql, &parameters).await.unwrap();
    let expected =
        json!({"exact": true, "total": "0.30", "serial": order(1).serial, "period": "PT1S", "found": 1});
    assert_eq!(json!(soon(rows.next()).await.unwrap()), expected);

    node.subscription("results", "doubled").await;
    let results = receive(&consumer::<Order>(&client, "results").await, 1).await;
    assert_eq!(results[0].value, Order { id: order(1).id, ..order(2) });
}

#[simulated_test]
async fn each_side_needs_only_its_own_serde_trait() {
    #[derive(Serialize)]
    struct Sent {
        price: Decimal,
    }
    #[derive(Deserialize)]
    struct Received {
        price: Decimal,
    }
    let ((_node, client, _), price) = (shop().await, Decimal::new(1250, 2));
    let producer = client.producer("orders").serialize::<Sent>().await.unwrap();
    producer.append("", &Sent { price }).await.unwrap().await.unwrap();
    let consumer = client.consumer("billing").deserialize::<Received>().await.unwrap();
    let record = receive(&consumer, 1).await.remove(0);
    assert_eq!(record.value.price, price);
    assert_eq!(record.to_json().unwrap(), r#"{"price":{"$numberDecimal":"12.50"}}"#);
}
