//! `hstream init`: bootstraps a new cluster.

use crate::show::Show;
use crate::text::plain;
use anyhow::{Context as _, Result, bail};
use clap::Args;
use hstreamdb::Client;
use hstreamdb::admin::AdminAnswer;
use std::process::ExitCode;
use std::time::Duration;

#[derive(Debug, Args)]
pub(crate) struct Init {
    /// Timeout in seconds
    #[arg(long, value_name = "SECONDS", default_value_t = 5)]
    timeout: u64,
}

impl Init {
    pub(crate) async fn run(&self, client: &Client, show: Show) -> Result<ExitCode> {
        let command = client.admin_command("server init");
        let answer =
            tokio::time::timeout(Duration::from_secs(self.timeout), command).await.with_context(|| {
                format!(
                    "no answer within {} s; the cluster may have been initialised anyway, and it is safe to retry",
                    self.timeout
                )
            })??;
        match answer.parse()? {
            AdminAnswer::Plain(text) => show.either(text.as_str(), || plain(&text)),
            AdminAnswer::Error(text) => bail!(text),
            other => bail!("the server gave an answer this version does not know: {other:?}"),
        }
    }
}
