//! Benchmarks NATS JetStream: a file store, up to 10,000 messages in flight, and an ack for each message.

use async_nats::jetstream::{self, consumer, message::PublishMessage, stream};
use futures::{StreamExt, TryStreamExt};

use crate::work::{Clock, Received};
use crate::{Measurements, Result};

const IN_FLIGHT: usize = 10_000;

/// `ids` is empty, or has the `Nats-Msg-Id` of each payload. Like HStreamDB, a stream remembers them for two minutes.
#[tokio::main]
pub async fn run(address: &str, payloads: &[Vec<u8>], ids: &[String]) -> Result<Measurements> {
    let client = async_nats::connect(address).await?;
    let context = jetstream::ContextBuilder::new().max_ack_inflight(IN_FLIGHT).build(client.clone());
    let name = format!("peers-{}", std::process::id());
    let stream = context
        .create_stream(stream::Config {
            name: name.clone(),
            subjects: vec![name.clone()],
            ..Default::default()
        })
        .await?;

    let clock = Clock::start();
    futures::stream::iter(payloads)
        .enumerate()
        .map(|(number, payload)| {
            let (context, name) = (&context, name.clone());
            let mut message = PublishMessage::build().payload(payload.clone().into());
            if let Some(id) = ids.get(number) {
                message = message.message_id(id);
            }
            // The first future sends the message, and the second waits for its ack.
            async move {
                Ok::<_, jetstream::context::PublishError>(
                    context.send_publish(name, message).await?.into_future(),
                )
            }
        })
        .buffered(1)
        .try_buffered(IN_FLIGHT)
        .try_for_each(|_| async { Ok(()) })
        .await?;
    let append = clock.stop(payloads.len());

    let clock = Clock::start();
    let config = consumer::pull::Config {
        durable_name: Some(name.clone()),
        max_ack_pending: 100_000,
        ..Default::default()
    };
    let consumer = stream.create_consumer(config).await?;
    let mut messages = consumer.stream().max_messages_per_batch(5_000).messages().await?;
    let mut received = Received::of(payloads);
    while received.left() > 0 {
        let message = messages.next().await.ok_or("NATS has ended the consumer")??;
        received.add(&message.payload);
        message.ack().await?;
    }
    client.flush().await?;
    let consume = clock.stop(payloads.len());
    context.delete_stream(&name).await?;
    Ok(Measurements { append, consume })
}
