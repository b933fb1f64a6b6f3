//! Builds the settings of `--for-tests` from the command line.

use super::flags::{Arguments, FOR_TESTS};
use crate::test_server::TestServer;
use clap::CommandFactory as _;
use std::net::{IpAddr, Ipv4Addr};

impl Arguments {
    /// Returns the test server settings, or `None` without `--for-tests`.
    pub fn test_server(&self) -> Option<TestServer> {
        self.test.for_tests.then(|| {
            let command = Arguments::command();
            let variables = command.get_arguments().filter_map(|argument| argument.get_env());
            TestServer {
                flags: std::env::args_os().skip(1).filter(|argument| argument != FOR_TESTS).collect(),
                variables: variables.map(ToOwned::to_owned).collect(),
                address: self.bind_address.unwrap_or(IpAddr::V4(Ipv4Addr::LOCALHOST)),
                port: self.port.unwrap_or_default(),
                nodes: self.nodes.unwrap_or(1),
                data_dir: self.data_dir.clone(),
            }
        })
    }

    /// Returns the port that `--postgres-port` names.
    pub(crate) fn postgres_port(&self) -> Option<u16> {
        self.postgres_port?.0
    }

    /// Returns whether this process is the child of a `--for-tests` supervisor.
    pub fn is_supervised(&self) -> bool {
        self.test.supervised.is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::super::file::File;
    use super::*;
    use clap::Parser as _;

    #[test]
    fn sync_is_on_by_default_and_no_sync_warns() {
        let settings = |flags: &[&str]| {
            let arguments = Arguments::try_parse_from(["hstream-server"].iter().chain(flags)).unwrap();
            arguments.over(File::default()).unwrap()
        };
        assert!(settings(&[]).node.sync);
        let unsafe_ones = settings(&["--no-sync"]);
        assert!(!unsafe_ones.node.sync);
        assert!(unsafe_ones.warnings[0].contains("POWER LOSS"), "{:?}", unsafe_ones.warnings);
    }

    #[test]
    fn supervised_port_overrides_the_port_flag() {
        let flags = ["hstream-server", "--supervised", "40123", "--port", "0"];
        let settings = Arguments::try_parse_from(flags).unwrap().over(File::default()).unwrap();
        assert_eq!(settings.node.port, 40123);
    }
}
