//! `hstream stream`: manages streams.

use crate::append::{self, Append};
use crate::decoding::InputEncoding;
use crate::read;
use crate::show::{Show, options};
use crate::storage::change_log_note;
use crate::stream_storage;
use crate::table::table;
use anyhow::{Result, bail};
use clap::Subcommand;
use hstreamdb::admin::TrimOptions;
use hstreamdb::{Client, Offset, ReadFrom, bindings::Value};
use hstreamdb_proto::parse::duration;
use std::process::ExitCode;

#[derive(Debug, Subcommand)]
pub(crate) enum Stream {
    /// List streams
    List {
        /// Only streams whose name starts with this prefix
        #[arg(long)]
        prefix: Option<String>,
    },
    /// Show the settings and the size of a stream
    Describe(Name),
    /// Create a stream unless it exists
    #[command(
        after_help = "For an existing stream, another --shards is an error, and other differences give a warning."
    )]
    Create {
        #[command(flatten)]
        stream: Name,
        /// Replication factor [default: the server's setting]
        #[arg(long, short)]
        replication_factor: Option<u32>,
        /// Retention period, such as 7d or a number of seconds; 0 is unlimited [default: 0]
        #[arg(long, short, value_parser = duration::seconds)]
        backlog_duration: Option<u32>,
        /// Number of shards; records are ordered within a shard [default: 1]
        #[arg(long, short)]
        shards: Option<u32>,
        /// Size of the stream above which its oldest records are deleted, such as 10GB [default: unlimited]
        #[arg(long, value_name = "SIZE", value_parser = stream_storage::parse_limit)]
        retention_bytes: Option<u64>,
        /// Time for which the stream remembers an idempotency key, such as 1h [default: 2m]
        #[arg(long, value_name = "DURATION", value_parser = duration::seconds)]
        idempotency_window: Option<u32>,
    },
    /// Change the retention or the idempotency window of a stream; a lower retention deletes records immediately
    #[command(group = clap::ArgGroup::new("limits").required(true).multiple(true))]
    Alter {
        #[command(flatten)]
        stream: Name,
        /// Retention period, such as 7d or a number of seconds; 0 is unlimited
        #[arg(long, short, group = "limits", value_parser = duration::seconds)]
        backlog_duration: Option<u32>,
        /// Size of the stream above which its oldest records are deleted, such as 10GB; 0 is unlimited
        #[arg(long, group = "limits", value_name = "SIZE", value_parser = stream_storage::parse_limit)]
        retention_bytes: Option<u64>,
        /// Time for which the stream remembers an idempotency key, such as 1h
        #[arg(long, group = "limits", value_name = "DURATION", value_parser = duration::seconds)]
        idempotency_window: Option<u32>,
    },
    /// Add replicas to existing streams
    RaiseReplicas {
        /// Name of the stream; streams that are stored with it get the replicas too [default: all streams]
        name: Option<String>,
        /// Replication factor [default: the server's setting]
        #[arg(long, short)]
        replication_factor: Option<u32>,
    },
    /// Remove replicas that were added to streams
    LowerReplicas {
        /// Name of the stream; streams that are stored with it lose the replicas too [default: all streams]
        name: Option<String>,
        /// Replication factor [default and minimum: the one that the stream was created with]
        #[arg(long, short)]
        replication_factor: Option<u32>,
    },
    /// Delete a stream with its records
    Delete {
        #[command(flatten)]
        stream: Name,
        /// Delete the stream even if it has subscriptions
        #[arg(long, short)]
        force: bool,
        /// Succeed if the stream does not exist
        #[arg(long)]
        ignore_missing: bool,
    },
    /// List the shards of a stream and their key hash ranges
    #[command(visible_alias = "shards")]
    ListShard(Name),
    /// List the names of a stream's named producers, with their last sequence number and last use
    ProducerNames(Name),
    /// Delete a producer name: a running instance stops, and the name can start again from 0
    DeleteProducerName {
        #[command(flatten)]
        stream: Name,
        /// Name of the producer
        producer: String,
    },
    /// Delete old records
    Trim {
        #[command(flatten)]
        stream: Name,
        /// Delete records before this position: latest, -7d, a time, or a record id (affects only its shard)
        #[arg(long, value_name = "PLACE", allow_hyphen_values = true, value_parser = read::offset)]
        before: Offset,
        /// Trim only this shard
        #[arg(long, value_name = "ID")]
        shard: Option<u64>,
        /// Delete held records too; the tables and other readers that hold them lose them
        #[arg(long, short)]
        force: bool,
    },
    /// Append lines such as key@record from stdin; see `hstream append` for more options
    Append {
        #[command(flatten)]
        stream: Name,
        /// Separator between key and record; \t is a tab
        #[arg(long, default_value = "@", value_parser = append::separator)]
        separator: String,
        #[command(flatten)]
        encoding: InputEncoding,
        /// Seconds between retries
        #[arg(long, value_name = "SECONDS", default_value_t = 5)]
        retry_interval: u32,
        /// Maximum number of retries
        #[arg(long, value_name = "NUMBER", default_value_t = 3)]
        retry_limit: u32,
    },
    /// Read all shards and follow new records; see `hstream read` for more options
    #[command(name = "read-stream")]
    ReadAll {
        #[command(flatten)]
        stream: Name,
        #[command(flatten)]
        part: Part,
    },
    /// Read one shard and follow new records; see `hstream read --shard` for more options
    ReadShard {
        /// Id of the shard
        shard: u64,
        #[command(flatten)]
        part: Part,
    },
}

