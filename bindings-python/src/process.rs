//! The id of this process, without a system call for each use.

#[cfg(not(unix))]
pub use std::process::id;

/// Returns the id of this process.
#[cfg(unix)]
pub fn id() -> u32 {
    use std::{
        ffi::c_int,
        sync::atomic::{AtomicBool, AtomicU32, Ordering::SeqCst},
    };

    /// Zero while the id is not cached.
    static ID: AtomicU32 = AtomicU32::new(0);
    static HAS_HOOK: AtomicBool = AtomicBool::new(false);

    type Hook = Option<extern "C" fn()>;
    unsafe extern "C" {
        // Unlike `os.register_at_fork`, it also covers forks by C code, such as an application server.
        fn pthread_atfork(prepare: Hook, parent: Hook, child: Hook) -> c_int;
    }
    extern "C" fn forget() {
        ID.store(0, SeqCst);
    }

    let cached = ID.load(SeqCst);
    if cached != 0 {
        return cached;
    }
    let id = std::process::id();
    // SAFETY: the hook only writes an atomic, and CPython never unloads an extension. Registering it twice is harmless.
    if HAS_HOOK.load(SeqCst) || unsafe { pthread_atfork(None, None, Some(forget)) } == 0 {
        HAS_HOOK.store(true, SeqCst);
        ID.store(id, SeqCst);
    }
    id
}
