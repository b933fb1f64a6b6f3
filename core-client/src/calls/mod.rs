//! The one table of the calls that manage: streams, subscriptions, queries, connectors and the rest. What a language
//! offers of them, its types and its reference pages are written from here.
//!
//! A row has the text for users of every language, what the call takes (behind the semicolon: by name), what it gives, the
//! errors beyond `Unavailable`, `Timeout` and `Closed`, and the method of [`Client`] that does it. Names in backquotes are
//! spelled by each language in its own way.

mod argument;
mod named_arguments;
#[cfg(test)]
mod tests;

pub use argument::ArgumentKind;

use crate::{
    admin::{
        ClusterDescription, ClusterRates, ClusterStats, ConnectorInfo, ConnectorKind, ConsumerInfo,
        DeleteStreamOptions, NodeStats, ParsedSql, QueryInfo, ResourceKind, Row, Schema, ShardInfo, Stat,
        StreamInfo, StreamOptions, StreamRate, SubscriptionDetails, SubscriptionInfo, SubscriptionOptions,
        ViewInfo,
    },
    client::Client,
    cluster::{Node, NodeAddress},
    error::{Error, ErrorKind, Result},
    reader::PolledReaderOptions,
    record::{Offset, RecordId},
    value::{IntoValue as _, Shape, Value},
};
use argument::JsonText;
use futures::future::BoxFuture;
use named_arguments::NamedArguments;
use std::{collections::BTreeMap, pin::Pin, time::Duration};

/// What calls are about.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum CallGroup {
    /// Streams and their shards.
    Streams,
    /// Subscriptions and their consumers.
    Subscriptions,
    /// Readers that the server keeps.
    ShardReaders,
    /// Queries, and statements that run once.
    Queries,
    /// Views.
    Views,
    /// Schemas.
    Schemas,
    /// Connectors.
    Connectors,
    /// Nodes, and what each of them serves.
    Cluster,
    /// Statistics.
    Statistics,
}

impl CallGroup {
    /// As a heading.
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

/// One call.
#[derive(Debug)]
pub struct CallSpec {
    /// What it is about.
    pub group: CallGroup,
    /// Name in snake case.
    pub name: &'static str,
    /// What it does, for users of every language.
    pub doc: &'static str,
    /// What it takes, in order.
    pub arguments: &'static [ArgumentSpec],
    /// What it gives.
    pub answer: Shape,
    /// How it can fail, and when where the kind does not say it. Every call can also fail as `Unavailable`, `Timeout` and
    /// `Closed`.
    pub errors: &'static [(ErrorKind, &'static str)],
    /// Checks the arguments; the future makes the call.
    run: fn(Client, Option<Duration>, NamedArguments) -> Result<PreparedCall>,
}

/// A call whose arguments are checked.
type PreparedCall = BoxFuture<'static, Result<Value>>;

/// One argument.
#[derive(Debug)]
pub struct ArgumentSpec {
    /// Name in snake case.
    pub name: &'static str,
    /// What values it takes.
    pub kind: ArgumentKind,
    /// The default as text; empty where it is nothing.
    pub default: &'static str,
    /// Whether it must be given.
    pub is_required: bool,
    /// Whether it is given by name, in languages that have both.
    pub is_named: bool,
}

/// All calls that manage, in the order of their groups.
pub fn call_table() -> &'static [CallSpec] {
    TABLE
}

impl Client {
    /// Runs a call of the [table](call_table) by its name: for languages, gateways and command lines that offer all of
    /// them. In Rust the methods of the same names are better.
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
    /// `InvalidArgument` for a call or an argument that the table does not have, and for a value of another kind; then what
    /// the row says.
    pub async fn call(
        &self,
        name: &str,
        arguments: impl IntoIterator<Item = (String, Value)>,
    ) -> Result<Value> {
        self.prepare_call(None, name, arguments)?.await
    }

    /// [`call`](Self::call) that ends within `timeout` altogether, whatever the client's own timeouts are.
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

    /// [`call`](Self::call), or [`call_within`](Self::call_within) a timeout, in two steps: the arguments are checked here, and
    /// the future makes the call. For languages that refuse wrong arguments before anything is awaited.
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

