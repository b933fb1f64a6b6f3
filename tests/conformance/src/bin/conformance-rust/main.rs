//! The Rust adapter: exposes the client's public API as JSON lines.
#![forbid(unsafe_code)]

use base64::{Engine as _, engine::general_purpose::STANDARD as BASE64};
use hstreamdb::{
    Client, ClientBuilder, Codec as _, Consumer, ConsumerBuilder, Error, ErrorKind, HandlerContext, Offset,
    OptionValue, Parameters, PolledReader, PolledReaderBuilder, Producer, ProducerBuilder, Reader,
    ReaderBuilder, ReceivedBatch, ReceivedRecord, Record, RecordBatch, RecordId, Rows, RunOptions, Serde,
};
use serde_json::{Value, json};
use std::{
    collections::HashMap,
    sync::atomic::{AtomicUsize, Ordering},
    time::Duration,
};
use tokio::{
    io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader, stdin, stdout},
    time::{Instant, timeout_at},
};

mod appending;
mod workers;

const CLOSE: Duration = Duration::from_secs(20);
/// Timeout of a call made from a handler. It matches the default of the other languages.
const HANDLER_TIMEOUT: Duration = Duration::from_secs(30);
/// Maximum wait of one poll.
const POLL: Duration = Duration::from_millis(100);

#[derive(Default)]
struct Adapter {
    url: String,
    client: Option<Client>,
    producer: Option<Producer>,
    consumers: HashMap<String, Consumer>,
    reader: Option<AnyReader>,
    rows: Option<Rows>,
    workers: workers::Workers,
}

#[derive(Clone)]
enum AnyReader {
    Stream(Reader),
    Polled(PolledReader),
    /// A server-side reader that any program can poll by its id.
    ById(Client, String),
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> std::io::Result<()> {
    let mut lines = BufReader::new(stdin()).lines();
    let mut adapter = Adapter::default();
    let mut output = stdout();
    while let Some(line) = lines.next_line().await? {
        let command: Value = serde_json::from_str(&line)?;
        let answer = answer(adapter.run(&command).await);
        output.write_all(format!("{answer}\n").as_bytes()).await?;
        output.flush().await?;
    }
    Ok(())
}

fn answer(result: Result<Value, Error>) -> Value {
    match result {
        Ok(ok) => json!({ "ok": ok }),
        Err(error) => json!({ "error": failure(&error) }),
    }
}

fn failure(error: &Error) -> Value {
    json!({
        "kind": error.kind().name(),
        "code": error.code(),
        "sqlstate": error.sqlstate(),
        "position": error.position(),
        "may_have_been_applied": error.may_have_been_applied(),
        "message": error.to_string(),
    })
}

fn text<'a>(command: &'a Value, name: &str) -> &'a str {
    command[name].as_str().unwrap_or_default()
}

fn is_set(command: &Value, name: &str) -> bool {
    command[name] == true
}

fn missing(what: &str) -> Error {
    Error::new(ErrorKind::InvalidArgument, "adapter command").with_message(format!("no {what}"))
}

/// Reads the shard id: a number, or a string if it does not fit a double.
fn shard(command: &Value) -> Result<u64, Error> {
    command["shard_id"].to_string().trim_matches('"').parse().map_err(|_| missing("shard"))
}

fn ids(command: &Value) -> Result<Vec<RecordId>, Error> {
    let ids = command["ids"].as_array().ok_or_else(|| missing("ids"))?;
    ids.iter().map(|id| id.as_str().unwrap_or_default().parse()).collect()
}

/// Passes the options of a command to a builder's `set` method.
fn set_all<B>(
    builder: B,
    command: &Value,
    set: impl Fn(B, &str, OptionValue) -> Result<B, Error>,
) -> Result<B, Error> {
    let options = command["options"].as_object();
    options.into_iter().flatten().try_fold(builder, |builder, (name, value)| {
        let value = match value {
            Value::Bool(value) => (*value).into(),
            Value::Number(value) => value.as_i64().unwrap_or_default().into(),
            other => other.as_str().unwrap_or_default().to_owned().into(),
        };
        set(builder, name, value)
    })
}

