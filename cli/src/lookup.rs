//! `hstream lookup`: finds the node that serves a resource.

use crate::show::Show;
use anyhow::Result;
use clap::Args;
use hstreamdb::Client;
use std::process::ExitCode;

#[derive(Debug, Args)]
pub(crate) struct Lookup {
    /// Kind of resource
    #[arg(value_parser = ["stream", "subscription", "shard", "shard-reader", "connector", "query", "view", "key"])]
    kind: String,
    /// Name or id of the resource
    id: String,
}

impl Lookup {
    pub(crate) async fn run(&self, client: &Client, show: Show) -> Result<ExitCode> {
        if self.kind == "key" {
            return show.call(client, "lookup_key", [("key", self.id.as_str().into())]).await;
        }
        let kind = self.kind.replace('-', "_");
        show.call(client, "lookup_resource", [("kind", kind.into()), ("id", self.id.as_str().into())]).await
    }
}
