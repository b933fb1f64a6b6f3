//! The fields that accompany the text of a statement's error, and their form in gRPC trailers.

use super::state::SqlState;
use tonic::metadata::MetadataMap;

const STATE: &str = "hstream-sqlstate";
const POSITION: &str = "hstream-sql-position";
const MESSAGE_START: &str = "hstream-sql-message-start";

/// The line and the column in a statement. Both start at 1, and columns count characters.
pub type Position = (usize, usize);

/// Rewrites a position in the text of an error, for a statement that is part of a longer text or had a prefix.
pub fn with_position(detail: &str, old: Position, new: Position) -> String {
    let [old, new] = [old, new].map(|(line, column)| format!("<line {line}, column {column}>"));
    detail.replacen(&old, &new, 1)
}

/// The cause of an error as data.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Diagnosis {
    pub state: SqlState,
    pub position: Option<Position>,
    /// The number of bytes in the error's detail that only repeat its stage and position.
    pub message_start: usize,
}

impl Diagnosis {
    /// The diagnosis of an error whose detail is only a sentence.
    pub fn of(state: SqlState) -> Diagnosis {
        Diagnosis { state, position: None, message_start: 0 }
    }

    pub fn write(self, trailers: &mut MetadataMap) {
        let entries = [
            (STATE, Some(self.state.code().to_owned())),
            (POSITION, self.position.map(|(line, column)| format!("{line}:{column}"))),
            (MESSAGE_START, (self.message_start > 0).then(|| self.message_start.to_string())),
        ];
        for (key, value) in entries {
            if let Some(value) = value.and_then(|value| value.parse().ok()) {
                trailers.insert(key, value);
            }
        }
    }

    /// Returns `None` if the sender is older than 0.9, or has a kind that this release lacks.
    pub fn read(trailers: &MetadataMap) -> Option<Diagnosis> {
        Some(Diagnosis {
            state: SqlState::of_code(Diagnosis::code_in(trailers)?)?,
            position: Diagnosis::position_in(trailers),
            message_start: entry(trailers, MESSAGE_START).and_then(|start| start.parse().ok()).unwrap_or(0),
        })
    }

    /// Returns the SQLSTATE, also one of a later release.
    pub fn code_in(trailers: &MetadataMap) -> Option<&str> {
        entry(trailers, STATE)
    }

    pub fn position_in(trailers: &MetadataMap) -> Option<Position> {
        let (line, column) = entry(trailers, POSITION)?.split_once(':')?;
        line.parse().ok().zip(column.parse().ok())
    }

    /// Returns the position in bytes from the start of the statement.
    pub fn offset_in(self, sql: &str) -> Option<usize> {
        let (line, column) = self.position?;
        let start: usize = sql.split_inclusive('\n').take(line.checked_sub(1)?).map(str::len).sum();
        Some(start + sql[start..].chars().take(column.checked_sub(1)?).map(char::len_utf8).sum::<usize>())
    }
}

fn entry<'a>(trailers: &'a MetadataMap, key: &str) -> Option<&'a str> {
    trailers.get(key)?.to_str().ok()
}