    /// The same for calls that take no longer than `timeout` from now on, all of them together.
    fn within(self, timeout: Option<Duration>) -> Client {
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
            // Without arguments it does not change.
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
        /// Creates a stream and returns it.
        create_stream(name: String; options: StreamOptions) -> StreamInfo,
        [AlreadyExists, InvalidArgument "for a name or number that the server refuses", OutcomeUnknown],
        |client| client.create_stream(&name, options);

        /// Deletes a stream with its records. With `force` it may have subscriptions: each delivers the records that are left
        /// and then ends, which frees its name. With `ignore_missing` the call succeeds if the stream does not exist.
        delete_stream(name: String; force: bool = false, ignore_missing: bool = false) -> (),
        [NotFound, FailedPrecondition "when it has subscriptions and `force` is not set", OutcomeUnknown],
        |client| client.delete_stream(&name, DeleteStreamOptions { force, ignore_missing });

        /// Describes a stream.
        get_stream(name: String) -> StreamInfo,
        [NotFound],
        |client| client.get_stream(&name);

        /// Whether a stream exists.
        stream_exists(name: String) -> bool,
        |client| client.stream_exists(&name);

        /// All streams, or those whose name begins with `prefix`.
        list_streams(; prefix: Option<String>) -> Vec<StreamInfo>,
        |client| async {
            match prefix {
                Some(prefix) => client.list_streams_with_prefix(&prefix).await,
                None => client.list_streams().await,
            }
        };

        /// The shards of a stream, by ascending key range.
        list_shards(stream: String) -> Vec<ShardInfo>,
        [NotFound],
        |client| client.list_shards(&stream);

        /// The shard that records of a key go to.
        shard_for_key(stream: String, key: String) -> ShardInfo,
        [NotFound, Routing "when no shard takes the key"],
        |client| client.shard_for_key(&stream, &key);

        /// The id of the newest record of a shard; its batch is 0 when nothing was appended yet.
        tail_record_id(stream: String, shard_id: u64) -> RecordId,
        [NotFound],
        |client| client.tail_record_id(&stream, shard_id);

        /// Deletes the records of all shards that were appended before a time, or with `latest` all records. What is appended
        /// during the call stays.
        trim_stream(stream: String, before: Offset) -> (),
        [NotFound, InvalidArgument "for a record id, which `trim_shard` takes"],
        |client| client.trim_stream(&stream, before);

        /// Deletes old records of one shard, as `trim_stream`, or those before a record. Records that are stored in one batch with
        /// that record stay, too.
        trim_shard(stream: String, shard_id: u64, before: Offset) -> (),
        [NotFound, InvalidArgument "for a record of another shard or beyond the newest one"],
        |client| client.trim_shard(&stream, shard_id, before);

        /// For each shard, deletes the records before the earliest of the given ones, as `trim_shard`. Returns the earliest ids.
        trim_shards(stream: String, ids: Vec<RecordId>) -> Vec<RecordId>,
        [NotFound, InvalidArgument "for a record of another stream or beyond the newest one"],
        |client| async { Ok(client.trim_shards(&stream, &ids).await?.into_iter().map(|(_, id)| id).collect()) };
    }

    Subscriptions {
        /// Creates a subscription to a stream and returns it.
        create_subscription(subscription: String, stream: String; options: SubscriptionOptions) -> SubscriptionInfo,
        [
            AlreadyExists, FailedPrecondition "when the stream does not exist", InvalidArgument,
            NotFound "when the dead-letter stream does not exist",
            Unimplemented "when the server does not have what the options ask for", OutcomeUnknown
        ],
        |client| client.create_subscription(&subscription, &stream, options);

        /// Deletes a subscription. With `force` it may have consumers.
        delete_subscription(subscription: String; force: bool = false) -> (),
        [NotFound, FailedPrecondition "when consumers are attached and `force` is not set", OutcomeUnknown],
        |client| client.delete_subscription(&subscription, force);

        /// Describes a subscription and its position.
        get_subscription(subscription: String) -> SubscriptionDetails,
        [NotFound],
        |client| async { client.get_subscription(&subscription).await.map(SubscriptionDetails::from) };

        /// The position of a subscription: for each shard, the last batch up to which all records are acknowledged.
        subscription_offsets(subscription: String) -> BTreeMap<u64, u64>,
        [NotFound],
        |client| async { Ok(client.subscription_offsets(&subscription).await?.into_iter().collect()) };

        /// Whether a subscription exists.
        subscription_exists(subscription: String) -> bool,
        |client| client.subscription_exists(&subscription);

        /// All subscriptions, or those whose id begins with `prefix`.
        list_subscriptions(; prefix: Option<String>) -> Vec<SubscriptionInfo>,
        |client| async {
            match prefix {
                Some(prefix) => client.list_subscriptions_with_prefix(&prefix).await,
                None => client.list_subscriptions().await,
            }
        };

        /// The consumers that are attached to a subscription now.
        list_consumers(subscription: String) -> Vec<ConsumerInfo>,
        [NotFound],
        |client| client.list_consumers(&subscription);
    }

