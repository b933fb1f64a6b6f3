//! Refuses to serve other machines without authentication and encryption.

use crate::node_state::config::NodeConfig;
use crate::postgres::PostgresListen;
use std::net::IpAddr;

/// A port for clients.
struct Port {
    name: String,
    address: IpAddr,
    has_tls: bool,
}

/// # Errors
/// A message that names what is open, and both ways to proceed.
pub(super) fn check(node: &NodeConfig, postgres: Option<PostgresListen>) -> Result<(), String> {
    let exposed: Vec<Port> = ports(node, postgres).filter(|port| is_exposed(port.address)).collect();
    let has_authorities = node.tls.as_ref().is_some_and(|files| files.client_authorities.is_some());
    let names = |lacks: &dyn Fn(&Port) -> bool| {
        let names: Vec<&str> = exposed.iter().filter(|port| lacks(port)).map(|port| &*port.name).collect();
        (!names.is_empty()).then(|| names.join(", "))
    };
    let mut faults = Vec::new();
    let mut remedies = Vec::new();
    if let Some(names) = names(&|port| node.tokens.are_none() && !(has_authorities && port.has_tls)) {
        faults.push(format!("no token is required by {names}"));
        remedies.push("set --token-path");
    }
    if let Some(names) = names(&|port| !port.has_tls) {
        faults.push(format!("plaintext is accepted by {names}"));
        remedies.push(if node.tls.is_some() {
            "remove the settings that allow plaintext"
        } else {
            "set --tls-key-path and --tls-cert-path"
        });
    }
    if is_exposed(node.bind_address)
        && !node.cluster.seed_nodes.is_empty()
        && node.cluster.gossip_key.is_none()
    {
        faults.push("the internal port has no gossip key".to_owned());
        remedies.push("give every node the same --gossip-key-path");
    }
    if faults.is_empty() {
        return Ok(());
    }
    Err(format!(
        "other machines can reach this server, but {}. To protect it, {}. To run it like this on a network that you trust, add \
         --insecure or set HSTREAM_INSECURE=true",
        faults.join(", and "),
        remedies.join(", and ")
    ))
}

fn is_exposed(address: IpAddr) -> bool {
    !address.to_canonical().is_loopback()
}

fn ports(node: &NodeConfig, postgres: Option<PostgresListen>) -> impl Iterator<Item = Port> {
    let port = |name: &str, address, has_tls| Port { name: name.to_owned(), address, has_tls };
    let main = port("the main listener", node.bind_address, node.enable_tls);
    let extra = node.extra_listeners.iter();
    let extra = extra.map(move |extra| port(&format!("the listener {extra}"), node.bind_address, extra.tls));
    let http = node.http.map(|http| port("the HTTP port", http.address.ip(), node.enable_tls));
    let offers_tls = node.enable_tls || node.extra_listeners.iter().any(|extra| extra.tls);
    let postgres = postgres.map(|listen| {
        port("the PostgreSQL port", listen.address.ip(), offers_tls && !listen.allows_plaintext)
    });
    [main].into_iter().chain(extra).chain(http).chain(postgres)
}

#[cfg(test)]
mod tests {
    use crate::config::Arguments;
    use clap::Parser as _;

    const TLS: &str = "--tls-key-path k --tls-cert-path c";

    fn refusal(flags: &str) -> Option<String> {
        let flags = flags.replace("TLS", TLS).replace("OPEN", "--bind-address 0.0.0.0");
        let words = ["hstream-server"].into_iter().chain(flags.split_whitespace());
        Arguments::try_parse_from(words).unwrap().settle().err()
    }

    #[test]
    fn a_protected_or_local_server_starts() {
        for flags in [
            "",
            "--bind-address ::1 --http-address 127.0.0.2 --postgres-port 1 --seed-nodes a",
            "--http-address 0.0.0.0 --http-port none",
            "OPEN TLS --token t --http-address :: --advertised-listeners a:hstream://a.test:1",
            "OPEN TLS --tls-ca-path a --postgres-port 1 --postgres-address 0.0.0.0",
            "OPEN TLS --token t --seed-nodes a --gossip-key 00112233445566778899aabbccddeeff",
            "OPEN --seed-nodes a --insecure",
            "OPEN backup folder",
        ] {
            assert_eq!(refusal(flags), None, "{flags}");
        }
    }

    #[test]
    fn an_open_server_is_refused_with_both_ways_on() {
        for (flags, fault) in [
            (
                "OPEN",
                "no token is required by the main listener, and plaintext is accepted by the main listener. ",
            ),
            ("OPEN --insecure false", "set --token-path, and set --tls-key-path and --tls-cert-path. "),
            ("OPEN TLS", "but no token is required by the main listener. "),
            ("OPEN --token t", "but plaintext is accepted by the main listener. "),
            ("--http-address 192.0.2.1 --token t", "but plaintext is accepted by the HTTP port. "),
            ("OPEN TLS --token t --enable-tls false", "remove the settings that allow plaintext"),
            (
                "OPEN TLS --tls-ca-path a --advertised-listeners a:hstream://a.test:1 \
                 --listeners-security-protocol-map a:plaintext",
                "no token is required by the listener a:hstream://a.test:1, ",
            ),
            (
                "--postgres-port 1 --postgres-address 0.0.0.0 TLS",
                "no token is required by the PostgreSQL port. ",
            ),
            (
                "--postgres-port 1 --postgres-address 0.0.0.0 TLS --token t --postgres-allow-plaintext",
                "plaintext is accepted by the PostgreSQL port. ",
            ),
            ("OPEN TLS --token t --seed-nodes a", "but the internal port has no gossip key. "),
        ] {
            let message = refusal(flags).unwrap_or_default();
            assert!(message.contains(fault) && message.contains("HSTREAM_INSECURE"), "{flags}: {message}");
        }
    }
}
