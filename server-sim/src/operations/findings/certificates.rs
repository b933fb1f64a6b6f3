//! Finds the certificates of this node that have expired or expire soon.

use super::code::FindingCode::{CertificateExpired, CertificateExpires};
use super::finding::Subject;
use crate::node_state::context::NodeContext;
use crate::tls::{Role, Validity};
use chrono::Utc;
use hstreamdb_proto::management::Finding;

pub(super) async fn check(node: &NodeContext) -> Vec<Finding> {
    let certificates = node.expiry.read_without_blocking().await.unwrap_or_default();
    let subject = Subject::new("node", node.me());
    let now_secs = Utc::now().timestamp();
    let finding = |(role, validity): (Role, Validity)| {
        let code = if validity.has_ended(now_secs) { CertificateExpired } else { CertificateExpires };
        let text = format!("{subject}: {}", role.describe(validity, now_secs));
        validity
            .ends_soon(now_secs)
            .then(|| subject.finding(code, text, "renew it; the node reloads the file"))
    };
    certificates.into_iter().filter_map(finding).collect()
}
