//! Builds findings from a code, a subject, a text and a remedy.

use super::code::FindingCode;
use crate::error::Result;
use crate::node_state::access::Access;
use crate::stream::holds::ReaderId;
use hstream_query::engine::quoted_name;
use hstreamdb_proto::management::Finding;
use std::fmt::{self, Display};
use std::time::Duration;
use tokio::time::timeout;

/// Time for one check. It exceeds the time for measuring the logs.
pub(super) const CHECK_TIMEOUT: Duration = Duration::from_secs(4);

/// The object that a finding is about.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Subject {
    pub kind: &'static str,
    pub name: String,
}

impl Subject {
    pub const CLUSTER: Subject = Subject { kind: "cluster", name: String::new() };
    pub const STORE: Subject = Subject { kind: "store", name: String::new() };

    pub fn new(kind: &'static str, name: impl Display) -> Subject {
        Subject { kind, name: name.to_string() }
    }

    /// The name is empty if the caller may not see the reader.
    pub fn of_reader(node: &Access, reader: &ReaderId) -> Subject {
        Subject::new(reader.kind.as_str(), if node.sees_reader(reader) { reader.name.as_str() } else { "" })
    }

    pub fn finding(&self, code: FindingCode, text: impl Into<String>, remedy: impl Into<Remedy>) -> Finding {
        let Remedy { text: remedy, command } = remedy.into();
        Finding {
            code: code.name().to_owned(),
            severity: code.severity().name().to_owned(),
            subject_kind: self.kind.to_owned(),
            subject: self.name.clone(),
            text: text.into(),
            remedy,
            command,
            records: None,
            bytes: None,
        }
    }
}

impl Display for Subject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.name.as_str() {
            "" => write!(f, "a {}", self.kind),
            name => write!(f, "{} {name}", self.kind),
        }
    }
}

/// What to do, and a shell command for the first step.
#[derive(Debug, Clone)]
pub(super) struct Remedy {
    text: String,
    command: Option<String>,
}

impl Remedy {
    /// `arguments` are those of `hstream`. Valid names need no quotes in a shell.
    pub fn command(text: impl Into<String>, arguments: impl Display) -> Remedy {
        Remedy { text: text.into(), command: Some(format!("hstream {arguments}")) }
    }

    /// The statement is `verb` and a name.
    pub fn sql(text: impl Into<String>, verb: &str, name: &str) -> Remedy {
        Remedy::command(text, format!("sql -e '{verb} {};'", quoted_name(name).replace('\'', r"'\''")))
    }
}

impl<T: Into<String>> From<T> for Remedy {
    fn from(text: T) -> Remedy {
        Remedy { text: text.into(), command: None }
    }
}

/// Returns the finding that keeps a failed check from looking healthy.
pub(super) fn incomplete(subject: &Subject, topic: &str, cause: impl Display) -> Finding {
    let text = format!("{topic} could not be checked completely: {cause}");
    subject.finding(FindingCode::CheckIncomplete, text, "try again when all nodes and the store respond")
}

/// Runs a check for a limited time.
pub(super) async fn checked(topic: &str, check: impl Future<Output = Result<Vec<Finding>>>) -> Vec<Finding> {
    match timeout(CHECK_TIMEOUT, check).await {
        Ok(Ok(found)) => found,
        Ok(Err(error)) => vec![incomplete(&Subject::CLUSTER, topic, error)],
        Err(_) => vec![incomplete(&Subject::CLUSTER, topic, "the check timed out")],
    }
}
