//! The host names that the HTTP port accepts, as a defence against DNS rebinding.
//!
//! A web page can make its own host name resolve to this machine. The browser then treats this port as the
//! page's origin, and the page could read and delete everything. The request still carries the attacker's
//! host name, which the page cannot change.
//!
//! | request for | accepted because |
//! | --- | --- |
//! | an IP address, `localhost` | the attack needs a host name |
//! | a name of this node, from its settings or the operating system | the attacker does not control it |
//! | an internal name, such as `node1` or `hstream.prod.svc` | an attacker can register only public names. Rejected on loopback, where no program needs it and the DNS of an untrusted Wi-Fi could spoof it |
//! | any name over TLS | the browser has checked the name against the certificate |
//! | any name if tokens are required | a browser sends a password only to the host it was entered for |

use crate::cluster::Seed;
use crate::listener::Advertised;
use crate::node_state::config::NodeConfig;
use std::collections::BTreeSet;

/// Suffixes that do not exist in public DNS: RFC 2606, 6761, 6762 (including appendix G), 8375, and ICANN for
/// `internal`. Kubernetes names services `NAME.NAMESPACE.svc`, usually under `cluster.local`.
const INTERNAL_SUFFIXES: [&str; 11] = [
    "corp",
    "home",
    "home.arpa",
    "internal",
    "intranet",
    "lan",
    "local",
    "localhost",
    "private",
    "svc",
    "test",
];

/// The host names of this node.
#[derive(Debug, Default)]
pub(crate) struct Hosts {
    /// From `--http-host`. These are also trusted as origins.
    given: BTreeSet<String>,
    /// From other settings and the operating system.
    own: BTreeSet<String>,
    /// Whether any name is accepted, because callers need a token.
    are_open: bool,
}

impl Hosts {
    /// Collects the host names from a node's configuration and advertised addresses.
    pub(crate) fn new(config: &NodeConfig, advertised: &Advertised) -> Hosts {
        let machine = rustix::system::uname().nodename().to_string_lossy().into_owned();
        let addresses =
            std::iter::once(&advertised.main).chain(advertised.extra.iter().map(|(_, address)| address));
        // The port does not matter here.
        let seeds = config.cluster.seed_nodes.iter().filter_map(|seed| Seed::parse(seed, 1).ok());
        let own = addresses.map(|address| canonical(&address.host));
        let own = own.chain(seeds.map(|seed| canonical(seed.host())));
        let own = own.chain(config.cluster.gossip_address.as_deref().map(canonical));
        Hosts {
            given: config.http_hosts.iter().map(|host| canonical(host)).collect(),
            own: own.chain([canonical(machine.trim())]).filter(|host| !host.is_empty()).collect(),
            are_open: !config.tokens.are_none(),
        }
    }

    /// Returns whether a plaintext request for this host is accepted. `is_local` is true if the port is on
    /// loopback.
    pub(super) fn allows(&self, host: &str, is_local: bool) -> bool {
        let host = canonical(host);
        self.are_open
            || is_address(&host)
            || host == "localhost"
            || self.given.contains(&host)
            || self.own.contains(&host)
            || (!is_local && is_internal(&host))
    }

    /// Returns whether this host was given with `--http-host`.
    pub(super) fn are_given(&self, host: &str) -> bool {
        self.given.contains(&canonical(host))
    }
}

/// Normalises a host name: lower case, without a trailing dot.
fn canonical(host: &str) -> String {
    host.strip_suffix('.').unwrap_or(host).to_ascii_lowercase()
}

/// Browsers treat a name whose last label is numeric as an IPv4 address, so no page has such a host name.
fn is_address(host: &str) -> bool {
    let last = host.rsplit('.').next().unwrap_or_default();
    host.starts_with('[') || (!last.is_empty() && last.bytes().all(|byte| byte.is_ascii_digit()))
}

fn is_internal(host: &str) -> bool {
    let mut ends = INTERNAL_SUFFIXES.iter();
    let is_below = |end: &str| host.strip_suffix(end).is_some_and(|rest| rest.ends_with('.'));
    !host.is_empty() && (!host.contains('.') || ends.any(|end| is_below(end)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::auth::Tokens;
    use crate::listener::{Address, ExtraListener};

    fn hosts(tokens: &[&str]) -> Hosts {
        let address = |host: &str| Address { host: host.to_owned(), port: 1 };
        let mut config = NodeConfig {
            http_hosts: vec!["console.example.com".to_owned()],
            tokens: Tokens::new(tokens.iter().map(|token| (*token).to_owned())),
            ..NodeConfig::default()
        };
        config.cluster.seed_nodes = vec!["hs-1.example.com:6571".to_owned(), "HS-2.example.com".to_owned()];
        config.cluster.gossip_address = Some("inside.example.com".to_owned());
        let outside = ExtraListener::new("outside", "outside.example.com", 1).unwrap();
        let extra = vec![(outside.key, address(&outside.host))];
        Hosts::new(&config, &Advertised { main: address("hstream.example.com"), extra })
    }

    #[test]
    fn public_host_names_are_refused_unless_configured() {
        let hosts = hosts(&[]);
        // The host, whether it is accepted, and whether it is accepted on loopback.
        for (host, passes, locally) in [
            ("127.0.0.1", true, true),
            ("10.1.2.3", true, true),
            ("127.1", true, true),
            ("[::1]", true, true),
            ("[fd00::7]", true, true),
            ("localhost", true, true),
            ("LocalHost.", true, true),
            ("console.example.com", true, true),
            ("CONSOLE.example.com.", true, true),
            ("hstream.example.com", true, true),
            ("outside.example.com", true, true),
            ("hs-1.example.com", true, true),
            ("hs-2.example.com", true, true),
            ("inside.example.com", true, true),
            ("other-node", true, false),
            ("other_node-1", true, false),
            ("hstream.prod.svc", true, false),
            ("hstream-0.hstream-nodes.prod.svc.cluster.local", true, false),
            ("ip-10-0-0-1.eu-west-1.compute.internal", true, false),
            ("node1.home.arpa", true, false),
            ("app.localhost", true, false),
            ("example.com", false, false),
            ("evil.example.com", false, false),
            ("console.example.com.evil.example", false, false),
            ("127.0.0.1.evil.example", false, false),
            ("svc.evil.example", false, false),
            ("evilsvc.example", false, false),
            ("not.alocal", false, false),
            // `dev` and `prod` are domains of the public DNS.
            ("hstream.dev", false, false),
            ("", false, false),
        ] {
            assert_eq!((hosts.allows(host, false), hosts.allows(host, true)), (passes, locally), "{host:?}");
        }
    }

    #[test]
    fn machine_host_name_is_allowed() {
        // `procfs` has no accessor for the host name.
        let machine = std::fs::read_to_string("/proc/sys/kernel/hostname").unwrap();
        assert!(hosts(&[]).allows(machine.trim(), true), "{machine}");
    }

    #[test]
    fn any_host_is_allowed_when_tokens_are_required() {
        assert!(hosts(&["secret"]).allows("evil.example", true));
    }

    #[test]
    fn only_listed_hosts_are_trusted_as_origins() {
        let hosts = hosts(&[]);
        assert!(hosts.are_given("Console.example.com"));
        assert!(!hosts.are_given("hstream.example.com") && !hosts.are_given("localhost"));
    }
}
