//! Starts the store's scrub, and reports its progress and its result.

use super::findings::damage_findings;
use crate::auth::Right;
use crate::error::Result;
use crate::node_state::access::Access;
use crate::store::scrub::{FinishedScrub, ScrubProgress, ScrubReport};
use hstreamdb_proto::management::{ScrubPass, ScrubStatus};

/// A requested pass has no rate limit, so it needs the same right as other server-wide commands.
pub(crate) async fn start(node: &Access) -> Result<()> {
    Ok(node.everything(Right::Manage)?.log.start_scrub().await?)
}

pub(crate) async fn status(node: &Access) -> Result<ScrubStatus> {
    let ScrubReport { running, last, damage } = node.cluster()?.as_server().log.scrub_report().await?;
    let running = running.map(|ScrubProgress { started_ms, checked_bytes, total_bytes }| ScrubPass {
        started_ms,
        checked_bytes,
        total_bytes: Some(total_bytes),
        ..ScrubPass::default()
    });
    let last = last.map(|FinishedScrub { started_ms, finished_ms, checked_bytes, unchecked }| ScrubPass {
        started_ms,
        finished_ms: Some(finished_ms),
        checked_bytes,
        total_bytes: None,
        unchecked,
    });
    Ok(ScrubStatus { running, last, damage: damage_findings(node, &damage) })
}
