//! The table of management calls: streams, subscriptions, queries, connectors and so on.
//!
//! The management methods of the bindings, their type declarations and the reference pages are generated from it.
//!
//! Each row has the documentation for all languages, the arguments (named arguments follow the semicolon), the
//! result type, the errors other than `Unavailable`, `Timeout` and `Closed`, and the implementing [`Client`] method.
//! Each binding converts names in backquotes to its own naming convention.

mod argument;
mod named_arguments;
#[cfg(test)]
mod tests;

pub use argument::ArgumentKind;

use crate::{
    admin::{
        AlterStreamOptions, AlterSubscriptionOptions, CancelJobOptions, CancelOutcome, ClusterDescription,
        ClusterRates, ClusterStats, ConnectorHealth, ConnectorInfo, ConnectorKind, ConnectorTest,
        ConsumerInfo, DeleteStreamOptions, Finding, JobDetails, JobPage, JobState, ListJobsOptions,
        NodeStats, Order, ParsedSql, ProducerName, QueryInfo, QueueInfo, QueueOptions, ResourceKind,
        RetentionReport, Schema, ShardInfo, SourceStream, StartFrom, Stat, StorageUsage, StreamInfo,
        StreamOptions, StreamRate, StreamReplicas, StreamRetention, StreamStorage, SubscriptionLag,
        SubscriptionOptions, SubscriptionSettings, SubscriptionStatus, TrimOptions, ViewInfo,
        subscription_results::{self, SubscriptionDetails, SubscriptionInfo},
    },
    client::Client,
    cluster::{Node, NodeAddress},
    error::{Error, ErrorKind, Result},
    reader::PolledReaderOptions,
    record::{Offset, RecordId},
    value::{Count, IntoValue as _, Shape, Value},
};
use argument::JsonText;
use futures::future::BoxFuture;
use named_arguments::NamedArguments;
use std::{collections::BTreeMap, pin::Pin, time::Duration};

/// A group of related management calls.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum CallGroup {
    /// Streams and their shards.
    Streams,
    /// Subscriptions and their consumers.
    Subscriptions,
    /// Polled readers, whose position the server stores.
    ShardReaders,
    /// Continuous queries and one-off SQL statements.
    Queries,
    /// Views.
    Views,
    /// Schemas.
    Schemas,
    /// Connectors.
    Connectors,
    /// Nodes and resource ownership.
    Cluster,
    /// Statistics.
    Statistics,
}

impl CallGroup {
    /// Returns the group's heading in the reference pages.
    pub fn title(self) -> &'static str {
        match self {
            CallGroup::Streams => "Streams",
            CallGroup::Subscriptions => "Subscriptions",
            CallGroup::ShardReaders => "Polled readers",
            CallGroup::Queries => "Queries",
            CallGroup::Views => "Views",
            CallGroup::Schemas => "Schemas",
            CallGroup::Connectors => "Connectors",
            CallGroup::Cluster => "Cluster",
            CallGroup::Statistics => "Statistics",
        }
    }
}

/// The description of one management call.
#[derive(Debug)]
pub struct CallSpec {
    /// The group that the call belongs to.
    pub group: CallGroup,
    /// Name in snake case.
    pub name: &'static str,
    /// Documentation, shared by all languages.
    pub doc: &'static str,
    /// The arguments, in order.
    pub arguments: &'static [ArgumentSpec],
    /// The type of the result.
    pub answer: Shape,
    /// The error kinds that the call can return, each with its condition unless the kind is self-explanatory. Every
    /// call can also fail with `Unavailable`, `Timeout` and `Closed`.
    pub errors: &'static [(ErrorKind, &'static str)],
    /// Validates the arguments and returns a future that makes the call.
    run: fn(Client, Option<Duration>, NamedArguments) -> Result<PreparedCall>,
}

/// A call whose arguments have been validated.
type PreparedCall = BoxFuture<'static, Result<Value>>;

/// The description of one argument of a management call.
#[derive(Debug)]
pub struct ArgumentSpec {
    /// Name in snake case.
    pub name: &'static str,
    /// The kind of value that the argument accepts.
    pub kind: ArgumentKind,
    /// The default as text, or empty if there is none.
    pub default: &'static str,
    /// Whether the argument is required.
    pub is_required: bool,
    /// Whether the argument is passed by name, in languages that have both positional and named arguments.
    pub is_named: bool,
}

/// Returns all management calls, ordered by group.
pub fn call_table() -> &'static [CallSpec] {
    TABLE
}

impl Client {
    /// Runs a call from the [call table](call_table) by name.
    ///
    /// This is meant for bindings, gateways and command-line tools that expose every call. In Rust, prefer the typed
    /// method of the same name.
    ///
    /// ```no_run
    /// # async fn example(client: hstreamdb::Client) -> hstreamdb::Result<()> {
    /// let arguments = [("prefix".to_owned(), "orders".into())];
    /// let streams = client.call("list_streams", arguments).await?;
    /// println!("{}", serde_json::Value::from(streams));
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// `InvalidArgument` if the call or an argument is unknown, or a value has the wrong kind. Otherwise the errors
    /// that the table lists for the call.
    pub async fn call(
        &self,
        name: &str,
        arguments: impl IntoIterator<Item = (String, Value)>,
    ) -> Result<Value> {
        self.prepare_call(None, name, arguments)?.await
    }

