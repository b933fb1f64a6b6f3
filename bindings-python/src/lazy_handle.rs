//! A handle that is created immediately and opened later by `async with` or `await`.
//!
//! Options are validated at creation. Network calls happen when it opens, where Python can wait.

use crate::{caller::Caller, lock::lock};
use hstreamdb::{Error, ErrorKind, Result};
use std::sync::{Mutex, MutexGuard};

enum State<B, T> {
    New(B),
    Opening,
    Open(T),
    Closed,
}

/// The state of a handle: first the builder `B`, then the core object `T`.
pub struct LazyHandle<B, T> {
    noun: &'static str,
    /// The method that opens it.
    opener: &'static str,
    /// Whether opening blocks the calling thread.
    blocking: bool,
    state: Mutex<State<B, T>>,
}

impl<B, T: Clone> LazyHandle<B, T> {
    /// Creates an unopened handle. `noun` and `opener` appear in error messages.
    pub fn new(noun: &'static str, opener: &'static str, caller: &Caller, builder: B) -> Self {
        LazyHandle { noun, opener, blocking: caller.is_blocking(), state: Mutex::new(State::New(builder)) }
    }

    fn state(&self) -> MutexGuard<'_, State<B, T>> {
        lock(&self.state)
    }

    /// Takes the builder. Only the first call succeeds.
    pub fn begin(&self) -> Result<B> {
        let mut state = self.state();
        match std::mem::replace(&mut *state, State::Opening) {
            State::New(builder) => Ok(builder),
            other => {
                *state = other;
                let message = match &*state {
                    State::Closed => "it was closed; make a new one",
                    State::Opening => "it is still opening, or failed to open; if it failed, make a new one",
                    _ => "it is open already",
                };
                Err(self.error(message))
            }
        }
    }

    /// Stores the opened core object. Fails if the handle was closed in the meantime.
    pub fn opened(&self, core: T) -> Result<()> {
        let mut state = self.state();
        if matches!(&*state, State::Opening) {
            *state = State::Open(core);
            return Ok(());
        }
        Err(self.error("it was closed while it was opened"))
    }

    /// Returns the core object, and runs `open` first if the handle is new. If that fails or is cancelled, the handle
    /// stays new.
    pub async fn get_or_open<F: Future<Output = Result<T>>>(&self, open: impl FnOnce(B) -> F) -> Result<T>
    where
        B: Clone,
    {
        let builder = match &*self.state() {
            State::New(builder) => Some(builder.clone()),
            _ => None,
        };
        if let Some(builder) = builder {
            let core = open(builder).await?;
            let mut state = self.state();
            // A concurrent call may have opened or closed the handle.
            if matches!(&*state, State::New(_)) {
                *state = State::Open(core);
            }
        }
        self.get()
    }

    /// The core object of an open handle.
    pub fn get(&self) -> Result<T> {
        match &*self.state() {
            State::Open(core) => Ok(core.clone()),
            State::New(_) => Err(self.error(self.how_to_open())),
            State::Opening => Err(self.error("it is not open: it is still opening, or failed to open")),
            State::Closed => Err(self.error("it was closed; make a new one")),
        }
    }

    /// Returns the core object to close. A handle that is not open is marked as closed.
    pub fn closing(&self) -> Option<T> {
        let mut state = self.state();
        match &*state {
            State::Open(core) => Some(core.clone()),
            _ => {
                *state = State::Closed;
                None
            }
        }
    }

    fn how_to_open(&self) -> String {
        let LazyHandle { noun, opener, blocking, .. } = self;
        let (block, wait) = if *blocking { ("with", "") } else { ("async with", "await ") };
        format!("it is not open yet: use `{block}`, or `{wait}{noun}.{opener}()` outside a block")
    }

    fn error(&self, message: impl Into<String>) -> Error {
        Error::new(ErrorKind::Closed, self.noun).with_message(message)
    }
}
