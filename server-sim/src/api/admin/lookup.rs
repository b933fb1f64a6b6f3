//! The `lookup` admin command, which finds the node that serves a resource.

use super::super::lookup;
use super::output::CommandOutput;
use crate::error::Result;
use crate::listener::ListenerKey;
use crate::node_state::access::Access;
use clap::{Args, ValueEnum};
use hstreamdb_proto::api::{LookupResourceRequest, ResourceType};

#[derive(Debug, Args)]
pub(super) struct Lookup {
    /// Resource type
    #[arg(ignore_case = true)]
    kind: Kind,
    /// Resource name or id
    id: String,
}

/// Resource types that a single node serves.
#[derive(Debug, Clone, Copy, ValueEnum)]
pub(super) enum Kind {
    Stream,
    Subscription,
    Query,
    View,
    Connector,
    Shard,
    ShardReader,
}

impl Kind {
    fn to_wire(self) -> ResourceType {
        match self {
            Kind::Stream => ResourceType::ResStream,
            Kind::Subscription => ResourceType::ResSubscription,
            Kind::Query => ResourceType::ResQuery,
            Kind::View => ResourceType::ResView,
            Kind::Connector => ResourceType::ResConnector,
            Kind::Shard => ResourceType::ResShard,
            Kind::ShardReader => ResourceType::ResShardReader,
        }
    }
}

impl Lookup {
    pub(super) async fn run(self, node: &Access, through: Option<ListenerKey>) -> Result<CommandOutput> {
        let request = LookupResourceRequest { res_type: self.kind.to_wire() as i32, res_id: self.id.clone() };
        let owner = lookup::resource(node, through, request).await?;
        Ok(CommandOutput::table(
            ["Resource ID", "Host", "Port"],
            [[self.id, owner.host, owner.port.to_string()]],
        ))
    }
}
