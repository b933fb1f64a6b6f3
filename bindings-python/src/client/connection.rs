//! The core client behind a Python client, and its replacement in a forked child.

use crate::{
    caller::Caller, errors, fork_guard::ForkGuard, gate, listener::Callback, lock::lock, logs, providers,
};
use hstreamdb::{Client, ClientBuilder, bindings::lazy_client};
use pyo3::prelude::*;
use std::sync::{
    Arc, Mutex,
    atomic::{AtomicBool, Ordering::SeqCst},
};

/// The arguments of `connect`.
pub struct Arguments {
    /// It lacks the two functions, because their threads belong to one process.
    pub options: ClientBuilder,
    pub token_provider: Callback,
    pub name_resolver: Callback,
}

impl Arguments {
    /// Returns the builder for this process.
    pub fn builder(&self, py: Python<'_>) -> PyResult<ClientBuilder> {
        let builder = providers::token_provider(py, self.options.clone(), &self.token_provider)?;
        providers::name_resolver(py, builder, &self.name_resolver)
    }
}

/// A client within one process.
pub struct Connection {
    pub core: ForkGuard<Client>,
    pub caller: Caller,
}

impl Connection {
    fn new(core: Client, caller: Caller) -> Arc<Self> {
        Arc::new(Connection { caller, core: ForkGuard::new(core) })
    }
}

/// Holds the connection of the current process.
pub struct ConnectionSlot {
    arguments: Arguments,
    /// Locked only while holding the GIL, and therefore never during a fork.
    current: Mutex<Arc<Connection>>,
    /// Whether the client has not begun to close. A child must not lock the inherited client to find that out.
    reconnects: AtomicBool,
}

impl ConnectionSlot {
    pub fn new(arguments: Arguments, core: Client, caller: Caller) -> Self {
        ConnectionSlot {
            arguments,
            current: Mutex::new(Connection::new(core, caller)),
            reconnects: true.into(),
        }
    }

    fn is_replaceable(&self, connection: &Connection) -> bool {
        !connection.core.is_same_process() && self.reconnects.load(SeqCst)
    }

    /// Returns the connection without waiting. If it stays the parent's, its calls fail.
    pub fn get(&self, py: Python<'_>) -> PyResult<Arc<Connection>> {
        let known = lock(&self.current).clone();
        if !self.is_replaceable(&known) {
            return Ok(known);
        }
        let _staying = gate::stay(py);
        let caller = known.caller.after_fork(py)?;
        let builder = self.arguments.builder(py)?;
        logs::start(py);
        let core = gate::detach(py, || lazy_client(&builder, caller.runtime()));
        let own = Connection::new(core.map_err(|error| errors::raise(py, &error))?, caller);
        let mut current = lock(&self.current);
        // Another thread may have replaced it. `known` and `own` are dropped outside the lock.
        if Arc::ptr_eq(&current, &known) {
            *current = own.clone();
        }
        Ok(current.clone())
    }

    pub fn is_closed(&self) -> bool {
        let current = lock(&self.current).clone();
        !self.is_replaceable(&current) && current.core.is_closed()
    }

    /// Keeps the client closed in later children. Returns the functions that the core calls until it is closed.
    pub fn closing(&self) -> [Callback; 2] {
        self.reconnects.store(false, SeqCst);
        [self.arguments.token_provider.clone(), self.arguments.name_resolver.clone()]
    }
}