/// The records of a command.
fn batch(command: &Value) -> Result<RecordBatch, Error> {
    let mut batch = RecordBatch::with_capacity(0, 0);
    for record in command["records"].as_array().into_iter().flatten() {
        let payload =
            BASE64.decode(record[1].as_str().unwrap_or_default()).map_err(|_| missing("payload"))?;
        batch.push(record[0].as_str().unwrap_or_default(), &payload);
    }
    Ok(batch)
}

fn texts(ids: &[RecordId]) -> Value {
    ids.iter().map(|id| Value::from(id.to_string())).collect()
}

fn records(batch: &ReceivedBatch) -> Result<Value, Error> {
    let records = batch.decoded()?.iter().map(|record| {
        json!({
            "id": record.id.to_string(),
            "key": record.key,
            "payload": BASE64.encode(&record.payload),
            "delivery_count": batch.delivery_count(),
        })
    });
    Ok(records.collect())
}

impl Adapter {
    async fn run(&mut self, command: &Value) -> Result<Value, Error> {
        match text(command, "do") {
            "connect" => {
                self.url = text(command, "url").to_owned();
                let builder = set_all(Client::builder().url(&*self.url), command, ClientBuilder::set)?;
                self.client = Some(builder.connect().await?);
            }
            "together" => return self.together(command).await,
            "producer" => {
                let builder = self.client()?.producer(text(command, "stream"));
                self.producer = Some(set_all(builder, command, ProducerBuilder::set)?.build().await?);
            }
            "append" => return self.append(command).await,
            "append_unawaited" => {
                let ids = appending::unawaited(&self.client()?, self.producer.as_ref(), command).await?;
                return Ok(json!({ "ids": texts(&ids) }));
            }
            "append_sequenced" => return self.append_sequenced(command).await,
            "append_annotated" => {
                let producer = self.producer.as_ref().ok_or_else(|| missing("producer"))?;
                return appending::annotated(&self.client()?, producer, command).await;
            }
            "append_within" => {
                return appending::within(
                    self.producer.as_ref().ok_or_else(|| missing("producer"))?,
                    command,
                )
                .await;
            }
            "last_sequence" => {
                let last = self.producer.as_ref().ok_or_else(|| missing("producer"))?.last_sequence();
                return Ok(
                    json!({ "sequence": last.map_or_else(|| "none".to_owned(), |last| last.to_string()) }),
                );
            }
            "integer" => return self.integer(command).await,
            "close_producer" => return self.close_producer(command).await,
            "attach" => {
                let builder = self.client()?.consumer(text(command, "subscription"));
                let consumer = set_all(builder, command, ConsumerBuilder::set)?.start().await?;
                self.consumers.insert(text(command, "consumer").to_owned(), consumer);
            }
            "receive" => return self.receive(command).await,
            "ack" => self.consumer(command)?.ack(&ids(command)?)?,
            "nack" => {
                let delay = command["delay_ms"].as_u64().map(Duration::from_millis);
                self.consumer(command)?.nack(&ids(command)?, delay)?;
            }
            "postpone" => {
                let delay = Duration::from_millis(command["delay_ms"].as_u64().unwrap_or_default());
                self.consumer(command)?.postpone(&ids(command)?, delay)?;
            }
            "extend" => self.consumer(command)?.extend(&ids(command)?)?,
            "reject" => self.consumer(command)?.reject(&ids(command)?, text(command, "reason"))?,
            "handle" => return handle(&self.client()?, command).await,
            "work" => self.workers.start(&self.client()?, command).await?,
            "release" => self.workers.release(text(command, "call")),
            "stop_work" => self.workers.stop(command)?,
            "events" => return Ok(self.workers.events()),
            "detach" => {
                let consumer = self.consumers.remove(text(command, "consumer"));
                let report = consumer.ok_or_else(|| missing("consumer"))?.stop(CLOSE).await?;
                return Ok(json!({ "clean": report.clean }));
            }
            "leave_in_handler" => return self.leave_in_handler(command).await,
            "open_reader" => self.reader = Some(self.open_reader(command).await?),
            "read" => return self.read(command).await,
            "close_reader" => match self.reader.take() {
                Some(AnyReader::Stream(reader)) => reader.close(),
                Some(AnyReader::Polled(reader)) => reader.close().await?,
                Some(AnyReader::ById(client, id)) => client.delete_shard_reader(&id).await?,
                None => {}
            },
            "query" => self.rows = Some(self.client()?.query(text(command, "sql")).await?),
            "rows" => return self.rows(command).await,
            "select" => return select(&self.client()?, command).await,
            "execute" => return execute(&self.client()?, text(command, "sql")).await,
            "first_row" => return first_row(&self.client()?, text(command, "stream")).await,
            "typed" => copy_typed(&self.client()?, command).await?,
            "handle_typed" => return handle_typed(&self.client()?, command).await,
            "trace" => return trace(&self.url, command).await,
            "close_query" => self.rows.take().ok_or_else(|| missing("query"))?.close().await?,
            "close" => {
                self.workers.release_all();
                self.client()?.close(CLOSE).await?;
            }
            "call" => return manage(&self.client()?, command).await,
            other => return Err(missing(&format!("command {other:?}"))),
        }
        Ok(json!({}))
    }

