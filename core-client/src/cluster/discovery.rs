//! Discovers the cluster's nodes on connect, and refreshes the list in the background without blocking calls.

use super::{
    BoundCall, ClientEvent, Cluster, Inner, NodeAddress, Settings, SilencePolicy, Target,
    capabilities::check_release,
    hedging::first_response,
    identity::reported_id,
    nodes_of,
    survey::{Failure, Survey},
};
use crate::{
    error::{Error, ErrorKind, Result},
    lock::Mutex,
    retry::Operation,
    spelling::advice,
};
use hstreamdb_proto::api::{DescribeClusterResponse, h_stream_api_client::HStreamApiClient};
use serde_json::Value;
use std::{sync::Weak, time::Duration};
use tokio::{
    task::AbortHandle,
    time::{Instant, timeout},
};

/// Minimum interval between refreshes, however many calls fail.
const MIN_INTERVAL: Duration = Duration::from_secs(1);
/// Refresh interval while the cluster still lists a failing node. Calls to that node as an owner wait for the
/// failover.
const FAILOVER_REFRESH_INTERVAL: Duration = Duration::from_millis(300);
/// Delay before a refresh also asks the next node.
const REFRESH_HEDGE_DELAY: Duration = Duration::from_secs(1);

impl Cluster {
    /// Connects to all bootstrap addresses concurrently, and uses the cluster that most of them describe.
    /// With `lazy_connect`, the first call does that.
    ///
    /// # Errors
    /// Within the connect timeout: `Unauthenticated` or `PermissionDenied` if a node returned that;
    /// `FailedPrecondition` for a node before 1.0; otherwise `Unavailable`, with the error of each address.
    pub(crate) async fn connect(settings: Settings) -> Result<Cluster> {
        let cluster = Cluster::new(settings)?;
        if !cluster.settings().lazy_connect {
            let remedy = "[if the server starts later, set {lazy_connect}]";
            cluster
                .finding_first_node()
                .await
                .map_err(|error| error.with_remedy_for(ErrorKind::Unavailable, remedy))?;
        }
        Ok(cluster)
    }

