//! Distributes jobs to the workers that call a handler.
//!
//! A busy worker ends its job and takes the next one in one step, so a record costs no task. Only the dispatcher waits
//! for records. It queues a job for each idle worker that can have one, without waiting for any of them to be polled.
//! Every worker takes the queued jobs first, so calls begin in the order of their records.

use super::attempt::{Job, Outcome, Work};
use super::context::HandlerContext;
use super::deferred::{DeferredJob, DeferredJobs};
use super::options::RunOptions;
use super::warnings::{self, Usage};
use crate::consumer::deliveries::{
    CallSignal, Deliveries, Ending, HandlerDemand, JobKey, Order, RunSignals, Take, Taken,
};
use crate::consumer::handler_tracker::WorkGuard;
use crate::consumer::shared::ConsumerShared;
use crate::error::{Error, Result};
use crate::lock::Mutex;
use futures::future::{AbortHandle, Abortable, BoxFuture};
use std::collections::VecDeque;
use std::error::Error as StdError;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::sync::{Notify, mpsc, oneshot};
use tokio::time::Instant;

/// Delay before retrying acknowledgements when the pending-ack store is full.
const ACKS_FULL_DELAY: Duration = Duration::from_millis(50);
/// A worker yields before it decodes a larger batch. A binding can then move it off a thread that must not block.
const MAX_INLINE_DECODE_BYTES: usize = 16 << 10;

/// The tasks of a run. `None` once they are aborted.
pub(super) struct Tasks(Mutex<Option<Vec<AbortHandle>>>);

impl Tasks {
    /// Takes a boxed future, so that tokio's task code is not compiled again for each handler.
    fn add(&self, task: BoxFuture<'static, ()>) -> impl Future<Output = ()> + use<> {
        let (handle, registration) = AbortHandle::new_pair();
        match &mut *self.0.lock() {
            Some(handles) => handles.push(handle),
            None => handle.abort(),
        }
        async move { _ = Abortable::new(task, registration).await }
    }

    pub fn abort(&self) {
        let handles = self.0.lock().take();
        handles.iter().flatten().for_each(AbortHandle::abort);
    }
}

/// A job for a worker.
struct Assignment {
    taken: Taken,
    signal: Arc<CallSignal>,
    /// Whether it has yet to begin.
    is_queued: bool,
}

/// The jobs for which a worker was woken, the oldest first. Use it under the lock of the deliveries.
#[derive(Default)]
struct QueuedJobs {
    jobs: Mutex<VecDeque<Assignment>>,
    /// Saves a busy worker a lock per record.
    has_jobs: AtomicBool,
}

impl QueuedJobs {
    fn push(&self, job: Assignment) {
        self.jobs.lock().push_back(job);
        self.has_jobs.store(true, Ordering::Relaxed);
    }

    fn pop(&self) -> Option<Assignment> {
        let mut jobs = self.has_jobs.load(Ordering::Relaxed).then(|| self.jobs.lock())?;
        self.has_jobs.store(jobs.len() > 1, Ordering::Relaxed);
        jobs.pop_front()
    }
}

#[derive(Default)]
struct Pool {
    /// The last one is used first, so that spare workers stay asleep.
    idle: Vec<oneshot::Sender<()>>,
    spawned: usize,
    gone: usize,
    /// Whether no further job is assigned.
    is_closed: bool,
}

/// What the tasks of a run share. The run ends when the last of them drops it.
pub(super) struct Dispatcher<H> {
    shared: Arc<ConsumerShared>,
    options: RunOptions,
    demand: HandlerDemand,
    handler: H,
    signals: Arc<RunSignals>,
    tasks: Arc<Tasks>,
    queued: QueuedJobs,
    /// Set until concurrent record handlers meet a record without a key.
    checks_keys: AtomicBool,
    pool: Mutex<Pool>,
    pool_changed: Notify,
    /// If the run is dropped, its workers end later, and return their records then. A stop must wait for that.
    _open: WorkGuard,
    /// Takes the error that stops the consumer, or the one that has ended it. Each task sends at most one.
    endings: mpsc::UnboundedSender<Result<Option<Error>>>,
}