    fn client(&self) -> Result<Client, Error> {
        self.client.clone().ok_or_else(|| missing("client"))
    }

    fn consumer(&self, command: &Value) -> Result<Consumer, Error> {
        self.consumers.get(text(command, "consumer")).cloned().ok_or_else(|| missing("consumer"))
    }

    /// Runs a command concurrently over several connections.
    async fn together(&self, command: &Value) -> Result<Value, Error> {
        let mut clients = Vec::new();
        for _ in 0..command["connections"].as_u64().unwrap_or_default() {
            clients.push(Client::builder().url(&*self.url).connect().await?);
        }
        let results =
            futures::future::join_all(clients.iter().map(|client| manage(client, &command["command"]))).await;
        for client in clients {
            client.close(CLOSE).await?;
        }
        Ok(json!({ "answers": results.into_iter().map(answer).collect::<Vec<_>>() }))
    }

    async fn append(&self, command: &Value) -> Result<Value, Error> {
        let producer = self.producer.clone().ok_or_else(|| missing("producer"))?;
        let ids = producer.append_many(batch(command)?).await?.await.into_result()?;
        Ok(json!({ "ids": texts(&ids) }))
    }

    async fn append_sequenced(&self, command: &Value) -> Result<Value, Error> {
        let producer = self.producer.clone().ok_or_else(|| missing("producer"))?;
        let (mut records, mut sequences, mut ids) = (Vec::new(), Vec::new(), Vec::new());
        for number in command["sequences"].as_array().into_iter().flatten().filter_map(Value::as_str) {
            records.push(Record::hrecord_json(&json!({ "n": number }).to_string())?.with_key(number));
            sequences.push(number.parse().map_err(|_| missing("sequence number"))?);
        }
        if is_set(command, "singly") {
            for (record, sequence) in records.into_iter().zip(sequences) {
                ids.push(producer.append_with_sequence(record, sequence).await?.await?);
            }
        } else {
            let batch = RecordBatch::from_iter(&records).with_sequences(sequences);
            ids = producer.append_many(batch).await?.await.into_result()?;
        }
        Ok(json!({ "duplicates": ids.iter().map(RecordId::is_duplicate).collect::<Vec<_>>() }))
    }

    async fn integer(&self, command: &Value) -> Result<Value, Error> {
        let producer = self.producer.clone().ok_or_else(|| missing("producer"))?;
        let number: i64 = text(command, "number").parse().map_err(|_| missing("number"))?;
        let record = Record::hrecord(&hstreamdb::HRecord::from_serialize(&json!({ "n": number }))?);
        let id = producer.append(record).await?.await?;
        let reader = self.client()?.single_shard_reader(text(command, "stream")).from(Offset::Record(id));
        let reader = reader.open().await?;
        let batch = reader.next_batch().await?.ok_or_else(|| missing("batch"))?;
        reader.close();
        let fields: HashMap<String, i64> =
            batch.decoded()?.first().ok_or_else(|| missing("record"))?.deserialize()?;
        Ok(json!({ "number": fields["n"].to_string() }))
    }

