//! Asks every configured address which cluster it belongs to. A name stands for all its IP addresses.

use super::{
    NodeAddress,
    dialer::{Connection, Dialer, Windows, connect_error},
    identity::reported_id,
};
use crate::error::{Error, ErrorKind, Result};
use crate::spelling::advice;
use futures::{FutureExt as _, StreamExt as _, future::BoxFuture, stream::FuturesUnordered};
use hstreamdb_proto::api::{DescribeClusterResponse, h_stream_api_client::HStreamApiClient};
use http::HeaderValue;
use std::{collections::HashMap, net::SocketAddr, sync::Arc, time::Duration};
use tokio::time::{Instant, timeout_at};
use tonic::Response;

const SLOW_PROVIDER: &str = "[, so raise {connect_timeout_ms}]";

/// The answer of one IP address.
pub(super) struct Answer {
    pub address: NodeAddress,
    pub connection: Connection,
    pub description: Response<DescribeClusterResponse>,
    /// The time of the lookup and the connection.
    pub connect_time: Duration,
}

impl Answer {
    pub fn cluster_id(&self) -> Option<&HeaderValue> {
        reported_id(self.description.metadata())
    }

    /// Returns the size of the cluster.
    pub fn nodes(&self) -> usize {
        let description = self.description.get_ref();
        description.server_nodes_status.len().max(description.server_nodes.len())
    }
}

/// The failure of one IP address, or of a lookup.
pub(super) struct Failure {
    pub address: NodeAddress,
    pub target: Option<SocketAddr>,
    pub error: Error,
}

enum Step {
    Resolved(NodeAddress, Vec<SocketAddr>),
    Connected(NodeAddress, Connection),
    Answered(Box<Answer>),
    NotConnected(Failure),
    NotAnswered(Failure),
}

/// Concurrent requests on new connections, with one deadline.
pub(super) struct Survey {
    dialer: Arc<Dialer>,
    started: Instant,
    limit: Duration,
    steps: FuturesUnordered<BoxFuture<'static, Step>>,
    /// For each name, the number of its IP addresses to which connecting has not failed.
    targets_left: HashMap<NodeAddress, usize>,
    /// The number of names whose lookup has not ended.
    pub lookups: usize,
    pub answers: Vec<Answer>,
    /// In the order of their occurrence.
    pub failures: Vec<Failure>,
}

impl Survey {
    pub fn start(dialer: Arc<Dialer>, addresses: &[NodeAddress], limit: Duration) -> Survey {
        let survey = Survey {
            dialer,
            started: Instant::now(),
            limit,
            steps: FuturesUnordered::new(),
            targets_left: HashMap::new(),
            lookups: addresses.len(),
            answers: Vec::new(),
            failures: Vec::new(),
        };
        for address in addresses {
            let dialer = survey.dialer.clone();
            let name = address.clone();
            let resolve = async move { Ok(Step::Resolved(name.clone(), dialer.resolve(&name).await?)) };
            survey.add(address.clone(), None, Step::NotConnected, resolve);
        }
        survey
    }

    /// Returns the number of IP addresses that may still answer. An unresolved name counts once.
    pub fn pending(&self) -> usize {
        self.steps.len()
    }

    /// Waits for the next event, and returns false if there is none. Cancelling it loses nothing.
    pub async fn advance(&mut self) -> bool {
        let Some(step) = self.steps.next().await else { return false };
        match step {
            Step::Resolved(address, targets) => {
                self.lookups -= 1;
                self.targets_left.insert(address.clone(), targets.len());
                targets.into_iter().for_each(|target| self.connect(address.clone(), target));
            }
            Step::Connected(address, connection) => self.ask(address, connection),
            Step::Answered(answer) => self.answers.push(*answer),
            Step::NotConnected(failure) => {
                self.lookups -= usize::from(failure.target.is_none());
                let left = self.targets_left.entry(failure.address.clone()).or_insert(1);
                *left -= 1;
                if *left == 0 {
                    self.dialer.metrics.connect_failures.add(1);
                }
                self.failures.push(failure);
            }
            Step::NotAnswered(failure) => self.failures.push(failure),
        }
        true
    }

    /// Waits until every address has answered or failed.
    pub async fn finish(mut self) -> Survey {
        while self.advance().await {}
        self
    }

    fn add(
        &self,
        address: NodeAddress,
        target: Option<SocketAddr>,
        failed: fn(Failure) -> Step,
        step: impl Future<Output = Result<Step>> + Send + 'static,
    ) {
        let limit = self.limit;
        let deadline = self.started + limit;
        let tokens = self.dialer.settings.headers.tokens();
        let in_time = async move {
            let late = || {
                if tokens.is_some_and(|tokens| tokens.is_awaited()) {
                    let message = advice(&format!(
                        "the token provider has not answered within {limit:?}{SLOW_PROVIDER}"
                    ));
                    return Err(Error::new(ErrorKind::Unavailable, "connect").with_message(message));
                }
                Err(connect_error(&address, format!("no answer within {limit:?}")))
            };
            let outcome = timeout_at(deadline, step).await.unwrap_or_else(|_| late());
            outcome.unwrap_or_else(|error| failed(Failure { address, target, error }))
        };
        self.steps.push(in_time.boxed());
    }

    fn connect(&self, address: NodeAddress, target: SocketAddr) {
        let dialer = self.dialer.clone();
        let name = address.clone();
        let connect = async move {
            let connection = dialer.connect_to(&name, target, Windows::default()).await?;
            Ok(Step::Connected(name, connection))
        };
        self.add(address, Some(target), Step::NotConnected, connect);
    }

    fn ask(&self, address: NodeAddress, connection: Connection) {
        let connect_time = self.started.elapsed();
        let target = connection.target;
        let channel = self.dialer.over(connection.channel.clone(), Some(self.limit)).for_any_cluster();
        let max_bytes = self.dialer.settings.max_receive_bytes;
        let mut client = HStreamApiClient::new(channel).max_decoding_message_size(max_bytes);
        let mut may_retry = self.dialer.settings.headers.tokens().is_some();
        let name = address.clone();
        let ask = async move {
            loop {
                let asked = Instant::now();
                let answer = client.describe_cluster(()).await;
                connection.state.record_call(asked);
                let error = match answer {
                    Ok(description) => {
                        let answer = Answer { address: name, connection, description, connect_time };
                        return Ok(Step::Answered(Box::new(answer)));
                    }
                    Err(status) => Error::from_status("describe cluster", &status),
                };
                // A refused token is replaced once.
                if !std::mem::take(&mut may_retry) || !error.is_retryable() || error.is_transport() {
                    return Err(error.with_node(&name).with_may_have_been_applied(false));
                }
            }
        };
        self.add(address, Some(target), Step::NotAnswered, ask);
    }
}
