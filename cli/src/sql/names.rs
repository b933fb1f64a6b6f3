//! Fetches resource and function names from the server for completion.

use super::session::listed;
use hstreamdb::Client;
use std::cell::{Cell, RefCell};
use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};
use std::time::Duration;
use tokio::runtime::Handle;

/// How long completion waits for the server.
const LOOKUP_TIMEOUT: Duration = Duration::from_millis(300);

/// The names from the most recent lookup.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct CachedNames {
    pub streams: Vec<String>,
    pub views: Vec<String>,
    pub queries: Vec<String>,
    pub connectors: Vec<String>,
    /// Empty if the server has no `SHOW FUNCTIONS`.
    pub functions: Vec<String>,
}

/// Looks up names from outside the async runtime.
pub(super) struct Names {
    client: Client,
    runtime: Handle,
    known: RefCell<CachedNames>,
    /// The receiver of a lookup that timed out.
    late: Cell<Option<Receiver<CachedNames>>>,
}

impl Names {
    /// Must be called within the runtime.
    pub fn new(client: Client) -> Self {
        Names { client, runtime: Handle::current(), known: RefCell::default(), late: Cell::default() }
    }

    /// Returns the current names, or the cached ones if the server is slow. A late response is used by the next call.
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
        let (client, functions) = (self.client.clone(), self.known.borrow().functions.clone());
        self.runtime.spawn(async move {
            let (streams, views, queries, connectors, functions) = tokio::join!(
                client.list_streams(),
                client.list_views(),
                client.list_queries(),
                client.list_connectors(),
                async { if functions.is_empty() { function_names(&client).await } else { functions } },
            );
            // A server may not support all of these calls.
            let _ = known.send(CachedNames {
                streams: names(streams, |stream| stream.name),
                views: names(views, |view| view.id),
                queries: names(queries, |query| query.id),
                connectors: names(connectors, |connector| connector.name),
                functions,
            });
        });
        answer
    }
}

async fn function_names(client: &Client) -> Vec<String> {
    let functions = listed(client, "functions").await.unwrap_or_default();
    functions.iter().filter_map(|function| Some(function.get("name")?.as_str()?.to_owned())).collect()
}

/// Extracts the names, omitting the temporary resources of push queries.
fn names<T>(resources: hstreamdb::Result<Vec<T>>, name: impl Fn(T) -> String) -> Vec<String> {
    let names = resources.unwrap_or_default().into_iter().map(name);
    names.filter(|name| !name.starts_with("cli_generated_")).collect()
}
