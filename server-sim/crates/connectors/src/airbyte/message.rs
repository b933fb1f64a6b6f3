//! Parses a program's output: one JSON message per line, mixed with lines of plain text.

use super::catalog::Catalog;
use super::damaged::Damaged;
use super::notice::log_and_report;
use super::object::{self, Members, Object, Text};
use super::record::{Body, Record};
use super::rejected::{self, Rejected};
use super::spec::Spec;
use super::state::State;
use super::stream_name::StreamName;
use super::trace::Trace;
use crate::task_log::TaskLog;
use bytes::Bytes;
use serde::Deserialize;
use serde::de::{IgnoredAny, MapAccess};
use serde_json::value::RawValue;
use tracing::Level;

/// Message types that must not be skipped.
const ESSENTIAL_TYPES: [&str; 7] =
    ["RECORD", "STATE", "CONTROL", "SPEC", "CONNECTION_STATUS", "CATALOG", rejected::KIND];

/// A message of a connector.
#[derive(Clone, Debug, PartialEq)]
pub enum Message {
    /// One row of a source.
    Record(Record),
    /// A checkpoint of a source, or its acknowledgement by a destination.
    State(State),
    /// Errors, and the status of streams.
    Trace(Trace),
    /// A record that a destination rejects.
    Rejected(Rejected),
    /// A configuration update.
    Control(Control),
    /// A line for the log.
    Log(Log),
    /// The answer to `spec`.
    Spec(Spec),
    /// The answer to `check`.
    ConnectionStatus(ConnectionStatus),
    /// The answer to `discover`.
    Catalog(Catalog),
    /// An essential message that cannot be parsed. It fails the run, because skipping a record
    /// would lose it.
    Damaged(Damaged),
    /// A message that needs no action.
    Other,
}

/// A configuration update from the program, for example after it has used a single-use token.
///
/// Store it at once, because the old configuration may no longer work.
#[derive(Clone, PartialEq, Eq)]
pub struct Control {
    /// The program's whole configuration, as the original JSON text.
    pub config: Bytes,
}

/// Omits the configuration, which holds secrets.
impl std::fmt::Debug for Control {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Control").finish_non_exhaustive()
    }
}

/// A LOG message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Log {
    /// The severity. `FATAL` maps to `ERROR`, and an unknown level to `INFO`.
    pub level: Level,
    /// The message, with the stack trace below it if there is one.
    pub message: String,
}

/// An oversized message, identified from the start of its line.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Cut {
    /// The message type, such as `RECORD`.
    pub kind: &'static str,
    /// The stream of a record, if its name precedes the data.
    pub stream: Option<StreamName>,
}

/// The result of `check`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ConnectionStatus {
    /// The configuration works.
    Succeeded,
    /// The configuration does not work, for this reason.
    Failed(String),
}

impl Message {
    /// Parses a line, and logs it if it is a LOG message, an error or plain text.
    ///
    /// Returns `None` if logging was all that the line needed. Secrets in an error's message are
    /// masked.
    pub fn hear(line: &Bytes, log: &TaskLog) -> Option<Message> {
        Message::log(Message::parse(line), line, log)
    }

    /// Like [`Message::hear`], for a line that is already parsed.
    pub(crate) fn log(parsed: Option<Message>, line: &Bytes, log: &TaskLog) -> Option<Message> {
        match parsed {
            Some(Message::Trace(Trace::Error(mut error))) => {
                // Mask now: later truncation could leave half a secret, which masking would not
                // find.
                error.message = log.mask(&error.message);
                let detail = error.internal_message.as_deref().unwrap_or_default();
                log.line(Level::ERROR, &format!("{}\n{detail}", error.message));
                return Some(Message::Trace(Trace::Error(error)));
            }
            Some(Message::Log(entry)) => log_and_report(line, entry.level, &entry.message, log),
            None => log.line(Level::INFO, &String::from_utf8_lossy(line)),
            message => return message,
        }
        None
    }

