//! [`TargetLookup`]: asks the server for the declaration that a writer needs.

use super::{Misfit, Target, columns_of, describe, quoted};
use crate::{
    cluster::Cluster,
    error::{Error, ErrorKind, Result},
};
use parking_lot::Mutex;
use std::{str::FromStr, sync::Arc, time::Duration};
use tokio::time::{Instant, timeout};

pub(super) const OPERATION: &str = "look up the declared columns";
/// Maximum delay of an append that can continue without the current declaration.
const MAX_WAIT: Duration = Duration::from_secs(5);
/// Maximum age of the declaration that such an append uses.
pub(super) const MAX_AGE: Duration = Duration::from_secs(10);

/// The treatment of a record that does not fit the declared columns of its stream or table.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[non_exhaustive]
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
    /// Whether a file or a frame has itself asked to convert or to refuse. Every field then needs a column.
    is_strict: bool,
}

impl FitOptions {
    /// The defaults of a producer.
    pub(crate) const PRODUCER: Self =
        FitOptions { converts: false, on_misfit: OnMisfit::Refuse, is_strict: false };

    /// Applies the arguments of a file or a frame to the options of its producer. Converting implies refusing.
    pub(crate) fn for_input(self, converts: bool, on_misfit: Option<OnMisfit>) -> Self {
        FitOptions {
            converts: converts || self.converts,
            on_misfit: on_misfit.unwrap_or(if converts { OnMisfit::Refuse } else { self.on_misfit }),
            is_strict: converts || on_misfit == Some(OnMisfit::Refuse),
        }
    }

    /// Whether a record with this misfit is refused.
    pub fn refuses(self, misfit: &Misfit) -> bool {
        self.on_misfit == OnMisfit::Refuse && (self.is_strict || !misfit.is_extra_field)
    }

    /// Whether the stored records depend on the declaration.
    pub fn needs_declaration(self) -> bool {
        self.converts || self.on_misfit == OnMisfit::Refuse
    }
}

/// Finds the declaration of one stream.
#[derive(Debug)]
pub struct TargetLookup {
    pub(super) cluster: Cluster,
    pub(super) stream: String,
    recent: Mutex<Option<(Instant, Option<Arc<Target>>)>>,
}

impl TargetLookup {
    /// Makes no call yet.
    pub(crate) fn new(cluster: &Cluster, stream: &str) -> Self {
        TargetLookup { cluster: cluster.clone(), stream: stream.to_owned(), recent: Mutex::new(None) }
    }

    /// Returns `None` if there is nothing to check.
    ///
    /// # Errors
    /// `FailedPrecondition` if the options need a declaration that the stream lacks; `Unavailable`, `Timeout`,
    /// `Closed`. A writer that does not [need](FitOptions::needs_declaration) one reports the error and continues.
    pub async fn find(&self, options: FitOptions) -> Result<Option<Arc<Target>>> {
        if options.is_strict {
            let message =
                "it has none to convert to or to check; declare them with ALTER STREAM, as DESCRIBE proposes";
            return self
                .current()
                .await?
                .map(Some)
                .ok_or_else(|| self.error(ErrorKind::FailedPrecondition, message));
        }
        if options.needs_declaration() {
            return self.current_if_declared().await;
        }
        if options.on_misfit == OnMisfit::Ignore {
            return Ok(None);
        }
        let recent = self.recent.lock().clone();
        if let Some((_, target)) = recent.filter(|(found_at, _)| found_at.elapsed() < MAX_AGE) {
            return Ok(target);
        }
        let found = self.find_soon().await;
        *self.recent.lock() = Some((Instant::now(), found.clone().ok().flatten()));
        found
    }

    /// Returns the current declaration within [`MAX_WAIT`], for a writer with an open producer.
    pub(super) async fn find_soon(&self) -> Result<Option<Arc<Target>>> {
        if !self.cluster.has_seen_extensions() {
            return Ok(None);
        }
        let found = timeout(MAX_WAIT, self.current_if_declared()).await;
        found.unwrap_or_else(|_| Err(self.error(ErrorKind::Timeout, "the server did not answer in time")))
    }

    /// Describing a stream makes the server read records, and describing a `SELECT` does not. Streams without a
    /// declaration thus cost one cheap call.
    async fn current_if_declared(&self) -> Result<Option<Arc<Target>>> {
        let sql = format!("DESCRIBE SELECT * FROM {};", quoted(&self.stream));
        if columns_of(&describe(&self.cluster, sql).await?, "columns").is_empty() {
            return Ok(None);
        }
        self.current().await
    }

    async fn current(&self) -> Result<Option<Arc<Target>>> {
        // Without a kind, the name of a table's stream means the table.
        let sql = format!("DESCRIBE {};", quoted(&self.stream));
        Ok(Target::of(&describe(&self.cluster, sql).await?).map(Arc::new))
    }

    fn error(&self, kind: ErrorKind, message: &'static str) -> Error {
        Error::new(kind, OPERATION)
            .with_resource(format!("of stream {:?}", self.stream))
            .with_message(message)
    }
}
