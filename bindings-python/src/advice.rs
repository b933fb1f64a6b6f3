//! [`Advice`]: a warning about the way in which a program uses the client.

use crate::{gate, listener};
use pyo3::Python;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

/// A warning that a process logs once.
pub struct Advice {
    text: &'static str,
    is_given: AtomicBool,
}

impl Advice {
    pub const fn new(text: &'static str) -> Self {
        Advice { text, is_given: AtomicBool::new(false) }
    }

    pub fn is_given(&self) -> bool {
        self.is_given.load(Relaxed)
    }

    pub fn give(&self, py: Python<'_>) {
        if !self.is_given() && !self.is_given.swap(true, Relaxed) {
            let _staying = gate::stay(py);
            listener::log(py, "warning", self.text, None);
        }
    }
}
