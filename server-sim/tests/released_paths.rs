//! Paths of `hstream_server::io` that release 0.6 Connectors exported. The test is that this file compiles.
#![allow(deprecated, unused_imports)]

use hstream_server::io::airbyte::{
    AirbyteStream, Answer, Catalog, Cause, Changes, ConfiguredCatalog, ConfiguredStream, ConnectionStatus,
    Control, Cut, Damaged, DestinationSyncMode, Log, Message, PrimaryKey, Record, Scope, Spec, State,
    StateKind, States, StreamName, StreamRef, StreamState, StreamStatus, SyncMode, Tally, Trace, TraceError,
    Worth, catalog, check, command, configured, damaged, discover, message, offered, primary_key, record,
    spec, state, states, stream_name, tally, trace, write,
};
use hstream_server::io::notes::Notes;
use hstream_server::io::process::{Exit, Group, Input, Launcher, Line, Lines, MAX_LINE, Process, TaskFolder};
use hstream_server::io::run::{Position, Positions, Run, Waiting};
use hstream_server::io::saved::{Saved, TASKS, forget};
use hstream_server::io::secrets::{MASK, SecretPlaces, Secrets};
use hstream_server::io::settings::{Begin, Config, Members, Portion, Schema, Settings, merge};
use hstream_server::io::sink::{MAX_STREAMS, begin, run as run_sink};
use hstream_server::io::source::run as run_source;
use hstream_server::io::task_log::{Level, TaskLog};
use hstream_server::io::{Activity, Definition, End, Failure, Progress, Status, Wanted};
