//! Sends messages to Erlang processes.

use rustler::{Env, LocalPid, OwnedEnv, Term, sys::ErlNifEnv};
use std::cell::Cell;

thread_local! {
    /// Reused, because creating an environment costs more than a small message.
    static OWNED: Cell<Option<OwnedEnv>> = const { Cell::new(None) };
    /// The environment of the NIF call that is in [`within_call`].
    static CALL: Cell<Option<*mut ErlNifEnv>> = const { Cell::new(None) };
}

/// How the terms of a message reach the receiver.
#[derive(Clone, Copy)]
pub enum Transfer {
    /// The receiver takes over their memory, which is at least 1.6 KB. Shared terms stay shared.
    Move,
    /// The receiver gets a copy of the exact size. This suits small messages that pile up in a mailbox.
    Copy,
}

/// Sends the message that `build` creates. Returns false if the process has exited. On a VM thread, it must be called
/// [`within_call`].
pub fn send(to: &LocalPid, build: impl for<'a> FnOnce(Env<'a>) -> Term<'a>) -> bool {
    send_by(Transfer::Move, to, build)
}

/// Like [`send`], with a choice of the transfer. A VM thread always copies.
pub fn send_by(transfer: Transfer, to: &LocalPid, build: impl for<'a> FnOnce(Env<'a>) -> Term<'a>) -> bool {
    if let Some(call) = CALL.get() {
        // SAFETY: `CALL` is set only while its NIF call runs on this thread, and no term outlives this block.
        let env = unsafe { Env::new(&call, call) };
        return env.send(to, build(env)).is_ok();
    }
    // A destructor may send while the thread exits.
    let mut owned = OWNED.try_with(Cell::take).ok().flatten().unwrap_or_default();
    let sent = match transfer {
        Transfer::Move => owned.send_and_clear(to, build),
        Transfer::Copy => {
            let sent = owned.run(|env| env.send(to, build(env)));
            owned.clear();
            sent
        }
    };
    let _ = OWNED.try_with(|slot| slot.set(Some(owned)));
    sent.is_ok()
}

/// Lets `work` use [`send`] during the NIF call that has `env`.
pub fn within_call<T>(env: Env<'_>, work: impl FnOnce() -> T) -> T {
    struct Reset;
    impl Drop for Reset {
        fn drop(&mut self) {
            CALL.set(None);
        }
    }
    CALL.set(Some(env.as_c_arg()));
    let _reset = Reset;
    work()
}
