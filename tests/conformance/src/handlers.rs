//! The vocabulary of the scenarios that test the handler contract.

use clap::ValueEnum;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use std::collections::BTreeMap;

/// A way in which a language runs handlers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Runner {
    /// Futures on Tokio.
    Rust,
    /// Python coroutines.
    Asyncio,
    /// Blocking Python, on the thread that called `run`. Its concurrency is always 1.
    Blocking,
    /// Blocking Python, on a pool of at least two threads.
    Threads,
    /// Functions on Node's event loop.
    Node,
    /// The callbacks of `hstreamdb_consumer`.
    Erlang,
    /// The processors of a Broadway pipeline.
    Broadway,
}

/// A consumer that runs a scripted handler in the background.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Work {
    /// The name by which steps and events refer to it.
    pub worker: String,
    /// Its subscription, if not that of the scenario.
    pub subscription: Option<String>,
    /// Handler options, as in the core's table.
    pub options: Map<String, Value>,
    /// Consumer options.
    pub consumer_options: Map<String, Value>,
    /// Whether the handler takes batches.
    pub batches: bool,
    /// The action that an `on_failure` callback returns.
    pub on_failure: Option<String>,
    /// The actions of each call. `a#2` is the adapter's second call for the payload `a`, and `*` is any other call.
    pub script: BTreeMap<String, Vec<Action>>,
}

impl Default for Work {
    fn default() -> Self {
        let (options, consumer_options, script) = Default::default();
        Work {
            worker: main_worker(),
            subscription: None,
            options,
            consumer_options,
            batches: false,
            on_failure: None,
            script,
        }
    }
}

pub(crate) fn main_worker() -> String {
    "w".into()
}

/// One action of a call. The call succeeds after its last action.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Action {
    /// Waits until the scenario releases the call, and ignores cancellation as far as the language can.
    Wait,
    /// Waits for the call's cancellation signal.
    Signal,
    /// Blocks the thread or event loop for 100 ms.
    Block,
    /// Fails with "bad record", caused by "root cause".
    Fail,
    /// The same failure in a task, promise or linked process.
    FailLinked,
}

/// What the adapter's log of handler events must show.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct ExpectedEvents {
    /// The events to wait for, in their order: names, or objects with `event` and other fields.
    pub events: Vec<Value>,
    /// The names of events that must not have happened by then.
    pub not: Vec<String>,
}