    ShardReaders {
        /// Creates a polled reader on the server and returns its id. Every program that knows the id can read with it.
        /// `delete_shard_reader` deletes it.
        create_shard_reader(stream: String, shard_id: u64; options: PolledReaderOptions) -> String,
        [AlreadyExists "for an id that is taken", NotFound "for an unknown shard", InvalidArgument, OutcomeUnknown],
        |client| client.polled_reader(&stream, shard_id).options(options).create();

        /// Ids of all polled readers. The reader of a program that was killed stays until it is deleted.
        list_shard_readers() -> Vec<String>,
        |client| client.list_shard_readers();

        /// Deletes a polled reader. If a client still uses it, the client creates it again and continues where it was.
        delete_shard_reader(reader_id: String) -> (),
        [NotFound, InvalidArgument],
        |client| client.delete_shard_reader(&reader_id);
    }

    Queries {
        /// Starts a query that runs until it is terminated: `CREATE STREAM … AS SELECT …`, `INSERT INTO … SELECT …` or `CREATE
        /// VIEW … AS SELECT …`. It processes records that are appended from now on. `namespace` is a prefix for the names in
        /// the statement.
        create_query(name: String, sql: String; namespace: Option<String>) -> QueryInfo,
        [AlreadyExists, InvalidArgument "for a name or statement that the server refuses", Unimplemented, OutcomeUnknown],
        |client| async {
            match namespace {
                Some(namespace) => client.create_query_with_namespace(&name, &sql, &namespace).await,
                None => client.create_query(&name, &sql).await,
            }
        };

        /// All queries.
        list_queries() -> Vec<QueryInfo>,
        [Unimplemented],
        |client| client.list_queries();

        /// Describes a query.
        get_query(query: String) -> QueryInfo,
        [NotFound, InvalidArgument, Unimplemented],
        |client| client.get_query(&query);

        /// Ends a query; it can be deleted then.
        terminate_query(query: String) -> (),
        [NotFound, FailedPrecondition, Unimplemented, OutcomeUnknown],
        |client| client.terminate_query(&query);

        /// Pauses a query.
        pause_query(query: String) -> (),
        [NotFound, FailedPrecondition, Unimplemented, OutcomeUnknown],
        |client| client.pause_query(&query);

        /// Resumes a query that was paused or failed.
        resume_query(query: String) -> (),
        [NotFound, FailedPrecondition, Unimplemented, OutcomeUnknown],
        |client| client.resume_query(&query);

        /// Deletes a query that has ended.
        delete_query(query: String) -> (),
        [NotFound, FailedPrecondition, Unimplemented, OutcomeUnknown],
        |client| client.delete_query(&query);

        /// Runs a statement once and returns its rows; `query` gives the rows of a `SELECT` as they come. Servers without schemas
        /// write SQL numbers and times as objects of one member, such as `{"$numberLong": "22"}`.
        execute_query(sql: String) -> Vec<Row>,
        [InvalidArgument "for a statement that the server refuses", Internal "when it fails while it runs", Unimplemented, OutcomeUnknown],
        |client| client.execute_query(&sql);

        /// The name of the view that a statement selects from; nothing for a statement that this version does not know.
        parse_sql(sql: String) -> Option<String>,
        [InvalidArgument "for a statement that is no select from a view", Unimplemented],
        |client| async {
            Ok(match client.parse_sql(&sql).await? {
                ParsedSql::ViewSelect { view } => Some(view),
                ParsedSql::Unknown => None,
            })
        };
    }

