//! Ends the cycle between the default of a deprecated engine method and that of its successor.

use super::cause::Cause;
use super::error::SqlError;
use std::any::TypeId;
use std::cell::RefCell;

/// The type and the address of an engine, and the name of a method. An engine can have the address of one that it
/// wraps.
type Call = (TypeId, usize, &'static str);

thread_local! {
    /// The calls that deprecated methods are making on this thread.
    static CALLS: RefCell<Vec<Call>> = const { RefCell::new(Vec::new()) };
}

/// Removes the last entry of [`CALLS`], also during a panic.
struct CallGuard;

impl Drop for CallGuard {
    fn drop(&mut self) {
        CALLS.with_borrow_mut(Vec::pop);
    }
}

/// Runs `call`, which calls the method `successor` of the engine.
///
/// # Errors
/// Those of `call`. The same call is in progress, which means that the engine implements neither method.
pub(super) fn without_recursion<E: ?Sized + 'static, T>(
    engine: &E,
    successor: &'static str,
    call: impl FnOnce() -> Result<T, SqlError>,
) -> Result<T, SqlError> {
    let id = (TypeId::of::<E>(), std::ptr::from_ref(engine).addr(), successor);
    if CALLS.with_borrow(|calls| calls.contains(&id)) {
        let text = format!("this engine does not implement Engine::{successor}");
        return Err(Cause::Internal.error(text));
    }
    CALLS.with_borrow_mut(|calls| calls.push(id));
    let _guard = CallGuard;
    call()
}
