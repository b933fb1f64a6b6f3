//! The format of scenario files.

use crate::{
    handlers::{ExpectedEvents, Runner, Work, main_worker},
    history::Redelivery,
};
use anyhow::{Context as _, Result};
use hstream_testkit::Fault;
use serde::Deserialize;
use serde_json::{Map, Value};
use std::{collections::BTreeMap, fs, path::Path};

/// A scenario: a sequence of steps, followed by a check of the history.
///
/// Commands, options and answers may contain placeholders:
///
/// - `$id:7`: the id of the record appended as number 7, counted from 0.
/// - `$batch:7`: the id of that record's batch.
/// - `$shard:1`: the second shard of the stream, by hash range.
/// - `$time:name`: the time of that [`Step::Mark`].
/// - `$node:0`: the address of the first node.
/// - `$timeout`: the milliseconds after which a wait for an expected event counts as a hang.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Scenario {
    /// The behaviour under test.
    pub name: String,
    /// Whether `make test` also runs it in the bindings. Together, these scenarios use every adapter command.
    #[serde(default)]
    pub covers_bindings: bool,
    /// Number of nodes. With more than one there is no proxy.
    #[serde(default = "one")]
    pub nodes: u32,
    /// Whether the single node has the `fixture` source and destination from the server's tests.
    #[serde(default)]
    pub connectors: bool,
    /// Number of shards of the stream.
    #[serde(default = "one")]
    pub shards: u32,
    /// Whether the subscription is created before the first step.
    #[serde(default = "yes")]
    pub subscribe: bool,
    /// Options of that subscription. By default it starts at the earliest record and has an ack timeout of 600 s.
    #[serde(default)]
    pub subscription: Map<String, Value>,
    /// Whether the subscription must have delivered every acknowledged record by the end.
    #[serde(default = "yes")]
    pub complete: bool,
    /// The records that may be redelivered.
    #[serde(default)]
    pub redelivery: Redelivery,
    /// Languages that are expected to fail, each with the reason. They still run, and passing is an error, so the list
    /// can only shrink.
    #[serde(default)]
    pub except: BTreeMap<String, String>,
    /// Runners to which a scenario with scripted handlers does not apply, each with the reason. They do not run it.
    #[serde(default)]
    pub not_for: BTreeMap<Runner, String>,
    /// The steps, in order.
    pub steps: Vec<Step>,
}

impl Scenario {
    /// Whether it has scripted handlers, and so runs once for each runner of a language.
    pub fn has_workers(&self) -> bool {
        self.steps.iter().any(|step| matches!(step, Step::Work(_)))
    }

    /// Whether a step injects a fault through the proxy.
    pub(crate) fn needs_proxy(&self) -> bool {
        let is_fault = |step: &Step| {
            matches!(step, Step::Fault { .. } | Step::CutConnections {} | Step::AnnounceStranger { .. })
        };
        self.steps.iter().any(is_fault)
    }
}

fn one() -> u32 {
    1
}

fn yes() -> bool {
    true
}

fn main_consumer() -> String {
    "main".into()
}

fn main_only() -> Vec<String> {
    vec![main_consumer()]
}

