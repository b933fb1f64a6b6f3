//! Runs the `sub` and `stream` admin commands that upstream servers lack, and reads their tables.

use super::{AdminAnswer, cluster::is_usage_error};
use crate::{
    client::Client,
    cluster::{Target, unary},
    error::{Error, ErrorKind, Result},
    retry::Operation,
};
use hstreamdb_proto::{api::AdminCommandRequest, parse::name};
use std::{collections::HashMap, str::FromStr};

/// A row of a command's table.
pub(super) struct CommandRow {
    operation: &'static str,
    cells: HashMap<String, String>,
}

impl CommandRow {
    /// Parses a cell. Returns `None` if it is empty or the server has no such column.
    pub(super) fn optional<T: FromStr>(&self, column: &str) -> Result<Option<T>> {
        let cell = self.cells.get(column).filter(|cell| !cell.is_empty());
        cell.map(|cell| {
            cell.parse().map_err(|_| {
                Error::new(ErrorKind::Codec, self.operation).with_message(format!(
                    "the column {column:?} of the response has the invalid value {cell:?}"
                ))
            })
        })
        .transpose()
    }

    /// Parses a cell that must have a value.
    pub(super) fn get<T: FromStr>(&self, column: &str) -> Result<T> {
        self.optional(column)?.ok_or_else(|| {
            Error::new(ErrorKind::Unimplemented, self.operation)
                .with_message(format!("the server does not report {column:?}"))
        })
    }
}

impl Client {
    /// Runs `server sub COMMAND NAME FLAGS`. `name` is the id of a subscription or a prefix of ids.
    ///
    /// # Errors
    /// `Unimplemented` if the server does not know the command or a flag, or the command's own errors.
    pub(super) async fn sub_command(
        &self,
        operation: Operation,
        target: Target<'_>,
        (command, name, flags): (&str, Option<&str>, &str),
    ) -> Result<Vec<CommandRow>> {
        self.table_command(operation, target, (&format!("sub {command}"), name, flags)).await
    }

    /// Runs `server COMMAND NAME FLAGS`, where the command includes its group.
    ///
    /// # Errors
    /// As [`sub_command`](Self::sub_command).
    pub(super) async fn table_command(
        &self,
        operation: Operation,
        target: Target<'_>,
        (command, name, flags): (&str, Option<&str>, &str),
    ) -> Result<Vec<CommandRow>> {
        // A valid name needs no quotes, and cannot be taken for a flag.
        if let Some(name) = name
            && let Err(bad) = name::check(name)
        {
            let error = Error::new(ErrorKind::InvalidArgument, operation.name).with_resource(name);
            return Err(error.with_message(bad.to_string()));
        }
        let line = format!("server {command} {} {flags}", name.unwrap_or_default());
        let request = AdminCommandRequest { command: line.trim_end().to_owned() };
        let response = unary!(self.cluster, send_admin_command(request), operation, name, target).await;
        let response = response.map_err(|error| match is_usage_error(&error) {
            true => error
                .with_kind(ErrorKind::Unimplemented)
                .with_may_have_been_applied(false)
                .with_message(format!("the server lacks the admin command `{command}`")),
            false => error,
        })?;
        let AdminAnswer::Table { headers, rows } = response.result.parse()? else {
            let error = Error::new(ErrorKind::Codec, operation.name);
            return Err(error.with_message(format!("the response to `{command}` is not a table")));
        };
        let row = |cells| CommandRow {
            operation: operation.name,
            cells: headers.iter().cloned().zip(cells).collect(),
        };
        Ok(rows.into_iter().map(row).collect())
    }
}
