//! [`TargetLookup`]: asks the server for the declaration that a writer needs.

use super::{Target, describe, quoted, result_columns};
use crate::{
    client::Client,
    error::{Error, ErrorKind, Result},
    push_query::Parameters,
};
use parking_lot::Mutex;
use std::{str::FromStr, sync::Arc, time::Duration};
use tokio::time::{Instant, timeout};

const OPERATION: &str = "look up the declared columns";
/// Maximum delay of an append that needs the declaration only for warnings.
const MAX_WAIT: Duration = Duration::from_secs(5);
/// Maximum age of the declaration that such an append uses.
const MAX_AGE: Duration = Duration::from_secs(10);

/// The treatment of a record that does not fit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OnMisfit {
    /// Stores it with a warning.
    Warn,
    /// Does not store it.
    Refuse,
    /// Stores it without a warning.
    Ignore,
}

impl FromStr for OnMisfit {
    type Err = String;

    fn from_str(name: &str) -> Result<Self, String> {
        match name {
            "warn" => Ok(OnMisfit::Warn),
            "refuse" => Ok(OnMisfit::Refuse),
            "ignore" => Ok(OnMisfit::Ignore),
            _ => Err(format!("expected warn, refuse or ignore, not {name:?}")),
        }
    }
}

/// A writer's use of the declaration.
#[derive(Debug, Clone, Copy)]
pub struct FitOptions {
    /// Whether records are stored with the declared names and types.
    pub converts: bool,
    /// The treatment of a record that does not fit.
    pub on_misfit: OnMisfit,
}

impl FitOptions {
    /// By default, a writer that converts refuses misfits, and any other warns.
    pub fn new(converts: bool, on_misfit: Option<OnMisfit>) -> Self {
        let default = if converts { OnMisfit::Refuse } else { OnMisfit::Warn };
        FitOptions { converts, on_misfit: on_misfit.unwrap_or(default) }
    }

    /// Whether the stored records depend on the declaration.
    pub fn needs_declaration(self) -> bool {
        self.converts || self.on_misfit == OnMisfit::Refuse
    }
}

/// Finds the declaration of one stream.
#[derive(Debug)]
pub struct TargetLookup {
    client: Client,
    stream: String,
    recent: Mutex<Option<(Instant, Option<Arc<Target>>)>>,
}

impl TargetLookup {
    /// Makes no call yet.
    pub fn new(client: &Client, stream: &str) -> Self {
        TargetLookup { client: client.clone(), stream: stream.to_owned(), recent: Mutex::new(None) }
    }

    /// Returns `None` if there is nothing to check.
    ///
    /// # Errors
    /// `FailedPrecondition` if the options need a declaration that the stream lacks; `Unavailable`, `Timeout`,
    /// `Closed`. A writer that does not [need](FitOptions::needs_declaration) one reports the error and continues.
    pub async fn find(&self, options: FitOptions) -> Result<Option<Arc<Target>>> {
        if options.needs_declaration() {
            let message =
                "it has none to convert to or to check; declare them with ALTER STREAM, as DESCRIBE proposes";
            return self
                .current()
                .await?
                .map(Some)
                .ok_or_else(|| self.error(ErrorKind::FailedPrecondition, message));
        }
        if options.on_misfit == OnMisfit::Ignore {
            return Ok(None);
        }
        let recent = self.recent.lock().clone();
        if let Some((_, target)) = recent.filter(|(found_at, _)| found_at.elapsed() < MAX_AGE) {
            return Ok(target);
        }
        let found = timeout(MAX_WAIT, self.current_if_declared()).await;
        let found = found
            .unwrap_or_else(|_| Err(self.error(ErrorKind::Timeout, "the server did not answer in time")));
        *self.recent.lock() = Some((Instant::now(), found.clone().ok().flatten()));
        found
    }

    /// Describing a stream makes the server read records, and describing a `SELECT` does not. Streams without a
    /// declaration thus cost one cheap call.
    async fn current_if_declared(&self) -> Result<Option<Arc<Target>>> {
        let select = format!("SELECT * FROM {};", quoted(&self.stream));
        if result_columns(&self.client, &select, &Parameters::default()).await?.is_empty() {
            return Ok(None);
        }
        self.current().await
    }

    async fn current(&self) -> Result<Option<Arc<Target>>> {
        // Without a kind, the name of a table's stream means the table.
        let sql = format!("DESCRIBE {};", quoted(&self.stream));
        Ok(Target::of(&describe(&self.client, &sql, &Parameters::default()).await?).map(Arc::new))
    }

    fn error(&self, kind: ErrorKind, message: &'static str) -> Error {
        Error::new(kind, OPERATION)
            .with_resource(format!("of stream {:?}", self.stream))
            .with_message(message)
    }
}