impl<H> Dispatcher<H> {
    pub fn start<W, F, E>(
        shared: &Arc<ConsumerShared>,
        options: RunOptions,
        handler: H,
        signals: &Arc<RunSignals>,
        endings: mpsc::UnboundedSender<Result<Option<Error>>>,
    ) -> Arc<Tasks>
    where
        W: Work,
        H: Fn(W, HandlerContext) -> F + Send + Sync + 'static,
        F: Future<Output = Result<(), E>> + Send + 'static,
        E: Into<Box<dyn StdError + Send + Sync>> + Send + 'static,
    {
        let tasks = Arc::new(Tasks(Mutex::new(Some(Vec::new()))));
        let run = Arc::new(Dispatcher {
            shared: Arc::clone(shared),
            demand: options.demand(W::IS_SINGLE),
            checks_keys: (W::IS_SINGLE && options.concurrency > 1).into(),
            options,
            handler,
            signals: Arc::clone(signals),
            tasks: Arc::clone(&tasks),
            queued: QueuedJobs::default(),
            pool: Mutex::new(Pool::default()),
            pool_changed: Notify::new(),
            _open: shared.handlers.begin_run(),
            endings,
        });
        tokio::spawn(tasks.add(Box::pin(async move {
            let spawn = || {
                let worker = Worker {
                    run: Arc::clone(&run),
                    job: None,
                    last_signal: None,
                    has_failed: false.into(),
                    deferred: DeferredJobs::new(&run.shared),
                };
                let work = run.tasks.add(Box::pin(worker.work()));
                match &run.options.spawner {
                    Some(spawn) => spawn(Box::pin(work)),
                    None => _ = tokio::spawn(work),
                }
            };
            tokio::select! {
                biased;
                () = run.signals.ending.cancelled() => {}
                () = run.dispatch(spawn) => {}
            }
            let mut pool = run.pool.lock();
            pool.is_closed = true;
            let _idle = std::mem::take(&mut pool.idle);
            drop(pool);
        })));
        tasks
    }

    /// Assigns jobs until delivery ends. `spawn` starts another worker.
    async fn dispatch(&self, spawn: impl Fn()) {
        loop {
            while self.free_workers() == 0 {
                self.pool_changed.notified().await;
            }
            let signal = CallSignal::new(&self.signals);
            match self
                .shared
                .take(|deliveries: &mut Deliveries, now| self.take_queued(deliveries, &signal, now))
                .await
            {
                Ok(Some(_)) => {}
                Ok(None) => return,
                Err(error) => return self.endings.send(Err(error)).unwrap_or_default(),
            }
            let idle = {
                let mut pool = self.pool.lock();
                pool.spawned += usize::from(pool.idle.is_empty());
                pool.idle.pop()
            };
            match idle {
                Some(worker) => _ = worker.send(()),
                None => spawn(),
            }
            tokio::task::coop::consume_budget().await;
        }
    }

    /// Warns if the order by key makes records without a key run one at a time.
    fn check_key(&self, taken: &Taken) {
        if !self.checks_keys.load(Ordering::Relaxed) || !lacks_key(taken) {
            return;
        }
        self.checks_keys.store(false, Ordering::Relaxed);
        let usage = self.shared.with(|deliveries| match deliveries.terms() {
            Some(terms) if terms.is_job_queue && terms.has_strict_order => Some(Usage::KeylessJob),
            _ => (deliveries.order_of(self.demand) == Order::Key).then_some(Usage::KeylessRecord),
        });
        usage.into_iter().for_each(|usage| warnings::check(&self.shared, usage));
    }

    fn free_workers(&self) -> usize {
        let pool = self.pool.lock();
        pool.idle.len() + self.options.concurrency - pool.spawned
    }