    async fn close_producer(&mut self, command: &Value) -> Result<Value, Error> {
        let producer = self.producer.take().ok_or_else(|| missing("producer"))?;
        let receipt = producer.append_many(batch(command)?).await?;
        let limit = Duration::from_millis(command["timeout_ms"].as_u64().unwrap_or(1000));
        let report = producer.close(limit).await?;
        let mut answer = json!({
            "acknowledged": report.acknowledged,
            "failed": report.failed,
            "unresolved": report.unresolved,
        });
        match receipt.await.into_result() {
            Ok(ids) => answer["ids"] = texts(&ids),
            Err(error) => answer["failure"] = failure(&error),
        }
        Ok(answer)
    }

    async fn receive(&self, command: &Value) -> Result<Value, Error> {
        let consumer = self.consumer(command)?;
        let within = Duration::from_millis(command["timeout_ms"].as_u64().unwrap_or(1000));
        let Ok(batch) = tokio::time::timeout(within, consumer.next_batch()).await else {
            return Ok(json!({ "records": [] }));
        };
        let batch = batch?.ok_or_else(|| missing("further batch: the consumer was stopped"))?;
        if is_set(command, "ack") {
            consumer.ack_batch(&batch)?;
        }
        match records(&batch) {
            Ok(records) => Ok(json!({ "records": records })),
            Err(error) => Ok(json!({ "records": [], "unreadable": failure(&error) })),
        }
    }

    async fn leave_in_handler(&self, command: &Value) -> Result<Value, Error> {
        let (client, close) = (self.client()?, is_set(command, "close"));
        let consumer = client.consumer(text(command, "subscription")).start().await?;
        let (handled, mut batches) = tokio::sync::mpsc::unbounded_channel();
        let itself = consumer.clone();
        let handler = move |batch, _| {
            let (client, consumer) = (client.clone(), itself.clone());
            // The channel is open as long as this function lives.
            let _ = handled.send(records(&batch));
            async move {
                if close {
                    client.close(HANDLER_TIMEOUT).await
                } else {
                    consumer.stop(HANDLER_TIMEOUT).await.map(drop)
                }
            }
        };
        consumer.run(handler).await?;
        let records = batches.recv().await.ok_or_else(|| missing("handled batch"))??;
        Ok(json!({ "records": records }))
    }

    async fn open_reader(&self, command: &Value) -> Result<AnyReader, Error> {
        let (client, stream) = (self.client()?, text(command, "stream"));
        if let kind @ ("polled" | "by_id") = text(command, "kind") {
            let builder = client.polled_reader(stream, shard(command)?).timeout(POLL);
            let builder = set_all(builder, command, PolledReaderBuilder::set)?;
            return Ok(match kind {
                "polled" => AnyReader::Polled(builder.open().await?),
                _ => AnyReader::ById(client, builder.create().await?),
            });
        }
        let builder = match text(command, "kind") {
            "shard" => client.shard_reader(stream, shard(command)?),
            "stream" => client.stream_reader(stream),
            "key" => client.key_reader(stream, text(command, "key")),
            "single" => client.single_shard_reader(stream),
            other => return Err(missing(&format!("reader of kind {other:?}"))),
        };
        Ok(AnyReader::Stream(set_all(builder, command, ReaderBuilder::set)?.open().await?))
    }

    async fn rows(&mut self, command: &Value) -> Result<Value, Error> {
        let rows = self.rows.as_mut().ok_or_else(|| missing("query"))?;
        let count = command["count"].as_u64().unwrap_or_default();
        let end = Instant::now() + Duration::from_millis(command["timeout_ms"].as_u64().unwrap_or(1000));
        let mut read = Vec::new();
        while (read.len() as u64) < count
            && let Ok(row) = timeout_at(end, rows.next()).await
        {
            read.push(shown(row?.ok_or_else(|| missing("further row"))?.into()));
        }
        Ok(json!({ "rows": read }))
    }

    async fn read(&self, command: &Value) -> Result<Value, Error> {
        let polled = match self.reader.clone().ok_or_else(|| missing("reader"))? {
            AnyReader::Stream(reader) => return read_next(&reader, command).await,
            AnyReader::Polled(reader) => reader.read(10).await?,
            AnyReader::ById(client, id) => client.read_shard_reader(&id, 10, POLL).await?,
        };
        let mut all = Vec::new();
        for batch in polled {
            all.extend(records(&batch)?.as_array().cloned().unwrap_or_default());
        }
        Ok(json!({ "records": all, "end": false }))
    }
}