    fn finding_first_node(&self) -> BoundCall<'_, Result<()>> {
        self.on_client_runtime(self.find_first_node())
    }

    pub(super) async fn find_first_node(&self) -> Result<()> {
        let mut limit = self.settings().connect_timeout;
        if let Some(end) = self.end() {
            limit = limit.min(end.saturating_duration_since(Instant::now()));
        }
        let bootstrap = self.0.members.bootstrap();
        let mut survey = Survey::start(self.0.pool.dialer.clone(), bootstrap, limit);
        let Some(answer) = self.choose_cluster(&mut survey).await else {
            return Err(connect_error(bootstrap, &survey.failures, self.settings().connection.tls.is_some()));
        };
        check_release(&answer.address, answer.description.metadata())?;
        self.join_cluster(answer);
        self.report_other_clusters(survey);
        self.0.first_contact.mark_made();
        self.start_discovery();
        Ok(())
    }

    /// Starts the background refresh task, replacing any earlier one.
    pub(super) fn start_discovery(&self) {
        let weak = std::sync::Arc::downgrade(&self.0);
        let closed = self.0.closed.clone();
        let refresh = self.0.refresh.clone();
        let interval = self.settings().discovery_interval;
        let task = self.0.background.spawn(async move {
            let work = async {
                if let Some(inner) = Weak::<Inner>::upgrade(&weak) {
                    Cluster::of(inner).choose_preferred_node().await;
                }
                loop {
                    let following = weak.upgrade().is_some_and(|inner| inner.members.is_failover_pending());
                    tokio::select! {
                        () = tokio::time::sleep(FAILOVER_REFRESH_INTERVAL.min(interval)), if following => {}
                        () = tokio::time::sleep(interval), if !following => {}
                        // A node failed. Refresh soon, but no faster than the membership can change.
                        () = refresh.notified(), if !following => {
                            let following = weak.upgrade().is_some_and(|inner| inner.members.is_failover_pending());
                            let delay = if following { FAILOVER_REFRESH_INTERVAL } else { MIN_INTERVAL };
                            tokio::time::sleep(delay.min(interval)).await;
                        }
                    }
                    let Some(inner) = Weak::<Inner>::upgrade(&weak) else { return };
                    // A failure is reported as an event.
                    let _ = Cluster::of(inner).for_retry_loop().refresh_nodes().await;
                }
            };
            tokio::select! {
                biased;
                () = closed.cancelled() => {}
                () = work => {}
            }
        });
        let earlier = self.0.discovery.lock().replace(task.abort_handle());
        earlier.iter().for_each(AbortHandle::abort);
    }

    /// Picks a random running node as the preferred one, to spread clients that share a bootstrap address.
    /// Calls use the bootstrap node until the new one has responded.
    async fn choose_preferred_node(&self) {
        let chance = (self.random_unit() * 1024.0) as usize;
        let Some(candidate) = self.0.members.random_other_node(chance) else { return };
        match self.describe_in_time(&candidate, SilencePolicy::FailOver).await {
            Ok(response) => {
                self.prefer(&candidate);
                self.apply_description(&response);
            }
            Err(error) if error.is_transport() => self.mark_suspect(&candidate, &error),
            Err(error) => {
                tracing::debug!(node = %candidate, %error, "a node of the cluster refused to describe it")
            }
        }
    }

    /// Refreshes the node list with hedged requests. If no node responds, the old list is kept.
    ///
    /// # Errors
    /// The last node's `Unavailable` or `Timeout`, or `Closed`.
    pub(crate) async fn refresh_nodes(&self) -> Result<()> {
        self.ensure_connected().await?;
        self.metrics().discovery_refreshes.add(1);
        let last = &Mutex::new(None);
        let asked = first_response(self.0.members.candidates(0), REFRESH_HEDGE_DELAY, |address| async move {
            let answer = self.describe_in_time(&address, SilencePolicy::FailOver).await;
            if let Err(error) = &answer {
                if error.is_transport() {
                    self.mark_suspect(&address, error);
                }
                *last.lock() = Some(error.clone());
            }
            answer
        });
        let answer = tokio::select! {
            biased;
            () = self.closed() => return Err(self.closed_error("refresh nodes")),
            answer = asked => answer,
            () = self.wait_for_deadline() => {
                let last = last.lock().take();
                let last = last.map(|error| format!("; the last failure was {error}")).unwrap_or_default();
                return Err(Error::new(ErrorKind::Timeout, "refresh nodes")
                    .with_message(format!("no node answered within the caller's timeout{last}"))
                    .with_retryable(true));
            }
        };
        match answer {
            Ok((address, response)) => {
                // Keep the preferred node: this one only happened to respond.
                self.trust(&address);
                self.apply_description(&response);
                Ok(())
            }
            Err(failures) => {
                let foreign_node = failures
                    .iter()
                    .find(|(address, error)| error.is_other_cluster() && self.is_bootstrap_address(address));
                if let Some((address, _)) = foreign_node
                    && self.follow(address).await.is_ok()
                {
                    return Ok(());
                }
                let error = failures.into_iter().next_back().map_or_else(
                    || Error::new(ErrorKind::Unavailable, "refresh nodes").with_message("no node is known"),
                    |(_, error)| error.with_operation("refresh nodes"),
                );
                self.metrics().discovery_failures.add(1);
                self.discovery_fails(&error);
                self.events().send(ClientEvent::DiscoveryFailed(error.clone()));
                Err(error)
            }
        }
    }

    /// Drops the shared connections and the cached owners, then rediscovers the nodes. Calls in progress keep
    /// their connections.
    ///
    /// # Errors
    /// As [`refresh_nodes`](Self::refresh_nodes).
    pub(crate) async fn reconnect(&self) -> Result<()> {
        self.0.pool.retain(|_| false);
        self.0.owners.clear();
        self.0.extended_nodes.lock().clear();
        self.refresh_nodes().await
    }

    /// Runs [`describe_once`](Self::describe_once) with the request timeout.
    pub(super) async fn describe_in_time(
        &self,
        address: &NodeAddress,
        policy: SilencePolicy,
    ) -> Result<DescribeClusterResponse> {
        let limit = self.request_timeout();
        timeout(limit, self.describe_once(address, limit, policy)).await.unwrap_or_else(|_| {
            Err(Error::new(ErrorKind::Timeout, "describe cluster")
                .with_node(address)
                .with_message(format!("no answer within {limit:?}"))
                .with_retryable(true)
                .with_transport(true))
        })
    }

    async fn describe_once(
        &self,
        address: &NodeAddress,
        limit: Duration,
        policy: SilencePolicy,
    ) -> Result<DescribeClusterResponse> {
        match self.describe_at(address, limit, policy).await {
            // No outer retry loop exists here, so retry once with a new token.
            Err(error) if error.is_retryable() && !error.is_transport() && self.asks_for_tokens() => {
                self.describe_at(address, limit, policy).await
            }
            result => result,
        }
    }

    fn asks_for_tokens(&self) -> bool {
        self.settings().connection.headers.tokens().is_some()
    }

    async fn describe_at(
        &self,
        address: &NodeAddress,
        limit: Duration,
        policy: SilencePolicy,
    ) -> Result<DescribeClusterResponse> {
        let node_client = self.0.pool.client(address, limit).await?;
        let mut client = HStreamApiClient::new(node_client.channel.clone().for_any_cluster())
            .max_decoding_message_size(self.settings().connection.max_receive_bytes);
        let answer = self.await_response(address, &node_client, policy, client.describe_cluster(())).await?;
        let response = answer.map_err(|status| {
            Error::from_status("describe cluster", &status)
                .with_node(address)
                .with_may_have_been_applied(false)
        })?;
        if !self.0.identity.admits(reported_id(response.metadata()), self.is_bootstrap_address(address)) {
            return Err(Error::other_cluster("describe cluster").with_node(address));
        }
        check_release(address, response.metadata())?;
        self.note_capabilities(address, response.metadata());
        Ok(response.into_inner())
    }

    /// Fetches the cluster description with retries, and updates the node list.
    pub(crate) async fn describe(&self, target: Target<'_>) -> Result<DescribeClusterResponse> {
        let (address, response) = self
            .call_response(Operation::read("describe cluster"), None, target, |mut client| async move {
                client.describe_cluster(()).await
            })
            .await?;
        self.note_capabilities(&address, response.metadata());
        let response = response.into_inner();
        self.apply_description(&response);
        Ok(response)
    }

    pub(super) fn apply_description(&self, response: &DescribeClusterResponse) {
        self.discovery_works();
        let nodes = nodes_of(response, &self.settings().host_mapping);
        if nodes.is_empty() {
            // Keep the known nodes if the description is empty.
            return;
        }
        let known: Vec<NodeAddress> = nodes.iter().map(|node| node.address.clone()).collect();
        let changes = self.0.members.replace(nodes);
        for (node, before) in changes.changed {
            self.events().send(ClientEvent::NodeStateChanged { node, before });
        }
        for node in changes.removed {
            self.0.owners.forget_node(&node.address);
            self.0
                .extended_nodes
                .lock()
                .retain(|address| *address != node.address || self.is_bootstrap_address(address));
            self.events().send(ClientEvent::NodeRemoved(node));
        }
        for node in changes.added {
            self.events().send(ClientEvent::NodeAdded(node));
        }
        let bootstrap = self.0.members.bootstrap();
        let is_known = |address: &NodeAddress| known.contains(address) || bootstrap.contains(address);
        self.0.pool.retain(is_known);
        self.0.uplinks.retain(is_known);
    }
}