#[derive(Debug, clap::Args)]
pub(crate) struct Name {
    /// Name of the stream
    name: String,
}

#[derive(Debug, clap::Args)]
pub(crate) struct Part {
    /// Start position: earliest, latest, milliseconds since the Unix epoch, or a record id
    #[arg(long, value_name = "PLACE", default_value = "earliest", allow_hyphen_values = true, value_parser = read::from)]
    from: ReadFrom,
    /// End position
    #[arg(long, value_name = "PLACE", allow_hyphen_values = true, value_parser = read::offset)]
    until: Option<Offset>,
    /// Stop after this many batches; 0 is unlimited
    #[arg(long, value_name = "NUMBER", default_value_t = 0)]
    total: u64,
}

impl Stream {
    pub(crate) async fn run(&self, client: &Client, show: Show) -> Result<ExitCode> {
        match self {
            Stream::List { prefix } => {
                show.call(client, "list_streams", [("prefix", prefix.clone().into())]).await
            }
            Stream::Describe(Name { name }) => stream_storage::describe(client, show, name).await,
            Stream::Alter { stream, backlog_duration, retention_bytes, idempotency_window } => {
                stream_storage::alter(
                    client,
                    show,
                    &stream.name,
                    *backlog_duration,
                    *retention_bytes,
                    *idempotency_window,
                )
                .await
            }
            Stream::RaiseReplicas { name, replication_factor } => {
                stream_storage::raise_replicas(client, show, name.as_deref(), *replication_factor).await
            }
            Stream::LowerReplicas { name, replication_factor } => {
                stream_storage::lower_replicas(client, show, name.as_deref(), *replication_factor).await
            }
            Stream::Create {
                stream,
                replication_factor,
                backlog_duration,
                shards,
                retention_bytes,
                idempotency_window,
            } => {
                let options = options([
                    ("replication_factor", (*replication_factor).into()),
                    ("backlog_duration_secs", (*backlog_duration).into()),
                    ("shard_count", (*shards).into()),
                    ("retention_bytes", (*retention_bytes).into()),
                    ("idempotency_window_secs", (*idempotency_window).into()),
                ]);
                let arguments = [("name", stream.name.as_str().into()), ("options", options)];
                show.call(client, "create_stream", arguments).await
            }
            Stream::Delete { stream, force, ignore_missing } => {
                let arguments = [
                    ("name", stream.name.as_str().into()),
                    ("force", (*force).into()),
                    ("ignore_missing", (*ignore_missing).into()),
                ];
                show.call(client, "delete_stream", arguments).await
            }
            Stream::ListShard(Name { name }) => {
                let shards = client.list_shards(name).await?;
                let rows = shards.iter().map(|shard| {
                    [name.clone(), shard.id.to_string(), shard.start.to_string(), shard.end.to_string()]
                });
                let text = table(["Stream Name", "Shard ID", "Start Key", "End Key"], rows);
                show.either(Value::from(shards), || text)
            }
            Stream::ProducerNames(Name { name }) => {
                show.call(client, "list_producer_names", [("stream", name.as_str().into())]).await
            }
            Stream::DeleteProducerName { stream, producer } => {
                let arguments = [("stream", stream.name.as_str().into()), ("name", producer.as_str().into())];
                show.call(client, "delete_producer_name", arguments).await
            }
            Stream::Trim { stream, before, shard, force } => {
                let options = TrimOptions::new().force(*force);
                match (shard, before) {
                    (Some(shard), _) => {
                        client.trim_shard_with(&stream.name, *shard, *before, options).await?
                    }
                    (None, Offset::Record(id)) => {
                        client.trim_shard_with(&stream.name, id.shard_id, *before, options).await?
                    }
                    (None, _) => client.trim_stream_with(&stream.name, *before, options).await?,
                }
                let note = change_log_note(client, show, &stream.name).await;
                show.either(Value::Null, || format!("Done.{note}"))
            }
            Stream::Append { stream, separator, encoding, retry_interval, retry_limit } => {
                let append =
                    Append::of_lines(&stream.name, separator, *encoding, *retry_interval, *retry_limit);
                append.run(client, show).await
            }
            Stream::ReadAll { stream, part } => part.read(client, show, &stream.name, None).await,
            Stream::ReadShard { shard, part } => {
                for stream in client.list_streams().await? {
                    let shards = client.list_shards(&stream.name).await?;
                    if shards.iter().any(|known| known.id == *shard) {
                        return part.read(client, show, &stream.name, Some(*shard)).await;
                    }
                }
                bail!("no stream has a shard {shard}; `hstream stream list-shard` lists those of one")
            }
        }
    }
}

impl Part {
    async fn read(&self, client: &Client, show: Show, stream: &str, shard: Option<u64>) -> Result<ExitCode> {
        let reader = match shard {
            Some(shard) => client.shard_reader(stream, shard),
            None => client.stream_reader(stream),
        };
        let reader = reader.from(self.from.clone()).max_batches(self.total);
        let reader = match self.until {
            Some(until) => reader.until(until),
            None => reader,
        };
        read::print_all(&reader.open().await?, show).await
    }
}
