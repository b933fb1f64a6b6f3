//! Gives the numbered tasks of several threads access to shared state, in the order of their numbers.

use parking_lot::{Condvar, Mutex, MutexGuard};
use std::sync::atomic::{AtomicUsize, Ordering};

/// A turn is usually shorter than putting a thread to sleep, so a task first polls this often.
const MAX_POLLS: usize = 2000;

/// State that tasks change one after the other.
pub(super) struct Turns<T> {
    state: Mutex<T>,
    /// The number of the next task to start.
    next: AtomicUsize,
    /// The number of the task whose turn it is. It changes only while `state` is locked.
    current: AtomicUsize,
    changed: Condvar,
}

/// A started task. Dropping it waits for its turn and ends it, also during a panic, so later tasks cannot wait without
/// end.
pub(super) struct Task<'a, T> {
    turns: &'a Turns<T>,
    pub(super) number: usize,
    state: Option<MutexGuard<'a, T>>,
}

impl<T> Turns<T> {
    pub(super) fn new(state: T) -> Turns<T> {
        let (next, current, changed) = Default::default();
        Turns { state: Mutex::new(state), next, current, changed }
    }

    /// Starts the next task. A thread must drop its task before it starts another.
    pub(super) fn start(&self) -> Task<'_, T> {
        Task { turns: self, number: self.next.fetch_add(1, Ordering::Relaxed), state: None }
    }

    pub(super) fn into_state(self) -> T {
        self.state.into_inner()
    }
}

impl<T> Task<'_, T> {
    /// Waits until all earlier tasks have ended.
    pub(super) fn state(&mut self) -> &mut T {
        let Turns { state, current, changed, .. } = self.turns;
        let is_waiting = || current.load(Ordering::Relaxed) != self.number;
        self.state.get_or_insert_with(|| {
            (0..MAX_POLLS).take_while(|_| is_waiting()).for_each(|_| std::hint::spin_loop());
            let mut state = state.lock();
            changed.wait_while(&mut state, |_| is_waiting());
            state
        })
    }
}

impl<T> Drop for Task<'_, T> {
    fn drop(&mut self) {
        self.state();
        self.turns.current.store(self.number + 1, Ordering::Relaxed);
        self.state = None;
        self.turns.changed.notify_all();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tasks_change_the_state_in_order_even_if_one_panics() {
        let turns = Turns::new(Vec::new());
        let work = || {
            loop {
                let mut task = turns.start();
                match task.number {
                    500 => panic!("a task fails before its turn"),
                    number @ ..1000 => task.state().push(number),
                    _ => return,
                }
            }
        };
        let failed = std::thread::scope(|scope| {
            [(); 4].map(|()| scope.spawn(work)).map(|thread| usize::from(thread.join().is_err()))
        });
        assert_eq!(failed.iter().sum::<usize>(), 1);
        assert!(turns.into_state().into_iter().eq((0..500).chain(501..1000)));
    }
}