    Views {
        /// All views.
        list_views() -> Vec<ViewInfo>,
        [Unimplemented],
        |client| client.list_views();

        /// Describes a view.
        get_view(view: String) -> ViewInfo,
        [NotFound, InvalidArgument, Unimplemented],
        |client| client.get_view(&view);

        /// Deletes a view and its query, which must have been terminated before. With `ignore_missing` the call succeeds if the
        /// view does not exist.
        delete_view(view: String; ignore_missing: bool = false) -> (),
        [NotFound, FailedPrecondition "when its query has not been terminated", Unimplemented, OutcomeUnknown],
        |client| client.delete_view(&view, ignore_missing);

        /// Selects from a view: one row for each of its groups that the statement leaves. `namespace` is a prefix for the names
        /// in the statement.
        execute_view_query(sql: String; namespace: Option<String>) -> Vec<Row>,
        [
            InvalidArgument "for a statement that is no select from a view",
            NotFound "when there is no such view or its query does not run", Internal "when it fails while it runs",
            Unimplemented
        ],
        |client| async {
            match namespace {
                Some(namespace) => client.execute_view_query_with_namespace(&sql, &namespace).await,
                None => client.execute_view_query(&sql).await,
            }
        };
    }

    Schemas {
        /// Stores the columns of a stream. Published servers keep the first ones and report no error: unregister them before a
        /// change.
        register_schema(schema: Schema) -> (),
        [Unimplemented "where the server was built without schemas"],
        |client| client.register_schema(&schema);

        /// The columns of a stream.
        get_schema(owner: String) -> Schema,
        [NotFound, Unimplemented "where the server was built without schemas"],
        |client| client.get_schema(&owner);

        /// Deletes the columns of a stream. The call succeeds if there are none.
        unregister_schema(owner: String) -> (),
        [Unimplemented "where the server was built without schemas"],
        |client| client.unregister_schema(&owner);
    }

    Connectors {
        /// Creates and starts a connector and returns it. `target` is the other system, such as `mysql`; `config` is the
        /// configuration of the connector's program, see `connector_spec`. The call waits until the program has checked it. The
        /// server limits that time; the client waits up to an hour unless a timeout is set.
        create_connector(name: String, kind: ConnectorKind, target: String, config: JsonText) -> ConnectorInfo,
        [
            AlreadyExists, InvalidArgument "for the name or the kind",
            FailedPrecondition "when the program refuses the configuration, with what it says in `extra`",
            Unimplemented "for a system that the server has no program for", OutcomeUnknown
        ],
        |client| client.create_connector(&name, kind, &target, &config.0);

        /// All connectors that were not deleted.
        list_connectors() -> Vec<ConnectorInfo>,
        [Unimplemented],
        |client| client.list_connectors();

        /// Describes a connector.
        get_connector(name: String) -> ConnectorInfo,
        [NotFound, InvalidArgument, Unimplemented],
        |client| client.get_connector(&name);

        /// The configuration that the program for a system accepts, as the text of a JSON schema. Waits as `create_connector`
        /// does.
        connector_spec(kind: ConnectorKind, target: String) -> String,
        [Unimplemented "for a system that the server has no program for"],
        |client| client.connector_spec(kind, &target);

        /// `count` lines of a connector's log from line `begin` on, as text. The first line is 1.
        connector_logs(name: String, begin: u32 = 1, count: u32 = 100) -> String,
        [NotFound, InvalidArgument, Unimplemented],
        |client| client.connector_logs(&name, begin, count);

        /// Changes the configuration of a connector: members of `config` replace those of the same name, and the connector
        /// starts again. Waits as `create_connector` does.
        alter_connector_config(name: String, config: JsonText) -> (),
        [NotFound, FailedPrecondition "when the program refuses the configuration", Unimplemented, OutcomeUnknown],
        |client| client.alter_connector_config(&name, &config.0);

        /// Stops a connector. `resume_connector` continues where it stopped.
        pause_connector(name: String) -> (),
        [NotFound, Unimplemented, OutcomeUnknown],
        |client| client.pause_connector(&name);

        /// Starts a connector again where it stopped.
        resume_connector(name: String) -> (),
        [NotFound, Unimplemented, OutcomeUnknown],
        |client| client.resume_connector(&name);

        /// Stops and deletes a connector. What it wrote stays.
        delete_connector(name: String) -> (),
        [NotFound, Unimplemented, OutcomeUnknown],
        |client| client.delete_connector(&name);
    }