    fn take_queued(&self, deliveries: &mut Deliveries, signal: &Arc<CallSignal>, now: Instant) -> Take {
        // The other free workers go on waiting for records.
        let has_others = self.free_workers() > 1;
        if has_others {
            deliveries.set_waiting(true);
        }
        let take = self.take(deliveries, signal, now);
        if has_others {
            deliveries.set_waiting(false);
        }
        if let Take::Ready(taken) = &take {
            deliveries.queue(taken.key);
            self.queued.push(Assignment {
                taken: taken.clone(),
                signal: Arc::clone(signal),
                is_queued: true,
            });
        }
        take
    }

    fn take(&self, deliveries: &mut Deliveries, signal: &Arc<CallSignal>, now: Instant) -> Take {
        if self.signals.is_ending() {
            return Take::End(None);
        }
        deliveries.take(self.demand, signal, now)
    }

    /// Waits as an idle worker. Returns `None` at the end of the run.
    async fn idle(&self) -> Option<()> {
        let (sender, woken) = oneshot::channel();
        Some(self.pool.lock()).filter(|pool| !pool.is_closed)?.idle.push(sender);
        self.pool_changed.notify_one();
        woken.await.ok()
    }
}

fn lacks_key(taken: &Taken) -> bool {
    taken.batch.content_if_decoded().is_some_and(|content| {
        content.records().get(taken.positions.start).is_some_and(|record| content.key_of(record).is_empty())
    })
}

impl<H> Drop for Dispatcher<H> {
    fn drop(&mut self) {
        self.shared.with(|deliveries| {
            while let Some(job) = self.queued.pop() {
                deliveries.finish_or_leave(job.taken.key, Ending::Return);
            }
        });
    }
}

/// Calls the handler for one job at a time.
struct Worker<H> {
    run: Arc<Dispatcher<H>>,
    /// The job that has not been finished, and its ending once that is known.
    job: Option<(JobKey, Option<Ending>)>,
    /// The signal of the last call, for reuse.
    last_signal: Option<Arc<CallSignal>>,
    /// See [`Job::has_failed`].
    has_failed: AtomicBool,
    deferred: DeferredJobs,
}

impl<H> Worker<H> {
    async fn work<W, F, E>(mut self)
    where
        W: Work,
        H: Fn(W, HandlerContext) -> F + Send + Sync,
        F: Future<Output = Result<(), E>> + Send,
        E: Into<Box<dyn StdError + Send + Sync>> + Send,
    {
        let run = Arc::clone(&self.run);
        let shared = &run.shared;
        let options = &run.options;
        loop {
            let next = if self.deferred.is_empty() {
                self.next().await
            } else {
                Box::pin(self.next_with_deferred()).await
            };
            let Some(Assignment { mut taken, signal, is_queued }) = next else {
                match run.idle().await {
                    Some(()) => continue,
                    None => return,
                }
            };
            run.check_key(&taken);
            if !W::IS_SINGLE {
                (taken.batch, taken.positions) = (taken.to_batch(), 0..taken.positions.len());
            }
            *self.has_failed.get_mut() = false;
            self.job = Some((taken.key, None));
            let mut job = Job {
                shared,
                options,
                taken: &taken,
                signal,
                has_failed: &self.has_failed,
                failed_append: None,
            };
            let outcome = job.run(&run.handler, is_queued).await;
            let signal = job.signal;
            self.conclude(taken, signal, outcome);
            // A handler that never waits must not starve the session.
            tokio::task::coop::consume_budget().await;
        }
    }

    /// Notes the outcome of a job. It takes the batch, which an idle worker must not keep in memory.
    fn conclude(&mut self, taken: Taken, signal: Arc<CallSignal>, outcome: Outcome) {
        self.job = match outcome {
            Outcome::End(ending) => {
                self.last_signal = Some(signal);
                Some((taken.key, Some(ending)))
            }
            Outcome::Stop(error) => {
                self.run.signals.end();
                let _ = self.run.endings.send(Ok(Some(error)));
                Some((taken.key, Some(Ending::Leave)))
            }
            Outcome::Deferred(appends, tries) => {
                self.deferred.push(DeferredJob { taken, signal, appends, tries });
                None
            }
        };
    }