    /// Parses a line. Returns `None` if it is not a message or is truncated. Such a line belongs in
    /// the log.
    pub fn parse(line: &Bytes) -> Option<Message> {
        let mut envelope = Envelope::default();
        if let Err(error) = object::read(line, &mut envelope) {
            if envelope.kind.is_none() && error.is_data() {
                // Valid JSON, but a field before `type` has an unexpected shape. JSON log lines may
                // have a `record` field, too.
                let kind = body(line, "", "type").ok()?;
                envelope.kind = serde_json::from_slice(kind).ok()?;
            }
            let kind = envelope.essential_type()?;
            // A killed program leaves a truncated line. A truncated CONTROL message holds secrets,
            // so it must stay out of the log.
            let is_cut = is_cut(&error, line) && kind != "CONTROL";
            return (!is_cut).then(|| Message::Damaged(Damaged::new(kind, error)));
        }
        let Envelope { kind, record } = envelope;
        let message = match &*kind?.0 {
            "RECORD" => record.unwrap_or_default().finish(line).map(Message::Record),
            "STATE" => body(line, "STATE", "state").and_then(State::parse).map(Message::State),
            // Some destinations echo a state without its envelope.
            "STREAM" | "GLOBAL" | "LEGACY" => return State::parse(line).ok().map(Message::State),
            "LOG" => return Log::parse(body(line, "LOG", "log").ok()?).map(Message::Log),
            "TRACE" => return Trace::parse(body(line, "TRACE", "trace").ok()?).map(Message::Trace),
            "CONTROL" => body(line, "CONTROL", "control").and_then(Control::parse),
            rejected::KIND => {
                body(line, rejected::KIND, "rejected").and_then(Rejected::parse).map(Message::Rejected)
            }
            "SPEC" => body(line, "SPEC", "spec").and_then(Spec::parse).map(Message::Spec),
            "CONNECTION_STATUS" => {
                let status = body(line, "CONNECTION_STATUS", "connectionStatus");
                status.and_then(ConnectionStatus::parse).map(Message::ConnectionStatus)
            }
            "CATALOG" => body(line, "CATALOG", "catalog").and_then(Catalog::parse).map(Message::Catalog),
            "DESTINATION_CATALOG" => Ok(Message::Other),
            _ => return None,
        };
        Some(message.unwrap_or_else(Message::Damaged))
    }
}

/// Returns whether parsing failed because the line is truncated.
fn is_cut(error: &serde_json::Error, line: &[u8]) -> bool {
    // `serde_json` reports a trailing `1.` as an invalid number, not as the end of input.
    error.is_eof() || (error.column() >= line.len() && error.to_string().starts_with("invalid number"))
}

impl Cut {
    /// Identifies an oversized line from its `start`. Returns `None` if the line is safe to skip,
    /// because it is not an essential message.
    pub fn of(start: &[u8]) -> Option<Cut> {
        let mut envelope = Envelope::default();
        // Parsing fails at the truncation, but the fields before it are kept.
        let _ = object::read(start, &mut envelope);
        let kind = envelope.essential_type()?;
        Some(Cut { kind, stream: envelope.record.and_then(Body::into_stream) })
    }
}

/// The fields that the first pass reads. Records need no second pass.
#[derive(Default)]
struct Envelope<'a> {
    kind: Option<Text<'a>>,
    record: Option<Body<'a>>,
}

impl Envelope<'_> {
    /// Returns the message type if it is known so far and is essential.
    fn essential_type(&self) -> Option<&'static str> {
        match &self.kind {
            Some(Text(kind)) => ESSENTIAL_TYPES.into_iter().find(|name| name == kind),
            None => self.record.is_some().then_some("RECORD"),
        }
    }
}

impl<'de> Members<'de> for Envelope<'de> {
    fn member<A: MapAccess<'de>>(&mut self, name: &[u8], map: &mut A) -> Result<(), A::Error> {
        match name {
            b"type" => self.kind = map.next_value()?,
            b"record" => return map.next_value_seed(Object(self.record.insert(Body::default()))),
            _ => drop(map.next_value::<IgnoredAny>()?),
        }
        Ok(())
    }
}