fn connect_error(bootstrap: &[NodeAddress], failures: &[Failure], tls: bool) -> Error {
    let telling = failures
        .iter()
        .map(|failure| &failure.error)
        .find(|error| matches!(error.kind(), ErrorKind::Unauthenticated | ErrorKind::PermissionDenied));
    let kind = telling.map_or(ErrorKind::Unavailable, Error::kind);
    // Of a name's IP addresses, those that refuse the connection fail first, and say the least.
    let last_error = |address: &NodeAddress| failures.iter().rfind(|failure| failure.address == *address);
    let mut reasons: Vec<String> = bootstrap
        .iter()
        .map(|address| match last_error(address).map(|failure| &failure.error) {
            Some(error) if error.message().is_empty() => (address, error.kind().name().to_owned()),
            Some(error) => match error.extra().and_then(Value::as_str) {
                Some(more) => (address, format!("{}: {more}", error.message())),
                None => (address, error.message().to_owned()),
            },
            None => (address, "not asked".to_owned()),
        })
        .map(|(address, reason)| if bootstrap.len() == 1 { reason } else { format!("{address}: {reason}") })
        .collect();
    if reasons.len() > 4 {
        let more = reasons.len() - 3;
        reasons.truncate(3);
        reasons.push(format!("and {more} more"));
    }
    let reasons = reasons.join("; ");
    let shown: Vec<String> = bootstrap.iter().take(4).map(ToString::to_string).collect();
    let message = match telling {
        // The address is correct, so give no advice about it.
        Some(_) => reasons,
        None => format!("{reasons}; {}", connect_advice(&reasons, tls)),
    };
    let http_status = failures.iter().find_map(|failure| failure.error.http_status());
    let error = Error::new(kind, "connect to")
        .with_resource(shown.join(","))
        .with_message(message)
        .with_http_status(http_status);
    match telling.or_else(|| failures.first().map(|first| &first.error)) {
        Some(reason) => error.with_source(reason.clone()),
        None => error,
    }
}

/// Chooses advice by matching the error text, because TLS and HTTP/2 errors are not available in typed form.
fn connect_advice(reasons: &str, tls: bool) -> String {
    let says = |words: &[&str]| words.iter().any(|word| reasons.contains(word));
    advice(if says(&["UnknownIssuer"]) {
        "name the authority that signed the server's certificate with {tls_ca_path}"
    } else if says(&["not valid for name"]) {
        "connect to a name that the certificate has[, or set {tls_domain_name}]"
    } else if says(&["CertificateRequired"]) {
        "the server requires a client certificate: set {tls_cert_path} and {tls_key_path}"
    } else if !says(&["reset by peer", "http2", "broken pipe", "Broken pipe", "InvalidContentType"]) {
        "check the address and that a server listens there"
    } else if tls {
        "something listens there: if it does not speak TLS, write hstream://"
    } else {
        "something listens there: if it speaks TLS, write hstreams://"
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connection_failures_get_specific_advice() {
        for (reasons, tls, advice) in [
            ("Connection refused (os error 111)", false, "check the address"),
            ("Connection refused (os error 111)", true, "check the address"),
            ("Connection reset by peer (os error 104)", true, "write hstream://"),
            ("h2 protocol error: http2 error: frame with invalid size", false, "write hstreams://"),
            ("invalid peer certificate: UnknownIssuer", true, "tls_ca_path"),
            ("certificate not valid for name \"a\"", true, "tls_domain_name"),
        ] {
            assert!(connect_advice(reasons, tls).contains(advice), "{reasons}");
        }
    }
}