/// One step of a scenario.
#[derive(Debug, Clone, Deserialize)]
#[serde(tag = "do", rename_all = "snake_case", deny_unknown_fields)]
pub enum Step {
    /// Opens a producer.
    Producer {
        /// Producer options, as in the core's table.
        #[serde(default)]
        options: Map<String, Value>,
    },
    /// Appends `records` records over `keys` keys and waits for their ids.
    Append {
        /// Number of records.
        records: usize,
        /// Number of keys.
        #[serde(default = "three")]
        keys: usize,
        /// Size of each payload in bytes. With 0, the payload is a short text.
        #[serde(default)]
        bytes: usize,
        /// The subscription must not deliver them.
        #[serde(default)]
        unrelated: bool,
        /// Expected error instead of ids.
        #[serde(default)]
        error: Option<ExpectedError>,
    },
    /// Appends exactly these records: `[[key, base64 payload], …]`.
    AppendExactly {
        /// The records.
        records: Vec<(String, String)>,
    },
    /// Appends a structured record with this integer and checks that it is read back unchanged.
    Integer {
        /// The integer as a decimal string.
        number: String,
    },
    /// Starts an append without waiting. [`Step::Await`] waits for it.
    StartAppend {
        /// Number of records.
        records: usize,
        /// Number of keys.
        #[serde(default = "three")]
        keys: usize,
    },
    /// Waits for the started append.
    Await {},
    /// Appends each record in a call of its own, and awaits none of them until all are made.
    AppendUnawaited {
        /// Number of records.
        records: usize,
        /// Whether the calls are made on the client instead of the producer.
        #[serde(default)]
        on_client: bool,
        /// Whether the client is closed right after the last call. The step then connects again.
        #[serde(default)]
        close: bool,
    },
    /// Appends `records` records and closes the producer at once, without waiting for their ids.
    CloseProducer {
        /// Number of records.
        records: usize,
        /// Timeout of the close, in milliseconds. Default: `$timeout`.
        timeout_ms: Option<u64>,
        /// Whether the records are stored in that time. Otherwise the close report and the append must report them as
        /// unresolved.
        stored: bool,
    },
    /// Stores an undecodable batch. The runner writes it without a client.
    Poison {
        /// The kind of corruption.
        kind: Poison,
    },
    /// Creates the subscription.
    Subscribe {
        /// Subscription options.
        #[serde(default)]
        options: Map<String, Value>,
    },
    /// Attaches a consumer.
    Attach {
        /// The name by which later steps refer to the consumer.
        #[serde(default = "main_consumer")]
        consumer: String,
        /// The consumer name that is sent to the server.
        #[serde(default)]
        name: Option<String>,
    },
    /// Receives at least `records` records, acknowledging them or not.
    Receive {
        /// Minimum number of records.
        records: usize,
        /// Whether to acknowledge.
        #[serde(default = "yes")]
        ack: bool,
        /// The consumers that receive. Their records are counted together.
        #[serde(default = "main_only")]
        consumers: Vec<String>,
    },
    /// Receives and acknowledges until everything that was appended so far has been delivered.
    ReceiveAll {
        /// The consumer that receives.
        #[serde(default = "main_consumer")]
        consumer: String,
    },
    /// Checks that exactly the unacknowledged records are redelivered, and acknowledges them.
    ReceiveAgain {
        /// The consumer that receives.
        #[serde(default = "main_consumer")]
        consumer: String,
    },
    /// Checks that nothing is delivered for a time.
    ReceiveNothing {
        /// The time to wait, in milliseconds.
        within_ms: u64,
        /// The consumer that waits.
        #[serde(default = "main_consumer")]
        consumer: String,
    },
    /// Checks that the client reports an undecodable batch and continues.
    ReceiveUnreadable {
        /// Whether to acknowledge it.
        #[serde(default = "yes")]
        ack: bool,
    },
    /// Acknowledges the records that were received and not yet acknowledged.
    Ack {
        /// Acknowledges only the records with an even index in their batch.
        #[serde(default)]
        even_only: bool,
    },
    /// Checks that the consumer ends with an error.
    Ended {
        /// The consumer that ends.
        #[serde(default = "main_consumer")]
        consumer: String,
        /// The expected error.
        error: ExpectedError,
    },
    /// Runs a handler that leaves the subscription while it handles a record. That call must not wait for the handler
    /// itself. The handler succeeds, so the record counts as acknowledged.
    LeaveInHandler {
        /// Closes the whole client instead of stopping the consumer. [`Step::KillClient`] starts a new one.
        #[serde(default)]
        close: bool,
    },
    /// Creates the subscription with a dead-letter stream, and opens a producer.
    Queue {
        /// Subscription options.
        #[serde(default)]
        options: Map<String, Value>,
    },
    /// Appends records together.
    Jobs {
        /// The payloads. The first character of each is its key.
        names: Vec<String>,
    },
    /// Starts a worker.
    Work(Work),
    /// Ends the action `wait` of a call.
    Release {
        /// The call's name.
        call: String,
    },
    /// Asks a worker to stop, without waiting for it.
    StopWork {
        /// The worker's name.
        #[serde(default = "main_worker")]
        worker: String,
        /// Timeout of the stop, in milliseconds. Default: `$timeout`.
        timeout_ms: Option<u64>,
    },
    /// Waits for events of the workers.
    Expect(ExpectedEvents),
    /// Waits until the subscription's status gives a reason, among others.
    Status {
        /// The reason's name.
        reason: String,
    },
    /// Waits for the first dead letters, in any order.
    DeadLetters {
        /// For each payload, the texts that its reason must contain.
        reasons: BTreeMap<String, Vec<String>>,
    },
    /// Closes a consumer gracefully.
    Detach {
        /// The consumer to close.
        #[serde(default = "main_consumer")]
        consumer: String,
    },
    /// Reads with a reader and checks the records.
    Read(Read),
    /// Saves the current time as `$time:name`. No append has the same millisecond.
    Mark {
        /// The name of the mark.
        name: String,
        /// Milliseconds to add to the time.
        #[serde(default)]
        ahead_ms: u32,
    },
    /// Checks that every record is in the shard whose hash range, as the client lists it, contains its key.
    CheckRouting {},
    /// Sets the proxy's fault.
    Fault {
        /// The fault to inject.
        fault: Fault,
    },
    /// Moves the subscription to its earliest record by force, with another client than the adapter's.
    Rewind {},
    /// Breaks every open connection.
    CutConnections {},
    /// Points the advertised node address at another cluster, which has records and a stream and subscription with the
    /// same names.
    AnnounceStranger {
        /// Number of records in the other cluster.
        records: usize,
    },
    /// Kills the server with SIGKILL and restarts it on the same directory.
    KillServer {},
    /// Stops the server with SIGTERM, appends a record while it is down, and restarts it.
    RestartServer {
        /// The time for which the server is down, in milliseconds.
        down_ms: u64,
    },
    /// Crashes a cluster node. Its sockets stay open and send nothing.
    KillNode {
        /// The node to crash.
        #[serde(default)]
        which: Victim,
        /// Appends groups of this many records during the step and once after it. 0 appends nothing.
        #[serde(default)]
        append: usize,
    },
    /// Restarts the killed nodes and waits until all are ready.
    StartNode {
        /// As for [`Step::KillNode`].
        #[serde(default)]
        append: usize,
    },
    /// Restarts the nodes gracefully, one at a time.
    RollingRestart {
        /// As for [`Step::KillNode`].
        #[serde(default)]
        append: usize,
    },
    /// Kills the adapter and its consumers with SIGKILL, and starts a new one.
    KillClient {},
    /// Makes a call from the core's table and checks its result.
    Call {
        /// The call's name.
        name: String,
        /// Named arguments.
        #[serde(default)]
        arguments: Map<String, Value>,
        /// Expected fields of the result.
        #[serde(default)]
        answer: Value,
        /// Retries until the result matches, for state that is updated asynchronously.
        #[serde(default)]
        eventually: bool,
    },
    /// Makes a call from the core's table and checks that it fails.
    Refused {
        /// The call's name.
        name: String,
        /// Named arguments.
        #[serde(default)]
        arguments: Map<String, Value>,
        /// The expected error.
        error: ExpectedError,
    },
    /// Makes the same call concurrently over several connections, and checks that exactly one succeeds.
    OneWins {
        /// Number of connections.
        connections: usize,
        /// The call's name.
        name: String,
        /// Named arguments.
        #[serde(default)]
        arguments: Map<String, Value>,
        /// The expected error of the other calls.
        error: ExpectedError,
    },
    /// Like `OneWins`, and checks that all calls succeed.
    AllSucceed {
        /// Number of connections.
        connections: usize,
        /// The call's name.
        name: String,
        /// Named arguments.
        arguments: Map<String, Value>,
    },
    /// Runs any other adapter command.
    Command {
        /// The command with its arguments.
        command: Value,
        /// Expected fields of the answer.
        #[serde(default)]
        answer: Value,
        /// As for [`Step::Call`].
        #[serde(default)]
        eventually: bool,
        /// Expected error instead of an answer.
        #[serde(default)]
        error: Option<ExpectedError>,
    },
}

