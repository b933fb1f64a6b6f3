//! Lets the NIF that ends a handler call poll the core's worker, so that the next call needs no thread switch.
//!
//! After any other wake-up, a task of the runtime polls the worker. A worker therefore leaves a scheduler by yielding.

use crate::message::within_call;
use parking_lot::Mutex;
use rustler::Env;
use std::{
    cell::Cell,
    pin::Pin,
    sync::Arc,
    task::{Context, Wake, Waker},
};
use tokio::{runtime::Handle, sync::Notify};

type Work = Pin<Box<dyn Future<Output = ()> + Send>>;

/// The state of [`resume_after`] on a thread.
#[derive(Default)]
enum Resumption {
    #[default]
    Off,
    Awaited,
    Woken(Arc<Worker>),
}

thread_local! {
    static RESUMPTION: Cell<Resumption> = const { Cell::new(Resumption::Off) };
}

struct Worker {
    /// `None` once the worker has ended.
    work: Mutex<Option<Work>>,
    wake_task: Notify,
    runtime: Handle,
}

impl Worker {
    /// Returns whether the worker has more to do.
    fn poll(self: &Arc<Self>, slot: &mut Option<Work>) -> bool {
        let waker = Waker::from(Arc::clone(self));
        // The slot is empty during the poll, so that a panic ends the worker.
        if let Some(mut work) = slot.take()
            && work.as_mut().poll(&mut Context::from_waker(&waker)).is_pending()
        {
            *slot = Some(work);
        }
        slot.is_some()
    }
}

impl Wake for Worker {
    fn wake(self: Arc<Self>) {
        RESUMPTION.set(match RESUMPTION.take() {
            Resumption::Awaited => Resumption::Woken(self),
            other => {
                self.wake_task.notify_one();
                other
            }
        });
    }
}

/// Starts a worker on the current runtime.
pub fn spawn(work: Work) {
    let worker = Arc::new(Worker {
        work: Mutex::new(Some(work)),
        wake_task: Notify::new(),
        runtime: Handle::current(),
    });
    tokio::spawn(async move {
        while worker.poll(&mut worker.work.lock()) {
            worker.wake_task.notified().await;
        }
    });
}

/// Calls `wake`. If that wakes a worker, polls it in the NIF call that has `env`.
pub fn resume_after(env: Env<'_>, wake: impl FnOnce()) {
    RESUMPTION.set(Resumption::Awaited);
    wake();
    let Resumption::Woken(worker) = RESUMPTION.take() else { return };
    let _timers = worker.runtime.enter();
    let is_waiting =
        worker.work.try_lock().is_some_and(|mut work| within_call(env, || worker.poll(&mut work)));
    if !is_waiting {
        worker.wake_task.notify_one();
    }
}
