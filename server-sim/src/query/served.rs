//! One query on the node that serves it.

use super::definition::Definition;
use super::foundation::QueriesStart;
use super::report::Report;
use super::runs::Runs;
use crate::cluster::ownership::Claim;
use crate::error::{Class, Result, ServerError};
use crate::task::{Progress, Runner, ServedTask, Status};
use hstream_query::{Ask, Figures};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::sync::mpsc;

/// A query that this node serves, or has served since it started.
#[derive(Debug)]
pub(super) struct ServedQuery {
    id: String,
    foundation: Arc<QueriesStart>,
    /// Held while it is created, started, stopped or deleted.
    pub turn: tokio::sync::Mutex<()>,
    runs: Mutex<Option<Running>>,
}

/// The runs of a query, as others see them.
#[derive(Debug, Clone)]
struct Running {
    runner: Arc<Runner>,
    figures: Figures,
    asks: mpsc::Sender<Ask>,
}

/// Reads of a view that wait for it.
const MAX_ASKS: usize = 256;

impl ServedTask for ServedQuery {
    fn name(&self) -> &str {
        &self.id
    }

    fn turn(&self) -> &tokio::sync::Mutex<()> {
        &self.turn
    }

    fn runner(&self) -> Option<Arc<Runner>> {
        Some(self.runs()?.runner)
    }

    fn forget_runs(&self) {
        *self.runs.lock().unwrap_or_else(PoisonError::into_inner) = None;
    }
}

impl ServedQuery {
    pub fn new(id: &str, foundation: Arc<QueriesStart>) -> ServedQuery {
        ServedQuery {
            id: id.to_owned(),
            foundation,
            turn: tokio::sync::Mutex::default(),
            runs: Mutex::default(),
        }
    }

    fn runs(&self) -> Option<Running> {
        self.runs.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// What it tells, if this node knows best.
    pub fn report(&self) -> Option<Report> {
        let Running { runner, figures, .. } = self.runs()?;
        runner.is_current().then(|| Report::now(runner.progress().status(), &figures))
    }

    /// Starts its runs after `pause`. None is under way. The caller has its turn.
    pub fn start(&self, claim: Claim, earlier: Status, pause: Duration) {
        let (progress, figures) = (Arc::new(Progress::after(earlier)), Figures::default());
        let (asks, asked) = mpsc::channel(MAX_ASKS);
        let runs = |halt| {
            let (id, foundation) = (self.id.clone(), self.foundation.clone());
            let (claim, progress, figures) = (claim.clone(), progress.clone(), figures.clone());
            Runs { id, foundation, claim, progress, figures, halt, asks: asked }.run_all(pause)
        };
        let runner = Runner::start(claim.clone(), progress.clone(), runs);
        let running = Running { runner: Arc::new(runner), figures, asks };
        *self.runs.lock().unwrap_or_else(PoisonError::into_inner) = Some(running);
    }

    /// Where reads of the view that it fills go, while it runs here.
    pub fn asks(&self) -> Option<mpsc::Sender<Ask>> {
        self.runs().filter(|runs| runs.runner.is_active() && runs.runner.is_current()).map(|runs| runs.asks)
    }

    /// Changes its definition as its owner; durable on return. The caller has its turn.
    ///
    /// # Errors
    /// Those of `change`: nothing is written then. [`Class::QueryNotFound`]; what the store reports.
    pub async fn change(
        &self,
        claim: &Claim,
        change: impl FnOnce(&mut Definition) -> Result<()>,
    ) -> Result<Arc<Definition>> {
        let QueriesStart { ownership, catalogue, .. } = &*self.foundation;
        // An earlier change whose answer was lost has come, or never will.
        ownership.settle(claim).await?;
        catalogue.fetch(&Definition::key(&self.id)).await?;
        let found = catalogue.read().definition(&self.id).cloned();
        let mut definition = (*found.ok_or_else(|| not_found(&self.id))?).clone();
        change(&mut definition)?;
        self.foundation.write(claim, &definition).await?;
        Ok(Arc::new(definition))
    }
}

pub(super) fn not_found(id: &str) -> ServerError {
    ServerError::new(Class::QueryNotFound, id)
}