    /// Like [`call`](Self::call), with `timeout` as the total deadline instead of the client's own timeouts.
    ///
    /// # Errors
    /// As [`call`](Self::call).
    pub async fn call_within(
        &self,
        timeout: Duration,
        name: &str,
        arguments: impl IntoIterator<Item = (String, Value)>,
    ) -> Result<Value> {
        self.prepare_call(Some(timeout), name, arguments)?.await
    }

    /// Validates the arguments of a call and returns a future that makes the call.
    ///
    /// This is [`call`](Self::call) in two steps, or [`call_within`](Self::call_within) if `timeout` is set.
    /// Bindings use it to reject invalid arguments synchronously.
    ///
    /// # Errors
    /// `InvalidArgument`, as [`call`](Self::call).
    pub fn prepare_call(
        &self,
        timeout: Option<Duration>,
        name: &str,
        arguments: impl IntoIterator<Item = (String, Value)>,
    ) -> Result<Pin<Box<dyn Future<Output = Result<Value>> + Send>>> {
        let Some(call) = TABLE.iter().find(|call| call.name == name) else {
            let shown: String = name.chars().take(80).collect();
            return Err(Error::new(ErrorKind::InvalidArgument, "call")
                .with_resource(shown)
                .with_message("there is no such call in the table of calls"));
        };
        (call.run)(self.clone(), timeout, NamedArguments::new(call.name, arguments))
    }

    /// Returns a client whose calls share one deadline, `timeout` from now.
    pub(crate) fn within(self, timeout: Option<Duration>) -> Client {
        match timeout {
            Some(timeout) => Client { cluster: self.cluster.with_timeout(timeout), direct: self.direct },
            None => self,
        }
    }
}