    /// Like [`next`](Self::next), and settles deferred jobs. It returns `None` only when none is left.
    async fn next_with_deferred<W, F, E>(&mut self) -> Option<Assignment>
    where
        W: Work,
        H: Fn(W, HandlerContext) -> F + Send + Sync,
        F: Future<Output = Result<(), E>> + Send,
        E: Into<Box<dyn StdError + Send + Sync>> + Send,
    {
        let run = Arc::clone(&self.run);
        let shared = &run.shared;
        let options = &run.options;
        let mut is_idle = false;
        loop {
            if let Some((key, Some(ending))) = self.job.take() {
                shared.with(|deliveries| deliveries.finish_or_leave(key, ending));
            }
            let waits = std::mem::take(&mut is_idle) || self.deferred.is_full(options.concurrency);
            if let Some((DeferredJob { taken, signal, tries, .. }, error)) = self.deferred.settle(waits).await
            {
                self.job = Some((taken.key, None));
                let has_failed = &self.has_failed;
                let failed_append = Some(Arc::new(error));
                let mut job = Job { shared, options, taken: &taken, signal, has_failed, failed_append };
                let outcome = job.report_failed_append(&run.handler, tries).await;
                let signal = job.signal;
                self.conclude(taken, signal, outcome);
            } else if self.deferred.is_empty() || !self.deferred.is_full(options.concurrency) {
                let next = self.next().await;
                if next.is_some() || self.deferred.is_empty() {
                    return next;
                }
                is_idle = true;
            }
        }
    }

    /// Finishes the last job, and takes the next one if there is one now.
    async fn next(&mut self) -> Option<Assignment> {
        let Worker { run, job, last_signal, .. } = self;
        let mut signal = last_signal.take().unwrap_or_else(|| CallSignal::new(&run.signals));
        loop {
            let mut queued = None;
            let take = run.shared.with(|deliveries| {
                if let Some((key, Some(ending))) = *job {
                    deliveries.finish(key, ending).ok()?;
                    *job = None;
                }
                queued = run.queued.pop();
                Some(if queued.is_some() {
                    Take::Wait
                } else {
                    CallSignal::renew(&mut signal);
                    run.take(deliveries, &signal, Instant::now())
                })
            });
            match take {
                // The acknowledgements do not fit.
                None => Box::pin(tokio::time::sleep(ACKS_FULL_DELAY)).await,
                Some(Take::Ready(taken)) => {
                    return Some(Assignment { is_queued: taken.receipt.is_some(), taken, signal });
                }
                Some(Take::Decode(batches)) => {
                    if batches.first.encoded_bytes() > MAX_INLINE_DECODE_BYTES {
                        tokio::task::yield_now().await;
                    }
                    batches.decode();
                }
                Some(Take::End(Some(error))) => _ = run.endings.send(Err(error)),
                Some(Take::End(None) | Take::Wait) => return queued,
            }
        }
    }
}

impl<H> Drop for Worker<H> {
    fn drop(&mut self) {
        if let Some((key, ending)) = self.job {
            let dropped = if *self.has_failed.get_mut() { Ending::Leave } else { Ending::Return };
            self.run.shared.with(|deliveries| deliveries.finish_or_leave(key, ending.unwrap_or(dropped)));
        }
        if !self.deferred.is_empty()
            && let Ok(runtime) = tokio::runtime::Handle::try_current()
        {
            // A stop waits for these jobs as for a run.
            let open = self.run.shared.handlers.begin_run();
            let timeout = self.run.options.stop_timeout;
            let jobs = std::mem::replace(&mut self.deferred, DeferredJobs::new(&self.run.shared));
            runtime.spawn(async move {
                let _open = open;
                let _ = tokio::time::timeout(timeout, jobs.settle_all()).await;
            });
        }
        let mut pool = self.run.pool.lock();
        pool.gone += 1;
        let is_last = pool.gone == pool.spawned;
        drop(pool);
        if is_last {
            self.run.signals.end();
        }
    }
}
