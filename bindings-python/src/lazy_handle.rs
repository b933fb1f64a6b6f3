//! A handle that is made at once and opened by `async with` or `await`: its options are checked where they
//! were written, and the network is touched where Python can wait.

use crate::{caller::Caller, lock::lock};
use hstreamdb::{Error, ErrorKind, Result};
use std::sync::{Mutex, MutexGuard};

enum State<B, T> {
    New(B),
    Opening,
    Open(T),
    Closed,
}

/// The life of such a handle: builder `B` first, core object `T` once open.
pub struct LazyHandle<B, T> {
    noun: &'static str,
    /// The method that opens it.
    opener: &'static str,
    /// Whether the calling thread waits for that.
    blocking: bool,
    state: Mutex<State<B, T>>,
}

impl<B, T: Clone> LazyHandle<B, T> {
    /// A handle not opened yet; error texts call it `noun`, and name the method `opener`.
    pub fn new(noun: &'static str, opener: &'static str, caller: &Caller, builder: B) -> Self {
        LazyHandle { noun, opener, blocking: caller.is_blocking(), state: Mutex::new(State::New(builder)) }
    }

    fn state(&self) -> MutexGuard<'_, State<B, T>> {
        lock(&self.state)
    }

    /// The builder, for the one call that opens.
    pub fn begin(&self) -> Result<B> {
        let mut state = self.state();
        match std::mem::replace(&mut *state, State::Opening) {
            State::New(builder) => Ok(builder),
            other => {
                *state = other;
                let message = match &*state {
                    State::Closed => "it was closed; make a new one",
                    State::Opening => "it is being opened, or its opening failed; make a new one then",
                    _ => "it is open already",
                };
                Err(self.error(message))
            }
        }
    }

    /// Ends the opening with the core object; gives it back when the handle was closed meanwhile.
    pub fn opened(&self, core: T) -> Result<()> {
        let mut state = self.state();
        if matches!(&*state, State::Opening) {
            *state = State::Open(core);
            return Ok(());
        }
        Err(self.error("it was closed while it was opened"))
    }

    /// The core object of an open handle.
    pub fn get(&self) -> Result<T> {
        match &*self.state() {
            State::Open(core) => Ok(core.clone()),
            State::New(_) => Err(self.error(self.how_to_open())),
            State::Opening => Err(self.error("it is not open: its opening has not ended, or failed")),
            State::Closed => Err(self.error("it was closed; make a new one")),
        }
    }

    /// The core object, if there is anything to close. A handle never opened is closed by this.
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
        format!("it is not open yet: use `{block}`, or `{wait}{noun}.{opener}()` where no block can stand")
    }

    fn error(&self, message: impl Into<String>) -> Error {
        Error::new(ErrorKind::Closed, self.noun).with_message(message)
    }
}