/// Runs a record handler that follows the command's script, and returns the log of its calls.
async fn handle(client: &Client, command: &Value) -> Result<Value, Error> {
    let options = set_all(RunOptions::new(), command, RunOptions::set)?;
    let consumer = client.consumer(text(command, "subscription")).start().await?;
    let (log, mut logged) = tokio::sync::mpsc::unbounded_channel();
    let (itself, script, number) = (consumer.clone(), command["script"].clone(), AtomicUsize::new(0));
    let handler = move |record: ReceivedRecord, context: HandlerContext| {
        let (consumer, log) = (itself.clone(), log.clone());
        let action = script[number.fetch_add(1, Ordering::Relaxed)].as_str().unwrap_or_default().to_owned();
        let count = Value::from(context.delivery_count());
        // The channel is open as long as this function lives.
        let _ = log.send(format!("{}:{count}", String::from_utf8_lossy(&record.payload)));
        async move {
            match &*action {
                "nack" => context.acker().nack(&[record.id], Some(Duration::from_millis(100)))?,
                "reject" => context.acker().reject(&[record.id], "not wanted")?,
                "slow" => tokio::time::sleep(Duration::from_millis(2500)).await,
                "stop" | "stop_fail" => drop(consumer.stop(HANDLER_TIMEOUT)),
                "pause" | "pause_fail" => {
                    consumer.pause();
                    tokio::spawn(async move {
                        tokio::time::sleep(Duration::from_millis(300)).await;
                        let _ = log.send("resumed".to_owned());
                        consumer.resume();
                    });
                }
                _ => {}
            }
            match &*action {
                "fail" | "pause_fail" | "stop_fail" => Err("bad record".into()),
                _ => Ok::<_, Box<dyn std::error::Error + Send + Sync>>(()),
            }
        }
    };
    consumer.run_records_with(options, handler).await?;
    Ok(json!({ "calls": std::iter::from_fn(|| logged.try_recv().ok()).collect::<Vec<_>>() }))
}

async fn select(client: &Client, command: &Value) -> Result<Value, Error> {
    let parameters = command.get("params").map(|values| Parameters::from_json(&values.to_string()));
    let (sql, parameters) = (text(command, "sql"), parameters.transpose()?.unwrap_or_default());
    let mut rows = match command["stored"] == true {
        true => client.select(sql, &parameters).await?,
        false => client.query_with(sql, &parameters).await?,
    };
    let mut all = Vec::new();
    while let Some(row) = rows.next().await? {
        all.push(shown(row.into()));
    }
    let answer = json!({ "rows": all, "columns": rows.columns(), "records_read": rows.progress().map_or(0, |read| read.records) });
    rows.close().await?;
    Ok(answer)
}

async fn execute(client: &Client, sql: &str) -> Result<Value, Error> {
    let rows = client.execute(sql, ()).await?;
    let row_count = rows.row_count();
    Ok(json!({ "rows": shown(rows.all().await?.into()), "row_count": row_count }))
}

async fn first_row(client: &Client, stream: &str) -> Result<Value, Error> {
    let reader = client.stream_reader(stream).open().await?;
    let batch = reader.next_batch().await?.ok_or_else(|| missing("batch"))?;
    let row = batch.decoded()?.first().ok_or_else(|| missing("record"))?.to_plain()?;
    Ok(json!({ "row": shown(row.into()) }))
}

async fn read_next(reader: &Reader, command: &Value) -> Result<Value, Error> {
    let within = Duration::from_millis(command["timeout_ms"].as_u64().unwrap_or(1000));
    match tokio::time::timeout(within, reader.next_batch()).await {
        Err(_) => Ok(json!({ "records": [], "end": false })),
        Ok(batch) => match batch? {
            Some(batch) => Ok(json!({ "records": records(&batch)?, "end": false })),
            None => Ok(json!({ "records": [], "end": true })),
        },
    }
}

