//! Runs an admin command and reads its table: the fallback for nodes before 0.7, which have no management RPCs.

use crate::api::{AdminCommandRequest, AdminCommandResponse};
use crate::error_body::ErrorBody;
use crate::parse::name;
use crate::unary::{Transport, call_unary};
use serde::Deserialize;
use std::collections::HashMap;
use std::fmt::Display;
use std::str::FromStr;
use tonic::client::Grpc;
use tonic::metadata::MetadataMap;
use tonic::{Code, Extensions, Request, Response, Status};

const SEND_ADMIN_COMMAND: &str = "/hstream.server.HStreamApi/SendAdminCommand";

/// The admin command that does the same as a management call.
#[derive(Debug, Clone)]
pub struct Command {
    /// The group and the command, such as `sub lag`.
    words: &'static str,
    arguments: String,
    /// A last flag that the first releases lack. The command is repeated without it if the node refuses it.
    newer_flag: Option<&'static str>,
}

impl Command {
    pub(super) fn new(words: &'static str) -> Self {
        Command { words, arguments: String::new(), newer_flag: None }
    }

    /// Adds the name of a resource, if there is one. A valid name needs no quotes, and cannot be taken for a flag.
    pub(super) fn name<'a>(self, name: impl Into<Option<&'a str>>) -> Result<Self, Status> {
        let Some(name) = name.into() else { return Ok(self) };
        name::check(name).map_err(|bad| Status::invalid_argument(bad.to_string()))?;
        Ok(self.word(name))
    }

    pub(super) fn word(mut self, word: &str) -> Self {
        self.arguments.extend([" ", word]);
        self
    }

    /// Adds a flag if it has a value, which must need no quotes.
    pub(super) fn flag(self, flag: &str, value: Option<impl Display>) -> Self {
        match value {
            Some(value) => self.word(flag).word(&value.to_string()),
            None => self,
        }
    }

    pub(super) fn newer_flag(self, flag: &'static str) -> Self {
        Command { newer_flag: Some(flag), ..self }
    }

    /// Runs the command and returns the rows of its table.
    pub(super) async fn run<T: Transport>(
        &self,
        grpc: &mut Grpc<T>,
        metadata: &MetadataMap,
    ) -> Result<Response<Vec<Row>>, Status> {
        let line = format!("server {}{}", self.words, self.arguments);
        let newer = self.newer_flag.map(|flag| format!("{line} {flag}"));
        for command in newer.into_iter().chain([line]) {
            let request =
                Request::from_parts(metadata.clone(), Extensions::new(), AdminCommandRequest { command });
            match call_unary(grpc, SEND_ADMIN_COMMAND, request).await {
                Err(status) if is_usage_error(&status) => {}
                response => {
                    let (metadata, AdminCommandResponse { result }, extensions) = response?.into_parts();
                    return Ok(Response::from_parts(metadata, self.rows(&result)?, extensions));
                }
            }
        }
        Err(Status::unimplemented(format!("the server lacks the admin command `{}`", self.words)))
    }

    fn rows(&self, answer: &str) -> Result<Vec<Row>, Status> {
        #[derive(Deserialize)]
        struct Answer {
            content: Table,
        }
        #[derive(Deserialize)]
        struct Table {
            headers: Vec<String>,
            rows: Vec<Vec<String>>,
        }
        let Answer { content: Table { headers, rows } } = serde_json::from_str(answer)
            .map_err(|_| Status::internal(format!("the response to `{}` is not a table", self.words)))?;
        Ok(rows.into_iter().map(|cells| Row(headers.iter().cloned().zip(cells).collect())).collect())
    }
}

/// Returns whether the text of an INTERNAL error says that the server cannot parse an admin command.
pub fn is_usage_text(text: &str) -> bool {
    text.starts_with("error: ") || text.contains("Usage: ")
}

fn is_usage_error(status: &Status) -> bool {
    status.code() == Code::Internal
        && ErrorBody::parse(status.message()).is_none()
        && is_usage_text(status.message())
}

/// A row of a command's table, by heading.
#[derive(Debug)]
pub struct Row(HashMap<String, String>);

impl Row {
    /// Returns the row of a table that has exactly one.
    pub(super) fn only(rows: &[Row]) -> Result<&Row, Status> {
        match rows {
            [row] => Ok(row),
            _ => Err(Status::internal(format!("the response has {} rows instead of one", rows.len()))),
        }
    }

    /// Parses a cell. Returns `None` if it is empty or the table has no such column.
    pub(super) fn optional<T: FromStr>(&self, column: &str) -> Result<Option<T>, Status> {
        let invalid = |cell| {
            Status::internal(format!("the column {column:?} of the response has the invalid value {cell:?}"))
        };
        let cell = self.0.get(column).filter(|cell| !cell.is_empty());
        cell.map(|cell| cell.parse().map_err(|_| invalid(cell))).transpose()
    }

    /// Parses a cell that must have a value.
    pub(super) fn get<T: FromStr>(&self, column: &str) -> Result<T, Status> {
        let missing = || Status::unimplemented(format!("the server does not report {column:?}"));
        self.optional(column)?.ok_or_else(missing)
    }
}
