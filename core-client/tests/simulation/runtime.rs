//! A runtime on which a seed repeats exactly: simulated time, seeded randomness and no parallel threads.

use futures::future::LocalBoxFuture;
use hstream_testkit::{HANG_TIMEOUT, net};
use parking_lot::{Condvar, Mutex};
use std::{
    cell::Cell,
    panic::resume_unwind,
    sync::{
        Arc,
        mpsc::{RecvTimeoutError, channel},
    },
    thread,
    time::Duration,
};
use tokio::runtime::{Builder, Runtime};

/// The simulated wall-clock time at the start, in Unix milliseconds.
const START_MS: u64 = 1_800_000_000_000;
const STACK_BYTES: usize = 16 << 20;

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

/// Lets the runtime's thread and its blocking thread take turns.
struct Turns {
    state: Mutex<Blocking>,
    changed: Condvar,
}

impl Turns {
    fn set(&self, state: Blocking) {
        *self.state.lock() = state;
        self.changed.notify_all();
    }

    fn wait_for(&self, wanted: Blocking) {
        self.changed.wait_while(&mut self.state.lock(), |state| *state != wanted);
    }
}

/// Runs a simulation on a new thread, and passes on its result or its panic.
///
/// On Linux, a seed repeats exactly if the process has run nothing else before, as under nextest: tokio derives its
/// randomness from a global counter.
pub fn run_seed<T: Send + 'static, F: Future<Output = T> + 'static>(
    seed: u64,
    simulation: impl FnOnce() -> F + Send + 'static,
) -> T {
    run_boxed(seed, Box::new(|| Box::pin(simulation())))
}

/// The boxes keep the thread and the runtime from being compiled again for each test.
fn run_boxed<T: Send + 'static>(
    seed: u64,
    simulation: Box<dyn FnOnce() -> LocalBoxFuture<'static, T> + Send>,
) -> T {
    let (sender, finished) = channel();
    let simulate = move || {
        ENTROPY.set(Some(seed));
        net::simulate();
        // A shutdown would wait for the blocking thread, which may be waiting for its turn.
        let runtime = std::mem::ManuallyDrop::new(runtime(seed));
        let _ = sender.send(runtime.block_on(async {
            hstream_server::store::follow_tokio_clock(START_MS);
            simulation().await
        }));
    };
    let thread =
        thread::Builder::new().name(format!("seed {seed}")).stack_size(STACK_BYTES).spawn(simulate).unwrap();
    match finished.recv_timeout(HANG_TIMEOUT) {
        Ok(result) => result,
        Err(RecvTimeoutError::Disconnected) => resume_unwind(thread.join().unwrap_err()),
        Err(RecvTimeoutError::Timeout) => panic!("out of real time; a task may be in a busy loop"),
    }
}

/// Builds a runtime whose `spawn_blocking` work runs only while all tasks are idle, so that it cannot race with them.
fn runtime(seed: u64) -> Runtime {
    let turns = Arc::new(Turns { state: Mutex::new(Blocking::Absent), changed: Condvar::new() });
    let (on_spawn, on_start, on_stop) = (turns.clone(), turns.clone(), turns.clone());
    Builder::new_current_thread()
        .enable_time()
        .start_paused(true)
        .max_blocking_threads(1)
        .thread_keep_alive(Duration::ZERO)
        // This is the only hook that runs on the spawning thread.
        .thread_name_fn(move || {
            on_spawn.set(Blocking::Waiting);
            "blocking".into()
        })
        .on_thread_start(move || {
            ENTROPY.set(Some(!seed));
            on_start.wait_for(Blocking::Running);
        })
        .on_thread_stop(move || on_stop.set(Blocking::Absent))
        .on_thread_park(move || {
            if *turns.state.lock() == Blocking::Waiting {
                turns.set(Blocking::Running);
                turns.wait_for(Blocking::Absent);
            }
        })
        .build()
        .unwrap()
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