    Cluster {
        /// Sends a text to a node, which sends it back.
        echo(message: String) -> String,
        |client| client.echo(&message);

        /// Asks a node for the nodes of the cluster.
        describe_cluster() -> ClusterDescription,
        |client| client.describe_cluster();

        /// Refreshes the client's list of nodes now and returns it.
        refresh_nodes() -> Vec<Node>,
        |client| client.refresh_nodes();

        /// Drops the connections that calls and appends share, resolves names again and finds the nodes anew. Rarely needed,
        /// because the client replaces broken connections itself.
        reconnect() -> (),
        |client| client.reconnect();

        /// The node that serves a shard.
        lookup_shard(shard_id: u64) -> Node,
        [NotFound],
        |client| client.lookup_shard(shard_id);

        /// The node that serves a subscription.
        lookup_subscription(subscription: String) -> Node,
        [NotFound],
        |client| client.lookup_subscription(&subscription);

        /// The node that keeps a polled reader.
        lookup_shard_reader(reader_id: String) -> Node,
        [NotFound],
        |client| client.lookup_shard_reader(&reader_id);

        /// The node that a key belongs to.
        lookup_key(key: String) -> Node,
        |client| client.lookup_key(&key);

        /// The node that serves a resource.
        lookup_resource(kind: ResourceKind, id: String) -> Node,
        [NotFound, InvalidArgument],
        |client| client.lookup_resource(kind, &id);

        /// Runs a command of the operator's command line, such as `server stats stream_counter appends`, at `node` or at any
        /// one; the answer is JSON text. The client does not repeat it if its outcome is unknown.
        admin_command(command: String; node: Option<NodeAddress>) -> String,
        [Internal "with the usage for a command that does not exist", OutcomeUnknown],
        |client| async {
            match node {
                Some(node) => client.admin_command_at(&node, &command).await,
                None => client.admin_command(&command).await,
            }
        };
    }

    Statistics {
        /// Statistics of one node. `stats` names entries of the table of statistics. Each node counts only its own calls, see
        /// `get_stats_all_nodes`. Errors of single statistics are in the answer.
        get_stats(node: NodeAddress, stats: Vec<Stat>) -> NodeStats,
        [InvalidArgument "for an unknown statistic"],
        |client| client.get_stats(&node, &stats);

        /// Sums of the statistics of all nodes. The answer names nodes that did not answer, whose numbers are missing.
        get_stats_all_nodes(stats: Vec<Stat>) -> ClusterStats,
        [InvalidArgument "for an unknown statistic"],
        |client| client.get_stats_all_nodes(&stats);

        /// A rate of a stream at one node, per second, as an average over each of `intervals` (seconds, up to 600) that end now;
        /// nothing when the node has not counted anything about the stream.
        stream_time_series(node: NodeAddress, rate: StreamRate, stream: String, intervals: Vec<Duration>)
            -> Option<Vec<f64>>,
        [InvalidArgument "for an unknown rate or an interval that is too long"],
        |client| client.stream_time_series(&node, rate, &stream, &intervals);

        /// A rate at one node, as `stream_time_series` gives it, of every stream that the node has counted something about.
        stream_time_series_all(node: NodeAddress, rate: StreamRate, intervals: Vec<Duration>)
            -> BTreeMap<String, Vec<f64>>,
        [InvalidArgument "for an unknown rate or an interval that is too long"],
        |client| client.stream_time_series_all(&node, rate, &intervals);

        /// A rate of every stream over all nodes, added up; `rate` and `intervals` as for `stream_time_series`.
        stream_time_series_all_nodes(rate: StreamRate, intervals: Vec<Duration>) -> ClusterRates,
        [InvalidArgument "for an unknown rate or an interval that is too long"],
        |client| client.stream_time_series_all_nodes(rate, &intervals);
    }
}
