//! HTTP port settings from flags and the configuration file.

use crate::node_state::config::HttpListen;
use serde::Deserialize;
use serde_json::Value;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::str::FromStr;

/// The default HTTP port.
const DEFAULT_PORT: u16 = 6572;

/// A port number, or `None` if the port is disabled.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(try_from = "Value")]
pub(super) struct OptionalPort(pub(super) Option<u16>);

impl FromStr for OptionalPort {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let text = text.trim();
        if text.eq_ignore_ascii_case("none") || text.eq_ignore_ascii_case("off") {
            return Ok(OptionalPort(None));
        }
        text.parse()
            .map(|port| OptionalPort(Some(port)))
            .map_err(|_| "it must be a port from 0 to 65535, or none")
    }
}

impl TryFrom<Value> for OptionalPort {
    type Error = &'static str;

    fn try_from(value: Value) -> Result<Self, Self::Error> {
        match value {
            // YAML parses `off` as false.
            Value::Bool(false) => Ok(OptionalPort(None)),
            Value::String(text) => text.parse(),
            other => other.to_string().parse(),
        }
    }
}

/// A host name that browsers use for the HTTP port.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(try_from = "String")]
pub(super) struct HostName(String);

impl HostName {
    pub(super) fn into_text(self) -> String {
        self.0
    }
}

impl FromStr for HostName {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let name = text.trim();
        let fits = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'.' | b'_');
        if name.is_empty() || !name.bytes().all(fits) {
            return Err(
                "it must be one host name such as console.example.com, without https:// and without a port; a name with other \
                 letters is written as browsers send it (xn--…)",
            );
        }
        Ok(HostName(name.to_owned()))
    }
}

impl TryFrom<String> for HostName {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        text.parse()
    }
}

/// Returns the address to listen on. Without a configured port, this is the default port, which may be in
/// use, or a free port if the client port is 0.
pub(super) fn http(port: Option<OptionalPort>, address: Option<IpAddr>, main: u16) -> Option<HttpListen> {
    let default = if main == 0 { 0 } else { DEFAULT_PORT };
    let number = port.map_or(Some(default), |OptionalPort(port)| port)?;
    let address = address.unwrap_or(IpAddr::V4(Ipv4Addr::LOCALHOST));
    Some(HttpListen { address: SocketAddr::new(address, number), is_optional: port.is_none() })
}

#[cfg(test)]
mod tests {
    use super::super::Arguments;
    use super::super::file::File;
    use clap::Parser as _;

    /// Returns the hosts that result from merging flags and file.
    fn hosts(flags: &[&str], yaml: &str) -> Result<Vec<String>, String> {
        let words = ["hstream-server"].iter().chain(flags);
        let arguments = Arguments::try_parse_from(words).map_err(|error| error.to_string())?;
        Ok(arguments.over(File::parse(yaml)?)?.node.http_hosts)
    }

    #[test]
    fn hosts_come_from_flags_or_from_the_file() {
        let yaml = "hserver:\n  http-hosts: [a.example.com, b.example.com]\n";
        assert_eq!(hosts(&[], yaml).unwrap(), ["a.example.com", "b.example.com"]);
        let flags = ["--http-host", "c.example.com", "--http-host=d.example.com,e.example.com"];
        assert_eq!(hosts(&flags, yaml).unwrap(), ["c.example.com", "d.example.com", "e.example.com"]);
    }

    #[test]
    fn invalid_host_name_is_refused_with_an_example() {
        for wrong in ["https://a.example.com", "a.example.com:443", "*.example.com", "bücher.example", " "] {
            let flag = hosts(&["--http-host", wrong], "").unwrap_err();
            let file = hosts(&[], &format!("hserver:\n  http-hosts: [\"{wrong}\"]\n")).unwrap_err();
            for text in [flag, file] {
                assert!(text.contains("one host name such as console.example.com"), "{wrong}: {text}");
            }
        }
    }
}
