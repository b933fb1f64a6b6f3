//! Creates and removes the server's side of a push query.
//!
//! Creation runs in its own task and holds a lock, so a removal never overtakes it, even if the caller
//! cancels. The client's `close` waits for both.

use super::statement::Statement;
use super::temporary::{self, Names};
use crate::parameters::Parameters;
use crate::{
    cluster::{Closable, Cluster},
    error::{Error, ErrorKind, Result},
    reader::push::PushCalls,
    runtime::CallLimit,
};
use futures::future::BoxFuture;
use std::{
    sync::{
        Arc, Weak,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};
use tokio::sync::Mutex;

/// Timeout of a removal. The query may first have to fail over to another node.
pub(super) const REMOVAL_TIMEOUT: Duration = Duration::from_secs(15);

/// The server-side representation of a push query.
#[derive(Clone)]
pub(super) enum Form {
    /// A hidden query, on a server that supports the `PushQuery` call. It has the column names.
    Hidden(PushCalls, Vec<String>),
    /// A query, a stream and a subscription.
    Temporary(Names),
}

/// The server's side of a push query. When it is dropped, the query is removed in the background.
pub(super) struct Remote(Arc<Cleanup>);

#[derive(Clone)]
struct Cleanup {
    cluster: Cluster,
    /// The resources that may exist on the server. Locked during creation and removal.
    form: Arc<Mutex<Option<Form>>>,
    is_dropped: Arc<AtomicBool>,
}

impl Remote {
    /// Starts a query for a statement.
    ///
    /// # Errors
    /// The server's error for an invalid statement, with its position, or the error of a call.
    pub async fn create(
        cluster: &Cluster,
        statement: Statement,
        parameters: Parameters,
    ) -> Result<(Remote, Form)> {
        let cleanup = Cleanup { cluster: cluster.clone(), form: Arc::default(), is_dropped: Arc::default() };
        let mut form = cleanup.form.clone().lock_owned().await;
        let remote = Remote(Arc::new(cleanup));
        let closable: Weak<Cleanup> = Arc::downgrade(&remote.0);
        cluster.register(closable)?;
        let creator = cluster.clone();
        let creation = cluster
            .background()
            .spawn(async move { create(&creator, &statement, &parameters, &mut form).await });
        let created = async { creation.await.unwrap_or_else(|_| Err(cluster.closed_error("query"))) };
        let late = || cluster.outage_cause().explain(Error::new(ErrorKind::Timeout, "query"));
        Ok((remote, CallLimit::keep(created, late).await?))
    }

    /// Removes the query within `timeout`. Can be retried after an error.
    pub fn remove(&self, timeout: Duration) -> BoxFuture<'static, Result<()>> {
        self.0.close(timeout)
    }

    /// Starts to remove the query. A failure is logged.
    pub fn remove_in_background(&self) {
        let cleanup = self.0.clone();
        let is_removed = cleanup.form.try_lock().is_ok_and(|form| form.is_none());
        if is_removed || cleanup.cluster.is_closed() {
            return;
        }
        // The task keeps `cleanup` registered with the client.
        self.0.cluster.background().spawn(async move {
            if let Err(error) = cleanup.remove(REMOVAL_TIMEOUT).await {
                warn_left(&error);
            }
        });
    }
}

impl Drop for Remote {
    fn drop(&mut self) {
        self.0.is_dropped.store(true, Ordering::Relaxed);
        self.remove_in_background();
    }
}

fn warn_left(error: &Error) {
    tracing::warn!(%error, "a push query is no longer in use and is left on the server");
}

/// Creates the query, and records in `form` the resources that may now exist.
async fn create(
    cluster: &Cluster,
    statement: &Statement,
    parameters: &Parameters,
    form: &mut Option<Form>,
) -> Result<Form> {
    if cluster.has_extensions().await? {
        let calls = PushCalls::new(cluster.clone());
        let started = calls.start(statement.select(), parameters.json()).await;
        *form = may_exist(&started).then(|| Form::Hidden(calls.clone(), Vec::new()));
        return started.map(|columns| Form::Hidden(calls, columns));
    }
    parameters.refuse_unless_empty()?;
    let names = Names::new();
    let created = temporary::create_query(cluster, &names, statement).await;
    *form = may_exist(&created).then(|| Form::Temporary(names.clone()));
    created?;
    temporary::create_subscription(cluster, &names).await?;
    Ok(Form::Temporary(names))
}

fn may_exist<T>(created: &Result<T>) -> bool {
    created.as_ref().err().is_none_or(Error::may_have_been_applied)
}

impl Cleanup {
    async fn remove(&self, timeout: Duration) -> Result<()> {
        let mut left = "the query may be left on the server".to_owned();
        let removal = async {
            let mut form = self.form.lock().await;
            match &*form {
                None => {}
                Some(Form::Hidden(calls, _)) => {
                    left = "the server removes the query within five minutes".to_owned();
                    calls.close().await?;
                }
                Some(Form::Temporary(names @ Names { query, stream, subscription })) => {
                    left =
                        format!("query {query}, stream {stream} and subscription {subscription} may be left");
                    temporary::remove(&self.cluster, names).await?;
                }
            }
            *form = None;
            Ok(())
        };
        let removed = tokio::time::timeout(timeout, removal).await;
        removed.unwrap_or_else(|_| {
            Err(Error::new(ErrorKind::Timeout, "close query")
                .with_message(format!("not done within {timeout:?}; {left}"))
                .with_may_have_been_applied(true))
        })
    }
}

impl Closable for Cleanup {
    fn close(&self, timeout: Duration) -> BoxFuture<'static, Result<()>> {
        let cleanup = self.clone();
        Box::pin(async move {
            match cleanup.remove(timeout).await {
                // The application has dropped the query, so log the failure instead of returning it.
                Err(error) if cleanup.is_dropped.load(Ordering::Relaxed) => {
                    warn_left(&error);
                    Ok(())
                }
                removed => removed,
            }
        })
    }
}
