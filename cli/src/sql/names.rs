//! Names of what the server has, for completion.

use hstreamdb::Client;
use std::cell::{Cell, RefCell};
use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};
use std::time::Duration;
use tokio::runtime::Handle;

/// How long typing waits for the server.
const LOOKUP_TIMEOUT: Duration = Duration::from_millis(300);

/// Names that were there when the server was asked last.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct CachedNames {
    pub streams: Vec<String>,
    pub views: Vec<String>,
    pub queries: Vec<String>,
    pub connectors: Vec<String>,
}

/// Asks for names from outside of the runtime.
pub(super) struct Names {
    client: Client,
    runtime: Handle,
    known: RefCell<CachedNames>,
    /// An answer that came too late, or will.
    late: Cell<Option<Receiver<CachedNames>>>,
}

impl Names {
    /// To be called in the runtime.
    pub fn new(client: Client) -> Self {
        Names { client, runtime: Handle::current(), known: RefCell::default(), late: Cell::default() }
    }

    /// The names as the server has them, or the last known ones if it does not answer soon. Then its answer counts the next time.
    pub fn get(&self) -> CachedNames {
        let answer = self.late.take().unwrap_or_else(|| self.ask());
        match answer.recv_timeout(LOOKUP_TIMEOUT) {
            Ok(known) => *self.known.borrow_mut() = known,
            Err(RecvTimeoutError::Timeout) => self.late.set(Some(answer)),
            Err(RecvTimeoutError::Disconnected) => {}
        }
        self.known.borrow().clone()
    }

    fn ask(&self) -> Receiver<CachedNames> {
        let (known, answer) = channel();
        let client = self.client.clone();
        self.runtime.spawn(async move {
            let (streams, views, queries, connectors) = tokio::join!(
                client.list_streams(),
                client.list_views(),
                client.list_queries(),
                client.list_connectors(),
            );
            // Servers do not have all of these.
            let _ = known.send(CachedNames {
                streams: names(streams, |stream| stream.name),
                views: names(views, |view| view.id),
                queries: names(queries, |query| query.id),
                connectors: names(connectors, |connector| connector.name),
            });
        });
        answer
    }
}

/// What push queries have on the server for their time is left out.
fn names<T>(listed: hstreamdb::Result<Vec<T>>, name: impl Fn(T) -> String) -> Vec<String> {
    let names = listed.unwrap_or_default().into_iter().map(name);
    names.filter(|name| !name.starts_with("cli_generated_")).collect()
}