macro_rules! calls {
    ($($group:ident {$(
        $(#[doc = $doc:literal])+
        $name:ident($($argument:ident: $type:ty $(= $default:literal)?),*
            $(; $($named:ident: $named_type:ty $(= $named_default:literal)?),+)?) -> $answer:ty,
        $([$($error:ident $($when:literal)?),+],)?
        |$client:ident| $call:expr;
    )+})+) => {
        static TABLE: &[CallSpec] = &[$($(CallSpec {
            group: CallGroup::$group,
            name: stringify!($name),
            doc: concat!($($doc, "\n"),+),
            arguments: &[
                $(argument_spec!($argument, $type, false $(, $default)?),)*
                $($(argument_spec!($named, $named_type, true $(, $named_default)?),)+)?
            ],
            answer: <$answer as $crate::value::IntoValue>::SHAPE,
            errors: &[$($((ErrorKind::$error, concat!("" $(, $when)?))),+)?],
            // A call without arguments does not mutate `given`.
            #[allow(unused_mut)]
            run: |client, timeout, mut given| {
                $(let $argument: $type = given.take(stringify!($argument), None$(.or(Some($default)))?)?;)*
                $($(let $named: $named_type = given.take(stringify!($named), None$(.or(Some($named_default)))?)?;)+)?
                given.end()?;
                Ok(Box::pin(async move {
                    let $client = &client.within(timeout);
                    let answer: $answer = $call.await?;
                    Ok(answer.into_value())
                }))
            },
        }),+),+];
    };
}

macro_rules! argument_spec {
    ($name:ident, $type:ty, $named:literal $(, $default:literal)?) => {
        ArgumentSpec {
            name: stringify!($name),
            kind: <$type as argument::Argument>::KIND,
            default: concat!("" $(, $default)?),
            is_required: !<$type as argument::Argument>::OPTIONAL $(&& stringify!($default).is_empty())?,
            is_named: $named,
        }
    };
}

calls! {
    Streams {
        /// Creates a stream unless it exists, and returns it.
        create_stream(name: String; options: StreamOptions) -> StreamInfo,
        [
            AlreadyExists "only if `if_not_exists` is false", FailedPrecondition "if the stream exists with another number of shards or with less protection",
            InvalidArgument "if the server rejects the name or an option",
            Unimplemented "if the server does not support one of the options", OutcomeUnknown
        ],
        |client| client.create_stream(&name, options);

        /// Deletes a stream and its records. With `force`, the stream is deleted even if it has subscriptions: each
        /// one delivers its remaining records and then ends, which frees its name. With `ignore_missing`, the call
        /// succeeds if the stream does not exist.
        delete_stream(name: String; force: bool = false, ignore_missing: bool = false) -> (),
        [NotFound, FailedPrecondition "if the stream has subscriptions and `force` is not set", OutcomeUnknown],
        |client| client.delete_stream(&name, DeleteStreamOptions { force, ignore_missing });

        /// Returns the settings of a stream.
        get_stream(name: String) -> StreamInfo,
        [NotFound],
        |client| client.get_stream(&name);

        /// Changes the retention of a stream: by age with `backlog_duration_secs`, and by the size of the whole stream
        /// with `retention_bytes`. 0 removes a limit, and an omitted limit stays unchanged. A shorter time or a lower
        /// size deletes stored records immediately. The result says whether a longer time applies only to new records.
        /// `idempotency_window_secs` is the time for which the stream remembers an idempotency key.
        alter_stream(
            name: String;
            backlog_duration_secs: Option<u32>, retention_bytes: Option<Count>, idempotency_window_secs: Option<u32>
        ) -> StreamRetention,
        [
            NotFound, InvalidArgument "if no limit is given or one is too large",
            Unimplemented, OutcomeUnknown
        ],
        |client| client.alter_stream(
            &name,
            AlterStreamOptions {
                backlog_duration_secs, retention_bytes: retention_bytes.map(u64::from), idempotency_window_secs,
            },
        );

        /// Returns the size of a stream, its size limit, and the readers that hold its records.
        stream_storage(name: String) -> StreamStorage,
        [NotFound, InvalidArgument, Unimplemented],
        |client| client.stream_storage(&name);

        /// Lists the subscriptions, tables, views, queries and sinks that have lost records to retention or a trim, and
        /// the streams whose holds exceed the size limit or do not protect all records.
        check_retention() -> RetentionReport,
        [Unimplemented],
        |client| client.check_retention();

        /// Lists the conditions of the whole cluster that need an operator, the most severe first. Each has a stable
        /// code, a subject and a remedy.
        list_findings() -> Vec<Finding>,
        [Unimplemented],
        |client| client.list_findings();

        /// Lists the use of the store by stream, queue, table, view, query and connector, or by the owners with `name`.
        storage_usage(; name: Option<String>) -> StorageUsage,
        [Unimplemented],
        |client| client.storage_usage(name.as_deref());

        /// Adds replicas to `stream`, or to all streams, up to `replication_factor` or the server's default. Returns
        /// the streams that got more replicas, which include those that the store keeps together with `stream`. The
        /// store copies the records in the background.
        raise_replicas(; stream: Option<String>, replication_factor: Option<u32>) -> Vec<StreamReplicas>,
        [
            NotFound, InvalidArgument "if the store cannot keep that many replicas",
            FailedPrecondition "if the replicas do not fit into the store",
            Unimplemented, OutcomeUnknown
        ],
        |client| client.raise_replicas(stream.as_deref(), replication_factor);

        /// Removes replicas of `stream`, or of all streams, down to `replication_factor`. No stream gets fewer replicas
        /// than it was created with, which is also the default. Returns the streams that lost replicas, which include
        /// those that the store keeps together with `stream`.
        lower_replicas(; stream: Option<String>, replication_factor: Option<u32>) -> Vec<StreamReplicas>,
        [
            NotFound, InvalidArgument "if the store or the named stream cannot have that many replicas",
            Unimplemented, OutcomeUnknown
        ],
        |client| client.lower_replicas(stream.as_deref(), replication_factor);

        /// Returns whether a stream exists.
        stream_exists(name: String) -> bool,
        |client| client.stream_exists(&name);

        /// Lists all streams, or those whose name begins with `prefix`.
        list_streams(; prefix: Option<String>) -> Vec<StreamInfo>,
        |client| async {
            match prefix {
                Some(prefix) => client.list_streams_with_prefix(&prefix).await,
                None => client.list_streams().await,
            }
        };

        /// Lists the shards of a stream in ascending order of key range.
        list_shards(stream: String) -> Vec<ShardInfo>,
        [NotFound],
        |client| client.list_shards(&stream);

        /// Returns the shard that stores the records with the given key.
        shard_for_key(stream: String, key: String) -> ShardInfo,
        [NotFound, Routing "if no shard covers the key"],
        |client| client.shard_for_key(&stream, &key);

        /// Returns the id of the newest record in a shard. Its batch id is 0 if nothing has been appended yet.
        tail_record_id(stream: String, shard_id: u64) -> RecordId,
        [NotFound],
        |client| client.tail_record_id(&stream, shard_id);

        /// Deletes the records that were appended before a given time, in all shards. `latest` deletes all records.
        /// Records that are appended during the call are kept. With `force`, held records are deleted too, and their
        /// holders lose them.
        trim_stream(stream: String, before: Offset; force: bool = false) -> (),
        [
            NotFound, InvalidArgument "for a record id; use `trim_shard` instead",
            FailedPrecondition "if a record is held and `force` is not set"
        ],
        |client| client.trim_stream_with(&stream, before, TrimOptions::new().force(force));

        /// Deletes the records of one shard before a given time, like `trim_stream`, or before a given record. The
        /// whole batch that contains that record is kept.
        trim_shard(stream: String, shard_id: u64, before: Offset; force: bool = false) -> (),
        [
            NotFound, InvalidArgument "if the record is in another shard or beyond the newest record",
            FailedPrecondition "if a record is held and `force` is not set"
        ],
        |client| client.trim_shard_with(&stream, shard_id, before, TrimOptions::new().force(force));

        /// Trims each shard up to the earliest of its records in `ids`, like `trim_shard`. Returns that earliest id
        /// for each shard.
        trim_shards(stream: String, ids: Vec<RecordId>; force: bool = false) -> Vec<RecordId>,
        [
            NotFound, InvalidArgument "if a record is in another stream or beyond the newest record",
            FailedPrecondition "if a record is held and `force` is not set"
        ],
        |client| async {
            let points = client.trim_shards_with(&stream, &ids, TrimOptions::new().force(force)).await?;
            Ok(points.into_iter().map(|(_, id)| id).collect())
        };

        /// Lists the names of a stream's named producers, each with its highest sequence number and its last use.
        list_producer_names(stream: String) -> Vec<ProducerName>,
        [NotFound, InvalidArgument, Unimplemented],
        |client| client.list_producer_names(&stream);

        /// Deletes a producer name with its sequence numbers, and fences a running instance. Its records stay. The next
        /// producer with the name skips no record. An expired name becomes usable again.
        delete_producer_name(stream: String, name: String) -> (),
        [
            NotFound "if the stream or the name does not exist", InvalidArgument,
            Unimplemented, OutcomeUnknown
        ],
        |client| client.delete_producer_name(&stream, &name);
    }

    Subscriptions {
        /// Creates a subscription to a stream and returns it.
        create_subscription(subscription: String, stream: String; options: SubscriptionOptions) -> SubscriptionInfo,
        [
            AlreadyExists,
            FailedPrecondition "if the stream does not exist, or the subscription may exist and has another stream, order or sharing",
            InvalidArgument,
            NotFound "if the dead-letter stream does not exist",
            Unimplemented "if the server does not support one of the options", OutcomeUnknown
        ],
        |client| subscription_results::create(client, &subscription, &stream, options);

        /// Deletes a subscription. With `force`, it is deleted even if consumers are attached.
        delete_subscription(subscription: String; force: bool = false) -> (),
        [NotFound, FailedPrecondition "if consumers are attached and `force` is not set", OutcomeUnknown],
        |client| client.delete_subscription(&subscription, force);

        /// Creates a job queue unless it exists: a stream and a subscription of this name, and a dead-letter stream. It
        /// keeps each job until it is done, and its consumers need no options to retry failures for more than an hour.
        /// With `order_by_key`, a job waits for the earlier jobs of its key. If the stream already has records,
        /// `offset` must say whether they become jobs. An existing queue keeps its settings.
        create_queue(
            name: String;
            order_by_key: Option<bool>, max_deliveries: Option<u32>, backoff_base_ms: Option<u32>,
            backoff_max_ms: Option<u32>, ack_timeout_secs: Option<u32>, backlog_duration_secs: Option<u32>,
            shard_count: Option<u32>, replication_factor: Option<u32>, offset: Option<StartFrom>,
            idempotency_window_secs: Option<u32>, backoff_on_lost_worker: Option<bool>
        ) -> QueueInfo,
        [
            FailedPrecondition "if an existing stream, subscription or queue of this name does not fit",
            InvalidArgument, Unimplemented
        ],
        |client| client.create_queue(
            &name,
            QueueOptions {
                order_by_key, max_deliveries, backoff_base_ms, backoff_max_ms, ack_timeout_secs, backlog_duration_secs,
                shard_count, replication_factor, offset, idempotency_window_secs, backoff_on_lost_worker,
            },
        );

        /// Deletes a job queue with its stream and its dead letters. With `force`, it is deleted even if it has
        /// unfinished jobs, dead letters, workers or other subscriptions.
        delete_queue(name: String; force: bool = false) -> (),
        [
            NotFound, FailedPrecondition "if the subscription is not a queue, or is in use and `force` is not set",
            Unimplemented, OutcomeUnknown
        ],
        |client| client.delete_queue(&name, force);

        /// Returns a page of the jobs of a queue or another subscription, without using an attempt. By default, these
        /// are the first 100 waiting jobs; `limit` can be up to 1,000. Pass `next_cursor` as `cursor` until a page has
        /// none, because a page can be empty before the end. `reason` selects the dead jobs with that reason, and
        /// `stage` one stage of the state, such as "delayed" for the scheduled jobs in a back-off.
        list_jobs(
            queue: String;
            state: Option<JobState>, cursor: Option<String>, limit: Option<u32>, reason: Option<String>,
            stage: Option<String>
        ) -> JobPage,
        [NotFound, InvalidArgument, Unimplemented],
        |client| client.list_jobs(
            &queue,
            ListJobsOptions { state: state.unwrap_or_default(), cursor, limit, reason, stage },
        );

        /// Finds a job by the id that its append returned, also if it is dead or was retried. The result has its state,
        /// its attempts, its due time and its last error.
        get_job(queue: String, id: RecordId) -> JobDetails,
        [
            NotFound "also if the queue has no such job, or for the id of a duplicate",
            FailedPrecondition "if the queue has too many redriven jobs or dead letters to search",
            Unimplemented
        ],
        |client| client.get_job(&queue, id);

        /// Durably cancels a job by the id that its append returned. The result is "cancelled" if no worker has
        /// received it, "delivered" if one has, and "finished" if nothing was left to cancel. A running attempt
        /// continues, and no other follows. A dead job counts as finished and stays; with `include_dead`, no redrive
        /// returns it.
        cancel_job(queue: String, id: RecordId; include_dead: Option<bool>) -> CancelOutcome,
        [
            NotFound "also if the queue has no such job, or for the id of a duplicate",
            FailedPrecondition "at a limit of the cancellations or the search",
            Unimplemented, OutcomeUnknown
        ],
        |client| client.cancel_job_with(&queue, id, CancelJobOptions { include_dead: include_dead.unwrap_or(false) });

        /// Runs a job now that is in a back-off or dead, and returns its id. A dead job gets a new id, and a later
        /// redrive skips it.
        retry_job(queue: String, id: RecordId) -> RecordId,
        [
            NotFound "also if the job is neither in a back-off nor dead",
            FailedPrecondition "if its dead letter has been retried before",
            Unimplemented, OutcomeUnknown
        ],
        |client| client.retry_job(&queue, id);

        /// Returns the settings and the position of a subscription.
        get_subscription(subscription: String) -> SubscriptionDetails,
        [NotFound],
        |client| subscription_results::get(client, &subscription);

        /// Changes the settings of a subscription, also while consumers run. The arguments are the options of
        /// `create_subscription`, and an omitted one stays unchanged. A `max_deliveries` of 0 removes the limit, and
        /// also the dead-letter stream unless the call names one. A `backoff_base_ms` of 0 removes the back-off. If one
        /// argument is invalid, nothing changes. The sharing and the order change only while no consumer is attached.
        /// With `backoff_on_lost_worker`, a record that was running at two lost workers waits for the back-off.
        /// A `max_unacked_records` of 0 pauses delivery, and `resume` restores the limit from before the pause.
        alter_subscription(
            subscription: String;
            ack_timeout_secs: Option<u32>, max_unacked_records: Option<u32>, redeliver_on_disconnect: Option<bool>,
            max_deliveries: Option<u32>, dead_letter_stream: Option<String>, backoff_base_ms: Option<u32>,
            backoff_max_ms: Option<u32>, hold_records: Option<bool>, backoff_on_lost_worker: Option<bool>,
            shared: Option<bool>, order: Option<Order>, strict_order: Option<bool>, resume: Option<bool>
        ) -> SubscriptionSettings,
        [
            NotFound "also if the dead-letter stream does not exist",
            FailedPrecondition "for another sharing or order of a queue, or while there are consumers",
            InvalidArgument "if no setting is given or one is invalid",
            Unimplemented, OutcomeUnknown
        ],
        |client| client.alter_subscription(
            &subscription,
            AlterSubscriptionOptions {
                ack_timeout_secs, max_unacked_records, redeliver_on_disconnect, max_deliveries, dead_letter_stream,
                backoff_base_ms, backoff_max_ms, hold_records, backoff_on_lost_worker, shared, order, strict_order,
                resume,
            },
        );

        /// Says why a subscription is stuck: the blocking record and its key, delayed records, a full window, dead
        /// letters.
        subscription_status(subscription: String) -> SubscriptionStatus,
        [NotFound, InvalidArgument, Unimplemented],
        |client| client.subscription_status(&subscription);

        /// Returns the position of a subscription: for each shard, the last batch up to which all records are
        /// acknowledged.
        subscription_offsets(subscription: String) -> BTreeMap<u64, u64>,
        [NotFound],
        |client| async { Ok(client.subscription_offsets(&subscription).await?.into_iter().collect()) };

        /// Returns the number and the age of the records that a subscription has not acknowledged yet, in total and
        /// for each shard.
        subscription_lag(subscription: String) -> SubscriptionLag,
        [NotFound, InvalidArgument, Unimplemented],
        |client| client.subscription_lag(&subscription);

        /// Moves a subscription to another position and discards its acknowledgements. A record id moves only its own
        /// shard. With `force`, attached consumers reconnect at the new position. Returns each shard's new position as
        /// a record id: delivery continues with the first record at or after it.
        seek_subscription(subscription: String, to: Offset; force: bool = false) -> Vec<RecordId>,
        [
            NotFound, InvalidArgument "if the record is in another stream",
            FailedPrecondition "if consumers are attached and `force` is not set",
            Unimplemented, OutcomeUnknown
        ],
        |client| client.seek_subscription(&subscription, to, force);

        /// Returns the dead letters of a subscription to it, and returns their number. No other subscription receives
        /// them again. They remain in the dead-letter stream, and later calls skip them.
        redrive_subscription(subscription: String) -> Count,
        [
            NotFound "also if the dead-letter stream was deleted", InvalidArgument,
            FailedPrecondition "if the subscription has no dead-letter stream",
            Unimplemented, OutcomeUnknown
        ],
        |client| async { client.redrive_subscription(&subscription).await.map(Count::from) };

        /// Returns whether a subscription exists.
        subscription_exists(subscription: String) -> bool,
        |client| client.subscription_exists(&subscription);

        /// Lists all subscriptions, or those whose id begins with `prefix`.
        list_subscriptions(; prefix: Option<String>) -> Vec<SubscriptionInfo>,
        |client| subscription_results::list(client, prefix.as_deref());

        /// Lists the consumers that are currently attached to a subscription.
        list_consumers(subscription: String) -> Vec<ConsumerInfo>,
        [NotFound],
        |client| client.list_consumers(&subscription);
    }

    ShardReaders {
        /// Creates a polled reader on the server and returns its id. Delete it with `delete_shard_reader`. To
        /// replay a stream, prefer `stream_reader`. Use this call if several programs take turns at one
        /// reader: any client that knows the id can read from it.
        create_shard_reader(stream: String, shard_id: u64; options: PolledReaderOptions) -> String,
        [AlreadyExists "if the id is in use", NotFound "if the shard does not exist", InvalidArgument, OutcomeUnknown],
        |client| client.polled_reader(&stream, shard_id).options(options).create();

        /// Lists the ids of all polled readers. If a program is killed, its reader remains until it is deleted.
        list_shard_readers() -> Vec<String>,
        |client| client.list_shard_readers();

        /// Deletes a polled reader. A client that is still using the reader recreates it and continues from its last
        /// position.
        delete_shard_reader(reader_id: String) -> (),
        [NotFound, InvalidArgument],
        |client| client.delete_shard_reader(&reader_id);
    }

    Queries {
        /// Starts a continuous query: `CREATE STREAM … AS SELECT …`, `INSERT INTO … SELECT …` or `CREATE VIEW
        /// … AS SELECT …`. Prefer `execute`, unless you need to choose the query's name or a
        /// `namespace`, which is a prefix for the names in the statement. The query runs until it is
        /// terminated. It includes the stored records, unless it has `WITH (START = LATEST)`.
        create_query(name: String, sql: String; namespace: Option<String>) -> QueryInfo,
        [AlreadyExists, InvalidArgument "if the server rejects the name or the statement", Unimplemented, OutcomeUnknown],
        |client| async {
            match namespace {
                Some(namespace) => client.create_query_with_namespace(&name, &sql, &namespace).await,
                None => client.create_query(&name, &sql).await,
            }
        };

        /// Lists all queries.
        list_queries() -> Vec<QueryInfo>,
        [Unimplemented],
        |client| client.list_queries();

        /// Returns the definition and the state of a query.
        get_query(query: String) -> QueryInfo,
        [NotFound, InvalidArgument, Unimplemented],
        |client| client.get_query(&query);

        /// Terminates a query. It can then be deleted.
        terminate_query(query: String) -> (),
        [NotFound, FailedPrecondition, Unimplemented, OutcomeUnknown],
        |client| client.terminate_query(&query);

        /// Pauses a query.
        pause_query(query: String) -> (),
        [NotFound, FailedPrecondition, Unimplemented, OutcomeUnknown],
        |client| client.pause_query(&query);

        /// Resumes a paused or failed query.
        resume_query(query: String) -> (),
        [NotFound, FailedPrecondition, Unimplemented, OutcomeUnknown],
        |client| client.resume_query(&query);

        /// Deletes a query that has ended. For the query of a view, use `delete_view`.
        delete_query(query: String) -> (),
        [NotFound, FailedPrecondition, Unimplemented, OutcomeUnknown],
        |client| client.delete_query(&query);

        /// Returns the name that a `SELECT` reads from, without checking that it is a view. Returns no value
        /// if this client version does not know the kind of statement.
        parse_sql(sql: String) -> Option<String>,
        [InvalidArgument "if the statement is not a `SELECT … FROM`", Unimplemented],
        |client| async {
            Ok(match client.parse_sql(&sql).await? {
                ParsedSql::ViewSelect { view } => Some(view),
                ParsedSql::Unknown => None,
            })
        };
    }

    Views {
        /// Lists all views.
        list_views() -> Vec<ViewInfo>,
        [Unimplemented],
        |client| client.list_views();

        /// Returns the definition and the state of a view.
        get_view(view: String) -> ViewInfo,
        [NotFound, InvalidArgument, Unimplemented],
        |client| client.get_view(&view);

        /// Deletes a view and its query. Terminate the query first. With `ignore_missing`, the call succeeds if the
        /// view does not exist.
        delete_view(view: String; ignore_missing: bool = false) -> (),
        [NotFound, FailedPrecondition "if the view's query has not been terminated", Unimplemented, OutcomeUnknown],
        |client| client.delete_view(&view, ignore_missing);
    }

    Schemas {
        /// Registers the schema of a stream. Upstream servers silently keep an existing schema, so unregister it
        /// before you change it.
        register_schema(schema: Schema) -> (),
        [Unimplemented "except on an upstream server with schema support"],
        |client| client.register_schema(&schema);

        /// Returns the schema of a stream.
        get_schema(owner: String) -> Schema,
        [NotFound, Unimplemented "except on an upstream server with schema support"],
        |client| client.get_schema(&owner);

        /// Deletes the schema of a stream. The call succeeds if the stream has no schema.
        unregister_schema(owner: String) -> (),
        [Unimplemented "except on an upstream server with schema support"],
        |client| client.unregister_schema(&owner);
    }

    Connectors {
        /// Creates and starts a connector and returns it. `target` is the external system, such as `mysql`. `config`
        /// is the configuration of the connector program; see `connector_spec`. The call waits until the program has
        /// validated the configuration. The server limits that time, and the client waits up to an hour unless a
        /// timeout is set.
        create_connector(name: String, kind: ConnectorKind, target: String, config: JsonText) -> ConnectorInfo,
        [
            AlreadyExists, InvalidArgument "if the name or the kind is invalid",
            FailedPrecondition "if the program rejects the configuration; `extra` has the reason",
            Unimplemented "if the server has no program for the target", OutcomeUnknown
        ],
        |client| client.create_connector(&name, kind, &target, &config.0);

        /// Checks a configuration without creating anything. For a source, it also checks that the selected streams
        /// exist. The arguments and time limits are those of `create_connector`.
        test_connector_config(kind: ConnectorKind, target: String, config: JsonText) -> ConnectorTest,
        [
            InvalidArgument "if the kind is invalid",
            FailedPrecondition "if the configuration is rejected; `extra` has the reason",
            Unimplemented "if the server has no program for the target"
        ],
        |client| client.test_connector_config(kind, &target, &config.0);

        /// Checks the stored configuration of a connector, without interrupting it.
        test_connector(name: String) -> ConnectorTest,
        [NotFound, FailedPrecondition "if the configuration is rejected; `extra` has the reason", Unimplemented],
        |client| client.test_connector(&name);

        /// Lists the streams that a source offers with a configuration, with their columns and sync modes. It creates
        /// nothing.
        discover_source_streams(target: String, config: JsonText) -> Vec<SourceStream>,
        [
            FailedPrecondition "if the configuration is rejected; `extra` has the reason",
            Unimplemented "if the server has no program for the target"
        ],
        |client| client.discover_source_streams(&target, &config.0);

        /// Lists the streams that a source connector can read, and how it reads them. The list can be up to a day old.
        list_connector_streams(name: String) -> Vec<SourceStream>,
        [NotFound, FailedPrecondition "if the connector is a sink", Unimplemented],
        |client| client.list_connector_streams(&name);

        /// Lists all connectors, except deleted ones.
        list_connectors() -> Vec<ConnectorInfo>,
        [Unimplemented],
        |client| client.list_connectors();

        /// Returns the configuration and the state of a connector.
        get_connector(name: String) -> ConnectorInfo,
        [NotFound, InvalidArgument, Unimplemented],
        |client| client.get_connector(&name);

        /// Returns the state of each table of a connector, its warnings and its retries.
        connector_health(name: String) -> ConnectorHealth,
        [NotFound, InvalidArgument, Unimplemented],
        |client| client.connector_health(&name);

        /// Returns the health of all connectors that the token may see.
        check_connectors() -> Vec<ConnectorHealth>,
        [Unimplemented],
        |client| client.check_connectors();

        /// Returns the JSON schema of the configuration for a target system, as text. The same time limits apply as
        /// for `create_connector`.
        connector_spec(kind: ConnectorKind, target: String) -> String,
        [Unimplemented "if the server has no program for the target"],
        |client| client.connector_spec(kind, &target);

        /// Returns `count` lines of a connector's log as text, starting at line `begin`. Lines are numbered from 1.
        connector_logs(name: String, begin: u32 = 1, count: u32 = 100) -> String,
        [NotFound, InvalidArgument, Unimplemented],
        |client| client.connector_logs(&name, begin, count);

        /// Changes the configuration of a connector and restarts it. The fields of `config` replace the existing
        /// fields of the same name. The same time limits apply as for `create_connector`.
        alter_connector_config(name: String, config: JsonText) -> (),
        [NotFound, FailedPrecondition "if the program rejects the configuration", Unimplemented, OutcomeUnknown],
        |client| client.alter_connector_config(&name, &config.0);

        /// Pauses a connector. `resume_connector` continues from the position where it stopped.
        pause_connector(name: String) -> (),
        [NotFound, Unimplemented, OutcomeUnknown],
        |client| client.pause_connector(&name);

        /// Resumes a connector from the position where it stopped.
        resume_connector(name: String) -> (),
        [NotFound, Unimplemented, OutcomeUnknown],
        |client| client.resume_connector(&name);

        /// Starts the next run of a connector now, without waiting for its interval or back-off. The result is false
        /// if a run is already in progress.
        run_connector(name: String) -> bool,
        [NotFound, FailedPrecondition "if the connector is paused", Unimplemented, OutcomeUnknown],
        |client| client.run_connector(&name);

        /// Makes a source read one of its streams from the beginning. `stream` is its name in the source. The other
        /// streams keep their positions, and stored records stay. A sink exports that stream again, or with an empty
        /// `stream` all its streams or its view. The connector restarts unless it is paused.
        reset_connector_stream(name: String, stream: String) -> (),
        [
            NotFound,
            FailedPrecondition "if the connector has not read the stream, or has one position for all streams",
            Unimplemented, OutcomeUnknown
        ],
        |client| client.reset_connector_stream(&name, &stream);

        /// Stops and deletes a connector. The data that it has written is kept.
        delete_connector(name: String) -> (),
        [NotFound, Unimplemented, OutcomeUnknown],
        |client| client.delete_connector(&name);
    }

    Cluster {
        /// Sends a message to a node and returns the node's echo.
        echo(message: String) -> String,
        |client| client.echo(&message);

        /// Returns the nodes, the protocol version and the uptime of the cluster, as one node reports them.
        describe_cluster() -> ClusterDescription,
        |client| client.describe_cluster();

        /// Refreshes the client's node list immediately and returns it.
        refresh_nodes() -> Vec<Node>,
        |client| client.refresh_nodes();

        /// Drops the connections that calls and appends share, resolves host names again and rediscovers the nodes.
        /// This is rarely needed, because the client replaces broken connections automatically.
        reconnect() -> (),
        |client| client.reconnect();

        /// Returns the node that owns a shard.
        lookup_shard(shard_id: u64) -> Node,
        [NotFound],
        |client| client.lookup_shard(shard_id);

        /// Returns the node that owns a subscription.
        lookup_subscription(subscription: String) -> Node,
        [NotFound],
        |client| client.lookup_subscription(&subscription);

        /// Returns the node that owns a polled reader.
        lookup_shard_reader(reader_id: String) -> Node,
        [NotFound],
        |client| client.lookup_shard_reader(&reader_id);

        /// Returns the node that a key is assigned to.
        lookup_key(key: String) -> Node,
        |client| client.lookup_key(&key);

        /// Returns the node that owns a resource.
        lookup_resource(kind: ResourceKind, id: String) -> Node,
        [NotFound, InvalidArgument],
        |client| client.lookup_resource(kind, &id);

        /// Runs an admin command, such as `server stats stream_counter appends`, and returns the response as JSON
        /// text. The command runs on `node`, or on any node by default. The client does not retry it if the outcome
        /// is unknown.
        admin_command(command: String; node: Option<NodeAddress>) -> String,
        [Internal "with the usage text if the command is unknown", OutcomeUnknown],
        |client| async {
            match node {
                Some(node) => client.admin_command_at(&node, &command).await,
                None => client.admin_command(&command).await,
            }
        };
    }

    Statistics {
        /// Returns statistics of one node. `stats` holds names from the table of statistics. Each node counts only
        /// the calls that it serves; for cluster totals, use `get_stats_all_nodes`. Errors for individual statistics
        /// are part of the result.
        get_stats(node: NodeAddress, stats: Vec<Stat>) -> NodeStats,
        [InvalidArgument "if a statistic is unknown"],
        |client| client.get_stats(&node, &stats);

        /// Returns statistics summed over all nodes. The result lists the nodes that did not respond; the totals
        /// exclude them.
        get_stats_all_nodes(stats: Vec<Stat>) -> ClusterStats,
        [InvalidArgument "if a statistic is unknown"],
        |client| client.get_stats_all_nodes(&stats);

        /// Returns a per-second rate of a stream on one node, averaged over each of `intervals`. An interval is
        /// given in seconds, up to 600, and ends now. Returns no value if the node has no statistics for the stream.
        stream_time_series(node: NodeAddress, rate: StreamRate, stream: String, intervals: Vec<Duration>)
            -> Option<Vec<f64>>,
        [InvalidArgument "if the rate is unknown or an interval is too long"],
        |client| client.stream_time_series(&node, rate, &stream, &intervals);

        /// Like `stream_time_series`, for every stream that the node has statistics for.
        stream_time_series_all(node: NodeAddress, rate: StreamRate, intervals: Vec<Duration>)
            -> BTreeMap<String, Vec<f64>>,
        [InvalidArgument "if the rate is unknown or an interval is too long"],
        |client| client.stream_time_series_all(&node, rate, &intervals);

        /// Returns a rate of every stream, summed over all nodes. See `stream_time_series` for `rate` and
        /// `intervals`.
        stream_time_series_all_nodes(rate: StreamRate, intervals: Vec<Duration>) -> ClusterRates,
        [InvalidArgument "if the rate is unknown or an interval is too long"],
        |client| client.stream_time_series_all_nodes(rate, &intervals);
    }
}