fn three() -> usize {
    3
}

/// A read and its expected result.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Read {
    /// `shard`, `stream`, `key`, `single`, `polled`, or `by_id` (a polled reader that one call creates and other calls
    /// read).
    pub kind: String,
    /// Number of undecodable batches that the reader must report and skip.
    #[serde(default)]
    pub unreadable: usize,
    /// The shard, for a shard reader.
    #[serde(default)]
    pub shard: Option<String>,
    /// The key, for a key reader.
    #[serde(default)]
    pub key: Option<String>,
    /// Options, as in the core's table.
    #[serde(default)]
    pub options: Map<String, Value>,
    /// Number of the first expected record.
    #[serde(default)]
    pub first: usize,
    /// Number after the last expected record. A key reader must return only the records with its key.
    #[serde(default)]
    pub end: usize,
    /// Whether the reader ends by itself.
    #[serde(default = "yes")]
    pub ends: bool,
    /// Number of records to append after opening the reader and before reading.
    #[serde(default)]
    pub append: usize,
    /// Expected error instead of records.
    #[serde(default)]
    pub error: Option<ExpectedError>,
}

/// The node that a step kills.
#[derive(Debug, Clone, Copy, Default, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Victim {
    /// Any running node.
    #[default]
    Any,
    /// The owner of the subscription.
    Owner,
}

