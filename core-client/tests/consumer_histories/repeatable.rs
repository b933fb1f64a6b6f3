//! A runtime on which a seed repeats exactly: simulated time, seeded randomness and no parallel threads.

use parking_lot::{Condvar, Mutex};
use std::{cell::Cell, time::Duration};
use tokio::runtime::{Builder, Runtime};

thread_local! {
    /// The state of this thread's replacement for the system's randomness.
    static ENTROPY: Cell<Option<u64>> = const { Cell::new(None) };
}

/// The state of the runtime's only blocking thread.
#[derive(Clone, Copy, PartialEq)]
enum Blocking {
    Absent,
    Waiting,
    Running,
}

static BLOCKING: Mutex<Blocking> = Mutex::new(Blocking::Absent);
static CHANGED: Condvar = Condvar::new();

/// Builds the runtime. Call this once per process, first thing on a new thread.
///
/// `spawn_blocking` work runs only while all tasks are idle, so that it cannot race with them.
pub fn runtime(seed: u64) -> Runtime {
    ENTROPY.set(Some(seed));
    Builder::new_current_thread()
        .enable_time()
        .start_paused(true)
        .max_blocking_threads(1)
        .thread_keep_alive(Duration::ZERO)
        // This is the only hook that runs on the spawning thread.
        .thread_name_fn(|| {
            set(Blocking::Waiting);
            "blocking".into()
        })
        .on_thread_start(move || {
            ENTROPY.set(Some(!seed));
            wait_for(Blocking::Running);
        })
        .on_thread_stop(|| set(Blocking::Absent))
        .on_thread_park(|| {
            if *BLOCKING.lock() == Blocking::Waiting {
                set(Blocking::Running);
                wait_for(Blocking::Absent);
            }
        })
        .build()
        .unwrap()
}

fn set(state: Blocking) {
    *BLOCKING.lock() = state;
    CHANGED.notify_all();
}

fn wait_for(wanted: Blocking) {
    CHANGED.wait_while(&mut BLOCKING.lock(), |state| *state != wanted);
}

/// Replaces the C library's function, which seeds `rand`, hash maps and `select!`. They have no other seam.
///
/// # Safety
/// `buffer` must be valid for writes of `length` bytes.
#[cfg(target_os = "linux")]
#[unsafe(no_mangle)]
unsafe extern "C" fn getrandom(buffer: *mut u8, length: usize, _flags: u32) -> isize {
    use rand::{RngCore as _, SeedableRng as _, rngs::StdRng};
    use std::{fs::File, io::Read as _};

    let mut bytes = vec![0; length];
    match ENTROPY.get() {
        Some(state) => {
            let mut random = StdRng::seed_from_u64(state);
            ENTROPY.set(Some(random.next_u64()));
            random.fill_bytes(&mut bytes);
        }
        None => File::open("/dev/urandom").and_then(|mut file| file.read_exact(&mut bytes)).unwrap(),
    }
    if length > 0 {
        // SAFETY: The caller provides `length` writable bytes, and `bytes` is a separate allocation.
        unsafe { buffer.copy_from_nonoverlapping(bytes.as_ptr(), length) };
    }
    length as isize
}
