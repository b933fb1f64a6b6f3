//! The work of `core-client/benches/workers.rs` by pull consumers of NATS JetStream.
//!
//! `nats-workers STEP ADDRESS STREAM RECORDS` runs the step `append`, `jobs` or `empty`.

#[path = "../../../../../core-client/benches/jobs/mod.rs"]
mod jobs;
#[path = "../../../../../core-client/benches/work/mod.rs"]
mod work;

use std::{error::Error, sync::Arc, time::Duration};

use async_nats::jetstream::{self, Context, consumer::PullConsumer, consumer::pull, stream};
use futures::{StreamExt, TryStreamExt, future::try_join_all, stream::FuturesUnordered};

use jobs::{HANDLERS, Jobs, RECORD_BYTES, WINDOW, WORKERS};
use work::{CALL, Clock};

type Result<T> = std::result::Result<T, Box<dyn Error + Send + Sync>>;

/// Messages per pull request with empty handlers.
const LARGE_FETCH: usize = 5_000;
/// Messages per pull request with jobs. More would leave some workers with a backlog at the end.
const JOB_FETCH: usize = 2 * HANDLERS;

#[derive(Clone, Copy)]
enum Workload {
    Empty,
    Jobs,
}

#[tokio::main]
async fn main() -> Result<()> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [step, address, stream, count] = arguments.as_slice() else {
        return Err("nats-workers: give it STEP ADDRESS STREAM RECORDS".into());
    };
    jobs::exit_on_panic();
    match step.as_str() {
        "append" => append(address, stream, count.parse()?).await,
        "empty" => consume(address, stream, count.parse()?, Workload::Empty).await,
        "jobs" => consume(address, stream, count.parse()?, Workload::Jobs).await,
        _ => Err(format!("nats-workers: unknown step {step}").into()),
    }
}

async fn connect(address: &str) -> Result<Context> {
    Ok(jetstream::new(async_nats::connect(address).await?))
}

async fn append(address: &str, name: &str, count: usize) -> Result<()> {
    let context = connect(address).await?;
    context.create_stream(stream::Config { name: name.to_owned(), ..Default::default() }).await?;
    for payloads in work::payloads(count, RECORD_BYTES).chunks(CALL) {
        let mut acks = Vec::with_capacity(payloads.len());
        for payload in payloads {
            acks.push(context.publish(name.to_owned(), payload.clone().into()).await?);
        }
        for ack in acks {
            ack.await?;
        }
    }
    Ok(())
}

async fn consume(address: &str, stream_name: &str, count: usize, workload: Workload) -> Result<()> {
    let name = format!("rust-{}", std::process::id());
    let stream = connect(address).await?.get_stream(stream_name).await?;
    let config = pull::Config {
        durable_name: Some(name.clone()),
        ack_wait: Duration::from_secs(600),
        max_ack_pending: WINDOW.into(),
        ..Default::default()
    };
    let mut observed = stream.create_consumer(config).await?;
    let workers = match workload {
        Workload::Empty => 1,
        Workload::Jobs => WORKERS,
    };
    let mut consumers: Vec<PullConsumer> = Vec::new();
    for context in try_join_all((0..workers).map(|_| connect(address))).await? {
        consumers.push(context.get_stream(stream_name).await?.get_consumer(&name).await?);
    }
    let jobs = Arc::new(Jobs::new(count, false));

    let clock = Clock::start();
    for consumer in consumers {
        let jobs = Arc::clone(&jobs);
        tokio::spawn(async move { work_on(consumer, &jobs, workload).await.expect("the worker runs") });
    }
    jobs.complete().await;
    while observed.info().await?.num_ack_pending > 0 {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    jobs.report(&clock.stop(count));
    Ok(())
}

async fn work_on(consumer: PullConsumer, jobs: &Jobs, workload: Workload) -> Result<()> {
    match workload {
        Workload::Empty => {
            let mut messages = consumer.stream().max_messages_per_batch(LARGE_FETCH).messages().await?;
            while let Some(message) = messages.try_next().await? {
                jobs.check(&message.payload);
                message.ack().await?;
            }
            Ok(())
        }
        Workload::Jobs => {
            let mut messages = consumer.stream().max_messages_per_batch(JOB_FETCH).messages().await?;
            let mut running = FuturesUnordered::new();
            loop {
                tokio::select! {
                    Some(acked) = running.next() => acked?,
                    message = messages.try_next(), if running.len() < HANDLERS => {
                        running.push(run_job(jobs, message?.ok_or("NATS has ended the consumer")?));
                    }
                }
            }
        }
    }
}

async fn run_job(jobs: &Jobs, message: jetstream::Message) -> Result<()> {
    jobs.run(&message.payload).await;
    message.ack().await
}