/// A kind of batch corruption.
#[derive(Debug, Clone, Copy, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Poison {
    /// Bytes that do not decode as records.
    Garbage,
    /// The first half of a gzip stream.
    TruncatedGzip,
    /// Bytes that are not valid zstd.
    GarbageZstd,
    /// An unknown compression type.
    UnknownCompression,
    /// Fewer records than the batch declares.
    FewerRecords,
}

/// The error that a command must fail with.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ExpectedError {
    /// The acceptable error kinds.
    pub kind: Vec<String>,
    /// The expected server code, if specified.
    #[serde(default)]
    pub code: Option<i64>,
    /// The SQLSTATE, if specified.
    #[serde(default)]
    pub sqlstate: Option<String>,
    /// The line and the column in a statement, if specified.
    #[serde(default)]
    pub position: Option<(u64, u64)>,
    /// Whether a retry could duplicate a record, if specified.
    #[serde(default)]
    pub may_have_been_applied: Option<bool>,
    /// Text that the message must contain.
    #[serde(default)]
    pub says: String,
}

/// Loads all scenarios in a folder, sorted by file name.
///
/// # Errors
/// If a file cannot be read or is not a valid scenario.
pub fn load(folder: &Path) -> Result<Vec<Scenario>> {
    let mut paths: Vec<_> = fs::read_dir(folder)
        .with_context(|| format!("cannot read {}", folder.display()))?
        .map(|entry| Ok(entry?.path()))
        .collect::<Result<_>>()?;
    paths.retain(|path| path.extension().is_some_and(|extension| extension == "json"));
    paths.sort();
    paths
        .iter()
        .map(|path| {
            let text = fs::read_to_string(path)?;
            serde_json::from_str(&text).with_context(|| format!("{} is not a valid scenario", path.display()))
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    /// Returns the kinds of steps, commands, readers and handler actions that reach the adapter.
    fn adapter_uses(scenario: &Scenario) -> impl Iterator<Item = String> {
        scenario.steps.iter().flat_map(|step| match step {
            Step::Command { command, .. } => {
                let actions = command["script"].as_array().into_iter().flatten();
                actions.chain([&command["do"]]).map(Value::to_string).collect()
            }
            Step::Read(read) => vec![read.kind.clone()],
            Step::Rewind {}
            | Step::AnnounceStranger { .. }
            | Step::CutConnections {}
            | Step::RestartServer { .. }
            | Step::StartAppend { .. }
            | Step::Await {} => Vec::new(),
            other => vec![format!("{other:?}").chars().take_while(char::is_ascii_alphabetic).collect()],
        })
    }

    #[test]
    fn scenarios_that_cover_the_bindings_use_every_adapter_command() {
        let mut scenarios = load(&Path::new(env!("CARGO_MANIFEST_DIR")).join("scenarios")).unwrap();
        scenarios.retain(|scenario| scenario.nodes == 1 && !scenario.except.contains_key("rust"));
        let all: BTreeSet<_> = scenarios.iter().flat_map(adapter_uses).collect();
        scenarios.retain(|scenario| scenario.covers_bindings);
        assert_eq!(scenarios.iter().flat_map(adapter_uses).collect::<BTreeSet<_>>(), all);
    }
}