/// Returns the JSON text of the field `name`.
fn body<'a>(line: &'a [u8], kind: &'static str, name: &'static str) -> Result<&'a [u8], Damaged> {
    let mut body = Member { name: name.as_bytes(), value: None };
    object::read(line, &mut body).map_err(|error| Damaged::new(kind, error))?;
    body.value
        .map(|value| value.get().as_bytes())
        .ok_or_else(|| Damaged::new(kind, format!("it has no `{name}`")))
}

struct Member<'a> {
    name: &'static [u8],
    value: Option<&'a RawValue>,
}

impl<'de> Members<'de> for Member<'de> {
    fn member<A: MapAccess<'de>>(&mut self, name: &[u8], map: &mut A) -> Result<(), A::Error> {
        if name == self.name {
            self.value = map.next_value()?;
        } else {
            map.next_value::<IgnoredAny>()?;
        }
        Ok(())
    }
}

impl Control {
    fn parse(text: &[u8]) -> Result<Message, Damaged> {
        #[derive(Deserialize)]
        struct Wire<'a> {
            #[serde(rename = "type", borrow)]
            kind: Option<Text<'a>>,
            #[serde(rename = "connectorConfig", borrow)]
            body: Option<Config<'a>>,
        }
        #[derive(Deserialize)]
        struct Config<'a> {
            #[serde(borrow)]
            config: Option<&'a RawValue>,
        }
        // The parser's error could quote a value, and configurations hold secrets.
        let wire: Wire<'_> = serde_json::from_slice(text).map_err(|error| {
            Damaged::new("CONTROL", format!("unexpected structure at column {}", error.column()))
        })?;
        if wire.kind.is_some_and(|Text(kind)| kind != "CONNECTOR_CONFIG") {
            return Ok(Message::Other);
        }
        match wire.body.and_then(|body| body.config) {
            Some(config) if config.get().starts_with('{') => {
                Ok(Message::Control(Control { config: Bytes::copy_from_slice(config.get().as_bytes()) }))
            }
            _ => Err(Damaged::new("CONTROL", "its configuration is not an object")),
        }
    }
}

impl Log {
    fn parse(text: &[u8]) -> Option<Log> {
        #[derive(Deserialize)]
        struct Wire<'a> {
            #[serde(borrow)]
            level: Option<Text<'a>>,
            message: String,
            #[serde(borrow)]
            stack_trace: Option<Text<'a>>,
        }
        let Wire { level, mut message, stack_trace } = serde_json::from_slice(text).ok()?;
        if let Some(Text(trace)) = stack_trace.filter(|Text(trace)| !trace.is_empty()) {
            message.push('\n');
            message.push_str(&trace);
        }
        let level = match level.as_ref().map_or("", |Text(level)| level) {
            "FATAL" | "ERROR" => Level::ERROR,
            "WARN" => Level::WARN,
            "DEBUG" => Level::DEBUG,
            "TRACE" => Level::TRACE,
            _ => Level::INFO,
        };
        Some(Log { level, message })
    }
}

impl ConnectionStatus {
    fn parse(text: &[u8]) -> Result<ConnectionStatus, Damaged> {
        #[derive(Deserialize)]
        struct Wire<'a> {
            #[serde(borrow)]
            status: Text<'a>,
            message: Option<String>,
        }
        let damaged = |why: &dyn ToString| Damaged::new("CONNECTION_STATUS", why.to_string());
        let wire: Wire<'_> = serde_json::from_slice(text).map_err(|error| damaged(&error))?;
        match &*wire.status.0 {
            "SUCCEEDED" => Ok(ConnectionStatus::Succeeded),
            "FAILED" => Ok(ConnectionStatus::Failed(wire.message.unwrap_or_default())),
            _ => Err(damaged(&"its status is neither SUCCEEDED nor FAILED")),
        }
    }
}