/// Converts integers that do not fit a double to strings.
fn shown(value: Value) -> Value {
    match value {
        Value::Number(number) if number.as_i64().is_some_and(|whole| whole.unsigned_abs() > 1 << 53) => {
            number.to_string().into()
        }
        Value::Array(values) => values.into_iter().map(shown).collect(),
        Value::Object(members) => members.into_iter().map(|(name, value)| (name, shown(value))).collect(),
        other => other,
    }
}

/// Makes a call from the core's table.
async fn manage(client: &Client, command: &Value) -> Result<Value, Error> {
    let arguments = command["arguments"].as_object().cloned().unwrap_or_default();
    let arguments = arguments.into_iter().map(|(name, value)| (name, value.into()));
    let answer = client.call(text(command, "name"), arguments).await?;
    Ok(json!({ "answer": Value::from(answer) }))
}

/// The record type of the commands `typed` and `handle_typed`.
#[derive(serde::Serialize, serde::Deserialize)]
struct Sample {
    count: i32,
    big: i64,
    huge: u64,
    ratio: f64,
    price: rust_decimal::Decimal,
    at: chrono::DateTime<chrono::Utc>,
    id: uuid::Uuid,
    tags: Vec<String>,
    note: Option<String>,
}

/// Decodes the first record of one stream, and appends its value to another.
async fn copy_typed(client: &Client, command: &Value) -> Result<(), Error> {
    let reader = client.stream_reader(text(command, "from")).open().await?;
    let records = reader.next_batch().await?.ok_or_else(|| missing("batch"))?.records()?;
    let codec = Serde::<Sample>::new();
    let sample = codec.decode(records.first().ok_or_else(|| missing("record"))?);
    let sample = sample.map_err(|error| missing(&format!("sample: {error}")))?;
    let producer = client.producer(text(command, "to")).codec(codec).build().await?;
    producer.append("", &sample).await?.await.map(drop)
}

async fn handle_typed(client: &Client, command: &Value) -> Result<Value, Error> {
    let consumer =
        client.consumer(text(command, "subscription")).codec(Serde::<Sample>::new()).start().await?;
    let options = hstreamdb::RunOptions::new().retries(2).set("on_error", "acknowledge")?;
    let (counts, handled) = tokio::sync::watch::channel(Vec::new());
    let (handle, limit) = (consumer.clone(), command["count"].clone());
    let run = consumer.run_records_with(options, move |sample, _| {
        counts.send_modify(|counts| counts.push(sample.value.count));
        if limit == counts.borrow().len() {
            handle.drain(CLOSE);
        }
        std::future::ready(Ok::<_, Error>(()))
    });
    run.await?;
    Ok(json!({ "counts": *handled.borrow() }))
}

/// Appends a record with a trace context, and returns the context of the record that its handler appends.
async fn trace(url: &str, command: &Value) -> Result<Value, Error> {
    let provider = opentelemetry_sdk::trace::SdkTracerProvider::builder().build();
    opentelemetry::global::set_tracer_provider(provider);
    let client = Client::builder().url(url).tracing(true).connect().await?;
    let request = ["traceparent", "tracestate"].into_iter().fold(Record::raw("request"), |record, name| {
        record.with_attribute(name, text(&command["context"], name))
    });
    client.append(text(command, "from"), request).await?;

    let consumer = client.consumer(text(command, "subscription")).start().await?;
    let (handle, replies) = (consumer.clone(), client.producer(text(command, "to")).build().await?);
    let reply = move |_, _| {
        let (handle, replies) = (handle.clone(), replies.clone());
        async move {
            replies.append(Record::raw("reply")).await?.await?;
            handle.stop(HANDLER_TIMEOUT).await.map(drop)
        }
    };
    consumer.run_records(reply).await?;

    let reader = client.stream_reader(text(command, "to")).open().await?;
    let records = reader.next_batch().await?.ok_or_else(|| missing("batch"))?.records()?;
    client.close(CLOSE).await?;
    let reply = records.first().ok_or_else(|| missing("record"))?;
    let parts: Vec<&str> = reply.attribute("traceparent").unwrap_or_default().split('-').collect();
    Ok(
        json!({ "trace_id": parts.get(1), "flags": parts.get(3), "tracestate": reply.attribute("tracestate") }),
    )
}
